import { GrpcMessageReader } from '@relevo/runtime/grpc-reader';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { holdLargeHeap } from './large-heap.ts';

function framed(body, flag = 0) {
  const header = Buffer.of(flag, 0, 0, 0, 0);
  header.writeUInt32BE(body.length, 1);
  return Buffer.concat([header, Buffer.from(body)]);
}

function reading() {
  const got = [];
  return { got, reader: new GrpcMessageReader(100, (message) => got.push(message.toString())) };
}

test('messages arrive whole, however their bytes are cut', async () => {
  const check = (messages, step) => {
    const { got, reader } = reading();
    const bytes = Buffer.concat(messages.map((each) => framed(each)));
    for (let at = 0; at < bytes.length; at += step) reader.write(bytes.subarray(at, at + step));
    expect([got, reader.missingBytes]).toEqual([messages, 0]);
  };
  await fc.assert(fc.property(fc.array(fc.string()), fc.integer({ min: 1, max: 40 }), check));
});

test('no message overtakes a compressed one', () => {
  const { got, reader } = reading();
  const later = [framed('b', 1), framed('c')];
  expect(reader.write(Buffer.concat([framed('a'), ...later]))).toEqual(later);
  expect(got).toEqual(['a']);
});

test('the header tells how much is missing, or that it is too much', () => {
  const { reader } = reading();
  reader.write(framed('x'.repeat(100)).subarray(0, 35));
  expect([reader.messageBytes, reader.missingBytes]).toEqual([100, 70]);
  expect(() => reading().reader.write(framed('x'.repeat(101)).subarray(0, 5))).toThrow(
    '101 vs 100',
  );
});

test('reads that a message has used up are freed, and none that another message needs', async () => {
  holdLargeHeap();
  let freed = 0;
  const bodies = fc.array(fc.string({ unit: 'grapheme-ascii', maxLength: 100, size: 'max' }));
  const sizes = (max) => fc.array(fc.integer({ min: 1, max }), { minLength: 1 });
  const next = (cycle) => cycle[cycle.push(cycle.shift()) - 1];
  const check = (calls, frameSizes, readSizes, turns) => {
    const rests = calls.map((messages) => Buffer.concat(messages.map((each) => framed(each))));
    // For each byte of the connection: its value, and the call that it belongs to, unless it is of a frame's header.
    const wire = [];
    while (rests.some(({ length }) => length > 0)) {
      const call = (next(turns) === 1 && rests[1].length > 0) || rests[0].length === 0 ? 1 : 0;
      const frame = rests[call].subarray(0, next(frameSizes));
      rests[call] = rests[call].subarray(frame.length);
      wire.push(...Array.from({ length: 9 }, () => [0]), ...[...frame].map((byte) => [byte, call]));
    }
    const got = calls.map(() => []);
    const readers = got.map((own) => new GrpcMessageReader(100, (message) => own.push(message)));
    const reads = [];
    while (wire.length > 0) {
      const bytes = wire.splice(0, next(readSizes));
      const read = Uint8Array.from(bytes, ([byte]) => byte).buffer;
      reads.push(read);
      for (let at = 0, end = 1; at < bytes.length; end++) {
        const [, call] = bytes[at];
        if (end < bytes.length && bytes[end][1] === call) continue;
        readers[call]?.write(Buffer.from(read, at, end - at));
        at = end;
      }
    }
    expect(got.map((own) => own.map(String))).toEqual(calls);
    freed += reads.filter(({ detached }) => detached).length;
  };
  await fc.assert(fc.property(fc.tuple(bodies, bodies), sizes(20), sizes(50), sizes(5), check));
  expect(freed).toBeGreaterThan(100);
});
