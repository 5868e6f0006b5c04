/** Remembers the JSON that a definition has converted into an object, so that sending the object on does not convert it again. */
import { DEPTH_MAX } from '../limits.ts';
import { memberOf } from './parts/part.ts';
import { isRecord } from './payload.ts';

export { memberOf };

export interface Reading {
  /** The value that the consumer got, after the schema's transforms and defaults. */
  readonly output: unknown;
  /** The JSON that the record holds, before the schema's transforms and defaults. */
  readonly input: unknown;
  /** Whether a value of the record was converted. Otherwise the output has only gained members. */
  readonly isConverted: boolean;
  /** Whether a conversion has kept the type, as from cents to euros, so that the output could pass for an input. */
  readonly keepsType: boolean;
  /** Whether the output may contain a default. */
  readonly isFilled: boolean;
}

/** The map of readings is global, because topic definitions and streams may come from different bundles. */
const SHARED = Symbol.for('relevo.readings');
const readings: WeakMap<object, Reading> = Reflect.get(globalThis, SHARED) ?? new WeakMap();
Reflect.set(globalThis, SHARED, readings);

let hasAmbiguous = false;
/** Whether this process has read a value whose transform kept its type, so that it could be transformed twice. */
export const hasAmbiguousReadings = (): boolean => hasAmbiguous;

const isObject = (value: unknown): value is object => typeof value === 'object' && value !== null;

/** Returns the JSON input and output of an object that a schema has transformed, or undefined for other values. */
export const readingOf = (value: unknown): Reading | undefined =>
  isObject(value) ? readings.get(value) : undefined;

/** Whether a schema may have transformed the value or an object in it. Nesting that suggests a cycle gives true. */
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
