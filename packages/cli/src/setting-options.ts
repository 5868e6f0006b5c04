/** Parsers of the repeatable options --config and --unset. */
import { exampleQuantitiesOf, parseSettingValue, unitOfSetting } from '@relevo/base/quantities';
import { usageError } from './exit-codes.ts';

export type CliKeyValueSettings = Readonly<Record<string, string>>;

/** Returns a parser for `--config KEY=VALUE`. Its error for malformed input shows `example`. */
export const keyValueOptionParser =
  (example: string) =>
  (text: string, earlier: CliKeyValueSettings): CliKeyValueSettings => {
    const at = text.indexOf('=');
    if (at <= 0) throw usageError(`--config ${text}: use KEY=VALUE, for example ${example}`);
    const name = text.slice(0, at).trim();
    return { ...earlier, [name]: kafkaValue(name, text.slice(at + 1)) };
  };

function kafkaValue(name: string, value: string): string {
  const parsed = parseSettingValue(name, value);
  if (parsed !== undefined) return parsed;
  const examples = exampleQuantitiesOf(unitOfSetting(name) ?? 'ms');
  throw usageError(`--config ${name}=${value}: use a whole number, or ${examples}`);
}

export const collectOptionValues = (
  text: string,
  earlier: readonly string[],
): readonly string[] => [...earlier, text];
