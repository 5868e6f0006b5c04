/** Gives Avro damaged inputs and the most costly ones, and prints the CPU time of the slowest calls. */
import assert from 'node:assert/strict';
import { ByteWriter } from '@relevo/base/bytes';
import { parseSchema } from '@relevo/schema/formats';
import { PayloadError, SchemaError } from '@relevo/schema/schema';
import type { PayloadWithoutSchemaId, Schema } from '@relevo/schema/schema';
import { Prng } from '@relevo/simulation/prng';
import { firstSeed, historySeeds } from '../../lib/history-seeds.ts';
import { pairOf } from './pairs.ts';

const slowest = new Map<string, number>();
const counts = { validSchemas: 0, invalidSchemas: 0, validPayloads: 0, invalidPayloads: 0 };
const random = new Prng(firstSeed());
const below = (count: number) => Math.floor(random.float() * count);

/** Gives undefined if the call throws the one error that it may throw. */
function timed<T>(
  label: string,
  call: () => T,
  allowed?: typeof SchemaError | typeof PayloadError,
): T | undefined {
  const before = process.cpuUsage();
  try {
    return call();
  } catch (error) {
    if (allowed && error instanceof allowed) return undefined;
    throw new Error(label, { cause: error });
  } finally {
    const { user, system } = process.cpuUsage(before);
    slowest.set(label, Math.max(slowest.get(label) ?? 0, Math.round((user + system) / 1000)));
  }
}

const parse = (label: string, text: string, strict = false) =>
  timed(
    `${label}: parse`,
    () => parseSchema('AVRO', { text, imports: [] }, { strict }),
    SchemaError,
  );

function compare(label: string, reader: Schema, writer: Schema): void {
  timed(`${label}: compare`, () => reader.incompatibilities(writer));
  timed(`${label}: warn`, () => reader.warnings(writer));
}

function read(label: string, reader: Schema, writer: Schema, bytes: Uint8Array) {
  const payload = { bytes, message: [] };
  if (reader !== writer) timed(`${label}: checkRead`, () => reader.checkRead(payload, writer));
  const finding = timed(`${label}: check`, () => writer.check(payload));
  return { finding, json: timed(`${label}: toJson`, () => writer.toJson(payload), PayloadError) };
}

const TOKENS =
  'null [] {} -1 1e400 0.5 "" "." "a." ".a" "..a" "int" "map" "__proto__" "Shared" "default" , /* "'.split(
    ' ',
  );
function damaged(text: string): string {
  const tokens = text.split(/("(?:[^"\\]|\\.)*"|[\w.-]+)/);
  const place = () => 1 + 2 * below(tokens.length >> 1);
  for (let left = 1 + below(2); left > 0; left--)
    tokens[place()] = (below(2) ? TOKENS[below(TOKENS.length)] : tokens[place()]) ?? '';
  return tokens.join('');
}

for (const seed of historySeeds(500, 0)) {
  const pair = pairOf(seed);
  const reader = parse('random', pair.reader);
  assert(reader);
  for (let round = 0; round < 10; round++) {
    const text = damaged(pair.writer);
    const writer = parse('random', text, round % 2 === 0);
    counts[writer ? 'validSchemas' : 'invalidSchemas']++;
    if (!writer) continue;
    assert.equal(parse('random', writer.canonical)?.canonical, writer.canonical, text);
    compare('random', reader, writer);
    for (let left = 5; left > 0; left--) {
      const noise = random.bytes(200).map((byte) => (below(6) === 0 ? byte : 2 * (below(5) >> 2)));
      const extra =
        /^(\d+) byte/.exec(writer.check({ bytes: noise, message: [] })?.message ?? '')?.[1] ?? 0;
      const { finding, json } = read(
        'random',
        reader,
        writer,
        noise.subarray(0, noise.length - Number(extra)),
      );
      counts[finding ? 'invalidPayloads' : 'validPayloads']++;
      if (finding) {
        assert(json === undefined || finding.message.includes('too many digits'), text);
        continue;
      }
      assert(json !== undefined, text);
      assert.equal(writer.toJson(writer.fromJson(json)), json, text);
      const other: PayloadWithoutSchemaId | undefined = timed(
        'random: fromJson',
        () => writer.fromJson(damaged(json)),
        PayloadError,
      );
      if (other) assert.equal(writer.check(other), undefined, text);
    }
  }
}

const LARGE_BYTES = 8_300_000;
const times = <T>(length: number, make: (index: number) => T) =>
  Array.from({ length }, (_, index) => make(index));
