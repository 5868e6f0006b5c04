/**
 * Checks of user input, at the time of the call: a wrong value must not fail later in a timer, where nobody
 * can catch the error. Each check throws INVALID_ARGUMENT with the name, the value and what is allowed.
 */
import { inspect } from 'node:util';
import { closestSpelling } from '@relevo/base/closest-spelling';
import { RelevoError } from './errors.ts';
import { unknownOptionHint } from './foreign-names.ts';

/** The upper limit of most timeouts. */
export const DAY_MS = 86_400_000;

/** An object with every key of `Options`, for checking option names at run time. The compiler keeps it complete. */
export type OptionNames<Options> = Readonly<Record<keyof Options, true>>;

const SHOWN_CHARACTERS_MAX = 80;

/** Builds the INVALID_ARGUMENT error "`name` must be `right`, not `value`". */
export const invalidArgument = (
  name: string,
  right: string,
  value: unknown,
  hint = '',
): RelevoError => {
  const shown = inspect(value, { depth: 0, breakLength: Infinity });
  const cut =
    shown.length > SHOWN_CHARACTERS_MAX ? `${shown.slice(0, SHOWN_CHARACTERS_MAX)}…` : shown;
  return new RelevoError('INVALID_ARGUMENT', `${name} must be ${right}, not ${cut}${hint}`);
};

/** Rejects unknown option names. `what`: whose options they are, for example "producer". */
export function checkOptionNames(
  what: string,
  options: object,
  names: Readonly<Record<string, true>>,
  ignored: readonly string[] = [],
): void {
  if (typeof options !== 'object' || options === null || Array.isArray(options)) {
    throw invalidArgument(`the options of a ${what}`, 'an object', options);
  }
  const known = Object.keys(names);
  for (const name of Object.keys(options)) {
    if (Object.hasOwn(names, name) || ignored.includes(name)) continue;
    throw unknownOptionError(`a ${what} has no option`, name, known, unknownOptionHint(what, name));
  }
}

/** Builds the error for an unknown option or field. `has` starts the message, as in "a record has no field". */
export function unknownOptionError(
  has: string,
  name: string,
  known: readonly string[],
  hint?: string,
): RelevoError {
  const near = hint === undefined ? closestSpelling(name, known) : undefined;
  const meant = near === undefined ? hint : `did you mean "${near}"?`;
  const message = `${has} "${name}"${meant === undefined ? '' : `: ${meant}`}`;
  return new RelevoError('INVALID_ARGUMENT', `${message} (valid names: ${known.join(', ')})`);
}

export function checkedNumber(name: string, value: number, min: number, max: number): number {
  if (typeof value === 'number' && value >= min && value <= max) return value;
  throw invalidArgument(name, `a number from ${min} to ${max}`, value);
}

export function checkedInteger(name: string, value: number, min: number, max: number): number {
  if (Number.isInteger(value) && value >= min && value <= max) return value;
  throw invalidArgument(name, `a whole number from ${min} to ${max}`, value);
}

export function checkedChoice<Value extends string>(
  name: string,
  value: Value,
  allowed: readonly Value[],
): Value {
  if (allowed.includes(value)) return value;
  const quoted = allowed.map((each) => `"${each}"`);
  const right = `${quoted.slice(0, -1).join(', ')} or ${quoted.at(-1)}`;
  const near = typeof value === 'string' ? closestSpelling(value, allowed) : undefined;
  throw invalidArgument(name, right, value, near === undefined ? '' : `: did you mean "${near}"?`);
}

export function checkedBoolean(name: string, value: boolean): boolean {
  if (typeof value === 'boolean') return value;
  throw invalidArgument(name, 'true or false', value);
}

/** Returns `value` if it is a non-empty string, and throws INVALID_ARGUMENT otherwise. */
export function checkedString(name: string, value: string): string {
  if (typeof value === 'string' && value !== '') return value;
  throw invalidArgument(name, 'a non-empty string', value);
}

export function checkedArray<Item>(name: string, value: readonly Item[]): readonly Item[] {
  if (Array.isArray(value)) return value;
  throw invalidArgument(name, 'an array', value);
}

/** Throws INVALID_ARGUMENT unless the value is undefined, or an object with these methods. */
export function checkOptionalObjectHasMethods<Value extends object>(
  name: string,
  value: Value | undefined,
  methods: readonly (keyof Value & string)[],
): void {
  if (value === undefined) return;
  const isObject = typeof value === 'object' && value !== null;
  if (isObject && methods.every((method) => typeof value[method] === 'function')) return;
  // A likely mistake is to pass `serializers.json` instead of `serializers.json()`.
  const hint = typeof value === 'function' ? ': did you forget to call it?' : '';
  throw invalidArgument(name, `an object with ${methods.join(', ')}`, value, hint);
}

export function checkFunction(name: string, value: unknown): void {
  if (value === undefined || typeof value === 'function') return;
  throw invalidArgument(name, 'a function', value);
}

/** Reads the serializers from `serializers`, or from the short options `key` and `value`. Each must have `method`. */
export function serializersOf<Key extends object, Value extends object>(
  options: {
    readonly serializers?: { readonly key?: Key; readonly value?: Value };
    readonly key?: Key;
    readonly value?: Value;
  },
  method: keyof Key & keyof Value & string,
): { readonly key: Key | undefined; readonly value: Value | undefined } {
  const { serializers = {} } = options;
  checkOptionNames('set of serializers', serializers, { key: true, value: true });
  for (const name of ['key', 'value'] as const) {
    if (options[name] === undefined || serializers[name] === undefined) continue;
    throw new RelevoError('INVALID_ARGUMENT', `use either ${name} or serializers.${name}`);
  }
  const { key = serializers.key, value = serializers.value } = options;
  checkOptionalObjectHasMethods('key', key, [method]);
  checkOptionalObjectHasMethods('value', value, [method]);
  return { key, value };
}

/** Validates and returns the `highWaterMark` option of a Node.js stream, in records. Default: 64. */
export function nodeStreamHighWaterMarkOf(options: { readonly highWaterMark?: number }): number {
  checkOptionNames('stream', options, { highWaterMark: true });
  return checkedInteger('highWaterMark', options.highWaterMark ?? 64, 0, 2 ** 31 - 1);
}
