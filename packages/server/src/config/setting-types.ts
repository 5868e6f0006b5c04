/** The types of values that settings can have. An error says what is valid. */
import { listText } from '@relevo/base/list-text';
import { z } from 'zod';

export const KIB = 1024;
export const MIB: number = 1024 * KIB;
export const GIB: number = 1024 * MIB;

export const oneOf = <const Value extends string>(
  ...values: readonly [Value, ...Value[]]
): z.ZodType<Value> =>
  z.enum(values, { error: `must be ${listText(values, 'or')}` }) as z.ZodType<Value>;
export const text = (): z.ZodString => z.string({ error: 'must be text: put it in quotes' });

/** One text with commas between the items, or a list. All mistakes get the same `error`. */
export const list = <Item>(item: z.ZodType<Item, string>, error: string): z.ZodType<Item[]> =>
  z
    .union([z.string(), z.array(z.string())], { error })
    .transform((value) =>
      (Array.isArray(value) ? value : value.split(',')).map((part) => part.trim()),
    )
    .pipe(z.array(item).min(1, { error }));

/** Helm templates write 86400000 as 8.64e+07. */
const DECIMAL = /^[+-]?\d+(?:\.\d+)?(?:e[+-]?\d+)?$/i;

export const integer = (min: number, max: number): z.ZodType<number> => {
  const error = `must be a whole number from ${min} to ${max}`;
  return z.preprocess(
    (value) => (typeof value === 'string' && DECIMAL.test(value.trim()) ? Number(value) : value),
    z.number({ error }).int({ error }).min(min, { error }).max(max, { error }),
  );
};
export const milliseconds = (min = 1): z.ZodType<number> => integer(min, 2 ** 31 - 1);
export const boolean: z.ZodType<boolean> = z
  .union([z.boolean(), z.enum(['true', 'false'])], { error: 'must be true or false' })
  .transform((v) => String(v) === 'true');

/** The schema of each setting. */
export type Fields<Config> = { readonly [Key in keyof Config]: z.ZodType<Config[Key]> };
