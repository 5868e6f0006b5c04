/** Checks that a restored ledger is that of one moment, and has everything that was acknowledged before it. */
import { checkCopy } from './copy-checker.ts';
import { amountOf, entriesOf, idOf, isAbortedCash, transferOf } from './ledger.ts';
import type { TOPICS } from './ledger.ts';
import type { TextRecord } from './topic-reader.ts';

type Entry = Pick<TextRecord, 'key' | 'value' | 'partition' | 'offset'>;

/** The committed records of each topic, and the group's offsets by partition. */
export type Ledger = Record<keyof typeof TOPICS, readonly Entry[]> & {
  readonly offsets: ReadonlyMap<number, number | undefined>;
};

const idsOf = (entries: readonly Entry[]): number[] => entries.map(({ value }) => idOf(value));
const sumOf = (entries: readonly Entry[]): number =>
  entries.reduce((sum, { value }) => sum + amountOf(value), 0);
const isCash = ({ value }: Entry): boolean => idOf(value) < 0;
const lastOfKeys = (entries: readonly Entry[]): Entry[] => [
  ...new Map(entries.map((entry) => [entry.key, entry])).values(),
];
const differences = (topic: string, ...copy: Parameters<typeof checkCopy>): string[] =>
  Object.entries(checkCopy(...copy)).flatMap(([anomaly, values]) =>
    values.map((value) => `${topic}: ${idOf(value)} is ${anomaly}`),
  );

/** `acknowledged`: the ids of transfers, and of cash whose commit was answered. */
export function checkLedger(ledger: Ledger, acknowledged: readonly number[]) {
  const { transfers, debits, credits, last, offsets } = ledger;
  const booked = transfers.filter(
    ({ partition, offset }) => offset < (offsets.get(partition) ?? 0),
  );
  const cash = debits.filter(isCash);
  const present = new Set([...idsOf(transfers), ...idsOf(cash)]);
  const balance = sumOf(credits) - sumOf(debits);
  const sent = idsOf(transfers)
    .toSorted((a, b) => a - b)
    .map(transferOf);
  return {
    lost: acknowledged.filter((id) => !present.has(id)).map(String),
    changed: differences('transfers', sent, transfers),
    unbalanced: [
      ...(balance === 0 ? [] : [`the balances add up to ${balance}`]),
      ...differences(
        'credits',
        debits.map((debit) => entriesOf(debit)[1]),
        credits,
      ),
    ],
    unlikeOffsets: [
      ...differences('debits', [...booked, ...cash], debits),
      ...differences('last', lastOfKeys(booked), lastOfKeys(last)),
    ],
    abortedVisible: idsOf(cash).filter(isAbortedCash).map(String),
  };
}

export interface Jobs {
  readonly all: readonly number[];
  /** Their accepts were confirmed before the point. */
  readonly confirmed: ReadonlySet<number>;
  /** Their accepts were sent before the next point. */
  readonly attempted: ReadonlySet<number>;
  /** By the restored cluster. */
  readonly delivered: ReadonlySet<number>;
}

export const checkJobs = ({ all, confirmed, attempted, delivered }: Jobs) => ({
  jobsLost: all.filter((id) => !attempted.has(id) && !delivered.has(id)).map(String),
  jobsRepeated: [...delivered].filter((id) => confirmed.has(id)).map(String),
});
