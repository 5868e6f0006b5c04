/** Detects computed defaults, such as `() => Date.now()`, by calling them. Schema libraries do not mark them. */
import type { JsonObject } from '../../exact-json.ts';
import { jsonRoundTrip, tryConvertValue } from '../parts/part.ts';
import { isDeepEqual } from '../deep-equal.ts';
import { addJsonSchemaNote } from './notes.ts';

const PRESENT_MS = 5_000;
/**
 * A default earlier than this date cannot be the current time, so it is not compared with
 * `Date.now()`. That matters in our simulation tests, which forbid reading the real clock.
 */
const PAST_MS = Date.UTC(2025, 0);

/** Marks the property `name` as computed if its default `make` is a function that varies or returns the time. */
export function markComputedDefault(object: JsonObject, name: string, make: unknown): void {
  if (typeof make !== 'function') return;
  const [first, second] = [0, 1].map(() => tryConvertValue(() => jsonRoundTrip(make()), undefined));
  if (!isDeepEqual(first, second) || isPresent(first)) addJsonSchemaNote(object, 'computed', name);
}

function isPresent(value: unknown): boolean {
  if (typeof value === 'object') return Object.values(value ?? {}).some(isPresent);
  const times =
    typeof value === 'number' ? [value, value * 1000] : [Date.parse(String(value as string))];
  return times.some((ms) => ms > PAST_MS && Math.abs(ms - Date.now()) < PRESENT_MS);
}
