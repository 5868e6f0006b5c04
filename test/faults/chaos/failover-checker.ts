/** Judges the books of `programs/bank.ts`. A value is `ID AMOUNT`, and the amounts of each id add up to 0. */
import { checkCopy } from './copy-checker.ts';

export interface Entry {
  readonly partition: number;
  readonly offset: number;
  readonly value: string;
}

/** The committed records of a site at rest, and the offsets of the group that copies the ledger to the statements. */
export interface Books {
  readonly ledger: readonly Entry[];
  readonly statements: readonly Entry[];
  readonly offsets: ReadonlyMap<number, number | undefined>;
}

const keyed = (entries: readonly Entry[]) =>
  entries.map(({ partition, value }) => ({ key: String(partition), value }));

/** A saved record that is still in the ledger counts as duplicated, because an operator would book it again. */
export function checkBooks(
  { ledger, statements, offsets }: Books,
  acknowledged: readonly string[],
  saved: readonly Entry[] = [],
) {
  const balances = new Map<string, number>();
  for (const [id, amount] of ledger.map(({ value }) => value.split(' ')))
    balances.set(id, (balances.get(id) ?? 0) + Number(amount));
  const all = keyed([...ledger, ...saved]);
  const present = new Set(all.map(({ value }) => value));
  const done = ledger.filter(({ partition, offset }) => offset < (offsets.get(partition) ?? 0));
  return {
    lost: acknowledged.filter((value) => !present.has(value)),
    duplicated: checkCopy(all, all).duplicated,
    unbalanced: [...balances].flatMap(([id, balance]) => (balance === 0 ? [] : id)),
    abortedVisible: [...balances.keys()].filter((id) => id.startsWith('aborted')),
    unlikeOffsets: Object.entries(checkCopy(keyed(done), keyed(statements))).flatMap(
      ([anomaly, values]) => values.map((value) => `the statement of ${value} is ${anomaly}`),
    ),
  };
}
