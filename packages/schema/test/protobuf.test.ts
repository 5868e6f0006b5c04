import { create, fromBinary, toBinary } from '@bufbuild/protobuf';
import { FileDescriptorProtoSchema } from '@bufbuild/protobuf/wkt';
import type { FileDescriptorProto } from '@bufbuild/protobuf/wkt';
import { describe, expect, test } from 'vitest';
import { compileProtoSchema } from '#compiled/protobuf/compile';
import { parseProtobuf } from '#compiled/protobuf/parse';
import { protobuf } from '#compiled/protobuf/typed';
import { schemaFindingText, SchemaError } from '#compiled/schema';
import { defined } from '@relevo/base/assert';

const P3 = 'syntax = "proto3";\n';
const source = (text: string, imports: Record<string, string> = {}) => ({
  text,
  imports: Object.entries(imports).map(([name, text]) => ({ name, text })),
});
const parse = (text: string, imports?: Record<string, string>) =>
  parseProtobuf(source(text, imports), { strict: true });
const payload = (hex: string, message = [0]) => ({
  bytes: Buffer.from(hex.replaceAll(' ', ''), 'hex'),
  message,
});
const serialized = (text: string, imports?: Record<string, string>) =>
  defined(parse(text, imports).serialized?.(), 'the descriptor');

const ORDER = `${P3} package shop;
  import "google/protobuf/timestamp.proto"; import "google/protobuf/any.proto"; import "google/type/money.proto";
  enum State { NEW = 0; PAID = 1; }
  message Order {
    string order_id = 1; int64 cents = 2; repeated Item items = 3; map<string, int32> counts = 4;
    message Item { int32 count = 1; float weight = 2; }
    optional bool gift = 5; State state = 6; repeated uint32 codes = 7; google.protobuf.Timestamp at = 8;
    oneof pay { google.type.Money cash = 9; bytes token = 10; }
    Order parent = 11; google.protobuf.Any extra = 12;
  }
  message Other { string note = 15; }`;
const order = parse(ORDER);

describe('parsing', () => {
  test('text and descriptor give one canonical text, with all options', () => {
    const text = `\ufeff${P3}import 'confluent/meta.proto'; option java_package="a" 'b'; // comment\r
      message A{ /* comment */ message B{} map<int32,B> m=0x1[(confluent.field_meta).tags="PII",deprecated=true,
      (confluent.field_meta).doc='\\303\\xa9\\n"', json_name="M"]; message C{} optional int32 n=2; reserved 5 to max;}`;
    const canonical = `${P3}
import "confluent/meta.proto";

option java_package = "ab";

message A {
  reserved 5 to max;
  message B {
  }
  map<int32, .A.B> m = 1 [json_name = "M", deprecated = true, (confluent.field_meta) = { doc: "é\\n\\"" tags: "PII" }];
  optional int32 n = 2;
  message C {
  }
}
`;
    for (const form of [text, serialized(text), canonical])
      expect(parse(form).canonical).toBe(canonical);
  });

  test('the map entries that Java writes out are maps', () => {
    const entry = 'message MEntry { option map_entry = true; string key = 1; int32 value = 2; }';
    expect(parse(`${P3}message A { repeated .A.MEntry m = 1; ${entry} }`).canonical).toBe(
      parse(`${P3}message A { map<string, int32> m = 1; }`).canonical,
    );
  });

  test('a standard feature holds beside a custom one', () => {
    const schema =
      parse(`edition = "2023"; import "google/protobuf/java_features.proto"; message A { int32 a = 1; }
      option features.field_presence = IMPLICIT; option features.(pb.java).legacy_closed_enum = true;`);
    expect(schema.toJson(payload(''))).toBe('{"a":0}');
  });

  test('an index behind a map is read as the bytes say, and is never guessed', () => {
    const schema = parse(
      `${P3}message A { map<bool, bool> m = 1; message B { int32 b = 1; } message C { int32 c = 1; int32 d = 2; } }`,
    );
    const json = (...bytes: number[]) =>
      schema.toJson({ bytes: new Uint8Array(bytes), message: [0, 1] });
    expect(json(0x10, 7)).toBe('{"c":0,"d":7}');
    expect(() => json(0x08, 7)).toThrow('could be A.B or A.C');
  });

  test('normalizing sorts fields, but keeps the message indexes', () => {
    const normalized = (fields: string) =>
      parse(`${P3}message B { ${fields} } message A {}`).normalized();
    const [a, b] = ['map<bool, A> a = 1;', 'map<bool, A> b = 2;'];
    expect(normalized(b + a)).toBe(normalized(a + b));
    expect(parse(normalized(`${b} message C {} message D {} ${a}`)).recordName([0, 1])).toBe('B.C');
    expect([[1], [0, 1], [0, 0], [2]].map((at) => order.recordName(at))).toEqual([
      'shop.Other',
      'shop.Order.Item',
      'shop.Order.Item',
      undefined,
    ]);
  });

  test.each([
    ['message A { int32 a = 1 }', 'line 2, column 25: expected ";", but found "}"'],
    ['message A { B b = 1; }', 'column 15: "b" uses the type B, which is neither'],
    ['message A { int32 a = 1; int32 b = 1; }', 'uses the number 1 again'],
    ['message A { reserved 1 to 3; int32 a = 3; }', 'reserved name or number'],
    ['message A { map<float, A> a = 1; }', 'as its key'],
    ['message A {} enum A { X = 0; }', 'already defined'],
    ['import "other.proto";', 'column 8: the import "other.proto" is not built in'],
    ['import "loop.proto";', 'loop.proto: line 1, column 8: the import "loop.proto" leads back'],
    ['option (mine) = 1;', 'column 8: the option mine is not declared'],
    ['option java_package = 1;', 'must be of the type string'],
    ['/* open', 'the comment has no end'],
    ['message A {'.repeat(33), 'nested more than 32 deep'],
  ])('refuses %s', (text, cause) => {
    const parsing = () => parse(P3 + text, { 'loop.proto': 'import "loop.proto";' });
    expect(parsing).toThrow(SchemaError);
    expect(parsing).toThrow(cause);
  });

  test.each<[string, Partial<FileDescriptorProto>]>([
    ['no import declares the extension 5000', { extension: [] }],
    ['the package name is invalid', { package: 'a; message B {}' }],
    [
      'has no field with the number 99',
      { $unknown: [{ no: 99, wireType: 0, data: Uint8Array.of(1) }] },
    ],
  ])('refuses a descriptor that text cannot express: %s', (cause, change) => {
    const text = serialized(
      `${P3}extend google.protobuf.FileOptions { string mine = 5000; } option (mine) = "a";`,
    );
    const file = Object.assign(
      fromBinary(FileDescriptorProtoSchema, Buffer.from(text, 'base64')),
      change,
    );
    expect(() =>
      parse(Buffer.from(toBinary(FileDescriptorProtoSchema, file)).toString('base64')),
    ).toThrow(cause);
  });
});

