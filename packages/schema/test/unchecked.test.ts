/** Schemas that Confluent's registry accepts, although they break the rules of their format. */
import { parseImportedSchema, parseSchema } from '@relevo/schema/formats';
import { schemaForCompatibilityCheck } from '@relevo/schema/schema';
import { expect, test } from 'vitest';

const source = (text: string) => ({ text, imports: [] });
const proto = (text: string) => source(`syntax = "proto3"; package shop; ${text}`);
const SEVEN = { bytes: Uint8Array.of(8, 7), message: [0] };

test.each([
  [
    'confluent/meta',
    'int32 n = 1 [(confluent.field_meta) = { params: [{ key: "connect.type", value: "int16" }] }];',
  ],
  ['confluent/meta', 'option (.confluent.message_meta).doc = "a";'],
  ['confluent/type/decimal', 'confluent.type.Decimal d = 1;'],
  ['google/protobuf/timestamp', 'map<string, .google.protobuf.Timestamp> at = 1;'],
  ['google/type/phone_number', 'google.type.PhoneNumber.ShortCode code = 1;'],
])('%s.proto needs no import: %s', (path, body) => {
  const canonical = (head: string) =>
    parseSchema('PROTOBUF', proto(`${head} message M { ${body} }`), { strict: true }).canonical;
  expect(canonical('')).toBe(canonical(`import "${path}.proto";`));
});

test('a descriptor needs no import either, and own types come before built-in ones', () => {
  const text = 'message M { int32 n = 1 [(confluent.field_meta).doc = "a"]; }';
  const whole = parseSchema('PROTOBUF', proto(text));
  const bare = btoa(atob(whole.serialized()).replace('\x1a\x14confluent/meta.proto', ''));
  expect(bare).not.toBe(whole.serialized());
  expect(parseSchema('PROTOBUF', source(bare)).canonical).toBe(whole.canonical);
  const own = 'syntax = "proto3"; package google.type; message Date { Date next = 1; }';
  expect(parseSchema('PROTOBUF', source(own)).canonical).not.toContain('import');
  expect(() => parseSchema('PROTOBUF', proto('message M { google.type.Date.No n = 1; }'))).toThrow(
    'neither defined nor imported',
  );
});

test.each([
  'message M { int32 n = 1 [(acme.pii) = true]; }',
  'option fast = true; message M { int32 n = 1; }',
  'import "validate/validate.proto"; message M { int32 n = 1 [(validate.rules).int32.gt = 0]; }',
])('unknown options keep no record from being read or compared: %s', (text) => {
  const schema = parseImportedSchema('PROTOBUF', proto(text));
  expect(schema.unchecked.reason).toMatch(/not declared|not built in/);
  expect(schema.canonical).toBe(proto(text).text);
  expect(schema.toJson(SEVEN)).toBe('{"n":7}');
  expect(parseSchema('PROTOBUF', source(schema.serialized())).toJson(SEVEN)).toBe('{"n":7}');
  const next = parseSchema('PROTOBUF', proto('message M { string n = 1; }'));
  expect(next.incompatibilities(schemaForCompatibilityCheck(schema))).toHaveLength(1);
});

test.each(['(?i)abc', 'a++'])(
  "JSON is read although Java's pattern %s cannot be checked",
  (pattern) => {
    const schema = parseImportedSchema('JSON', source(JSON.stringify({ title: 'T', pattern })));
    expect(schemaForCompatibilityCheck(schema)).toMatch(/is unchecked .*pattern/);
    expect([schema.recordName([]), schema.toJson(schema.fromJson('"x"'))]).toEqual(['T', '"x"']);
    expect(schema.check(SEVEN)).toBeDefined();
  },
);

test.each([
  ['AVRO', source('"Unknown"')],
  ['AVRO', source('{')],
  ['PROTOBUF', proto('message M { Unknown n = 1; }')],
] as const)('%s whose types are unknown is not guessed at', (type, given) => {
  expect(() => parseImportedSchema(type, given).toJson(SEVEN)).toThrow('the schema is unchecked');
});
