/** Types and value schemas for defining node settings. Their error messages say which values are valid. */
import { joinAsProseList } from '@relevo/base/list-text';
import {
  AmbiguousQuantityError,
  exampleQuantitiesOf,
  parseNumber,
  parseQuantity,
  unitOfSetting,
} from '@relevo/base/quantities';
import { z } from 'zod';

/** Setting definitions by name. The config types, descriptions and docs/reference/settings.md are derived from them. */
export type SettingDefinitions = Readonly<Record<string, SettingRow>>;

interface SettingRow {
  /** The setting's type, check and default. */
  readonly schema: z.ZodType;
  /** The setting's description, in Markdown. It is shown in the docs, and to clients that describe settings. */
  readonly text: string;
  /** Describes the default for the docs, if the plain value would mislead or depends on other settings. */
  readonly defaultText?: string;
  /** Advice on what value to choose, for the error message when this required setting is missing. */
  readonly ifMissing?: string;
  /** Whether the setting can be changed at run time per broker, or only cluster-wide. If absent, it needs a restart. */
  readonly scope?: DynamicBrokerSettingScope;
}

/**
 * The level at which a dynamic setting can be set. `broker`: for one node or for the cluster.
 * `cluster`: only for the cluster, because the controller uses the setting, or because all nodes
 * must agree, as on the limits of a group whose coordinator may move.
 */
export type DynamicBrokerSettingScope = 'broker' | 'cluster';

/** The parsed values of the settings in `Rows`, by name. */
export type SettingValues<Rows extends SettingDefinitions> = Frozen<
  z.output<z.ZodObject<Schemas<Rows>>>
>;
type Schemas<Rows extends SettingDefinitions> = { [Name in keyof Rows]: Rows[Name]['schema'] };
type Frozen<Values> = { readonly [Name in keyof Values]: Readonly<Values[Name]> };

export const KIB = 1024;
export const MIB: number = 1024 * KIB;
export const GIB: number = 1024 * MIB;

export const oneOfSettingSchema = <const Value extends string>(
  ...values: readonly [Value, ...Value[]]
): z.ZodType<Value> =>
  z.preprocess(
    (given) => values.find((value) => value.toLowerCase() === wordOf(given)) ?? given,
    z.enum(values, { error: `must be ${joinAsProseList(values, 'or')}` }),
  ) as z.ZodType<Value>;

const wordOf = (given: unknown): unknown =>
  typeof given === 'string' ? given.trim().toLowerCase() : given;

export const textSettingSchema = (): z.ZodString =>
  z.string({ error: 'must be text: put it in quotes' });

/**
 * The schema of a list setting: a YAML list, or one text with commas between the items. `error` is
 * the message for an empty list or a value of another type.
 */
export const listSettingSchema = <Item>(
  item: z.ZodType<Item, string>,
  error: string,
): z.ZodType<Item[]> =>
  z
    .union([z.string(), z.array(z.string())], { error })
    .transform((value) =>
      (Array.isArray(value) ? value : value.split(',')).map((part) => part.trim()),
    )
    .pipe(z.array(item).min(1, { error }));

export const integerRangeSettingSchema = (
  min: number,
  max: number,
  advice = '',
): z.ZodType<number> => {
  const error = `must be a whole number from ${min} to ${max}${advice}`;
  return numeric(
    parseNumber,
    z.number({ error }).int({ error }).min(min, { error }).max(max, { error }),
  );
};
export const millisecondsSettingSchema = (min = 1): z.ZodType<number> =>
  integerRangeSettingSchema(min, 2 ** 31 - 1);

const SWITCH: ReadonlyMap<unknown, boolean> = new Map([
  ...['true', 'yes', 'on'].map((word) => [word, true] as const),
  ...['false', 'no', 'off'].map((word) => [word, false] as const),
]);
export const booleanSettingSchema: z.ZodType<boolean> = z.preprocess(
  (given) => SWITCH.get(wordOf(given)) ?? given,
  z.boolean({ error: 'must be true or false' }),
);

/** Returns the schema of each setting. Durations and sizes also accept units, as in `7d` or `1GiB`. */
export function settingSchemas<Rows extends SettingDefinitions>(rows: Rows): Schemas<Rows> {
  const entries = Object.entries(rows).map(([name, { schema }]) => {
    const unit = unitOfSetting(name);
    if (unit === undefined) return [name, schema];
    const error = `must be a whole number, or ${exampleQuantitiesOf(unit)}`;
    return [name, numeric((given) => parseQuantity(given, unit), schema, error)];
  });
  return Object.fromEntries(entries) as Schemas<Rows>;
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
      if (!(thrown instanceof AmbiguousQuantityError)) throw thrown;
      context.addIssue(thrown.message);
      return given;
    }
  }, schema);
