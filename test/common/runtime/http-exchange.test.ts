import { Readable } from 'node:stream';
import { expect, test } from 'vitest';
import { boundedText } from '../../../src/common/runtime/http-exchange.ts';

const streamOf = (...pieces: readonly string[]): Readable =>
  Readable.from(
    pieces.map((piece) => Buffer.from(piece)),
    { objectMode: false },
  );

test('boundedText returns the whole text, even if a UTF-8 character is split between chunks or the stream is empty', async () => {
  const [euro, rest] = [Buffer.from('€').subarray(0, 1), Buffer.from('€').subarray(1)];
  expect(await boundedText(Readable.from([euro, rest], { objectMode: false }), 3)).toBe('€');
  expect(await boundedText(streamOf(), 0)).toBe('');
});

test('boundedText rejects and destroys the stream if the text exceeds the limit by one byte', async () => {
  const stream = streamOf('abc', 'd', 'e');
  await expect(boundedText(stream, 3)).rejects.toThrow('its response is too long');
  expect(stream.destroyed).toBe(true);
});

test('boundedText rejects with the error of a stream that fails midway', async () => {
  const stream = new Readable({ read() {} });
  stream.push('abc');
  const text = boundedText(stream, 10);
  stream.destroy(new Error('broken off'));
  await expect(text).rejects.toThrow('broken off');
});
