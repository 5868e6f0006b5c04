/**
 * Generates the JSON Schema to register for a zod, Valibot or ArkType schema. It describes values
 * before any transform, and forbids additional properties. See `derived/notes.ts` for its
 * annotations.
 */
import { exactJsonText } from '../exact-json.ts';
import { SchemaError } from '../schema.ts';
import { compileJsonSchema } from './compile.ts';
import {
  ARKTYPE_CORRECTIONS,
  ARKTYPE_OPTIONS,
  addArkTypeSchemaNotes,
  withOpenObjects,
} from './derived/arktype.ts';
import type { ArkType } from './derived/arktype.ts';
import { closedForm, reachable } from './derived/closed-form.ts';
import { addJsonSchemaNote } from './derived/notes.ts';
import { ASYNC_SCHEMA_MESSAGE } from './derived/refusals.ts';
import { VALIBOT_OPTIONS } from './derived/valibot.ts';
import { plainDigestOf } from './derived/versions.ts';
import { isZodPreprocess, overrideZod } from './derived/zod.ts';
import type { ZodOverride } from './derived/zod.ts';
import { NEVER } from './node.ts';
import type { Matcher, SchemaNode } from './node.ts';
import type { StandardSchema } from './standard-schema.ts';

type Options = Record<string, unknown>;

/** The basic options for each schema library's converter to JSON Schema. */
const PLAIN_OPTIONS: Record<string, Options> = {
  zod: { unrepresentable: 'any' },
  valibot: { errorMode: 'ignore' },
  arktype: ARKTYPE_OPTIONS,
};
/** Detects regex patterns, such as `.{8,}`, whose result depends on whether an emoji is one character or two. */
const COUNTS_UNITS = /((?<!\\)\.|\[\^[^\]]*\]|\\[DSW]\]?)[()*+?:]*([{.]|\[\^|\\[DSW])|\\u[fF]{4}/;

interface Derived {
  readonly text: string;
  /** The generated JSON Schema in compiled form. Producers validate the JSON that they write against it. */
  readonly root: SchemaNode;
  /** Consumers strip the properties that this JSON Schema does not allow, before they run the user's schema. */
  readonly known: SchemaNode;
}

/** Generates a JSON Schema from a zod, Valibot or ArkType schema. Throws a `SchemaError` if that is impossible. */
export function deriveJsonSchema(schema: StandardSchema): Derived {
  const { vendor } = schema['~standard'];
  let preprocesses = false;
  const override = (context: ZodOverride): void => {
    overrideZod(context);
    preprocesses ||= isZodPreprocess(context.zodSchema);
  };
  const given =
    vendor === 'arktype'
      ? withOpenObjects(compileOwn(jsonSchemaOf(schema, ARKTYPE_CORRECTIONS)))
      : jsonSchemaOf(schema, { zod: { override }, valibot: VALIBOT_OPTIONS }[vendor]);
  const closed = closedForm(withStrictBranches(given), compileOwn);
  const nodes = reachable([closed]);
  if (vendor === 'arktype' && 'select' in schema)
    addArkTypeSchemaNotes(schema as unknown as ArkType, nodes);
  for (const { raw, pattern, multipleOf = 1 } of nodes) {
    if (Number(raw['minLength']) > 1) addJsonSchemaNote(raw, 'inexact', 'minLength');
    if (!Number.isInteger(multipleOf)) addJsonSchemaNote(raw, 'inexact', 'multipleOf');
    if (pattern && !('format' in raw) && COUNTS_UNITS.test(pattern.source))
      addJsonSchemaNote(raw, 'inexact', 'pattern');
  }
  const plain = closedForm(jsonSchemaOf(schema), (text) => compileOwn(text, () => () => true));
  addJsonSchemaNote(closed.raw, 'library', vendor);
  addJsonSchemaNote(closed.raw, 'plain', plainDigestOf(plain));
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
  for (const { unions } of reachable([root]))
    for (const branch of unions.flatMap(({ branches }) => branches)) {
      const { raw, additionalProperties } = ('$ref' in branch.raw && branch.allOf[0]) || branch;
      if (additionalProperties === NEVER) addJsonSchemaNote(raw, 'strict', 'true');
    }
  return exactJsonText(root.raw);
}

function jsonSchemaOf(schema: StandardSchema, corrections?: Options): string {
  const { vendor, jsonSchema } = schema['~standard'];
  if ('async' in schema && schema.async === true) throw new SchemaError(ASYNC_SCHEMA_MESSAGE);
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

const compileOwn = (text: string, compilePattern = ownPattern): SchemaNode =>
  compileJsonSchema({ text, imports: [] }, { strict: true, compilePattern }).root;

/** Compiles a pattern from the user's own schema. It is trusted, so a native, backtracking RegExp is fine. */
function ownPattern(source: string): Matcher {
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
