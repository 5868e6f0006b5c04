/** Parsers of the repeatable options --config and --unset. */
import { usageError } from './exit-codes.ts';

export type Settings = Readonly<Record<string, string>>;

/** `example` is shown if the value is not KEY=VALUE. */
export const settingParser =
  (example: string) =>
  (text: string, earlier: Settings): Settings => {
    const at = text.indexOf('=');
    if (at <= 0) throw usageError(`--config ${text}: use KEY=VALUE, for example ${example}`);
    return { ...earlier, [text.slice(0, at)]: text.slice(at + 1) };
  };

export const collect = (text: string, earlier: readonly string[]): readonly string[] => [
  ...earlier,
  text,
];
