import { describe, expect, expectTypeOf, test } from 'vitest';
import { avro } from '@relevo/schema/avro/typed';
import { parseSchema } from '@relevo/schema/formats';
import { schemaFindingText } from '@relevo/schema/schema';
import type { TypedSchema } from '@relevo/schema/typed-schema';

const fromText = (text: string, strict = true) =>
  parseSchema('AVRO', { text, imports: [] }, { strict });
const parse = (schema: unknown) => fromText(JSON.stringify(schema));
const payload = (hex: string) => ({ bytes: Buffer.from(hex, 'hex'), message: [] });
const record = (...fields: object[]) => ({ type: 'record', name: 'R', fields });
const field = (type: unknown, more = {}) => record({ name: 'a', type, ...more });
const array = (items: unknown) => ({ type: 'array', items });
const enumOf = (...symbols: string[]) => ({ type: 'enum', name: 'E', symbols });
const decimal = (precision: number, scale: number) =>
  ({ type: 'bytes', logicalType: 'decimal', precision, scale }) as const;
const MILLIS = { type: 'long', logicalType: 'timestamp-millis' } as const;
const MICROS = { type: 'long', logicalType: 'timestamp-micros' } as const;
const DATE = { type: 'int', logicalType: 'date' } as const;

describe('schemas', () => {
  test.each([
    ['{"type":\n "strng"}', 'line 2, column 2: the type "strng" is unknown'],
    ['/* a\n */ ["int", "int"]', 'line 2, column 13: "int" occurs twice'],
    ['[null]', 'line 1, column 2: the type "null" needs quotes'],
    ['{"type":"array"}', 'line 1, column 1: "items" is missing'],
    ['{"type":"int",}', 'line 1, column 15: expected a name'],
    [JSON.stringify(field('int', { default: 'x' })), 'column 74: the default of "a" is invalid'],
    [JSON.stringify(field('R', { default: {} })), 'deeper than 200 levels'],
    [JSON.stringify(field(record())), '"R" already has another definition'],
  ])('%s is refused', (text, cause) => expect(() => fromText(text)).toThrow(cause));

  test('only new schemas need valid names and defaults', () => {
    const text = JSON.stringify(record({ name: 'a-b', type: 'int', default: null }));
    expect(() => fromText(text)).toThrow('the name "a-b"');
    expect(fromText(text, false).canonical).toBe(text);
  });

  test('the canonical text ignores spelling, and keeps digits and attributes', () => {
    const schema =
      fromText(`\uFEFF// licence\r\n{"z":1,"y":2,"name":"n.R","doc":"a://b","type":"record",
      "fields":[{"default":9223372036854775807,"type":{"type":"long"},"name":"a"}]}`);
    const head =
      '{"type":"record","name":"R","namespace":"n","doc":"a://b","fields":[{"name":"a","type":"long","default":9223372036854775807}]';
    expect(schema.canonical).toBe(`${head},"z":1,"y":2}`);
    expect(schema.normalized()).toBe(`${head},"y":2,"z":1}`);
    expect(schema.recordName([])).toBe('n.R');
  });

  test('a schema is refused if its stored text would be above the limit', () => {
    const schema = { ...record(), name: 'n.R', doc: '' };
    schema.doc = 'x'.repeat(2 ** 20 - JSON.stringify(schema).length);
    expect(() => parse(schema)).toThrow('more than 1048576 bytes');
  });

  test('references stay names, and may each contain the same type', () => {
    const imports = ['A', 'B'].map((name) => ({
      name,
      text: JSON.stringify({ ...field(enumOf('X')), name }),
    }));
    const schema = parseSchema('AVRO', { text: '["A", "B"]', imports });
    expect(schema.canonical).toBe('["A","B"]');
    expect(schema.toJson(payload('0200'))).toBe('{"B":{"a":"X"}}');
  });

  test.each([
    [field(array('int')), field(array('long')), 'a[]: long cannot be read as int'],
    [field('int'), record(), "a: the writer's schema lacks this field"],
    [enumOf('X'), enumOf('X', 'Y'), 'lacks "Y"'],
    [['null', field('int')], field('string'), 'a: string cannot be read as int'],
    [['null', 'int'], 'string', 'no branch for string'],
  ])('%j cannot read %j', (reader, writer, cause) => {
    expect(parse(reader).incompatibilities(parse(writer)).map(schemaFindingText)).toEqual([
      expect.stringContaining(cause),
    ]);
  });

  test.each([
    [
      field(['null', decimal(9, 4)]),
      field(decimal(9, 2)),
      ['a: decimal(9, 2) is read as decimal(9, 4)'],
    ],
    [MICROS, MILLIS, ['another meaning']],
    ['float', 'long', ['rounds']],
    [field('int', { name: 'b', default: 0 }), field('int'), ['b: if this is "a" renamed']],
    [{ ...enumOf('X'), default: 'X' }, enumOf('X', 'Y'), ['"X" replaces "Y"']],
    [field(enumOf('X'), { default: 'Y' }), record(), ['the default cannot be used']],
    [field('long', { name: 'b', aliases: ['a'] }), field('int'), []],
    [{ ...field(['null', 'R']), namespace: 'n' }, field(['R', 'null']), []],
    [decimal(12, 2), decimal(9, 2), []],
  ])('%j reads %j with the warnings %j', (reader, writer, warnings) => {
    expect(parse(reader).incompatibilities(parse(writer))).toEqual([]);
    expect(parse(reader).warnings(parse(writer)).map(schemaFindingText)).toEqual(
      warnings.map((each) => expect.stringContaining(each)),
    );
  });
});

