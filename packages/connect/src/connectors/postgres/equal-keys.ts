/**
 * Normalizes keys for choosing a partition. Keys such as 1.0 and 1.00 are equal in PostgreSQL, so
 * their records must share a partition to stay in order. If two different keys get the same normal
 * form, the only harm is a less even spread over the partitions.
 */
import type { PostgresColumn, Table } from './catalog.ts';

type Normalize = (text: string) => string;

const withoutSignOfZero: Normalize = (text) => (text === '-0' ? '0' : text);
const constant: Normalize = () => '';

const NORMAL_FORMS = new Map<string, Normalize>([
  // Case rules for letters like ß and İ depend on the server's locale, so merge all their variants.
  ['citext', (text) => text.toLowerCase().toUpperCase().toLowerCase().replaceAll('\u0307', '')],
  ['numeric', (text) => (text.includes('.') ? text.replace(/\.?0*$/, '') : text)],
  ['character', (text) => text.trimEnd()],
  ['real', withoutSignOfZero],
  ['double precision', withoutSignOfZero],
]);

/** Returns a normalizer for each key column whose equal values may have different texts, by column name. */
export function keyNormalizersOf({ columns, key }: Table): Map<string, Normalize> {
  return new Map(
    columns.flatMap((column) => {
      const normalize = key.includes(column.name) && normalFormOf(column);
      return normalize ? [[column.name, normalize] as const] : [];
    }),
  );
}

export const tableNeedsSinglePartition = (table: Table): boolean =>
  table.key.length > 0 && table.key.every((name) => keyNormalizersOf(table).get(name) === constant);

function normalFormOf({
  type,
  typeName,
  isArray,
  hasOpaqueEquality,
}: PostgresColumn): Normalize | undefined {
  if (hasOpaqueEquality) return constant;
  // With a fixed scale or length, as in numeric(10,2), equal values already have the same text.
  if (/^(numeric|character)\(/.test(type)) return undefined;
  const normalize = NORMAL_FORMS.get(typeName.replace(/.*\./, ''));
  return normalize && isArray ? constant : normalize;
}
