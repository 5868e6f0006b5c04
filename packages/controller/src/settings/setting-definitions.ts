/** Types and helpers for the tables that define the settings of topics and share groups. */
import type { SettingKind } from './setting-kinds.ts';

/** A table of setting definitions, keyed by the property name that holds each parsed value. */
export type SettingDefinitions = Readonly<Record<string, SettingDefinition>>;

export interface SettingDefinition {
  /** The setting's public name, such as `retention.ms`. */
  readonly name: string;
  /** The setting's type, check and default. */
  readonly schema: { readonly kind: SettingKind; readonly byDefault: unknown };
  /** The setting's description, in Markdown. It is shown in the docs, and to clients that describe settings. */
  readonly text: string;
}

/** The parsed values of the settings in `Rows`, by field. */
export type SettingValuesOf<Rows extends SettingDefinitions> = {
  readonly [Field in keyof Rows]: Rows[Field]['schema']['byDefault'];
};

export const settingDefaultsOf = <Rows extends SettingDefinitions>(
  rows: Rows,
): SettingValuesOf<Rows> =>
  Object.fromEntries(
    Object.entries(rows).map(([field, { schema }]) => [field, schema.byDefault]),
  ) as SettingValuesOf<Rows>;

/** A setting's definition, plus the name of the property (`field`) that holds its parsed value. */
export type SettingDefinitionWithField<Field, Row = SettingDefinition> = Row & {
  readonly field: Field;
  readonly kind: SettingKind;
};

export const indexSettingsByName = <Field extends string, Row extends SettingDefinition>(
  rows: Readonly<Record<Field, Row>>,
): ReadonlyMap<string, SettingDefinitionWithField<Field, Row>> =>
  new Map(
    Object.entries<Row>(rows).map(([field, row]) => [
      row.name,
      { ...row, field: field as Field, kind: row.schema.kind },
    ]),
  );

interface Schema<Value, Kind = SettingKind> {
  default(value: Value): { readonly kind: Kind; readonly byDefault: Value };
}

/** Declares the type of a setting. Call `.default(value)` on the result to get the setting's schema. */
export const settingOfKind = <Value = string, Kind = SettingKind>(
  kind: NoInfer<Kind>,
): Schema<Value, Kind> => ({ default: (byDefault) => ({ kind, byDefault }) });

type IntegerKind = Extract<SettingKind, { type: 'integer' }>;

export const integerSettingSchema = (
  min: number,
  max: number,
  effective: Pick<IntegerKind, 'least' | 'most'> = {},
): Schema<number, IntegerKind> => settingOfKind({ type: 'integer', min, max, ...effective });

export const enumSettingSchema = <const Value extends string>(...values: Value[]): Schema<Value> =>
  settingOfKind({ type: 'oneOf', values });

export const BOOLEAN_SETTING_SCHEMA: Schema<boolean> = settingOfKind({
  type: 'oneOf',
  values: ['true', 'false'],
});
