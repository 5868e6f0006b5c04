/**
 * Tells a constant from a copy. If an order of 500 euros is read and 500 is written, the number alone does not say whether
 * it is the amount in euros or a fee in cents. Only in that doubt, the steps run once more on the same record, with its
 * converted fields wrapped in objects. These compute like the fields, but can be recognized in the result.
 */
import { isDeepStrictEqual } from 'node:util';
import { memberOf, readingOf } from '@relevo/client/internal';
import type { Reading, Readings } from '@relevo/client/internal';
import { remade } from './operators/operator.ts';
import type { Event } from './operators/operator.ts';
import { isPlain } from './values.ts';

type Step = (value: unknown) => unknown;

/** The steps that have made a value of the one that was read. */
interface Derivation extends Readings {
  readonly result?: unknown;
  readonly steps?: readonly Step[];
}

/** The event after a synchronous step. */
export const mapped = (event: Event, step: Step): Event => derived(event, step, step(event.value));

/** The same for a step that has run already, with this result. */
export function derived(event: Event, step: Step, result: unknown): Event {
  const next = remade(event, result);
  const read: Derivation | undefined = event.read;
  const reading = read?.value;
  if (!read || !reading?.keepsType || readingOf(result)) return next;
  const isContinued = read.steps !== undefined && isDeepStrictEqual(event.value, read.result);
  // A step that cannot be repeated lies in between.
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
    // The next whole number leaves a tariff's comparison alone, and shows in a limit, a product or a rounding.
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
    // A bare number needs no wrapper. A limit that it has just reached shows on one side only.
    if (typeof output === 'number' && typeof result === 'number')
      return [output - 1, output + 1].every((other) => other !== output && run(other) === result);
    const again = run(wrapped(output, input, wrap));
    const [first, second] = [result, again].map((value) => path.reduce(memberOf, value));
    // A wrapper in the result differs from the field that it stands for.
    return !mayHideCopy && isDeepStrictEqual(first, second);
  } catch {
    // Classes, and steps that check types, do not work with wrappers. The caller then reports the doubt.
    return false;
  }
}

/** Copies the output, and wraps the fields that a conversion has changed without changing their type. */
function wrapped(output: unknown, input: unknown, wrap: Step): unknown {
  if (typeof output !== typeof input || output === input || output === null) return output;
  if (typeof output !== 'object') return wrap(output);
  const at = (step: string | number): unknown =>
    wrapped(memberOf(output, step), memberOf(input, step), wrap);
  if (Array.isArray(output)) return output.map((_, index) => at(index));
  if (!isPlain(output)) throw new TypeError('the fields of an instance cannot be wrapped');
  return Object.fromEntries(Object.keys(output).map((name) => [name, at(name)]));
}
