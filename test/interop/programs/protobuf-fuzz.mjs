/** Feeds the Protobuf format with extreme inputs, and with damaged copies of the schemas and payloads on standard input. */
import assert from 'node:assert/strict';
import { json } from 'node:stream/consumers';
import { BinaryWriter } from '@bufbuild/protobuf/wire';
import { parseSchema } from '@relevo/schema/formats';
import { PayloadError, SchemaError } from '@relevo/schema/schema';

/** This includes the threads of the compiler and of the garbage collector. */
const CPU_MS_MAX = 1000;
const slowestMs = new Map();
let calls = 0;

/** Returns undefined if the input is refused. */
function attempt(name, call) {
  const before = process.cpuUsage();
  try {
    return call();
  } catch (error) {
    if (error instanceof SchemaError || error instanceof PayloadError) return undefined;
    throw error;
  } finally {
    const { user, system } = process.cpuUsage(before);
    slowestMs.set(name, Math.max(slowestMs.get(name) ?? 0, Math.round((user + system) / 1000)));
    calls++;
  }
}

let state = 1;
const below = (end) => (state = (state * 48271) % 2147483647) % end;
const parse = (text, imports = []) => parseSchema('PROTOBUF', { text, imports });
const times = (count, part) => Array.from({ length: count }, (_, at) => part(at + 1)).join('');
const changed = (items, other) =>
  items.toSpliced(below(items.length + 1), below(4) > 0 ? 1 : 0, ...(below(4) > 0 ? [other] : []));
const damagedBytes = (base64) =>
  Buffer.from(changed([...Buffer.from(base64, 'base64')], below(below(2) ? 20 : 256)));

function damagedText(text) {
  const tokens = text.match(/\s*(\w+|\S)/g);
  return changed(tokens, tokens[below(tokens.length)]).join('');
}

for (const { text, descriptor, imports, samples } of await json(process.stdin)) {
  const schema = parse(text, imports);
  for (let round = 0; round < 30; round++) {
    const other = attempt('damaged schema', () =>
      parse(round % 2 ? damagedText(text) : damagedBytes(descriptor).toString('base64'), imports),
    );
    if (other === undefined) continue;
    assert.equal(parse(other.serialized(), imports).canonical, other.canonical);
    attempt('comparison', () => other.warnings(schema));
  }
  for (let round = 0; round < 300; round++) {
    const sample = samples[below(samples.length)];
    const payload = { bytes: damagedBytes(sample.data), message: sample.message };
    if (schema.checkRead(payload, schema)) assert.ok(schema.check(payload));
    const value = attempt('damaged payload', () => schema.toJson(payload));
    if (value)
      assert.deepEqual(
        JSON.parse(schema.toJson(schema.fromJson(value, sample.name))),
        JSON.parse(value),
      );
    attempt('damaged JSON', () => schema.fromJson(damagedText(sample.json), sample.name));
  }
}

const P3 = 'syntax = "proto3";';
const META = `${P3} import "confluent/meta.proto";`;
const LARGE_SCHEMAS = {
  fields: (n) => `${P3} message A { ${times(n, (at) => `optional A f${at} = ${at};`)} }`,
  maps: (n) => `${P3} message A { ${times(n, (at) => `map<bool, A> f${at} = ${at};`)} }`,
  enums: (n) => times(n, (at) => `enum E${at} { V${at} = 1000; }`),
  chain: (n) => `${P3} message M0 {} ${times(n, (at) => `message M${at} { M${at - 1} a = 1; }`)}`,
  options: (n) =>
    `${META} enum E { ${times(n, (at) => `V${at} = ${at} [(confluent.enum_value_meta).doc = "a"];`)} }`,
  scopes: (n) =>
    `${P3} package ${'a.'.repeat(240)}b; import "google/type/date.proto"; message A { ${times(n, (at) => `google.type.Date f${at} = ${at};`)} }`,
  ranges: (n) =>
    `message A { extensions ${times(n, (at) => `${at},`)} 99999 [verification = UNVERIFIED]; }`,
  escapes: (n) => `option java_package = "${'\\1'.repeat(n * 30)}";`,
  controls: (n) => `option java_package = "${'\x01'.repeat(n * 60)}";`,
  comments: (n) => '/**/ '.repeat(n * 12),
  nesting: (n) => `option a = ${'{a'.repeat(n)}`,
};
for (const [name, text] of Object.entries(LARGE_SCHEMAS)) {
  for (const size of [1300, 2000, 3000, 4400, 17_000]) {
    const schema = attempt(`parse ${name}`, () => parse(text(size)));
    if (schema === undefined) continue;
    attempt(`compare ${name}`, () => schema.warnings(schema));
    attempt(`descriptor of ${name}`, () => parse(schema.serialized()));
  }
}
const diamonds = Array.from({ length: 500 }, (_, at) => ({
  name: `${at}`,
  text: P3 + times(Math.min(at, 2), (back) => `import public "${at - back}";`),
}));
assert.ok(attempt('imports', () => parse('import "499";', diamonds)));