describe('compatibility', () => {
  const version = (fields: string) =>
    parse(`${/required|default/.test(fields) ? '' : P3}message A { ${fields} } message B {}`);
  const exactly = (text: string) => (text === '' ? [] : [expect.stringContaining(text)]);

  test.each([
    ['int32 a = 1; A gone = 2;', 'int64 renamed = 1; B added = 3;', '', ''],
    ['int32 a = 1;', 'oneof o { int32 a = 1; int32 b = 2; }', '', ''],
    ['oneof o { int32 a = 1; } map<bool, A> m = 2;', '', '', ''],
    ['int32 a = 1;', 'sint32 a = 1;', 'FIELD_SCALAR_KIND_CHANGED', ''],
    [
      'map<bool, bytes> a = 1;',
      'map<bool, B> a = 1;',
      'A.a.value: a scalar is read as a message',
      '',
    ],
    ['A a = 1;', 'B a = 1;', 'FIELD_NAMED_TYPE_CHANGED', ''],
    ['optional int32 a = 1;', 'repeated int32 a = 1;', 'FIELD_NUMERIC_LABEL_CHANGED', ''],
    ['message C {}', '', 'MESSAGE_REMOVED', ''],
    ['', 'required A a = 1;', 'REQUIRED_FIELD_ADDED', ''],
    ['required A a = 1;', '', 'REQUIRED_FIELD_REMOVED', ''],
    ['oneof o { A a = 1; A b = 2; }', 'oneof p { A a = 1; }', 'ONEOF_FIELD_REMOVED', ''],
    ['A a = 1; A b = 2;', 'oneof o { A a = 1; A b = 2; }', 'MULTIPLE_FIELDS', ''],
    ['oneof o { A a = 1; } A b = 2;', 'oneof o { A a = 1; A b = 2; }', 'EXISTING_ONEOF', ''],
    ['int64 a = 1;', 'int32 a = 1;', '', 'int64 is read as int32'],
    ['int32 a = 1;', 'int32 b = 1; int32 a = 2;', '', 'the value is read as b'],
    ['repeated string a = 1;', 'string a = 1;', '', 'items are lost'],
    ['reserved 1;', 'string a = 1;', '', 'was reserved'],
    ['int32 a = 1;', 'optional int32 a = 1 [default = 5];', '', 'the default changes'],
    ['enum E { X = 0; } E e = 1;', 'enum E { Y = 0; X = 1; } E e = 1;', '', '0 is read as Y'],
  ])('%s → %s', (from, to, refusal, warning) => {
    expect(version(to).incompatibilities(version(from)).map(schemaFindingText)).toEqual(
      exactly(refusal),
    );
    expect(version(to).warnings(version(from)).map(schemaFindingText)).toEqual(exactly(warning));
  });

  test('imported messages are compared too', () => {
    const using = (type: string) =>
      parse(`${P3}import "b"; message A { B b = 1; }`, {
        b: serialized(`${P3}message B { ${type} x = 1; }`),
      });
    expect(using('float').incompatibilities(using('double'))).toMatchObject([{ path: 'B.x' }]);
  });

  test('a reader skips unknown fields, but cuts no number', () => {
    const [reader, writer] = [version('int32 a = 1;'), version('int64 a = 1; bool b = 2;')];
    expect(reader.checkRead(payload('0801 1001'), writer)).toBeUndefined();
    expect(reader.checkRead(payload('088080808010'), writer)).toMatchObject({ path: 'a' });
  });
});