const array = (items: unknown) => ({ type: 'array', items });
const record = (name: string, types: unknown[], more = {}) => ({
  type: 'record',
  name,
  fields: types.map((type, index) => ({ name: `f${index}`, type, ...more })),
});
const doubling = (level: number): object =>
  record(`R${level}`, level === 0 ? [] : [doubling(level - 1), `R${level - 1}`], { default: {} });
const decimal = (precision: number, scale = 0) => ({
  type: 'bytes',
  logicalType: 'decimal',
  precision,
  scale,
});

const SCHEMAS: Record<string, (version: number) => unknown> = {
  wide: (version) =>
    record(
      'R',
      times(30_000, () => (version ? 'int' : 'long')),
    ),
  branches: () => times(20_000, (index) => record(`R${index}`, [])),
  namesakes: (version) =>
    times(10_000, (index) => record(`n${index}.R`, [version ? 'int' : 'null'])),
  chain: () => times(10_000, (index) => record(`R${index}`, [`R${Math.max(0, index - 1)}`])),
  doubling: (version) => (version ? doubling(50) : record('R50', [])),
  aliases: () => ({
    ...record(`${'n'.repeat(490)}.R`, []),
    aliases: times(99_000, (index) => `a${index}`),
  }),
  attributes: () => ({
    type: 'int',
    ...Object.fromEntries(times(90_000, (index) => [`a${index}`, 0])),
  }),
  repeated: () =>
    record(
      'R',
      times(15_000, () => record('S', [])),
    ),
  defaults: () =>
    record(
      'R',
      times(15_000, () => ['int', 'long', 'string']),
      { default: '' },
    ),
};
for (const [label, make] of Object.entries(SCHEMAS)) {
  parse(label, JSON.stringify(make(1)), true);
  const [writer, reader] = times(2, (version) => parse(label, JSON.stringify(make(version))));
  assert(reader && writer, label);
  compare(label, reader, writer);
  read(label, reader, writer, new Uint8Array(LARGE_BYTES));
  timed(`${label}: fromJson`, () => reader.fromJson('{}'), PayloadError);
}
for (const token of ['/* ', '//\n', '"\\', '\\"', '[', '/**/'])
  parse('syntax', `/**/"${token.repeat(250_000)}`);

const numbers = `{"type":"int","x":[${'9e18,'.repeat(209_000)}0]}`;
timed('numbers: parse', () =>
  parseSchema('AVRO', { text: numbers, imports: [{ name: 'a', text: numbers }] }),
);

const ITEMS: Record<string, [type: unknown, hex: string, json: string]> = {
  booleans: ['boolean', '00', 'true'],
  ints: [['null', 'int', 'long'], '0200', '0'],
  longs: ['long', 'ffffffffffffffffff01', '9e18'],
  floats: ['float', '11223344', '0.1'],
  letters: ['string', '04c3a9', '"é"'],
  escapes: ['string', `7e${'00'.repeat(63)}`, '"\\n"'],
  bytes: ['bytes', '00', '""'],
  dates: [{ type: 'int', logicalType: 'date' }, '00', '"2000-01-01"'],
  fractions: [decimal(1000, 1000), '0201', '0.9'],
  decimals: [decimal(2), '0263', '99'],
  smallDecimals: [decimal(2), '0201', '1'],
  longDecimals: [decimal(1000), `be06${'7f'.repeat(415)}`, '9e999'],
  maps: [{ type: 'map', values: 'null' }, '02083130303000', '{"1000":null}'],
  empty: [doubling(50), '00', '{}'],
  retries: [['boolean', 'int', 'long'], '0000', '"1"'],
};
for (const [label, [type, hex, json]] of Object.entries(ITEMS)) {
  const schema = parse(label, JSON.stringify(array(type)));
  assert(schema, label);
  for (const count of [30_000, 300_000, Infinity].map((each) =>
    Math.min(each, Math.floor((2 * LARGE_BYTES) / hex.length)),
  )) {
    const items = Buffer.alloc((count * hex.length) / 2, hex, 'hex');
    read(label, schema, schema, new ByteWriter().varint(count).raw(items).varint(0).written());
  }
  for (const count of [149_000, LARGE_BYTES / (Buffer.byteLength(json) + 1)]) {
    const text = `[${`${json},`.repeat(count)}${json}]`;
    timed(`${label}: fromJson`, () => schema.fromJson(text), PayloadError);
  }
}

const slowestMs = Object.fromEntries([...slowest].sort((a, b) => b[1] - a[1]).slice(0, 10));
// Linear work on an input of the same size shows how fast this machine is.
const objects = `[${'{"a":1},'.repeat(LARGE_BYTES / 8)}0]`;
for (let round = 0; round < 3; round++) timed('JSON.parse', () => JSON.parse(objects));
console.log(JSON.stringify({ counts, slowestMs, jsonParseMs: slowest.get('JSON.parse') }));