describe('payloads', () => {
  test.each([
    [field(array('boolean')), '04010700', 'a[1]: a boolean is neither 0 nor 1'],
    [field('string'), '0461', 'a: the payload ends inside'],
    ['string', '04c080', 'not valid UTF-8'],
    ['string', '01', 'negative'],
    ['int', '8080808010', 'more than 32 bits'],
    ['long', 'ffffffffffffffffff02', 'more than 64 bits'],
    ['int', '0000', '1 byte follows'],
    [['null', 'int'], '04', 'out of range for this union'],
    [enumOf('X'), '01', 'out of range for this enum'],
    [array('null'), '80897a00', 'too many values'],
    [array('int'), '01040200', 'wrong size'],
    [field(['null', 'R']), `${'02'.repeat(200)}00`, 'deeper than 200 levels'],
  ])('%j refuses invalid bytes (%#)', (schema, hex, cause) => {
    const finding = parse(schema).check(payload(hex));
    expect(finding && schemaFindingText(finding)).toContain(cause);
    expect(() => parse(schema).toJson(payload(hex))).toThrow(cause);
  });

  test('a decimal above its precision is refused, but can be shown', () => {
    expect(parse(decimal(2, 1)).check(payload('9c'))?.message).toContain('too many digits');
    expect(parse(decimal(2, 1)).toJson(payload('9c'))).toBe('"-10.0"');
  });

  test.each([
    ['long', 'ffffffffffffffffff01', '-9223372036854775808', ['"-9223372036854775808"']],
    ['float', 'cdcccc3d', '0.1', []],
    ['bytes', '0102', '"AQI="', []],
    [field(decimal(4, 2)), '02fb', '{"a":"-0.05"}', ['{"a":-5e-2}']],
    [MICROS, '01', '"1969-12-31T23:59:59.999999Z"', ['"1970-01-01 00:59:59.999999+01:00"', '-1']],
    [MILLIS, 'feffffffffffffffff01', '"9223372036854775807"', []],
    [['null', 'long'], '0202', '1', ['{"long":1}', '"1"']],
    [['int', 'long', { type: 'map', values: 'int' }], '0002', '{"int":1}', []],
    [
      ['float', 'string', { type: 'map', values: 'string' }],
      '000000807f',
      '{"float":"Infinity"}',
      [],
    ],
    [['int', 'long'], '0002', '{"int":1}', ['1']],
    [['float', 'string'], '000000807f', '{"float":"Infinity"}', []],
    [
      ['int', { type: 'map', values: 'int' }],
      '020206696e740200',
      '{"int":1}',
      ['{"map":{"int":1}}'],
    ],
    [field('int', { name: '__proto__', default: 1 }), '02', '{"__proto__":1}', ['{}']],
  ])('in %j, %s is %s', (type, hex, json, others) => {
    const schema = parse(type);
    expect(schema.check(payload(hex))).toBeUndefined();
    expect(schema.toJson(payload(hex))).toBe(json);
    for (const text of [json, ...others])
      expect(Buffer.from(schema.fromJson(text).bytes).toString('hex')).toBe(hex);
  });

  test.each([
    [field('int'), '{"a":1,"b":2}', 'b: record R has no such field'],
    [['null', field(array('int'))], '{"a":[1,1.5]}', 'a[1]: expected an exact integer'],
    [field('int'), '{}', 'a: the field is missing'],
    ['long', '9223372036854775808', '64 bits'],
    ['float', '1e39', 'too large'],
    ['string', '"\\ud800"', 'surrogate'],
    ['bytes', '"a b"', 'base64'],
    [decimal(4, 2), '"0.001"', 'fits decimal(4, 2)'],
    [DATE, '"2023-02-30"', 'like 1970-01-01'],
    [DATE, '"20230101"', 'like 1970-01-01'],
    [MILLIS, '"2023-01-01T00:00:00"', 'like 1970-01-01T00:00:00.000Z'],
    [MILLIS, '"2023-01-01T00:00:00.0001Z"', 'timestamp-millis'],
    [['bytes', 'string'], '"abcd"', 'ambiguous'],
    ['int', '{', 'line 1, column 2'],
  ])('%j refuses %s', (schema, json, cause) =>
    expect(() => parse(schema).fromJson(json)).toThrow(cause),
  );

  test('an incompatible schema still reads the records that fit', () => {
    const [reader, writer] = [parse(field('int')), parse(field(['null', 'int']))];
    expect(reader.checkRead(payload('0202'), writer)).toBeUndefined();
    expect(reader.checkRead(payload('00'), writer)).toEqual({
      path: 'a',
      message: 'null cannot be read as int',
    });
  });
});

