/**
 * The JSON Schema that is registered for a Standard Schema. It describes the input, with closed objects,
 * because only those can gain an optional property compatibly.
 */
import { types } from 'node:util';
import { exactJsonText, isJsonObject } from '../exact-json.ts';
import type { Json, JsonObject } from '../exact-json.ts';
import { SchemaError } from '../schema.ts';
import { compile } from './compile.ts';
import { pathText } from './node.ts';
import type { Matcher, Node } from './node.ts';
import type { StandardSchema } from './standard.ts';

export const ASYNC =
  'the schema of a topic must be synchronous; do asynchronous checks before sending, or in the handler';

const notJson = (): never => {
  throw new TypeError('JSON has no dates, bigints or other classes');
};
const LIBRARY_OPTIONS: Record<string, Record<string, unknown>> = {
  // ArkType would describe these as any value, although none could be sent.
  arktype: {
    fallback: {
      date: notJson,
      proto: notJson,
      domain: notJson,
      default: ({ base }: { base: unknown }) => base,
    },
  },
  // Valibot would refuse these actions, which need to run only in the program.
  valibot: {
    ignoreActions: [
      'check',
      'partial_check',
      'raw_check',
      'trim',
      'to_lower_case',
      'to_upper_case',
    ],
  },
};

interface Derived {
  /** The JSON Schema to register. */
  readonly text: string;
  /** The compiled `text`, which every stored value must satisfy. */
  readonly root: Node;
  /** A reader drops the properties that this does not allow, before it runs the definition. */
  readonly known: Node;
}

/** Throws a `SchemaError` if JSON Schema cannot describe the input. */
export function derive(schema: StandardSchema): Derived {
  const { given, preprocesses } = jsonSchemaOf(schema);
  const text = closedForm(given);
  const { root } = compileOwn(text);
  // Zod's `preprocess` may need unknown properties, such as an old name. Only strict objects lose them then.
  return { text, root, known: preprocesses ? compileOwn(given).root : root };
}

function jsonSchemaOf(schema: StandardSchema): { given: string; preprocesses: boolean } {
  const { vendor, jsonSchema } = schema['~standard'];
  if ('async' in schema && schema.async === true) throw new SchemaError(ASYNC);
  if (typeof jsonSchema?.input !== 'function') {
    throw new SchemaError(
      `this ${vendor} schema gives no JSON Schema; use zod 4.2 or later (not zod/mini), ArkType, or Valibot with toStandardJsonSchema()`,
    );
  }
  try {
    let preprocesses = false;
    const override = ({ zodSchema, path }: { zodSchema: ZodInternals; path: string[] }): void => {
      checkZodType(zodSchema, path);
      preprocesses ||= zodSchema._zod?.def?.in?._zod?.def?.transform !== undefined;
    };
    const libraryOptions = vendor === 'zod' ? { override } : (LIBRARY_OPTIONS[vendor] ?? {});
    const given = JSON.stringify(jsonSchema.input({ target: 'draft-07', libraryOptions }));
    return { given, preprocesses };
  } catch (cause) {
    if (cause instanceof SchemaError) throw cause;
    throw new SchemaError(
      `the schema's input cannot be described in JSON Schema (${String(cause)}). Let it take JSON, and convert that: z.iso.datetime().transform((text) => new Date(text))`,
      { cause },
    );
  }
}

interface ZodInternals {
  readonly _zod?: {
    readonly def?: {
      checks?: ZodInternals[];
      in?: ZodInternals;
      out?: ZodInternals;
      pattern?: unknown;
      fn?: unknown;
      transform?: unknown;
    };
  };
}

/** Refuses what zod leaves out of its JSON Schema without a word, and what would fail only later. */
function checkZodType(zodSchema: ZodInternals, path: readonly string[]): void {
  const { checks = [], out } = zodSchema._zod?.def ?? {};
  const where = path.length === 0 ? '' : `${pathText(path)}: `;
  for (const each of [zodSchema, out, ...checks]) {
    const { pattern, fn, transform } = each?._zod?.def ?? {};
    if (types.isAsyncFunction(fn ?? transform)) throw new SchemaError(where + ASYNC);
    if (each !== out && types.isRegExp(pattern) && /[ims]/.test(pattern.flags)) {
      throw new SchemaError(
        `${where}JSON Schema has no flags for ${String(pattern)}; write it without them, as in [a-zA-Z], or use refine()`,
      );
    }
  }
}

const compileOwn = (text: string): ReturnType<typeof compile> =>
  compile({ text, imports: [] }, { strict: true, compilePattern: ownPattern });

/** These patterns come from the program, whose library runs them as a RegExp anyway. */
function ownPattern(source: string): Matcher {
  if (/\\[1-9k]/.test(source.replaceAll('\\\\', '')))
    throw new SyntaxError('back-references are not supported; check this in a refinement');
  let pattern: RegExp;
  try {
    pattern = new RegExp(source, 'u');
  } catch {
    // Brokers also fall back on the older grammar. An invalid pattern throws again.
    pattern = new RegExp(source);
  }
  return (text) => pattern.test(text);
}

function closedForm(text: string): string {
  const { root, json } = compileOwn(
    JSON.stringify(JSON.parse(text, (_, value: Json) => merged(value))),
  );
  const all = reachable([root]);
  // Where several subschemas describe one object, each must allow the properties of the others.
  const shared = (node: Node): boolean =>
    node.not !== undefined ||
    node.condition !== undefined ||
    node.allOf.length + node.unions.length + Number('properties' in node.raw) > 1;
  const open = reachable([...all].filter(shared));
  for (const node of all) {
    // A default may be computed, such as the time. It would make a new version at every start.
    delete node.raw['default'];
    if ('properties' in node.raw && !open.has(node)) node.raw['additionalProperties'] ??= false;
  }
  return exactJsonText(json);
}

/** Writes an intersection of plain objects with different properties as one object, which can be closed. */
function merged(value: Json): Json {
  if (!isJsonObject(value) || 'properties' in value) return value;
  const { allOf, ...rest } = value;
  const plain = (part: Json): part is JsonObject =>
    isJsonObject(part) &&
    part['type'] === 'object' &&
    'properties' in part &&
    Object.keys(part).every((key) => ['type', 'properties', 'required'].includes(key));
  if (!Array.isArray(allOf) || !allOf.every(plain)) return value;
  const entries = allOf.flatMap((part) => Object.entries(part['properties'] ?? {}));
  if (new Map(entries).size < entries.length) return value;
  return {
    ...rest,
    type: 'object',
    properties: Object.fromEntries(entries),
    required: allOf.flatMap((part) => part['required'] ?? []),
  };
}

function reachable(from: readonly Node[]): Set<Node> {
  const all = new Set(from);
  for (const node of all) {
    const parts = [
      ...node.properties.values(),
      ...node.patternProperties.map(([, each]) => each),
      node.additionalProperties,
      node.items,
    ];
    for (const each of [...node.inPlace, ...node.prefixItems, ...parts]) if (each) all.add(each);
  }
  return all;
}
