import { GrpcMessageReader } from '@relevo/runtime/grpc-reader';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';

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
