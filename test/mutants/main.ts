/** Runs a planted bug, or a design from designs.ts, as a node on stdin and stdout. */
import { LineWriter } from '../../src/common/runtime/lines.ts';
import { systemClock, systemRandom } from '../../src/common/runtime/system.ts';
import { runMessageLoop } from '../../src/node/message-loop.ts';
import { designNodes } from './designs.ts';
import { mutantNamed } from './node.ts';

const writer = new LineWriter(process.stdout);
const name = process.argv[2] ?? '';
const createNode = designNodes[name] ?? mutantNamed(name);
const node = createNode({
  clock: systemClock,
  random: systemRandom,
  send: (message) => writer.write(JSON.stringify(message)),
});
void runMessageLoop(node, process.stdin, writer, () => {}).then(() => process.exit(0));
