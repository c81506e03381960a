/**
 * Reads and validates the server's TLS certificates and private key.
 *
 * All files are validated before any is used, so that a mistake produces one clear message instead of a running server
 * that no client can connect to.
 */
import { X509Certificate, createPrivateKey } from 'node:crypto';
import { asError } from '../../common/runtime/error.ts';
import { timeFrom, wallClockMs } from '../../common/runtime/system.ts';
import type { TlsMaterial } from '../../common/runtime/tls-material.ts';
import { type Figure, labelsText } from '../http/metrics.ts';
import { type NamedFile, UsageError } from '../../common/cli/arguments.ts';
import * as flag from '../../common/cli/flags.ts';
import type { ValuesOf } from '../../common/cli/settings.ts';

export const tlsFlags = {
  tlsCert: flag.file(
    '--tls-cert PATH',
    "the server's certificate in PEM format, followed by any intermediate certificates",
  ),
  tlsKey: flag.file('--tls-key PATH', "the certificate's private key in PEM format, without a passphrase"),
  tlsCa: flag.file(
    '--tls-ca PATH',
    "the CA certificates for verifying peers; any certificate that these CAs signed is accepted, regardless of its host name (default: use the CAs that Node.js trusts, and check the peer's name or address)",
  ),
};

/** Reads the TLS files. Returns undefined if TLS is not configured, and throws a UsageError if a file is invalid. */
export function tlsFrom({ tlsCert, tlsKey, tlsCa }: ValuesOf<typeof tlsFlags>): TlsMaterial | undefined {
  const own = certificateAndKey(tlsCert, tlsKey, ['--tls-cert', '--tls-key']);
  if (own !== undefined) return { ...own, ca: tlsCa && certificatesIn(tlsCa).pem };
  if (tlsCa !== undefined) throw new UsageError(`${tlsCa.name} requires --tls-cert and --tls-key`);
  return undefined;
}

/**
 * Reads a certificate and its private key. Returns undefined if neither is given. Throws a UsageError if only one is
 * given, if a file is invalid, or if the key does not match the certificate.
 */
export function certificateAndKey(
  certificate: NamedFile | undefined,
  privateKey: NamedFile | undefined,
  [certFlag, keyFlag]: readonly [string, string],
): { readonly cert: string; readonly key: string } | undefined {
  if (certificate === undefined || privateKey === undefined) {
    const given = certificate ?? privateKey;
    if (given === undefined) return undefined;
    throw new UsageError(`${given.name} requires ${given === certificate ? keyFlag : certFlag}`);
  }
  const { pem: cert, first } = certificatesIn(certificate);
  const key = privateKey.filledText().trim();
  if (!first.checkPrivateKey(privateKeyIn(privateKey, key))) {
    throw new UsageError(
      `${privateKey.place} is not the private key for the certificate in ${certificate.place}`,
    );
  }
  return { cert, key };
}

/** Returns a warning if the certificate has expired or is not valid yet. */
export function certificateFault({ cert }: TlsMaterial): string | undefined {
  const { validFrom, validTo } = new X509Certificate(cert);
  const nowMs = wallClockMs();
  if (timeFrom(validFrom) > nowMs) return `the certificate is not valid before ${validFrom}`;
  return timeFrom(validTo) < nowMs ? `the certificate expired on ${validTo}` : undefined;
}

interface Certificates {
  readonly cert?: string | undefined;
  readonly ca?: string | undefined;
}

/**
 * Returns the metric with the expiry times of the certificates in use, or an empty list if there are no certificates.
 */
export function certificateFigures(
  inUse: Readonly<Record<'tls' | 'etcd', Certificates | undefined>>,
): Figure[] {
  const ends = Object.entries(inUse).flatMap(([of, material]): [string, number][] => [
    // A chain expires as soon as any of its certificates does. A list of CAs is usable until the last one expires.
    [labelsText({ flag: `--${of}-cert` }), Math.min(...endsOf(material?.cert))],
    [labelsText({ flag: `--${of}-ca` }), Math.max(...endsOf(material?.ca))],
  ]);
  const value = new Map(ends.filter(([, seconds]) => Number.isFinite(seconds)));
  const help =
    'Expiry time of the certificates in use, in seconds since 1970, by the flag that names their file.';
  return value.size === 0 ? [] : [{ name: 'certificate_end_time_seconds', help, value }];
}

const endsOf = (pem = ''): number[] =>
  (pem.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? []).map(
    (certificate) => timeFrom(new X509Certificate(certificate).validTo) / 1000,
  );

/** Reads a PEM file of certificates, and parses the first. Throws a UsageError if that is not a valid certificate. */
export function certificatesIn(certificates: NamedFile): { pem: string; first: X509Certificate } {
  const pem = certificates.filledText().trim();
  try {
    return { pem, first: new X509Certificate(pem) };
  } catch (error) {
    throw new UsageError(
      `${certificates.place} is not a certificate in PEM format: ${asError(error).message}`,
    );
  }
}

function privateKeyIn({ place }: NamedFile, pem: string): ReturnType<typeof createPrivateKey> {
  try {
    return createPrivateKey(pem);
  } catch (error) {
    const why = pem.includes('ENCRYPTED')
      ? 'has a passphrase, which is not supported: decrypt the key first, for example with openssl pkey'
      : `is not a private key in PEM format: ${asError(error).message}`;
    throw new UsageError(`${place} ${why}`);
  }
}
