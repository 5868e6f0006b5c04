/** Parsers of the repeatable options --config and --unset. */
import { examplesOf, parseDuration, parseQuantity, unitOfSetting } from '@relevo/base/quantities';
import { usageError } from './exit-codes.ts';

export type Settings = Readonly<Record<string, string>>;

/** Returns a parser for `--config KEY=VALUE`. Its error for malformed input shows `example`. */
export const settingParser =
  (example: string) =>
  (text: string, earlier: Settings): Settings => {
    const at = text.indexOf('=');
    if (at <= 0) throw usageError(`--config ${text}: use KEY=VALUE, for example ${example}`);
    const name = text.slice(0, at).trim();
    return { ...earlier, [name]: kafkaValue(name, text.slice(at + 1)) };
  };

/** Converts a setting's value to Kafka's format: `1h` to 3600000, or `by_duration:1h` to `by_duration:PT3600S`. */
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
