/**
 * Defines `Part`, a common interface to the subschemas of zod, Valibot and ArkType. It lets us run
 * one field's default or transform on its own. The Standard Schema interface, which these libraries
 * share, can only parse a whole value.
 */
import { setOwn } from '../../exact-json.ts';
import { PayloadError } from '../../schema.ts';
import { pathText } from '../node.ts';
import { isJsonValue, isRecord } from '../payload.ts';
import { isDeepEqual } from '../deep-equal.ts';

export type Step = string | number;
export type Path = readonly Step[];

export type Shape =
  | { readonly kind: 'leaf' }
  | Container
  | Wrapper
  | { readonly kind: 'union'; readonly optionsFor: (value: unknown) => readonly Part[] }
  | { readonly kind: 'intersection'; readonly sides: readonly Part[] }
  /** A transform. `inner` parses the value, and the result goes to the schema `next` or to a user's function. */
  | { readonly kind: 'pipe'; readonly inner: Part; readonly next?: Part | undefined };

/** An object, record, array or tuple. */
interface Container {
  readonly kind: 'container';
  /** The property names or tuple indexes to visit even if a value lacks them, as they may have defaults. */
  readonly declared: Path;
  readonly at: (step: Step) => Part | undefined;
}

/** An optional, nullable or lazy type, or one with a default. */
interface Wrapper {
  readonly kind: 'wrapper';
  readonly inner: Part;
  /** Whether the wrapper handles this value itself, such as `undefined`, without passing it to `inner`. */
  readonly intercepts?: (value: unknown) => boolean;
  /** Returns the default that replaces a missing value, if this type has one. */
  readonly makeDefault?: (() => unknown) | undefined;
  /** Whether the default is used as it is (zod's `default`), instead of being parsed first (zod's `prefault`). */
  readonly isOutput?: boolean;
}

/** What `Part.run` returns for a value that the subschema rejects. */
export const INVALID: unique symbol = Symbol('invalid');

interface PartOptions {
  readonly run: (value: unknown) => unknown;
  /** Returns the subschema's kind and children. It is a function, because a recursive schema contains itself. */
  readonly shape: () => Shape;
  /** Converts a parsed value back to its input, for two-way transforms such as `z.codec`. */
  readonly reverse?: (output: unknown) => unknown;
}

export class Part {
  readonly #options: PartOptions;
  #shape: Shape | undefined;

  constructor(options: PartOptions) {
    this.#options = options;
  }

  get shape(): Shape {
    return (this.#shape ??= this.#options.shape());
  }

  /** Parses a value with just this subschema. Returns the parsed value, or `INVALID` if it is rejected. */
  run(value: unknown): unknown {
    return attempt(this.#options.run, value);
  }

  /** The inverse of parsing: finds JSON that this subschema parses to `output`. Returns `INVALID` if it finds none. */
  inputFor(output: unknown): unknown {
    for (const convert of [() => output, this.#options.reverse, asJson]) {
      const input = convert && attempt(convert, output);
      if (isJsonValue(input) && isDeepEqual(this.run(input), output)) return input;
    }
    return INVALID;
  }
}

/** Returns a memoized function that wraps a schema library's internal node in a `Part`. */
export function cachedParts<Node extends object>(
  describe: (node: Node) => PartOptions,
): (node: Node) => Part {
  const parts = new WeakMap<Node, Part>();
  return (node) => {
    const known = parts.get(node);
    if (known !== undefined) return known;
    const part = new Part(describe(node));
    parts.set(node, part);
    return part;
  };
}

/** Maps the properties of an object or the items of an array. If none changes, returns the original, not a copy. */
export function mapMembers(
  { declared, at }: Container,
  value: unknown,
  replace: (part: Part | undefined, member: unknown, step: Step) => unknown,
): unknown {
  const isArray = Array.isArray(value);
  if (!isArray && !isRecord(value)) return value;
  const steps: Step[] = isArray ? [...value.keys()] : Object.keys(value);
  for (const step of declared) if (!(step in value)) steps.push(step);
  let result: object = value;
  for (const step of steps) {
    const member = memberOf(value, step);
    const replaced = replace(at(step), member, step);
    if (Object.is(replaced, member)) continue;
    if (result === value) result = isArray ? [...value] : { ...value };
    if (isArray) Reflect.set(result, step, replaced);
    else if (replaced === undefined) Reflect.deleteProperty(result, step);
    else setOwn(result as Record<string, unknown>, String(step), replaced);
  }
  return result;
}

export const memberOf = (value: unknown, step: Step): unknown =>
  typeof value === 'object' && value !== null && Object.hasOwn(value, step)
    ? Reflect.get(value, step)
    : undefined;

export const refusal = (path: Path, message: string): PayloadError =>
  new PayloadError({ path: pathText(path), message });

export const asJson = (value: unknown): unknown =>
  JSON.parse(JSON.stringify(value, (_, item) => (typeof item === 'bigint' ? String(item) : item)));

export function attempt(convert: (value: unknown) => unknown, value: unknown): unknown {
  try {
    return convert(value);
  } catch {
    // Failures are expected, because callers use this to try out values that may not fit.
    return INVALID;
  }
}
