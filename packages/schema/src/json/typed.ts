/** A JSON Schema document for typed topics. */
import { exactJsonText } from '../exact-json.ts';
import { PayloadError } from '../schema.ts';
import type { SchemaDefinition, TypedSchema } from '../typed-schema.ts';
import { branchGuard, dropWarner } from './branches.ts';
import { compile, sourceOf } from './compile.ts';
import { titleOf } from './node.ts';
import { compilePattern } from './pattern.ts';
import { checkValue, decode, encode, withDoubles } from './payload.ts';
import { project } from './project.ts';
import { check } from './validate.ts';

/** The schema that a `$ref` calls `name`. Without a subject, it is registered under that name. */
export type JsonSchemaReference =
  | {
      readonly name: string;
      readonly subject?: string;
      readonly schema: TypedSchema<never, unknown>;
    }
  | SchemaDefinition['references'][number];

/**
 * A JSON Schema, as an object or as text, with the static type that you state. It is registered as it is.
 * Readers drop what closed objects do not know, and fill in defaults. Throws a `SchemaError` if it is invalid.
 */
export function jsonSchema<T = unknown>(
  schema: object | string,
  { references = [] }: { readonly references?: readonly JsonSchemaReference[] } = {},
): TypedSchema<T> {
  const definition = {
    text: typeof schema === 'string' ? schema : exactJsonText(schema),
    references: references.map((each) => ({
      name: each.name,
      subject: each.subject ?? each.name,
      definition: ('schema' in each ? each.schema : each).definition,
    })),
  };
  // A schema given as text skips the strict checks, because it may come from a laxer registry.
  const { root } = compile(sourceOf(definition), {
    strict: typeof schema !== 'string',
    compilePattern,
  });
  return {
    schemaType: 'JSON',
    definition,
    recordName: titleOf(root),
    encode(value) {
      const finding = checkValue(root, value);
      if (finding) throw new PayloadError(finding);
      return encode(value);
    },
    reader(writer, onDropped) {
      const guard = writer
        ? branchGuard(writer, definition.text)
        : onDropped && dropWarner(onDropped);
      return (payload) => {
        const { value } = decode(payload);
        const filled = project(root, value, { defaults: true });
        guard?.(value, writer ? project(root, value, { defaults: false }) : filled);
        const finding = check(root, filled);
        if (!finding) return withDoubles(filled) as T;
        // Retry without defaults, which can break a rule such as "oneOf" or "maxProperties".
        const plain = check(root, value) ? project(root, value, { defaults: false }) : value;
        if (check(root, plain)) throw new PayloadError(finding);
        return withDoubles(plain) as T;
      };
    },
  };
}
