/**
 * Remembers the original JSON of each object that a schema has transformed, so that producing the
 * object to another topic does not apply the transform twice.
 */
import { SCHEMA_NESTING_DEPTH_MAX } from '../limits.ts';
import { jsonChildAt } from './parts/part.ts';
import { isPlainJsonObject } from './payload.ts';

export interface SchemaTransformOrigin {
  /** The value that the consumer got, after the schema's transforms and defaults. */
  readonly output: unknown;
  /** The JSON that the record holds, before the schema's transforms and defaults. */
  readonly input: unknown;
  /** Whether the schema changed or removed a value. If false, it only added some, such as defaults. */
  readonly isConverted: boolean;
  /** Whether a transform changed a value but not its type, as when the number 500 (cents) becomes 5 (euros). */
  readonly keepsType: boolean;
  /** Whether the schema may have filled in a default while parsing this value. */
  readonly isFilled: boolean;
}

/** The key on `globalThis` under which all bundled copies of this module share one `readings` map. */
const SHARED = Symbol.for('relevo.readings');
const readings: WeakMap<object, SchemaTransformOrigin> =
  Reflect.get(globalThis, SHARED) ?? new WeakMap();
Reflect.set(globalThis, SHARED, readings);

/** The key on `globalThis` that is set once a transform has kept a type, in any bundled copy of this module. */
const SAME_TYPE_SEEN = Symbol.for('relevo.same-type-transform');
/** Whether any schema in this process has changed a value but not its type, as from 500 (cents) to 5 (euros). */
export const hasSeenSameTypeSchemaTransform = (): boolean => SAME_TYPE_SEEN in globalThis;

const isObject = (value: unknown): value is object => typeof value === 'object' && value !== null;

/** Returns the JSON input and output of an object that a schema has transformed, or undefined for other values. */
export const schemaTransformOriginOf = (value: unknown): SchemaTransformOrigin | undefined =>
  isObject(value) ? readings.get(value) : undefined;

/** Whether the value is or contains an object that a schema has transformed. True if it is too deep to search. */
export const hasSchemaTransformOrigins = (value: unknown, depth = 0): boolean =>
  isObject(value) &&
  (depth > SCHEMA_NESTING_DEPTH_MAX ||
    readings.has(value) ||
    Object.values(value).some((member) => hasSchemaTransformOrigins(member, depth + 1)));

/** Remembers that a schema parsed the JSON `input` into `output`. Returns undefined if parsing changed nothing. */
export function recordSchemaTransformOrigin(
  output: unknown,
  input: unknown,
  depth = 0,
): SchemaTransformOrigin | undefined {
  if (output === input || depth > SCHEMA_NESTING_DEPTH_MAX) return undefined;
  let [differs, isConverted, keepsType] = [
    true,
    input !== undefined,
    typeof output === typeof input,
  ];
  let isFilled = input === undefined || typeof input === 'object';
  if (isObject(output) && isObject(input)) {
    isFilled = !Array.isArray(output) && !isPlainJsonObject(output);
    differs = isConverted = keepsType = false;
    for (const name in output) {
      const member = recordSchemaTransformOrigin(
        jsonChildAt(output, name),
        jsonChildAt(input, name),
        depth + 1,
      );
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
  if (keepsType) Reflect.set(globalThis, SAME_TYPE_SEEN, true);
  if (isObject(output) && input !== undefined) readings.set(output, reading);
  return reading;
}

/** Associates `copy` with the JSON from which `original` was parsed, if that JSON is known. */
export function copySchemaTransformOrigin(original: object, copy: object): void {
  const reading = readings.get(original);
  if (reading !== undefined) readings.set(copy, { ...reading, output: copy });
}
