/** The types of values that settings can have. An error says what is valid. */
import { listText } from '@relevo/base/list-text';
import {
  AmbiguityError,
  examplesOf,
  parseNumber,
  parseQuantity,
  unitOfSetting,
} from '@relevo/base/quantities';
import { z } from 'zod';

export const KIB = 1024;
export const MIB: number = 1024 * KIB;
export const GIB: number = 1024 * MIB;

export const oneOf = <const Value extends string>(
  ...values: readonly [Value, ...Value[]]
): z.ZodType<Value> =>
  z.preprocess(
    (given) => values.find((value) => value.toLowerCase() === wordOf(given)) ?? given,
    z.enum(values, { error: `must be ${listText(values, 'or')}` }),
  ) as z.ZodType<Value>;

const wordOf = (given: unknown): unknown =>
  typeof given === 'string' ? given.trim().toLowerCase() : given;

export const text = (): z.ZodString => z.string({ error: 'must be text: put it in quotes' });

/**
 * The schema of a list setting: a YAML list, or one text with commas between the items. `error` is
 * the message for an empty list or a value of another type.
 */
export const list = <Item>(item: z.ZodType<Item, string>, error: string): z.ZodType<Item[]> =>
  z
    .union([z.string(), z.array(z.string())], { error })
    .transform((value) =>
      (Array.isArray(value) ? value : value.split(',')).map((part) => part.trim()),
    )
    .pipe(z.array(item).min(1, { error }));

export const integer = (min: number, max: number): z.ZodType<number> => {
  const error = `must be a whole number from ${min} to ${max}`;
  return numeric(
    parseNumber,
    z.number({ error }).int({ error }).min(min, { error }).max(max, { error }),
  );
};
export const milliseconds = (min = 1): z.ZodType<number> => integer(min, 2 ** 31 - 1);

const SWITCH: ReadonlyMap<unknown, boolean> = new Map([
  ...['true', 'yes', 'on'].map((word) => [word, true] as const),
  ...['false', 'no', 'off'].map((word) => [word, false] as const),
]);
export const boolean: z.ZodType<boolean> = z.preprocess(
  (given) => SWITCH.get(wordOf(given)) ?? given,
  z.boolean({ error: 'must be true or false' }),
);

/** Lets the settings whose names have a unit take durations (`7d`) or sizes (`1GiB`). */
export function withUnits<Shape extends Readonly<Record<string, z.ZodType>>>(fields: Shape): Shape {
  const entries = Object.entries(fields).map(([name, field]) => {
    const unit = unitOfSetting(name);
    if (unit === undefined) return [name, field];
    const error = `must be a whole number, or ${examplesOf(unit)}`;
    return [name, numeric((given) => parseQuantity(given, unit), field, error)];
  });
  return Object.fromEntries(entries) as Shape;
}

/**
 * Wraps `schema` so that text is first parsed into a number. `error` is reported for text that
 * begins with a digit but cannot be parsed.
 */
const numeric = <Value>(
  parse: (given: string) => number | undefined,
  schema: z.ZodType<Value>,
  error?: string,
): z.ZodType<Value> =>
  z.preprocess((given, context) => {
    if (typeof given !== 'string') return given;
    try {
      const number = parse(given);
      if (number === undefined && error !== undefined && /^\d/.test(given)) context.addIssue(error);
      return number ?? given;
    } catch (thrown) {
      if (!(thrown instanceof AmbiguityError)) throw thrown;
      context.addIssue(thrown.message);
      return given;
    }
  }, schema);

/** The schema of each setting. */
export type Fields<Config> = { readonly [Key in keyof Config]-?: z.ZodType<Config[Key]> };
