/**
 * Keys that PostgreSQL finds equal may have different texts, such as 1.0 and 1.00. They name one row of a target, so their
 * records must share a partition. A normal form may also unite keys that differ: that only costs balance.
 */
import type { Column, Table } from './catalog.ts';

type Normalize = (text: string) => string;

const withoutSignOfZero: Normalize = (text) => (text === '-0' ? '0' : text);
const constant: Normalize = () => '';

const NORMAL_FORMS = new Map<string, Normalize>([
  // Folding ß or İ depends on the server's locale, so this folds all that any locale would.
  ['citext', (text) => text.toLowerCase().toUpperCase().toLowerCase().replaceAll('\u0307', '')],
  ['numeric', (text) => (text.includes('.') ? text.replace(/\.?0*$/, '') : text)],
  ['character', (text) => text.trimEnd()],
  ['real', withoutSignOfZero],
  ['double precision', withoutSignOfZero],
]);

/** Returns a normalizer for each key column whose equal values may have different texts, by column name. */
export function normalFormsOf({ columns, key }: Table): Map<string, Normalize> {
  return new Map(
    columns.flatMap((column) => {
      const normalize = key.includes(column.name) && normalFormOf(column);
      return normalize ? [[column.name, normalize] as const] : [];
    }),
  );
}

export const usesOnePartition = (table: Table): boolean =>
  table.key.length > 0 && table.key.every((name) => normalFormsOf(table).get(name) === constant);

function normalFormOf({
  type,
  typeName,
  isArray,
  hasOpaqueEquality,
}: Column): Normalize | undefined {
  if (hasOpaqueEquality) return constant;
  // A declared scale or length gives each value one text.
  if (/^(numeric|character)\(/.test(type)) return undefined;
  const normalize = NORMAL_FORMS.get(typeName.replace(/.*\./, ''));
  return normalize && isArray ? constant : normalize;
}
