/**
 * Typed topics from any Standard Schema (standardschema.dev) that gives JSON Schema.
 *
 * A record holds the schema's input, and readers run the schema on it. So a transform takes effect once,
 * and its output need not be JSON. What is registered is the JSON Schema of the input, with closed
 * objects, because only those can gain an optional property compatibly.
 */
import { isDeepStrictEqual, types } from 'node:util';
import { exactJsonText, isJsonObject } from '../exact-json.ts';
import type { Json, JsonObject } from '../exact-json.ts';
import { DEPTH_MAX } from '../limits.ts';
import { PayloadError, SchemaError } from '../schema.ts';
import type { Finding } from '../schema.ts';
import type { TypedSchema } from '../typed-schema.ts';
import { compile } from './compile.ts';
import { pathText, titleOf } from './node.ts';
import type { Matcher, Node } from './node.ts';
import { checkValue, decode, encode, isRecord, withDoubles } from './payload.ts';
import { project } from './project.ts';

/** A schema of zod 4.2 or later, of ArkType, or of Valibot after `toStandardJsonSchema`. */
export interface StandardSchema<In = unknown, Out = In> {
  readonly '~standard': {
    readonly vendor: string;
    readonly types?: { readonly input: In; readonly output: Out } | undefined;
    readonly validate: (value: unknown) => Result<Out> | Promise<Result<Out>>;
    readonly jsonSchema: {
      readonly input: (options: {
        readonly target: 'draft-07';
        readonly libraryOptions?: Record<string, unknown>;
      }) => Record<string, unknown>;
    };
  };
}

type Result<T> =
  { readonly value: T; readonly issues?: undefined } | { readonly issues: readonly Issue[] };
interface Issue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

const ASYNC =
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

/** Throws a `SchemaError` if JSON Schema cannot describe the input. */
export function standardSchema<In, Out>(schema: StandardSchema<In, Out>): TypedSchema<In, Out> {
  const { given, preprocesses } = jsonSchemaOf(schema);
  const text = closedForm(given);
  const { root } = compileOwn(text);
  // Zod's `preprocess` may need unknown properties, such as an old name. Only strict objects lose them then.
  const known = preprocesses ? compileOwn(given).root : root;
  const pruned = (node: Node, value: unknown): Json =>
    project(node, value as Json, { defaults: false });
  const parse = (value: unknown): Out => {
    const result = run(schema, value);
    if (!result.issues) return result.value;
    throw new PayloadError(findingOf(result.issues), { cause: result.issues });
  };
  return {
    schemaType: 'JSON',
    definition: { text, references: [] },
    recordName: titleOf(root),
    encode(value) {
      const output = parse(value);
      // Defaults and clean-ups such as `trim` are stored, if reading them gives the same output again.
      const forms = same(value, output)
        ? []
        : [
            () => output,
            () => pruned(root, filled(value, output, true)),
            () => pruned(root, filled(value, output)),
            () => pruned(root, value),
          ];
      for (const form of forms) {
        const stored = form();
        if (checkValue(root, stored)) continue;
        const again = run(schema, stored);
        if (!again.issues && same(again.value, output)) return encode(stored);
      }
      const finding = checkValue(root, value);
      if (finding) throw new PayloadError(finding);
      if (forms.length > 0 && !same(value, pruned(root, filled(value, output)))) {
        throw new PayloadError({
          path: '',
          message:
            'a computed default cannot be stored through a transform, so each reader would get another value; give all properties that have defaults',
        });
      }
      return encode(value);
    },
    reader: () => (payload) => {
      const { value, exact } = decode(payload);
      const kept = pruned(known, value);
      return parse(exact ? withDoubles(kept) : kept);
    },
  };
}

function run<Out>(schema: StandardSchema<unknown, Out>, value: unknown): Result<Out> {
  try {
    const result = schema['~standard'].validate(value);
    if (!('then' in result)) return result;
    // The errors below take the place of this result. Zod also gives a promise when a transform throws.
    result.catch(() => undefined);
    if ('safeParse' in schema && typeof schema.safeParse === 'function') schema.safeParse(value);
  } catch (error) {
    if (!String(error).includes('Promise during synchronous'))
      return { issues: [{ message: `the schema threw ${String(error)}` }] };
  }
  throw new SchemaError(ASYNC);
}

function findingOf([issue]: readonly Issue[]): Finding {
  const keys = Array.from(issue?.path ?? [], (step) =>
    typeof step === 'object' ? step.key : step,
  );
  return {
    path: pathText(keys.map((key) => (typeof key === 'number' ? key : String(key)))),
    message: issue?.message ?? 'is invalid',
  };
}

/** Compares deeply. A property that is `undefined` counts as absent, as in JSON. */
function same(a: unknown, b: unknown, depth = 0): boolean {
  if (a === b) return true;
  if (depth > DEPTH_MAX) return isDeepStrictEqual(a, b);
  if (Array.isArray(a) && Array.isArray(b))
    return a.length === b.length && a.every((item, index) => same(item, b[index], depth + 1));
  if (!isRecord(a) || !isRecord(b)) return isDeepStrictEqual(a, b);
  return (
    Object.keys(a).every((name) => same(a[name], b[name], depth + 1)) &&
    Object.keys(b).every((name) => b[name] === undefined || Object.hasOwn(a, name))
  );
}

/** Adds to the input what only the output has. With `cleaned`, strings are taken from the output too. */
function filled(input: unknown, output: unknown, cleaned = false): unknown {
  if (cleaned && typeof input === 'string' && typeof output === 'string') return output;
  if (input === undefined || input === output) return output;
  if (Array.isArray(input) && Array.isArray(output))
    return input.map((item, index) => filled(item, output[index], cleaned));
  if (!isRecord(input) || !isRecord(output)) return input;
  return Object.fromEntries(
    Object.keys({ ...input, ...output }).map((name) => [
      name,
      filled(input[name], output[name], cleaned),
    ]),
  );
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
