import { withSchemaIdPrefix, stripSchemaIdPrefix } from '@relevo/schema/framing';
import { parseSchema } from '@relevo/schema/formats';
import { protobuf } from '@relevo/schema/protobuf/typed';
import { expect, test } from 'vitest';

const text = `syntax = "proto3";
  message A { int32 n = 1; int32 m = 2; string s = 3; message B { message C { message D { bool deep = 9; } } } }`;
const source = { text, imports: [] };
const schema = parseSchema('PROTOBUF', source);
const read = protobuf({ text, references: [] }).reader(source);
const asKafkaJsWrites = (json: string, name?: string) =>
  stripSchemaIdPrefix(
    'PROTOBUF',
    withSchemaIdPrefix(1, { ...schema.fromJson(json, name), message: [] }),
  );

// The last value also parses as four indexes.
test.each([{}, { n: 1 }, { s: 'a' }, { n: 2, m: 2, s: 'bb' }])(
  '%j without message indexes is the first message',
  (value) => {
    const payload = asKafkaJsWrites(JSON.stringify(value));
    expect(JSON.parse(schema.toJson(payload))).toEqual({ n: 0, m: 0, s: '', ...value });
    expect(read(payload)).toMatchObject(value);
  },
);

test('four indexes are not taken for a field', () => {
  const data = withSchemaIdPrefix(1, schema.fromJson('{"deep":true}', 'A.B.C.D'));
  expect(schema.toJson(stripSchemaIdPrefix('PROTOBUF', data))).toBe('{"deep":true}');
});

test('another message without indexes is refused, and so are unsigned indexes', () => {
  const payload = asKafkaJsWrites('{"deep":true}', 'A.B.C.D');
  expect(schema.check(payload)?.message).toContain('9');
  expect(() => read(payload)).toThrow('9');
  expect(() => stripSchemaIdPrefix('PROTOBUF', Uint8Array.of(0, 0, 0, 0, 1, 1, 1))).toThrow(
    'indexes',
  );
});
