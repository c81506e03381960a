/** Defines a server's certificate, key and trusted CAs, as PEM text. */
export interface TlsMaterial {
  /** The server's certificate, followed by any intermediate certificates. */
  readonly cert: string;
  readonly key: string;
  /**
   * The certificate authorities that are trusted to issue peers' certificates. If undefined, Node.js uses its built-in
   * list.
   */
  readonly ca: string | undefined;
}
