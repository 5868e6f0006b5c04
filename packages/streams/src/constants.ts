/**
 * Finds out whether the user's code copied an output field from its input, or set it to a constant.
 * Say the input's schema converts cents to euros, and 500 is both read and written. A copied 500
 * must be converted back to cents, but a constant fee of 500 must not. To tell which it is, the
 * user's functions run again with the converted fields boxed, as in `Object(500)`.
 */
import { isDeepStrictEqual } from 'node:util';
import { memberOf, readingOf } from '@relevo/client/internal';
import type { Reading, Readings } from '@relevo/client/internal';
import { remade } from './operators/operator.ts';
import type { Event } from './operators/operator.ts';
import { isPlain } from './values.ts';

type Step = (value: unknown) => unknown;

/** Records the steps that turned the input record's value into `result`, so that they can be run again. */
interface Derivation extends Readings {
  readonly result?: unknown;
  readonly steps?: readonly Step[];
}

/** Applies a synchronous step to the event's value, and returns the new event. */
export const mapped = (event: Event, step: Step): Event => derived(event, step, step(event.value));

/** Returns the event with the value `result`, and remembers the function `step` that computed it, for a rerun. */
export function derived(event: Event, step: Step, result: unknown): Event {
  const next = remade(event, result);
  const read: Derivation | undefined = event.read;
  const reading = read?.value;
  if (!read || !reading?.keepsType || readingOf(result)) return next;
  const isContinued = read.steps !== undefined && isDeepStrictEqual(event.value, read.result);
  // A step that is not in `read.steps` has changed the value, so replaying them would be wrong.
  if (!isContinued && !isDeepStrictEqual(event.value, reading.output)) return next;
  const steps = isContinued ? [...read.steps, step] : [step];
  const isConstant: Readings['isConstant'] = (value, path) =>
    isDeepStrictEqual(value, result) && staysTheSame(reading, steps, result, path);
  const derivation: Derivation = { ...next.read, result, steps, isConstant };
  return { ...next, read: derivation };
}

function staysTheSame(
  { output, input }: Reading,
  steps: readonly Step[],
  result: unknown,
  path: readonly (string | number)[],
): boolean {
  let mayHideCopy = false;
  const wrap = (field: unknown): unknown => {
    const unwrap = (): unknown => {
      mayHideCopy = true;
      return field;
    };
    // Box the field, so that we can recognize it in the output. A boxed integer n evaluates to n +
    // 1, so that values computed from it change too, while most comparisons still give the same
    // answer.
    return Object.defineProperties(Object(field), {
      [Symbol.toPrimitive]: {
        value: Number.isSafeInteger(field) ? () => Number(field) + 1 : unwrap,
      },
      toFixed: { value: (digits?: number) => Number(unwrap()).toFixed(digits) },
      toJSON: { value: unwrap },
    });
  };
  const run = (start: unknown): unknown => steps.reduce((value, step) => step(value), start);
  try {
    // The result is a constant if changing the input does not change it. Try both directions,
    // because something like `Math.min(x, 500)` reacts to only one.
    if (typeof output === 'number' && typeof result === 'number')
      return [output - 1, output + 1].every((other) => other !== output && run(other) === result);
    const again = run(wrapped(output, input, wrap));
    const [first, second] = [result, again].map((value) => path.reduce(memberOf, value));
    // A field copied from the input is now a boxed object, so only constants are still equal.
    return !mayHideCopy && isDeepStrictEqual(first, second);
  } catch {
    // The user's code threw on our modified input, so assume that the field is not a constant.
    return false;
  }
}

/** Copies `output`, and applies `wrap` to each field that the schema changed within its type (cents to euros). */
function wrapped(output: unknown, input: unknown, wrap: Step): unknown {
  if (typeof output !== typeof input || output === input || output === null) return output;
  if (typeof output !== 'object') return wrap(output);
  const at = (step: string | number): unknown =>
    wrapped(memberOf(output, step), memberOf(input, step), wrap);
  if (Array.isArray(output)) return output.map((_, index) => at(index));
  if (!isPlain(output)) throw new TypeError('the fields of an instance cannot be wrapped');
  return Object.fromEntries(Object.keys(output).map((name) => [name, at(name)]));
}
