/**
 * Works out the JSON that a producer writes: the user's value with defaults filled in, and with
 * idempotent transforms such as `trim` applied. All other transforms are applied only by consumers.
 */
import { types } from 'node:util';
import {
  REJECTED_BY_SUBSCHEMA,
  mapJsonMembers,
  jsonChildAt,
  payloadErrorAtPath,
} from './parts/part.ts';
import type { LibrarySubschema, JsonPathSteps } from './parts/part.ts';
import { isJsonValue, isPlainJsonObject } from './payload.ts';
import { isDeepEqual } from './deep-equal.ts';

/** The pause between two test calls of a default function, so that one like `Date.now()` gives different values. */
const CLOCK_TICK_MS = 2;
/** Matches dates from 2020 to 2089. A default in that range is assumed to be "today" rather than a constant. */
const RECENT_DATE = /^20[2-8]\d-\d\d-\d\d/;
/** For each subschema whose default has proved to be a constant, the last value parsed and its result. */
const constants = new WeakMap<
  LibrarySubschema,
  { readonly input: unknown; readonly output: unknown }
>();

interface Hooks {
  /** Called for each subschema whose value is null or undefined. */
  readonly onAbsent?: (part: LibrarySubschema, value: unknown, path: JsonPathSteps) => void;
  /** Called for each default that cannot be stored, because no input parses to it. A plain field has no transform. */
  readonly onUnstored?: (path: JsonPathSteps, isPlain: boolean) => void;
}

/** Finds a missing field whose default is computed: it is a recent date, or differs between two calls. */
export function findComputedDefault(
  whole: LibrarySubschema,
  input: unknown,
): JsonPathSteps | undefined {
  let found: JsonPathSteps | undefined;
  const onAbsent: Hooks['onAbsent'] = (part, value, path) => {
    const output = part.run(value);
    const text = types.isDate(output) ? output.toJSON() : output;
    const isDate = typeof text === 'string' && RECENT_DATE.test(text);
    if (isDate || (output !== value && !isConstant(part, value))) found ??= path;
  };
  try {
    withSchemaDefaults(whole, input, { onAbsent });
  } catch {
    // A default could not be written as JSON. End the search, and return what was found so far.
  }
  return found;
}

/** Fills in the defaults. Throws a `PayloadError` if one varies between calls and cannot be written as JSON. */
export function withSchemaDefaults(
  part: LibrarySubschema,
  value: unknown,
  hooks: Hooks = {},
  path: JsonPathSteps = [],
): unknown {
  if (value === undefined || value === null) hooks.onAbsent?.(part, value, path);
  const { shape } = part;
  switch (shape.kind) {
    case 'leaf':
      return value;
    case 'container':
      return mapJsonMembers(shape, value, (inner, member, step) =>
        inner && inner.shape.kind !== 'leaf'
          ? withSchemaDefaults(inner, member, hooks, [...path, step])
          : member,
      );
    case 'wrapper': {
      const { inner, intercepts, makeDefault, isOutput } = shape;
      if (!intercepts?.(value)) return withSchemaDefaults(inner, value, hooks, path);
      const made = makeDefault?.();
      if (made === undefined) return value;
      const input = isOutput ? inner.inputFor(made) : made;
      if (input !== REJECTED_BY_SUBSCHEMA) return withSchemaDefaults(inner, input, hooks, path);
      hooks.onUnstored?.(path, inner.shape.kind === 'leaf');
      return leftToReaders(part, value, path);
    }
    case 'union': {
      const options = shape.optionsFor(value);
      const option = chosen(options, value);
      const filled = option ? withSchemaDefaults(option, value, hooks, path) : value;
      if (filled === value || chosen(options, filled) === option) return filled;
      // With its defaults filled in, the value matches a different branch of the union. That is
      // acceptable only if both branches give the same result.
      return isDeepEqual(part.run(filled), option?.run(filled))
        ? filled
        : leftToReaders(part, value, path);
    }
    case 'intersection':
      return shape.sides.reduce(
        (filled, side) => withSchemaDefaults(side, filled, hooks, path),
        value,
      );
    case 'pipe': {
      const filled = withSchemaDefaults(shape.inner, value, hooks, path);
      if (shape.next === undefined) return filled;
      const passed = shape.inner.run(filled);
      const wanted = withSchemaDefaults(shape.next, passed, hooks, path);
      if (Object.is(wanted, passed)) return filled;
      // This is a pipe of two schemas, and `wanted` is the second one's input with its defaults.
      // Find a value that the first schema parses to `wanted`. Try JSON text too, in case the first
      // schema calls `JSON.parse`.
      const input = [wanted, isJsonValue(wanted) && JSON.stringify(wanted)].find((each) =>
        isDeepEqual(shape.inner.run(each), wanted),
      );
      return input === undefined ? leftToReaders(part, filled, path) : input;
    }
  }
}