const schema =
  parse(`edition = "2023"; import "google/protobuf/any.proto"; import "google/protobuf/timestamp.proto";
  message A { repeated A a = 1; repeated string s = 2; repeated sint64 n = 3; repeated Wide w = 4; repeated float f = 5;
    A g = 6 [features.message_encoding = DELIMITED]; google.protobuf.Any any = 7; map<int32, A> m = 8;
    repeated google.protobuf.Timestamp t = 9; }
  message Wide { ${times(4000, (at) => `repeated bool f${at} = ${at};`)} }`);
const filled = (size, hex) => Buffer.alloc(size, hex, 'hex');
const field = (number, bytes) => new BinaryWriter().tag(number, 2).bytes(bytes).finish();
const nested = (count, bytes, wrap) => Array.from({ length: count }).reduce(wrap, bytes);
const LARGE_PAYLOADS = {
  messages: (n) => filled(n, '0a00'),
  strings: (n) => filled(n, '1202c3a9'),
  controls: (n) => field(2, filled(n, '01')),
  numbers: (n) => field(3, filled(n, '01')),
  defaults: (n) => filled(n, '2200'),
  floats: (n) => field(5, filled(n, '9b3f2712')),
  entries: (n) => filled(n, '4200'),
  times: (n) => filled(n, '4a00'),
  groups: (n) => Buffer.concat([filled(190, '33'), filled(n, '1801'), filled(190, '34')]),
  nesting: (n) => filled(n, '33'),
  copies: (n) => nested(190, field(2, filled(n, '61')), (inner) => field(1, inner)),
  anys: (n) =>
    nested(90, field(3, filled(n, '01')), (inner) =>
      field(7, Buffer.concat([field(1, Buffer.from('A')), field(2, inner)])),
    ),
};
for (const [name, bytes] of Object.entries(LARGE_PAYLOADS)) {
  for (const size of [90_000, 350_000, 1_500_000, 8_000_000]) {
    const payload = { bytes: bytes(size), message: [0] };
    attempt(`check ${name}`, () => schema.check(payload));
    attempt(`decode ${name}`, () => schema.toJson(payload));
  }
}
const LARGE_JSON = {
  messages: `{"a":[${'{},'.repeat(95_000)}{}]}`,
  numbers: `{"n":[${'9223372036854775807,'.repeat(95_000)}1]}`,
  entries: `{"m":{${times(95_000, (at) => `"${at}":{},`)}"0":{}}}`,
  digits: `{"n":["1${'0'.repeat(8e6)}1"]}`,
  exponent: '{"n":[1e999999999]}',
  copies: `${'{"a":['.repeat(190)}{"s":["${'a'.repeat(8e6)}"]}${']}'.repeat(190)}`,
};
for (const [name, text] of Object.entries(LARGE_JSON))
  attempt(`encode ${name}`, () => schema.fromJson(text));

const slowest = [...slowestMs].sort((a, b) => b[1] - a[1]).slice(0, 20);
console.log(
  `${calls} calls; the slowest, in ms of CPU: ${slowest.map((pair) => pair.join(' ')).join(', ')}`,
);
assert.ok(slowest[0][1] <= CPU_MS_MAX);
