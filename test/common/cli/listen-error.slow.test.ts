/** Tests the one-line message that says why a program cannot listen, and which flag fixes the problem. */
import { expect, test } from 'vitest';
import { listenErrorText } from '../../../src/common/cli/listen-error.ts';

const textOf = (code: string): string =>
  listenErrorText(Object.assign(new Error(`listen ${code}`), { code }), 'count.example', 80);

test.each([
  ['EADDRINUSE', /^port 80 of count\.example is in use: choose another port with --port$/],
  [
    'EACCES',
    /^port 80 of count\.example cannot be used by user \d+: choose port 1024 or higher with --port$/,
  ],
  ['EPERM', /^port 80 of count\.example cannot be used by user \d+: choose port 1024 or higher with --port$/],
  ['EADDRNOTAVAIL', /^count\.example is not an address of this machine: choose another with --host$/],
  ['ENOTFOUND', /^count\.example cannot be resolved to an address: choose an address with --host$/],
  ['EAI_AGAIN', /^count\.example cannot be resolved to an address: choose an address with --host$/],
  ['EMFILE', /^cannot listen on port 80 of count\.example: listen EMFILE$/],
])(
  'the listen error %s becomes a one-line message with the cause and, if there is one, the flag to change',
  (code, text) => {
    expect(textOf(code)).toMatch(text);
  },
);
