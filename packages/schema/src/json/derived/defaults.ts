/** Records defaults in notes. Computed ones, such as `() => Date.now()`, are detected by calling them. */
import type { JsonObject } from '../../exact-json.ts';
import { REJECTED_BY_SUBSCHEMA, jsonRoundTrip, tryConvertValue } from '../parts/part.ts';
import { isDeepEqual } from '../deep-equal.ts';
import { addJsonSchemaNote } from './notes.ts';

const PRESENT_MS = 5_000;
/**
 * A default earlier than this date cannot be the current time, so it is not compared with
 * `Date.now()`. That matters in our simulation tests, which forbid reading the real clock.
 */
const PAST_MS = Date.UTC(2025, 0);

/** A default with a date from 2020 to 2089 may be "today", and so differ at the next start. */
const RECENT_DATE = /20[2-8]\d-\d\d-\d\d/;

/** Notes the default of the property `name`, which is a value or a function: as computed, or with its constant value. */
export function noteDefault(object: JsonObject, name: string, given: unknown): void {
  if (given === undefined) return;
  const make = (): unknown => jsonRoundTrip(typeof given === 'function' ? given() : given);
  const [first, second] = [0, 1].map(() => tryConvertValue(make, undefined));
  if (!isDeepEqual(first, second) || isPresent(first)) {
    if (typeof given === 'function') addJsonSchemaNote(object, 'computed', name);
  } else if (first !== REJECTED_BY_SUBSCHEMA) {
    const text = JSON.stringify(first);
    if (!RECENT_DATE.test(text))
      addJsonSchemaNote(object, 'default', `${name.replaceAll(':', '%3A')}:${text}`);
  }
}

function isPresent(value: unknown): boolean {
  if (typeof value === 'object') return Object.values(value ?? {}).some(isPresent);
  const times =
    typeof value === 'number' ? [value, value * 1000] : [Date.parse(String(value as string))];
  return times.some((ms) => ms > PAST_MS && Math.abs(ms - Date.now()) < PRESENT_MS);
}
