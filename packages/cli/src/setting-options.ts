/** Parsers of the repeatable options --config and --unset. */
import { examplesOf, parseDuration, parseQuantity, unitOfSetting } from '@relevo/base/quantities';
import { usageError } from './exit-codes.ts';

export type Settings = Readonly<Record<string, string>>;

/** `example` is shown if the value is not KEY=VALUE. */
export const settingParser =
  (example: string) =>
  (text: string, earlier: Settings): Settings => {
    const at = text.indexOf('=');
    if (at <= 0) throw usageError(`--config ${text}: use KEY=VALUE, for example ${example}`);
    const name = text.slice(0, at).trim();
    return { ...earlier, [name]: kafkaValue(name, text.slice(at + 1)) };
  };

/** Brokers follow Kafka's rules: durations and sizes are plain numbers, and `by_duration` takes ISO 8601. */
function kafkaValue(name: string, value: string): string {
  const [, age = ''] = /^by_duration:(\d.*)/.exec(value) ?? [];
  const ageMs = parseDuration(age);
  if (ageMs !== undefined) return `by_duration:PT${ageMs / 1000}S`;
  const unit = unitOfSetting(name);
  // Plain integers are passed on as text, because Kafka's 64-bit values may not fit a double.
  if (unit === undefined || /^\s*[+-]?\d+\s*$/.test(value)) return value;
  const number = parseQuantity(value, unit);
  if (number !== undefined) return String(number);
  if (!/^\d/.test(value)) return value;
  throw usageError(`--config ${name}=${value}: use a whole number, or ${examplesOf(unit)}`);
}

export const collect = (text: string, earlier: readonly string[]): readonly string[] => [
  ...earlier,
  text,
];