describe('typed schemas', () => {
  function read<In, Out>(
    reader: TypedSchema<never, Out>,
    writer: TypedSchema<In, unknown>,
    value: NoInfer<In>,
  ): Out {
    const { text, references } = writer.definition;
    const imports = references.map(({ name, definition }) => ({ name, text: definition.text }));
    return reader.reader({ text, imports })(writer.encode(value));
  }

  test('a literal gives the types, also through references', () => {
    const card = avro({
      type: 'record',
      name: 'a.b.Card',
      fields: [{ name: 'pan', type: 'bytes' }],
    });
    const order = avro(
      {
        type: 'record',
        name: 'Order',
        namespace: 'a.b',
        fields: [
          { name: 'id', type: 'long' },
          { name: 'at', type: MILLIS },
          {
            name: 'state',
            type: { type: 'enum', name: 'State', symbols: ['NEW', 'PAID'] },
            default: 'NEW',
          },
          { name: 'paid', type: ['null', 'Card', { type: 'map', values: decimal(9, 2) }] },
        ],
      },
      { references: [card] },
    );
    const value = {
      id: 2n ** 62n + 1n,
      at: new Date(5e12),
      paid: { 'a.b.Card': { pan: Uint8Array.of(1) } },
    };
    const result = read(order, order, value);
    expect(result).toEqual({ ...value, state: 'NEW' });
    expectTypeOf(result).toEqualTypeOf<{
      id: bigint;
      at: Date;
      state: 'NEW' | 'PAID';
      paid: null | { 'a.b.Card': { pan: Uint8Array } } | { map: Record<string, string> };
    }>();
    expect(order.definition.references).toMatchObject([{ name: 'a.b.Card', subject: 'a.b.Card' }]);
  });

  test('types can be recursive, primitive or stated', () => {
    const tree = avro({
      type: 'record',
      name: 'T',
      fields: [
        { name: 'n', type: 'int' },
        { name: 'sub', type: { type: 'array', items: ['null', 'T'] }, default: [] },
      ],
    });
    const inner = read(tree, tree, { n: 1, sub: [{ n: 2 }] }).sub[0]?.n;
    expect(inner).toBe(2);
    expectTypeOf(inner).toEqualTypeOf<number | undefined>();
    expectTypeOf(avro('long').encode).parameter(0).toEqualTypeOf<bigint>();
    expectTypeOf(avro('"long"').encode).parameter(0).toBeUnknown();
    expectTypeOf(avro(field('int')).encode)
      .parameter(0)
      .toBeUnknown();
    expectTypeOf(avro(JSON.parse('"long"')).encode)
      .parameter(0)
      .toBeUnknown();
    expectTypeOf(avro<{ a: number }>(field('int')).encode)
      .parameter(0)
      .toEqualTypeOf<{ a: number }>();
  });

  test('old records get the fields of the reader, and share no defaults', () => {
    const old = avro(record({ name: 'gone', type: 'string' }, { name: 'a', type: 'int' }));
    const current = avro<{ tags: string[] }>(
      record(
        { name: 'b', aliases: ['a'], type: ['null', 'long'] },
        { name: 'tags', type: array('string'), default: [] },
      ),
    );
    read(current, old, { gone: 'x', a: 1 }).tags.push('x');
    expect(read(current, old, { gone: 'x', a: 1 })).toEqual({ b: 1n, tags: [] });
  });

  test('another scale or unit keeps the meaning', () => {
    expect(read(avro(decimal(9, 4)), avro(decimal(9, 2)), '19.99')).toBe('19.99');
    expect(read(avro(MICROS), avro(MILLIS), new Date(1))).toBe('1970-01-01T00:00:00.001000Z');
    expect(() => read(avro('string'), avro(decimal(9, 2)), '1')).toThrow(
      'cannot be read as string',
    );
  });

  test('values and schemas that would lose data are refused', () => {
    expect(() => avro('"long"').encode(2 ** 60)).toThrow('an exact integer');
    expect(() => avro<unknown>({ type: 'map', values: 'int' }).encode(new Map())).toThrow(
      'type Map',
    );
    expect(() => avro(MILLIS).encode(new Date(NaN))).toThrow('the Date is invalid');
    expect(() => avro(decimal(2, 3))).toThrow('a decimal needs');
  });
});

test('the default of a decimal is written only if it fits', () => {
  const written = (bytes: string) => parse(field(decimal(4, 0), { default: bytes })).fromJson('{}');
  expect([...written('\u0027\u000f').bytes]).toEqual([4, 0x27, 0x0f]);
  expect(() => written('\u0027\u0010')).toThrow('its default does not fit decimal(4, 0)');
});
