/**
 * Serves recorded runs over HTTP, to this machine only.
 *
 * `/` lists the runs, and every other path names a file in the run directory. The server never serves a file outside
 * that directory, even if a path contains `..` or a symbolic link. To prevent DNS rebinding, it only accepts requests
 * for localhost, IP addresses and the host names that the user has allowed.
 */
import { createReadStream, readdirSync, readFileSync, realpathSync, statSync } from 'node:fs';
import { isLocalOrAddress, parseAuthority } from '../../common/runtime/authority.ts';
import { asError } from '../../common/runtime/error.ts';
import { parseJson } from '../../common/runtime/json.ts';
import { isFile } from '../hosts/files.ts';
import { runListPage, type StoredRun } from './run-list.ts';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { extname, join, sep } from 'node:path';

/** The server listens only on the loopback address, because runs and their logs may contain private data. */
export const HOST = '127.0.0.1';

export interface RunServer {
  readonly url: string;
  /** Stops listening and closes all connections. */
  close(): void;
}

/**
 * Starts an HTTP server for the runs in `directory`. It accepts requests for localhost, IP addresses and `hostNames`.
 * If `port` is 0, it takes any free port. Rejects if it cannot listen on the port.
 */
export async function serveRuns(
  directory: string,
  port: number,
  hostNames: readonly string[],
): Promise<RunServer> {
  const server = createServer((request, response) => {
    try {
      if (!isFor(request, hostNames))
        return plain(response, 421, 'this host name is not allowed; restart serve with --allow-host NAME');
      respond(realpathSync(directory), request, response);
    } catch (error) {
      // This can happen if a run is deleted while it is being read.
      plain(response, 500, asError(error).message);
    }
  });
  const address = await listen(server, port);
  return {
    url: `http://${HOST}:${address.port}/`,
    close() {
      server.close();
      server.closeAllConnections();
    },
  };
}

function listen(server: Server, port: number): Promise<AddressInfo> {
  return new Promise((resolve, reject) => {
    server.once('error', reject);
    server.listen(port, HOST, () => {
      const address = server.address();
      if (address === null || typeof address === 'string') reject(new Error('the server has no address'));
      else resolve(address);
    });
  });
}

const contentTypes = new Map([
  ['.html', 'text/html; charset=utf-8'],
  ['.svg', 'image/svg+xml'],
  ['.json', 'application/json'],
  // Serve these as plain text so that browsers display them. With a more specific type, browsers would download them.
  ['.jsonl', 'text/plain; charset=utf-8'],
  ['.log', 'text/plain; charset=utf-8'],
  ['.txt', 'text/plain; charset=utf-8'],
]);

function respond(root: string, request: IncomingMessage, response: ServerResponse): void {
  response.setHeader('X-Content-Type-Options', 'nosniff');
  response.setHeader('Cache-Control', 'no-cache');
  if (request.method !== 'GET' && request.method !== 'HEAD') {
    response.setHeader('Allow', 'GET, HEAD');
    return plain(response, 405, 'only GET and HEAD are allowed');
  }
  const path = pathOf(request.url ?? '/');
  if (path === '/') {
    // Build the page first: if that throws, the status must still be free for the error response.
    const page = runListPage(storedRuns(root));
    response.writeHead(200, { 'Content-Type': 'text/html; charset=utf-8' });
    response.end(page);
    return;
  }
  const file = path === undefined ? undefined : fileBelow(root, path);
  if (file === undefined) return plain(response, 404, 'there is no such file');
  const type = contentTypes.get(extname(file.path)) ?? 'application/octet-stream';
  response.writeHead(200, { 'Content-Type': type, 'Content-Length': file.size });
  if (request.method === 'HEAD') {
    response.end();
    return;
  }
  // The file may still be growing, so send only as many bytes as Content-Length has announced.
  const stream = createReadStream(file.path, { end: Math.max(0, file.size - 1) });
  stream.once('error', () => response.destroy());
  if (file.size === 0) response.end();
  else stream.pipe(response);
}

function plain(response: ServerResponse, status: number, text: string): void {
  response.writeHead(status, { 'Content-Type': 'text/plain; charset=utf-8' });
  response.end(`${text}\n`);
}

/**
 * Whether a request is addressed to localhost, an IP address or one of `hostNames`. Other names are refused, because a
 * web page could point its own name at this machine and then read the runs (DNS rebinding).
 */
function isFor({ headersDistinct, url = '' }: IncomingMessage, hostNames: readonly string[]): boolean {
  const [host, ...others] = headersDistinct['host'] ?? [];
  if (others.length > 0) return false;
  const authority = parseAuthority(/^https?:\/\/([^/?#]*)/i.exec(url)?.[1] ?? host ?? '');
  return authority !== undefined && (isLocalOrAddress(authority.host) || hostNames.includes(authority.host));
}

/** The decoded path of a URL, or undefined if it cannot be decoded. */
function pathOf(url: string): string | undefined {
  try {
    return decodeURIComponent(url.replace(/^https?:\/\/[^/?#]*\/?/i, '/').split(/[?#]/)[0] ?? '/');
  } catch {
    return undefined;
  }
}

/**
 * Returns the real path and size of the regular file at `path`. Returns undefined if there is no such file, or if it is
 * outside `root` after symbolic links have been resolved.
 */
function fileBelow(root: string, path: string): { readonly path: string; readonly size: number } | undefined {
  try {
    const real = realpathSync(join(root, path));
    const stats = statSync(real);
    return real.startsWith(root + sep) && stats.isFile() ? { path: real, size: stats.size } : undefined;
  } catch {
    return undefined;
  }
}

/**
 * Returns all runs, in no particular order. As in Maelstrom, they are in `<run directory>/<test>/<timestamp>/`.
 * Symbolic links such as `latest` are skipped, because they point to runs that are already listed.
 */
function storedRuns(root: string): StoredRun[] {
  return directoriesIn(root).flatMap((test) =>
    directoriesIn(join(root, test)).map((timestamp): StoredRun => {
      const path = join(root, test, timestamp);
      const files = readdirSync(path, { recursive: true, encoding: 'utf8' })
        .filter((name) => isFile(join(path, name)))
        .map((name) => name.replaceAll(sep, '/'));
      return { test, timestamp, files: files.toSorted(), results: resultsIn(path) };
    }),
  );
}

const directoriesIn = (path: string): string[] =>
  readdirSync(path, { withFileTypes: true })
    .filter((entry) => entry.isDirectory())
    .map((entry) => entry.name);

/** Reads the results.json of a run. Returns undefined if the run has not finished or the file cannot be parsed. */
function resultsIn(path: string): unknown {
  try {
    return parseJson(readFileSync(join(path, 'results.json'), 'utf8'));
  } catch {
    return undefined;
  }
}
