import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { CorruptFile, encodeFrame, scanFrames } from '../../../../src/server/store/disk/frame.ts';

/** Any text without zero bytes, which never occur in JSON. */
const payload = fc.string({ unit: 'grapheme' }).filter((text) => !text.includes('\0'));
const payloads = fc.array(payload, { maxLength: 5 });

const encode = (texts: readonly string[]): Buffer => Buffer.concat(texts.map(encodeFrame));

interface Decoded {
  readonly frames: readonly { readonly start: number; readonly payload: string }[];
  readonly end: number;
  readonly bytes: number;
}

/** Decodes the frames of a file that is read in pieces of `pieceBytes` bytes. */
async function decode(bytes: Buffer, pieceBytes = 7): Promise<Decoded> {
  const frames: { start: number; payload: string }[] = [];
  const pieces = async function* (): AsyncGenerator<Buffer> {
    for (let at = 0; at < bytes.length; at += pieceBytes) yield bytes.subarray(at, at + pieceBytes);
  };
  const scanned = await scanFrames(pieces(), 'some.log', ({ start, payload: found, bytes: { length } }) => {
    const text = found.toString();
    expect(length).toBe(encodeFrame(text).length);
    frames.push({ start, payload: text });
  });
  return { frames, ...scanned };
}

const pieceBytes = fc.integer({ min: 1, max: 100 });

/** Returns the decoded payloads, or the byte offset at which corruption is reported. */
async function outcome(bytes: Buffer, length?: number): Promise<readonly string[] | number> {
  try {
    return (await decode(bytes, length)).frames.map((frame) => frame.payload);
  } catch (error) {
    if (!(error instanceof CorruptFile)) throw error;
    return Number(/^some\.log is corrupt at byte (\d+): /.exec(error.message)?.[1]);
  }
}

test('a frame is one line of text with a length, two checksums and the payload', () => {
  expect(encodeFrame('{"totals":{"likes":{"n1":5}}}').toString()).toBe(
    '0000001d cc98026f a1b4d355 {"totals":{"likes":{"n1":5}}}\n',
  );
});

test('decoding reverses encoding, and reports where each frame starts', async () => {
  await fc.assert(
    fc.asyncProperty(payloads, pieceBytes, async (texts, length) => {
      const bytes = encode(texts);
      const { frames, end } = await decode(bytes, length);
      expect(frames.map((frame) => frame.payload)).toEqual(texts);
      expect(frames.map((frame) => frame.start)).toEqual(
        texts.map((_, at) => encode(texts.slice(0, at)).length),
      );
      expect(end).toBe(bytes.length);
    }),
  );
});

test('a file that is truncated inside its last frame, with or without trailing zeros, yields all complete frames', async () => {
  const property = fc.asyncProperty(
    payloads,
    payload,
    fc.nat(),
    fc.nat(100),
    pieceBytes,
    async (texts, last, place, zeros, length) => {
      const whole = encode(texts);
      const frame = encodeFrame(last);
      const cut = frame.subarray(0, place % frame.length);
      const file = Buffer.concat([whole, cut, Buffer.alloc(zeros)]);
      const { frames, end, bytes } = await decode(file, length);
      expect(frames.map((decoded) => decoded.payload)).toEqual(texts);
      expect([end, bytes]).toEqual([whole.length, file.length]);
    },
  );
  await fc.assert(property);
});

test('a file of zero bytes has no frames and is not corrupt', async () => {
  expect(await decode(Buffer.alloc(100))).toEqual({ frames: [], end: 0, bytes: 100 });
});

test('any flipped bit is reported as corruption at the start of the frame that contains it', async () => {
  const texts = ['{"a":1}', '', '{"é":"€"}'];
  const bytes = encode(texts);
  const starts = (await decode(bytes)).frames.map(({ start }) => start);
  for (let bit = 0; bit < 8 * bytes.length; bit++) {
    const flipped = Buffer.from(bytes);
    const at = Math.floor(bit / 8);
    flipped.writeUInt8(flipped.readUInt8(at) ^ (1 << (bit % 8)), at);
    expect(await outcome(flipped)).toBe(starts.findLast((start) => start <= at));
  }
});

test('replacing any range of a file with random bytes never yields a frame that was not written', async () => {
  const texts = ['{"a":1}', '{"b":2}', '{"c":3}'];
  const bytes = encode(texts);
  const garbage = fc.uint8Array({ maxLength: 60 });
  const place = fc.nat(bytes.length);
  await fc.assert(
    fc.asyncProperty(place, place, garbage, pieceBytes, async (from, to, between, length) => {
      const changed = Buffer.concat([bytes.subarray(0, from), between, bytes.subarray(to)]);
      const found = await outcome(changed, length);
      const read = typeof found === 'number' ? [] : found;
      expect(read.filter((text) => !texts.includes(text))).toEqual([]);
    }),
  );
});

test('zero bytes between two frames are reported as corruption', async () => {
  const [first, second] = [encodeFrame('{"a":1}'), encodeFrame('{"b":2}')];
  expect(await outcome(Buffer.concat([first, Buffer.alloc(30), second]))).toBe(first.length);
});

test('a frame whose length field points past the end of the file is reported as corruption', async () => {
  const bytes = encodeFrame('{"a":1}');
  bytes.write('000000ff', 0);
  expect(await outcome(bytes)).toBe(0);
});

// With 627 bytes, the line feed of the first frame is the first byte of the last piece.
test.each([1, 7, 627, 10_000])(
  'a frame whose first sector is zeroed is not taken for a torn write if another frame follows (pieces of %i bytes)',
  async (length) => {
    expect(await outcome(encode(['a'.repeat(600), 'b']).fill(0, 0, 512), length)).toBe(0);
  },
);
