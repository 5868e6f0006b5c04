/**
 * Defines `LibrarySubschema`, a common interface to the subschemas of zod, Valibot and ArkType. It lets us run
 * one field's default or transform on its own. The Standard Schema interface, which these libraries
 * share, can only parse a whole value.
 */
import { setOwnProperty } from '../../exact-json.ts';
import { PayloadError } from '../../schema.ts';
import { jsonPathText } from '../node.ts';
import { isJsonValue, isPlainJsonObject } from '../payload.ts';
import { isDeepEqual } from '../deep-equal.ts';

export type JsonPathStep = string | number;
export type JsonPathSteps = readonly JsonPathStep[];

export type SubschemaShape =
  | { readonly kind: 'leaf' }
  | Container
  | Wrapper
  | { readonly kind: 'union'; readonly optionsFor: (value: unknown) => readonly LibrarySubschema[] }
  | { readonly kind: 'intersection'; readonly sides: readonly LibrarySubschema[] }
  /** A transform. `inner` parses the value, and the result goes to the schema `next` or to a user's function. */
  | {
      readonly kind: 'pipe';
      readonly inner: LibrarySubschema;
      readonly next?: LibrarySubschema | undefined;
    };

/** An object, record, array or tuple. */
interface Container {
  readonly kind: 'container';
  /** The property names or tuple indexes to visit even if a value lacks them, as they may have defaults. */
  readonly declared: JsonPathSteps;
  readonly at: (step: JsonPathStep) => LibrarySubschema | undefined;
}

/** An optional, nullable or lazy type, or one with a default. */
interface Wrapper {
  readonly kind: 'wrapper';
  readonly inner: LibrarySubschema;
  /** Whether the wrapper handles this value itself, such as `undefined`, without passing it to `inner`. */
  readonly intercepts?: (value: unknown) => boolean;
  /** Returns the default that replaces a missing value, if this type has one. */
  readonly makeDefault?: (() => unknown) | undefined;
  /** Whether the default is used as it is (zod's `default`), instead of being parsed first (zod's `prefault`). */
  readonly isOutput?: boolean;
}

/** What `LibrarySubschema.run` returns for a value that the subschema rejects. */
export const REJECTED_BY_SUBSCHEMA: unique symbol = Symbol('invalid');

interface PartOptions {
  readonly run: (value: unknown) => unknown;
  /** Returns the subschema's kind and children. It is a function, because a recursive schema contains itself. */
  readonly shape: () => SubschemaShape;
  /** Converts a parsed value back to its input, for two-way transforms such as `z.codec`. */
  readonly reverse?: (output: unknown) => unknown;
}

export class LibrarySubschema {
  readonly #options: PartOptions;
  #shape: SubschemaShape | undefined;

  constructor(options: PartOptions) {
    this.#options = options;
  }

  get shape(): SubschemaShape {
    return (this.#shape ??= this.#options.shape());
  }

  /** Parses a value with just this subschema. Returns the parsed value, or `REJECTED_BY_SUBSCHEMA` if it is rejected. */
  run(value: unknown): unknown {
    return tryConvertValue(this.#options.run, value);
  }

  /** The inverse of parsing: finds JSON that this subschema parses to `output`. Returns `REJECTED_BY_SUBSCHEMA` if it finds none. */
  inputFor(output: unknown): unknown {
    for (const convert of [() => output, this.#options.reverse, jsonRoundTrip]) {
      const input = convert && tryConvertValue(convert, output);
      if (isJsonValue(input) && isDeepEqual(this.run(input), output)) return input;
    }
    return REJECTED_BY_SUBSCHEMA;
  }
}

/** Returns a memoized function that wraps a schema library's internal node in a `LibrarySubschema`. */
export function memoizeSubschemas<Node extends object>(
  describe: (node: Node) => PartOptions,
): (node: Node) => LibrarySubschema {
  const parts = new WeakMap<Node, LibrarySubschema>();
  return (node) => {
    return parts.getOrInsertComputed(node, () => new LibrarySubschema(describe(node)));
  };
}

/** Maps the properties of an object or the items of an array. If none changes, returns the original, not a copy. */
export function mapJsonMembers(
  { declared, at }: Container,
  value: unknown,
  replace: (part: LibrarySubschema | undefined, member: unknown, step: JsonPathStep) => unknown,
): unknown {
  const isArray = Array.isArray(value);
  if (!isArray && !isPlainJsonObject(value)) return value;
  const steps: JsonPathStep[] = isArray ? [...value.keys()] : Object.keys(value);
  for (const step of declared) if (!(step in value)) steps.push(step);
  let result: object = value;
  for (const step of steps) {
    const member = jsonChildAt(value, step);
    const replaced = replace(at(step), member, step);
    if (Object.is(replaced, member)) continue;
    if (result === value) result = isArray ? [...value] : { ...value };
    if (isArray) Reflect.set(result, step, replaced);
    else if (replaced === undefined) Reflect.deleteProperty(result, step);
    else setOwnProperty(result as Record<string, unknown>, String(step), replaced);
  }
  return result;
}

export const jsonChildAt = (value: unknown, step: JsonPathStep): unknown =>
  typeof value === 'object' && value !== null && Object.hasOwn(value, step)
    ? Reflect.get(value, step)
    : undefined;

export const payloadErrorAtPath = (path: JsonPathSteps, message: string): PayloadError =>
  new PayloadError({ path: jsonPathText(path), message });

export const jsonRoundTrip = (value: unknown): unknown =>
  JSON.parse(JSON.stringify(value, (_, item) => (typeof item === 'bigint' ? String(item) : item)));

export function tryConvertValue(convert: (value: unknown) => unknown, value: unknown): unknown {
  try {
    return convert(value);
  } catch {
    // Failures are expected, because callers use this to try out values that may not fit.
    return REJECTED_BY_SUBSCHEMA;
  }
}
