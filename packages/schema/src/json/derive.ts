/**
 * Generates the JSON Schema to register for a zod, Valibot or ArkType schema. It describes values
 * before any transform, and forbids additional properties. See `derived/notes.ts` for its
 * annotations.
 */
import { exactJsonText } from '../exact-json.ts';
import { SchemaError } from '../schema.ts';
import { compileJsonSchema } from './compile.ts';
import {
  ARKTYPE_JSON_SCHEMA_CORRECTIONS,
  ARKTYPE_TO_JSON_SCHEMA_OPTIONS,
  annotateArkTypeFormatsAndDefaults,
  withoutEmptyPropertiesKeyword,
} from './derived/arktype.ts';
import type { ArkType } from './derived/arktype.ts';
import { withAdditionalPropertiesFalse, reachableJsonSchemaNodes } from './derived/closed-form.ts';
import { addJsonSchemaNote } from './derived/notes.ts';
import { ASYNC_SCHEMA_UNSUPPORTED_MESSAGE } from './derived/refusals.ts';
import { VALIBOT_TO_JSON_SCHEMA_OPTIONS } from './derived/valibot.ts';
import { rawJsonSchemaDigestOf } from './derived/versions.ts';
import { isZodPreprocess, correctZodJsonSchemaOutput } from './derived/zod.ts';
import type { ZodJsonSchemaOverrideContext } from './derived/zod.ts';
import { MATCH_NOTHING_JSON_SCHEMA } from './node.ts';
import type { JsonSchemaPatternMatcher, JsonSchemaNode } from './node.ts';
import type { StandardSchema } from './standard-schema.ts';

type Options = Record<string, unknown>;

/** The basic options for each schema library's converter to JSON Schema. */
const PLAIN_OPTIONS: Record<string, Options> = {
  zod: { unrepresentable: 'any' },
  valibot: { errorMode: 'ignore' },
  arktype: ARKTYPE_TO_JSON_SCHEMA_OPTIONS,
};
/** Detects regex patterns, such as `.{8,}`, whose result depends on whether an emoji is one character or two. */
const COUNTS_UNITS = /((?<!\\)\.|\[\^[^\]]*\]|\\[DSW]\]?)[()*+?:]*([{.]|\[\^|\\[DSW])|\\u[fF]{4}/;

interface Derived {
  readonly text: string;
  /** The generated JSON Schema in compiled form. Producers validate the JSON that they write against it. */
  readonly root: JsonSchemaNode;
  /** Consumers strip the properties that this JSON Schema does not allow, before they run the user's schema. */
  readonly known: JsonSchemaNode;
}

/** Generates a JSON Schema from a zod, Valibot or ArkType schema. Throws a `SchemaError` if that is impossible. */
export function deriveJsonSchema(schema: StandardSchema): Derived {
  const { vendor } = schema['~standard'];
  let preprocesses = false;
  const override = (context: ZodJsonSchemaOverrideContext): void => {
    correctZodJsonSchemaOutput(context);
    preprocesses ||= isZodPreprocess(context.zodSchema);
  };
  const given =
    vendor === 'arktype'
      ? withoutEmptyPropertiesKeyword(
          compileOwn(jsonSchemaOf(schema, ARKTYPE_JSON_SCHEMA_CORRECTIONS)),
        )
      : jsonSchemaOf(
          schema,
          { zod: { override }, valibot: VALIBOT_TO_JSON_SCHEMA_OPTIONS }[vendor],
        );
  const closed = withAdditionalPropertiesFalse(withStrictBranches(given), compileOwn);
  const nodes = reachableJsonSchemaNodes([closed]);
  if (vendor === 'arktype' && 'select' in schema)
    annotateArkTypeFormatsAndDefaults(schema as unknown as ArkType, nodes);
  for (const { raw, pattern, multipleOf = 1 } of nodes) {
    if (Number(raw['minLength']) > 1) addJsonSchemaNote(raw, 'inexact', 'minLength');
    if (!Number.isInteger(multipleOf)) addJsonSchemaNote(raw, 'inexact', 'multipleOf');
    if (pattern && !('format' in raw) && COUNTS_UNITS.test(pattern.source))
      addJsonSchemaNote(raw, 'inexact', 'pattern');
  }
  const plain = withAdditionalPropertiesFalse(jsonSchemaOf(schema), (text) =>
    compileOwn(text, () => () => true),
  );
  addJsonSchemaNote(closed.raw, 'library', vendor);
  addJsonSchemaNote(closed.raw, 'plain', rawJsonSchemaDigestOf(plain));
  const text = exactJsonText(closed.raw);
  const root = compileOwn(text);
  // Consumers normally strip undeclared properties before parsing. But `z.preprocess` may need
  // them, for example to rename an old field. So if the schema uses it, they are stripped only from
  // objects that the user declared as strict.
  return { text, root, known: preprocesses ? compileOwn(given) : root };
}

/**
 * Marks the union branches that the user declared as strict objects. Later we add
 * `additionalProperties: false` to the other objects too, and could no longer tell them apart.
 */
function withStrictBranches(text: string): string {
  if (!text.includes('"anyOf"')) return text;
  const root = compileOwn(text);
  for (const { unions } of reachableJsonSchemaNodes([root]))
    for (const branch of unions.flatMap(({ branches }) => branches)) {
      const { raw, additionalProperties } = ('$ref' in branch.raw && branch.allOf[0]) || branch;
      if (additionalProperties === MATCH_NOTHING_JSON_SCHEMA)
        addJsonSchemaNote(raw, 'strict', 'true');
    }
  return exactJsonText(root.raw);
}

function jsonSchemaOf(schema: StandardSchema, corrections?: Options): string {
  const { vendor, jsonSchema } = schema['~standard'];
  if ('async' in schema && schema.async === true)
    throw new SchemaError(ASYNC_SCHEMA_UNSUPPORTED_MESSAGE);
  if (typeof jsonSchema?.input !== 'function') {
    throw new SchemaError(
      `this ${vendor} schema gives no JSON Schema; use zod 4.2 or later (not zod/mini), ArkType, or Valibot with toStandardJsonSchema()`,
    );
  }
  try {
    const libraryOptions = { ...PLAIN_OPTIONS[vendor], ...corrections };
    return JSON.stringify(jsonSchema.input({ target: 'draft-07', libraryOptions }));
  } catch (cause) {
    if (cause instanceof SchemaError) throw cause;
    throw new SchemaError(
      `the schema's input cannot be described in JSON Schema (${String(cause)}); take JSON and convert it`,
      { cause },
    );
  }
}

const compileOwn = (text: string, compilePattern = ownPattern): JsonSchemaNode =>
  compileJsonSchema({ text, imports: [] }, { strict: true, compilePattern }).root;

/** Compiles a pattern from the user's own schema. It is trusted, so a native, backtracking RegExp is fine. */
function ownPattern(source: string): JsonSchemaPatternMatcher {
  if (/\\[1-9k]/.test(source.replaceAll('\\\\', '')))
    throw new SyntaxError('back-references are not supported; check this in a refinement');
  let pattern: RegExp;
  try {
    pattern = new RegExp(source, 'u');
  } catch {
    // Retry without the `u` flag, as brokers do. A pattern that is still invalid throws.
    pattern = new RegExp(source);
  }
  return (text) => pattern.test(text);
}