/** Applies the schema's idempotent transforms, such as `trim`, to `value`. `output` is `part.run(value)`. */
export function applyIdempotentTransforms(
  part: LibrarySubschema,
  value: unknown,
  output: unknown,
  path: JsonPathSteps = [],
): unknown {
  if (output === REJECTED_BY_SUBSCHEMA) return value;
  const { shape } = part;
  switch (shape.kind) {
    case 'leaf':
      return settled(part, value, output);
    case 'container':
      // Include inherited properties, such as class getters, because the schema reads those too.
      return mapJsonMembers(shape, withInherited(value, shape.declared), (inner, member, step) => {
        const result = jsonChildAt(output, step);
        if (result === undefined && (inner === undefined || member === undefined)) return undefined;
        if (inner === undefined || inner.shape.kind === 'leaf')
          return inner && result !== undefined ? settled(inner, member, result) : member;
        const stored = applyIdempotentTransforms(inner, member, result, [...path, step]);
        return stored === undefined ? leftToReaders(inner, stored, [...path, step]) : stored;
      });
    case 'wrapper':
      return shape.intercepts?.(value)
        ? value
        : applyIdempotentTransforms(shape.inner, value, output, path);
    case 'union': {
      const option = chosen(shape.optionsFor(value), value);
      const stored = option ? applyIdempotentTransforms(option, value, output, path) : value;
      return stored === value || isDeepEqual(part.run(stored), output) ? stored : value;
    }
    case 'intersection':
      return shape.sides.reduce(
        (stored, side) => applyIdempotentTransforms(side, stored, output, path),
        value,
      );
    case 'pipe': {
      const { inner, next } = shape;
      const input = settled(part, value, output);
      const passed = inner.run(input);
      const stored = applyIdempotentTransforms(inner, input, passed, path);
      if (next === undefined || !isDeepEqual(stored, passed)) return stored;
      const further = applyIdempotentTransforms(next, passed, next.run(passed), path);
      return isDeepEqual(inner.run(further), further) ? further : stored;
    }
  }
}

const chosen = (
  options: readonly LibrarySubschema[],
  value: unknown,
): LibrarySubschema | undefined =>
  options.length === 1
    ? options[0]
    : options.find((option) => option.run(value) !== REJECTED_BY_SUBSCHEMA);

/** Picks the JSON to write: the parsed `output` if the transform is idempotent, or else the original `value`. */
function settled(part: LibrarySubschema, value: unknown, output: unknown): unknown {
  if (!isJsonValue(value)) {
    const input = output === undefined ? REJECTED_BY_SUBSCHEMA : part.inputFor(output);
    return input === REJECTED_BY_SUBSCHEMA ? value : input;
  }
  if (isDeepEqual(value, output) || !isJsonValue(output) || !isDeepEqual(part.run(output), output))
    return value;
  // Write the parsed value only if it lacks no defaults, which consumers might compute differently.
  return withSchemaDefaults(part, output) === output ? output : value;
}

function withInherited(value: unknown, names: JsonPathSteps): unknown {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return value;
  if (isPlainJsonObject(value) && Object.getPrototypeOf(value) === Object.prototype) return value;
  const known = names.filter((name) => name in value);
  return { ...value, ...Object.fromEntries(known.map((name) => [name, Reflect.get(value, name)])) };
}

/** Parses `input` twice and compares the results, to tell a constant default from one like `Date.now()`. */
function isConstant(part: LibrarySubschema, input: unknown): boolean {
  const known = constants.get(part);
  const output = known && isDeepEqual(known.input, input) ? known.output : part.run(input);
  const isNew = known === undefined;
  if (isNew) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, CLOCK_TICK_MS);
  if (!isDeepEqual(part.run(input), output)) return false;
  // Only a primitive input is remembered, because the caller could mutate an object.
  constants.set(part, { input: Object(input) === input ? REJECTED_BY_SUBSCHEMA : input, output });
  return true;
}

/**
 * Called when a default cannot be written into the record, so that each consumer must apply it.
 * Returns `input` unchanged if the default is a constant. Otherwise throws, as consumers would
 * disagree.
 */
function leftToReaders(part: LibrarySubschema, input: unknown, path: JsonPathSteps): unknown {
  if (isConstant(part, input)) return input;
  throw payloadErrorAtPath(
    path,
    "a computed default cannot be stored here, so each reader would get another value; give the value, put the default before the transform, or tell the union's options apart by a required field",
  );
}
