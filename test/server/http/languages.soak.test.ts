/**
 * Tests the standard HTTP clients of many languages, with no header set except Content-Type. Each client must get JSON
 * responses, and each increment must count once.
 */
import { execFile, spawnSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { parseJson } from '../../../src/common/runtime/json.ts';
import { temporaryDirectory } from '../../support/process/program.ts';
import { startServer } from '../../support/process/server-process.ts';

/**
 * A program that takes the server's URL as its argument. It increments `k` by 2, increments `k` without a body, reads
 * `k`, and prints each response.
 */
interface Client {
  /** A command that fails if the client is not installed. */
  readonly needs: readonly string[];
  readonly file: string;
  readonly program: string;
  readonly run: readonly string[];
}

const clients: Readonly<Record<string, Client>> = {
  curl: {
    needs: ['curl', '--version'],
    file: 'count.sh',
    program: `
curl -s -X POST $1/counter/incr/k -H 'Content-Type: application/json' -d '{"amount": 2}'; echo
curl -s -X POST $1/counter/incr/k; echo
curl -s $1/counter/k; echo`,
    run: ['sh'],
  },
  wget: {
    needs: ['wget', '--version'],
    file: 'count.sh',
    program: `
wget -qO- --header='Content-Type: application/json' --post-data='{"amount": 2}' $1/counter/incr/k; echo
wget -qO- --post-data= $1/counter/incr/k; echo
wget -qO- $1/counter/k; echo`,
    run: ['sh'],
  },
  "Node's fetch": {
    needs: ['node', '--version'],
    file: 'count.mjs',
    program: `
const url = process.argv[2] + '/counter/';
const headers = { 'content-type': 'application/json' };
for (const [path, init] of [
  ['incr/k', { method: 'POST', headers, body: '{"amount": 2}' }], ['incr/k', { method: 'POST' }], ['k', {}],
]) console.log(JSON.stringify(await (await fetch(url + path, init)).json()));`,
    run: ['node'],
  },
  "Python's urllib": {
    needs: ['python3', '--version'],
    file: 'count.py',
    program: `
import sys
from urllib.request import Request, urlopen
url = sys.argv[1] + '/counter/'
headers = {'Content-Type': 'application/json'}
print(urlopen(Request(url + 'incr/k', b'{"amount": 2}', headers)).read().decode())
print(urlopen(Request(url + 'incr/k', b'')).read().decode())
print(urlopen(url + 'k').read().decode())`,
    run: ['python3'],
  },
  "Java's HttpURLConnection": {
    needs: ['javac', '--version'],
    file: 'Count.java',
    program: `
import java.net.*;
class Count {
  static void ask(String url, String body, String type) throws Exception {
    var connection = (HttpURLConnection) URI.create(url).toURL().openConnection();
    if (body != null) {
      connection.setDoOutput(true);
      if (type != null) connection.setRequestProperty("Content-Type", type);
      connection.getOutputStream().write(body.getBytes());
    }
    System.out.println(new String(connection.getInputStream().readAllBytes()));
  }
  public static void main(String[] args) throws Exception {
    ask(args[0] + "/counter/incr/k", "{\\"amount\\": 2}", "application/json");
    ask(args[0] + "/counter/incr/k", "", null);
    ask(args[0] + "/counter/k", null, null);
  }
}`,
    run: ['java'],
  },
  "Java's HttpClient": {
    needs: ['javac', '--version'],
    file: 'Count.java',
    program: `
import java.net.URI;
import java.net.http.*;
import static java.net.http.HttpRequest.BodyPublishers.*;
class Count {
  static void ask(HttpRequest.Builder request) throws Exception {
    System.out.println(HttpClient.newHttpClient().send(request.build(), HttpResponse.BodyHandlers.ofString()).body());
  }
  public static void main(String[] args) throws Exception {
    var increment = URI.create(args[0] + "/counter/incr/k");
    ask(HttpRequest.newBuilder(increment).header("Content-Type", "application/json").POST(ofString("{\\"amount\\": 2}")));
    ask(HttpRequest.newBuilder(increment).POST(noBody()));
    ask(HttpRequest.newBuilder(URI.create(args[0] + "/counter/k")));
  }
}`,
    run: ['java'],
  },
  "Ruby's net/http": {
    needs: ['ruby', '--version'],
    file: 'count.rb',
    program: `
require 'net/http'
increment = URI(ARGV[0] + '/counter/incr/k')
puts Net::HTTP.post(increment, '{"amount": 2}', 'Content-Type' => 'application/json').body
puts Net::HTTP.post(increment, '').body
puts Net::HTTP.get(URI(ARGV[0] + '/counter/k'))`,
    run: ['ruby'],
  },
  "Go's net/http": {
    needs: ['go', 'version'],
    file: 'count.go',
    program: `
package main

import ("fmt"; "io"; "net/http"; "os"; "strings")

func show(response *http.Response, err error) {
	if err != nil { panic(err) }
	text, _ := io.ReadAll(response.Body)
	fmt.Println(string(text))
}

func main() {
	url := os.Args[1] + "/counter/"
	show(http.Post(url + "incr/k", "application/json", strings.NewReader("{\\"amount\\": 2}")))
	show(http.Post(url + "incr/k", "", nil))
	show(http.Get(url + "k"))
}`,
    run: ['go', 'run'],
  },
  "PHP's streams": {
    needs: ['php', '--version'],
    file: 'count.php',
    program: `<?php
$ask = fn($path, $http) => file_get_contents($GLOBALS['argv'][1] . $path, false, stream_context_create(['http' => $http])) . "\\n";
echo $ask('/counter/incr/k', ['method' => 'POST', 'header' => 'Content-Type: application/json', 'content' => '{"amount": 2}']);
echo $ask('/counter/incr/k', ['method' => 'POST']);
echo $ask('/counter/k', []);`,
    run: ['php'],
  },
  "Perl's HTTP::Tiny": {
    needs: ['perl', '-MHTTP::Tiny', '-e', '1'],
    file: 'count.pl',
    program: `
use HTTP::Tiny;
my ($http, $url) = (HTTP::Tiny->new, "$ARGV[0]/counter/");
my %json = (headers => { 'content-type' => 'application/json' }, content => '{"amount": 2}');
print $http->post($url . 'incr/k', \\%json)->{content}, "\\n";
print $http->post($url . 'incr/k')->{content}, "\\n";
print $http->get($url . 'k')->{content}, "\\n";`,
    run: ['perl'],
  },
  "Perl's LWP": {
    needs: ['perl', '-MLWP::UserAgent', '-e', '1'],
    file: 'count.pl',
    program: `
use LWP::UserAgent;
my ($http, $url) = (LWP::UserAgent->new, "$ARGV[0]/counter/");
print $http->post($url . 'incr/k', 'Content-Type' => 'application/json', Content => '{"amount": 2}')->content, "\\n";
print $http->post($url . 'incr/k')->content, "\\n";
print $http->get($url . 'k')->content, "\\n";`,
    run: ['perl'],
  },
  "Lua's socket.http": {
    needs: ['lua5.4', '-e', "require 'socket.http'"],
    file: 'count.lua',
    program: `
local http, ltn12 = require 'socket.http', require 'ltn12'
local url = arg[1] .. '/counter/'
local said = {}
http.request { url = url .. 'incr/k', method = 'POST', source = ltn12.source.string('{"amount": 2}'),
  headers = { ['content-type'] = 'application/json', ['content-length'] = 13 }, sink = ltn12.sink.table(said) }
print(table.concat(said))
print((http.request(url .. 'incr/k', '')))
print((http.request(url .. 'k')))`,
    run: ['lua5.4'],
  },
  "Tcl's http": {
    needs: ['tclsh', '/dev/null'],
    file: 'count.tcl',
    program: `
package require http
set url [lindex $argv 0]/counter/
puts [http::data [http::geturl \${url}incr/k -type application/json -query {{"amount": 2}}]]
puts [http::data [http::geturl \${url}incr/k -method POST -query {}]]
puts [http::data [http::geturl \${url}k]]`,
    run: ['tclsh'],
  },
};

const server = await startServer();

const isInstalled = ({ needs: [command = '', ...args] }: Client): boolean =>
  spawnSync(command, args).status === 0;

for (const [name, client] of Object.entries(clients)) {
  const canRun = isInstalled(client);
  test.skipIf(!canRun)(
    `${name} can increment and read a counter, and gets JSON with its default headers${canRun ? '' : ' (skipped: not installed)'}`,
    async () => {
      const directory = join(temporaryDirectory(), 'program');
      mkdirSync(directory);
      writeFileSync(join(directory, client.file), client.program.trimStart());
      const [command = '', ...args] = client.run;
      const url = `http://127.0.0.1:${server.port}`;
      const { value } = await server.read('k');
      const { stdout } = await promisify(execFile)(command, [...args, client.file, url], { cwd: directory });
      expect(stdout.trim().split('\n').map(parseJson)).toEqual([
        { key: 'k', node_id: 'node-1', new_value: value + 2 },
        { key: 'k', node_id: 'node-1', new_value: value + 3 },
        { key: 'k', value: value + 3, nodes: { 'node-1': value + 3 } },
      ]);
    },
  );
}
