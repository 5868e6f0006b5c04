/**
 * Typed topics from any Standard Schema (standardschema.dev) that gives JSON Schema.
 *
 * A record holds the schema's input, and readers run the schema on it. So a transform takes effect once,
 * and its output need not be JSON.
 */
import { isDeepStrictEqual } from 'node:util';
import type { Json } from '../exact-json.ts';
import { DEPTH_MAX } from '../limits.ts';
import { PayloadError, SchemaError } from '../schema.ts';
import type { Finding } from '../schema.ts';
import type { TypedSchema } from '../typed-schema.ts';
import { ASYNC, derive } from './derive.ts';
import { pathText, titleOf } from './node.ts';
import type { Node } from './node.ts';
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

/** Throws a `SchemaError` if JSON Schema cannot describe the input. */
export function standardSchema<In, Out>(schema: StandardSchema<In, Out>): TypedSchema<In, Out> {
  const { text, root, known } = derive(schema);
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