describe('payloads', () => {
  test.each([
    ['7a0161', 'shop.Order has no field with the number 15'],
    ['0801', 'order_id: expected string, but the data has wire type 0'],
    ['0a0261', 'order_id: the data ends inside the field'],
    ['0a02c080', 'order_id: the string is not UTF-8'],
    ['10ffffffffffffffffff02', 'cents: a number has more than 64 bits'],
    ['1a00 1001 1a06 088080808008', 'items[1].count: the number is out of range for int32'],
    ['1a02 1500 1001 1001', 'items[0].weight: the data ends inside the field'],
    ['3a07 0102 8080808010', 'codes[2]: the number is out of range for uint32'],
    ['2802', 'gift: the number is out of range for bool'],
    ['00', 'a field number is invalid'],
  ])('refuses %s', (hex, finding) => {
    expect(schemaFindingText(defined(order.check(payload(hex)), 'a finding'))).toBe(finding);
    expect(() => order.toJson(payload(hex))).toThrow(finding);
  });

  test('JSON keeps every digit, and shows defaults', () => {
    const rest =
      '"items":[{"count":-1,"weight":0.1}],"counts":{"__proto__":0},"state":"PAID","codes":[1,2],"at":"2026-01-02T03:04:05.000000006Z","extra":{"@type":"a/b.C","@bytes":"CAE="}}';
    expect(order.toJson(order.fromJson(`{"cents":9223372036854775807,${rest}`))).toBe(
      `{"orderId":"","cents":"9223372036854775807",${rest}`,
    );
    expect(order.fromJson('{}', 'Order.Item').message).toEqual([0, 1]);
  });

  test('parts of a message are merged, and the last field of a oneof wins', () => {
    const row: unknown = JSON.parse(
      order.toJson(payload('5200 4a021001 4a021802'), { asRow: true }),
    );
    expect(row).toMatchObject({
      order_id: '',
      gift: null,
      token: null,
      cash: { units: '1', nanos: 2 },
    });
  });

  test.each([
    ['{"items":[{"cuont":1}]}', 'items[0].cuont: shop.Order.Item has no such field'],
    ['{"cents":9223372036854775808}', 'cents: expected a valid int64'],
    ['{"cents":""}', 'cents: expected'],
    ['{"at":"2026-02-30T00:00:00Z"}', 'at: expected'],
    ['{"token":"a b"}', 'token: expected base64'],
    ['{"token":"","cash":{}}', 'pay is already set'],
    ['{', 'line 1, column 2'],
  ])('refuses the JSON %s', (json, finding) => {
    expect(() => order.fromJson(json)).toThrow(finding);
  });
});

describe('typed schemas', () => {
  const descOf = (text: string, imports?: Record<string, string>) =>
    defined(compileProtoSchema(source(text, imports)).file.messages[0], 'a message');
  const desc = descOf(ORDER);
  const typed = protobuf(desc);

  test('only imports that are not built in become references', () => {
    expect(parse(typed.definition.text).canonical).toBe(order.canonical);
    const { definition } = protobuf(descOf('import "o.proto"; message A {}', { 'o.proto': ORDER }));
    expect(definition.references).toMatchObject([
      { name: 'o.proto', subject: 'o.proto', definition: { references: [] } },
    ]);
  });

  test("the reader finds its message by the writer's indexes, and can send the value again", () => {
    const read = typed.reader(
      source(
        serialized(
          `${P3}package shop; message Other {} message Order { int32 cents = 2; bool later = 15; }`,
        ),
      ),
    );
    expect(read(payload('1005 7801', [1]))).toEqual(create(desc, { cents: 5n }));
    expect(typed.encode(read(payload('1005 7801', [1]))).bytes).toEqual(Uint8Array.of(0x10, 5));
    expect(() => read(payload(''))).toThrow('expected shop.Order, but the data is shop.Other');
  });

  test.each([
    [{ order_id: 'a' }, 'order_id: shop.Order has no such property'],
    [{ gift: 'no' }, 'gift: expected a valid bool'],
    [{ items: [{ count: 2 ** 31 }] }, 'items[0].count: expected a valid int32'],
    [{ at: new Date(0) }, 'at: expected google.protobuf.Timestamp'],
    [{ pay: { case: 'card' } }, 'pay: the oneof has no such case'],
  ])('refuses %j', (value, finding) => {
    expect(() => typed.encode(value)).toThrow(finding);
  });
});
