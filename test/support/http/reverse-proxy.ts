/** Starts a real nginx or Caddy with the configuration of one site. The proxy stops when the test file ends. */
import { spawnSync } from 'node:child_process';
import { chmodSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Program, temporaryDirectory } from '../process/program.ts';

export type ProxyName = 'nginx' | 'caddy';

/** For each proxy, a function that writes its configuration file into `directory` and returns its arguments. */
const CONFIGURE: Record<ProxyName, (directory: string, site: string) => readonly string[]> = {
  nginx(directory, site) {
    const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(
      (name) => `${name}_temp_path ${directory}/${name};`,
    );
    const file = join(directory, 'nginx.conf');
    writeFileSync(
      file,
      `daemon off; pid ${directory}/pid; error_log stderr; events {}
       http { access_log off; ${temporary.join(' ')}\n${site} }`,
    );
    return ['-c', file, '-p', directory, '-e', 'stderr'];
  },
  caddy(directory, site) {
    const file = join(directory, 'Caddyfile');
    writeFileSync(file, `{\nadmin off\nskip_install_trust\nauto_https disable_redirects\n}\n${site}`);
    return ['run', '--adapter', 'caddyfile', '--config', file];
  },
};

export const hasProxy = (name: ProxyName): boolean =>
  spawnSync('sh', ['-c', `command -v ${name}`]).status === 0;

/** Returns a suffix for the name of a test that needs a proxy. If the test is skipped, the suffix says why. */
export const proxySuffix = (name: ProxyName): string =>
  hasProxy(name) ? '' : ', which is not installed: skipped';

/**
 * Starts a proxy, without waiting until it listens. For nginx, `site` is the content of the `http` block, and relative
 * paths in it start at an empty directory. For Caddy, `site` is a Caddyfile without global options.
 */
export function startProxy(name: ProxyName, site: string): Program {
  const directory = temporaryDirectory();
  // If root starts nginx, the workers run as another user, who needs access to the directory.
  chmodSync(directory, 0o755);
  const env = { PATH: process.env['PATH'], HOME: directory, XDG_DATA_HOME: directory };
  return new Program(name, CONFIGURE[name](directory, site), { env, isGroup: true });
}
