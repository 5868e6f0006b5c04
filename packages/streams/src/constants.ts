/**
 * Decides whether an output field is a constant, or a copy of a field that the input's schema has
 * transformed. If an order of 500 euros is read and 500 is written, that may be the amount in euros
 * or a fee in cents. Only in such a case, the steps run again on the same record, with its
 * transformed fields wrapped in objects. These compute like the fields, but can be recognized in
 * the result.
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

/** Like `mapped`, for a step that has already run and returned `result`. */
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
    // Box the field, so that a copy of it can be recognized. An integer n acts as n + 1: most
    // comparisons give the same answer, but anything calculated from it changes.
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
    // A constant is the same for n - 1 and n + 1. Try both, as `Math.min(x, n)` changes for only
    // one.
    if (typeof output === 'number' && typeof result === 'number')
      return [output - 1, output + 1].every((other) => other !== output && run(other) === result);
    const again = run(wrapped(output, input, wrap));
    const [first, second] = [result, again].map((value) => path.reduce(memberOf, value));
    // The rerun had boxed fields as input, so a field that was copied differs between the results.
    return !mayHideCopy && isDeepStrictEqual(first, second);
  } catch {
    // Boxed fields can make a step throw. We then cannot tell that the field is a constant.
    return false;
  }
}

/** Copies a parsed value, and applies `wrap` to each field that differs from `input` but has the same type. */
function wrapped(output: unknown, input: unknown, wrap: Step): unknown {
  if (typeof output !== typeof input || output === input || output === null) return output;
  if (typeof output !== 'object') return wrap(output);
  const at = (step: string | number): unknown =>
    wrapped(memberOf(output, step), memberOf(input, step), wrap);
  if (Array.isArray(output)) return output.map((_, index) => at(index));
  if (!isPlain(output)) throw new TypeError('the fields of an instance cannot be wrapped');
  return Object.fromEntries(Object.keys(output).map((name) => [name, at(name)]));
}
