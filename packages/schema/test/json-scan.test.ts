/** The fast path must never accept what the parser and the validator refuse. */
import { compileJsonSchema } from '#compiled/json/compile';
import { compileJsonSchemaPattern } from '#compiled/json/pattern';
import { decodeJsonPayload } from '#compiled/json/payload';
import { passesFastJsonSchemaScan } from '#compiled/json/scan';
import { validateValueAgainstJsonSchema } from '#compiled/json/validate';
import { expect, test } from 'vitest';

const properties = {
  a: { type: 'array', items: { type: 'integer', maximum: 10 } },
  b: { type: 'string', maxLength: 2 },
  c: { uniqueItems: true },
  d: { enum: [-0.25, 0.30000000000000004] },
};
const TEXT =
  '{"a":[0,10,1.0], "b":"é\\n","c":[true,null,{}],"d":-0.25,"\\u0064":0.30000000000000004,"e":"x"}';

test.each([{}, { properties, required: ['a', 'b'], additionalProperties: { type: 'string' } }])(
  'it agrees on every change of one byte: %#',
  (schema) => {
    const { root } = compileJsonSchema(
      { text: JSON.stringify(schema), imports: [] },
      { compilePattern: compileJsonSchemaPattern },
    );
    const whole = [...Buffer.from(TEXT)];
    const inserted = [[], ...Array.from({ length: 256 }, (_, byte) => [byte])];
    const accepted = whole
      .flatMap((_, at) => [
        whole.slice(0, at),
        ...inserted.flatMap((bytes) => [0, 1].map((cut) => whole.toSpliced(at, cut, ...bytes))),
      ])
      .map((bytes) => Buffer.from(bytes))
      .filter((bytes) => passesFastJsonSchemaScan(root, bytes));
    expect(accepted.length).toBeGreaterThan(500);
    expect(
      accepted
        .filter((bytes) =>
          validateValueAgainstJsonSchema(root, decodeJsonPayload({ bytes, message: [] }).value),
        )
        .map(String),
    ).toEqual([]);
  },
);
