/** Remembers the JSON that a definition has converted into an object, so that sending the object on does not convert it again. */
import { DEPTH_MAX } from '../limits.ts';
import { memberOf } from './parts/part.ts';
import { isRecord } from './payload.ts';

export { memberOf };

export interface Reading {
  /** What the reader got. */
  readonly output: unknown;
  /** What the record holds. */
  readonly input: unknown;
  /** Whether a value of the record was converted. Otherwise the output has only gained members. */
  readonly isConverted: boolean;
  /** Whether a conversion has kept the type, as from cents to euros, so that the output could pass for an input. */
  readonly keepsType: boolean;
  /** Whether the output may contain a default. */
  readonly isFilled: boolean;
}

/** Definitions and streams can come from different bundles, which must share this map. */
const SHARED = Symbol.for('relevo.readings');
const readings: WeakMap<object, Reading> = Reflect.get(globalThis, SHARED) ?? new WeakMap();
Reflect.set(globalThis, SHARED, readings);

let hasAmbiguous = false;
/** Whether this program has read an output that could pass for an input. */
export const hasAmbiguousReadings = (): boolean => hasAmbiguous;

const isObject = (value: unknown): value is object => typeof value === 'object' && value !== null;

/** Returns undefined unless the value is an object that a definition has made of different JSON. */
export const readingOf = (value: unknown): Reading | undefined =>
  isObject(value) ? readings.get(value) : undefined;

/** Whether the value, or an object in it, may have a reading. The search gives up at a depth that suggests a cycle. */
export const hasReadings = (value: unknown, depth = 0): boolean =>
  isObject(value) &&
  (depth > DEPTH_MAX ||
    readings.has(value) ||
    Object.values(value).some((member) => hasReadings(member, depth + 1)));

/** Notes the output and each object in it that differs from its input. Returns undefined if nothing differs. */
export function noteReading(output: unknown, input: unknown, depth = 0): Reading | undefined {
  if (output === input || depth > DEPTH_MAX) return undefined;
  let [differs, isConverted, keepsType] = [
    true,
    input !== undefined,
    typeof output === typeof input,
  ];
  let isFilled = input === undefined || typeof input === 'object';
  if (isObject(output) && isObject(input)) {
    isFilled = !Array.isArray(output) && !isRecord(output);
    differs = isConverted = keepsType = false;
    for (const name in output) {
      const member = noteReading(memberOf(output, name), memberOf(input, name), depth + 1);
      if (member === undefined) continue;
      differs = true;
      isConverted ||= member.isConverted;
      keepsType ||= member.keepsType;
      isFilled ||= member.isFilled;
    }
    for (const name in input) if (!(name in output)) differs = isConverted = true;
  }
  if (!differs) return undefined;
  const reading = { output, input, isConverted, keepsType, isFilled };
  hasAmbiguous ||= keepsType;
  if (isObject(output) && input !== undefined) readings.set(output, reading);
  return reading;
}

/** Lets a copy of an object count as read from the same JSON. */
export function copyReading(original: object, copy: object): void {
  const reading = readings.get(original);
  if (reading !== undefined) readings.set(copy, { ...reading, output: copy });
}
