/** A JSON Schema document for typed topics. */
import { exactJsonText } from '../exact-json.ts';
import { PayloadError } from '../schema.ts';
import type { SchemaDefinition, TypedSchema } from '../typed-schema.ts';
import { createStrippedValueUnionBranchCheck, droppedFieldsWarner } from './branches.ts';
import { compileJsonSchema, schemaTextWithAllReferences } from './compile.ts';
import { jsonSchemaTitle } from './node.ts';
import { compileJsonSchemaPattern } from './pattern.ts';
import {
  jsonSchemaProblemOfValue,
  decodeJsonPayload,
  encodeJsonPayload,
  exactNumbersToDoubles,
} from './payload.ts';
import { stripForbiddenProperties } from './project.ts';
import { validateValueAgainstJsonSchema } from './validate.ts';

/** Another schema, which `$ref` can refer to by `name`. Its registry `subject` defaults to that name. */
export type JsonSchemaReference =
  | {
      readonly name: string;
      readonly subject?: string;
      readonly schema: TypedSchema<never, unknown>;
    }
  | SchemaDefinition['references'][number];

/**
 * Uses a JSON Schema (an object or text) for a topic, with `T` as its TypeScript type. It is
 * registered unchanged. Consumers fill in defaults, and strip the properties that
 * `additionalProperties: false` forbids. Throws a `SchemaError` if the schema is invalid.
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
  // Check a schema less strictly if it is given as text, as it may come from another registry.
  const { root } = compileJsonSchema(schemaTextWithAllReferences(definition), {
    strict: typeof schema !== 'string',
    compilePattern: compileJsonSchemaPattern,
  });
  return {
    schemaType: 'JSON',
    definition,
    recordName: jsonSchemaTitle(root),
    encode(value) {
      const finding = jsonSchemaProblemOfValue(root, value);
      if (finding) throw new PayloadError(finding);
      return encodeJsonPayload(value);
    },
    reader(writer, onDropped) {
      const guard = writer
        ? createStrippedValueUnionBranchCheck(writer, definition.text)
        : onDropped && droppedFieldsWarner(onDropped);
      return (payload) => {
        const { value } = decodeJsonPayload(payload);
        const filled = stripForbiddenProperties(root, value, { defaults: true });
        guard?.(
          value,
          writer ? stripForbiddenProperties(root, value, { defaults: false }) : filled,
        );
        const finding = validateValueAgainstJsonSchema(root, filled);
        if (!finding) return exactNumbersToDoubles(filled) as T;
        // Retry without defaults, which can break a rule such as "oneOf" or "maxProperties".
        const plain = validateValueAgainstJsonSchema(root, value)
          ? stripForbiddenProperties(root, value, { defaults: false })
          : value;
        if (validateValueAgainstJsonSchema(root, plain)) throw new PayloadError(finding);
        return exactNumbersToDoubles(plain) as T;
      };
    },
  };
}
