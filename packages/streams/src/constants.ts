/**
 * Finds out whether the user's code copied an output field from its input, or set it to a constant.
 * Say a topic stores cents, and its schema gives the user's code euros. An amount copied to the
 * output must be converted back to cents, but a constant that happens to be equal must not. To tell
 * which it is, we run the user's functions again on an altered input, and see if the field changes.
 */
import { isDeepStrictEqual } from 'node:util';
import { isPlainObject, jsonChildAt, schemaTransformOriginOf } from '@relevo/client/internal';
import type { SchemaTransformOrigin, ValuesBeforeAndAfterTransform } from '@relevo/client/internal';
import { eventWithComputedValue } from './operators/operator.ts';
import type { StreamEvent } from './operators/operator.ts';

type Step = (value: unknown) => unknown;

/** The user's functions (`steps`) that turned a record's value into `result`, kept so that they can be rerun. */
interface Derivation extends ValuesBeforeAndAfterTransform {
  readonly result?: unknown;
  readonly steps?: readonly Step[];
}

/** Returns a copy of the event whose value is `step(event.value)`. */
export const eventWithMappedValue = (event: StreamEvent, step: Step): StreamEvent =>
  eventWithDerivedValue(event, step, step(event.value));

/** Returns a copy of the event with the value `result`. `step` is the user's function that computed `result`. */
export function eventWithDerivedValue(
  event: StreamEvent,
  step: Step,
  result: unknown,
): StreamEvent {
  const next = eventWithComputedValue(event, result);
  const read: Derivation | undefined = event.read;
  const reading = read?.value;
  if (!read || !reading?.keepsType || schemaTransformOriginOf(result)) return next;
  const isContinued = read.steps !== undefined && isDeepStrictEqual(event.value, read.result);
  // If a function that we did not record has changed the value, we cannot rerun the computation.
  if (!isContinued && !isDeepStrictEqual(event.value, reading.output)) return next;
  const steps = isContinued ? [...read.steps, step] : [step];
  const isConstant: ValuesBeforeAndAfterTransform['isConstant'] = (value, path) =>
    isDeepStrictEqual(value, result) && staysTheSame(reading, steps, result, path);
  const derivation: Derivation = { ...next.read, result, steps, isConstant };
  return { ...next, read: derivation };
}

function staysTheSame(
  { output, input }: SchemaTransformOrigin,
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
    // Wrap the primitive in an object, so that we can recognize it if the user's code copies it. In
    // arithmetic, a wrapped integer is one too high, so that values computed from it change too.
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
    // The user's code returns a constant if a different input gives the same result. Try both a
    // lower and a higher input, because `Math.min(x, 500)` at 500 changes only for the lower one.
    if (typeof output === 'number' && typeof result === 'number')
      return [output - 1, output + 1].every((other) => other !== output && run(other) === result);
    const again = run(wrapped(output, input, wrap));
    const [first, second] = [result, again].map((value) => path.reduce(jsonChildAt, value));
    // The field is a constant if rerunning the user's code on an altered input did not change it.
    return !mayHideCopy && isDeepStrictEqual(first, second);
  } catch {
    // The user's code threw when rerun on an altered input, so assume the field is not a constant.
    return false;
  }
}

/**
 * Deep-copies `output`, which a schema has parsed from the JSON `input`. It applies `wrap` to each
 * field that has the same type in both but a different value, such as 500 (cents) and 5 (euros).
 */
function wrapped(output: unknown, input: unknown, wrap: Step): unknown {
  if (typeof output !== typeof input || output === input || output === null) return output;
  if (typeof output !== 'object') return wrap(output);
  const at = (step: string | number): unknown =>
    wrapped(jsonChildAt(output, step), jsonChildAt(input, step), wrap);
  if (Array.isArray(output)) return output.map((_, index) => at(index));
  if (!isPlainObject(output)) throw new TypeError('the fields of an instance cannot be wrapped');
  return Object.fromEntries(Object.keys(output).map((name) => [name, at(name)]));
}
