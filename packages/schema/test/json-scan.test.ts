/** The fast path must never accept what the parser and the validator refuse. */
import { compile } from '#compiled/json/compile';
import { compilePattern } from '#compiled/json/pattern';
import { decode } from '#compiled/json/payload';
import { isSurelyValid } from '#compiled/json/scan';
import { check } from '#compiled/json/validate';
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
    const { root } = compile({ text: JSON.stringify(schema), imports: [] }, { compilePattern });
    const whole = [...Buffer.from(TEXT)];
    const inserted = [[], ...Array.from({ length: 256 }, (_, byte) => [byte])];
    const accepted = whole
      .flatMap((_, at) => [
        whole.slice(0, at),
        ...inserted.flatMap((bytes) => [0, 1].map((cut) => whole.toSpliced(at, cut, ...bytes))),
      ])
      .map((bytes) => Buffer.from(bytes))
      .filter((bytes) => isSurelyValid(root, bytes));
    expect(accepted.length).toBeGreaterThan(500);
    expect(
      accepted.filter((bytes) => check(root, decode({ bytes, message: [] }).value)).map(String),
    ).toEqual([]);
  },
);
