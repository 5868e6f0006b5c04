import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { readFileSync } from 'node:fs';
import * as api from '@relevo/client';
import { RelevoError, serializers } from '@relevo/client';
import type { Serializer } from '@relevo/client';

const { bytes, double, int32, int64, json, string } = serializers;

function roundTrip<In, Out>(serializer: Serializer<In, Out>, data: In): Out {
  const out = serializer.serialize(data);
  return serializer.deserialize(out === null ? null : Buffer.from(out));
}

test('each returns the original data', async () => {
  await fc.assert(
    fc.property(
      fc.string({ unit: 'grapheme' }),
      fc.integer(),
      fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }),
      fc.double(),
      fc.jsonValue(),
      (text, integer, big, real, value) => {
        expect(roundTrip(string, text)).toBe(text);
        expect(roundTrip(int32, integer)).toBe(integer);
        expect(roundTrip(int64, big)).toBe(big);
        expect(roundTrip(double, real)).toBe(real);
        expect(roundTrip(json(), value)).toEqual(JSON.parse(JSON.stringify(value)));
        expect(roundTrip(bytes, text)?.toString()).toBe(text);
      },
    ),
  );
});

test('null stays null', () => {
  for (const serializer of [string, int32, int64, double, json(), bytes]) {
    expect(serializer.serialize(null)).toBeNull();
    expect(serializer.deserialize(null)).toBeNull();
  }
});

test("numbers are encoded like those of Kafka's serializers", () => {
  expect(int32.serialize(-2)).toEqual(Buffer.from('fffffffe', 'hex'));
  expect(int64.serialize(258n)).toEqual(Buffer.from('0000000000000102', 'hex'));
  expect(double.serialize(1)).toEqual(Buffer.from('3ff0000000000000', 'hex'));
});

test('values that do not fit are rejected', () => {
  const refused = [
    () => int32.serialize(2 ** 31),
    () => int32.serialize(0.5),
    () => int64.serialize(2n ** 63n),
    () => int64.serialize(0.5),
    () => int32.deserialize(Buffer.alloc(3)),
    () => json().deserialize(Buffer.from('{')),
  ];
  for (const run of refused) expect(run).toThrow(RelevoError);
});

test('the package exports what users need, and what was released', () => {
  expect(Object.keys(api).toSorted()).toEqual([
    'ClientError',
    'OWN_ERRORS',
    'Relevo',
    'RelevoError',
    'UnrecoverableError',
    'defineTopic',
    'serializers',
    'stringHeaders',
    'tickOf',
  ]);
});

test('README.md names files of the repository only in the guide to the sources', () => {
  const readme = readFileSync(new URL('../README.md', import.meta.url), 'utf8');
  // The published README leaves this section out.
  const published = readme.replace(/^## Where to start reading\n[^]*?(?=^## )/m, '');
  expect(published).not.toBe(readme);
  expect(published.match(/.*\b(?:src|test|packages)\/.*|.*\bsimulator\b.*/g)).toBeNull();
});
