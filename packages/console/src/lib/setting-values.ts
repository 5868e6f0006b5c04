/** The values of settings as people write and read them. The API takes only Kafka's plain numbers. */
import { exampleQuantitiesOf, parseSettingValue, unitOfSetting } from '@relevo/base/quantities';
import { formatBytes, formatDuration } from './format.ts';

/** Converts a value such as `7d` for the API. Throws an error that says how to write it instead. */
export function settingValueForApi(name: string, typed: string): string {
  const value = parseSettingValue(name, typed.trim());
  if (value !== undefined) return value;
  const examples = exampleQuantitiesOf(unitOfSetting(name) ?? 'ms');
  throw new Error(`${name}=${typed}: use a whole number, or ${examples}.`);
}

/** Gives a duration or size its unit, as in `(7 d)`. Empty for other values, and for "no limit". */
export function humanReadableSettingSuffix(name: string, value: string): string {
  const unit = unitOfSetting(name);
  const number = Number(value);
  if (unit === undefined || !(number > 0 && number < Number.MAX_SAFE_INTEGER)) return '';
  if (unit === 'bytes') return `(${formatBytes(number)})`;
  return `(${formatDuration(unit === 'min' ? number * 60_000 : number)})`;
}
