/** Tests where docs/views.js counts. It runs in a stand-in for a page, so that no host has to exist. */
import { readFileSync } from 'node:fs';
import { runInNewContext } from 'node:vm';
import { expect, test } from 'vitest';

const SERVER = 'https://count.example.org';

const ignore = (): void => {};

/** Runs the script twice on a page of `host`, as Turbo does. Returns the number of views, and the console's lines. */
function visit(host: string, server = SERVER, image = { src: '' }): { views: number; lines: string[] } {
  const result = { views: 0, lines: new Array<string>() };
  const page = {
    URL,
    HTMLElement: Object,
    Image: function Image(): object {
      result.views++;
      return image;
    },
    console: { warn: (line: string) => result.lines.push(line) },
    location: new URL(`http://${host}/tea`),
    history: {},
    addEventListener: ignore,
    customElements: { define: ignore },
    document: { addEventListener: ignore, querySelector: ignore },
  };
  runInNewContext(readFileSync('docs/views.js', 'utf8').replace(SERVER, server).repeat(2), page);
  return result;
}

const LOCAL_HOSTS = [
  ['localhost', 'LOCALHOST:5173', 'localhost.', 'blog.localhost:3000', 'a.b.localhost.'],
  ['127.0.0.1:4000', '127.8.9.10', '127.1', '0.0.0.0:8000', '0:8000'],
  ['[::1]:3000', '[0:0:0:0:0:0:0:1]', '[::]:8000', '[::ffff:127.0.0.1]', '[::ffff:127.255.0.9]'],
].flat();

const OTHER_HOSTS = [
  ['example.org', 'localhost.example.org', 'notlocalhost', 'my-localhost', '127.0.0.1.example.org'],
  ['127.example.org', '192.168.1.5:5173', '10.127.0.1', '10.0.0.0', '128.0.0.1'],
  ['[2001:db8::1]', '[::11]', '[::ffff:192.0.2.7]', '[::ffff:7.240.0.1]'],
].flat();

test.each(LOCAL_HOSTS)('views.js counts no view of a page on %s, and says why once', (host) => {
  expect(visit(host)).toEqual({ views: 0, lines: [expect.stringContaining('development copy')] });
});

test.each(OTHER_HOSTS)('views.js counts a view of a page on %s, wherever SERVER is', (host) => {
  for (const server of [SERVER, '/count', 'http://localhost:8080'])
    expect(visit(host, server)).toEqual({ views: 1, lines: [] });
});

test.each([...LOCAL_HOSTS.map((host) => `http://${host}`), '//127.0.0.1:8080', '/count', 'count', ''])(
  'views.js counts a view of a page on localhost if SERVER is %j, which is on this machine too',
  (server) => {
    expect(visit('localhost:5173', server)).toEqual({ views: 1, lines: [] });
  },
);

test.each(['//count.example.org', 'https://localhost.example.org', 'https://example.org/localhost'])(
  'views.js counts no view of a page on localhost if SERVER is %j, which is on another machine',
  (server) => {
    expect(visit('localhost:5173', server).views).toBe(0);
  },
);

test.each([
  [SERVER, SERVER],
  [`${SERVER}/`, SERVER],
  [`${SERVER}/count//`, `${SERVER}/count`],
  ['/count/', '/count'],
  ['/', ''],
])('views.js sends a view to the route for views if SERVER is %j', (server, base) => {
  const image = { src: '' };
  visit('example.org', server, image);
  expect(image.src).toBe(`${base}/views/views%2Ftea.svg`);
});
