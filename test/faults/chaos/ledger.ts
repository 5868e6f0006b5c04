/**
 * The ledger of `--archive`. A group books each transfer in one transaction: a debit, a credit, and the payer's last
 * transfer. A queue has the same transfers as its jobs. A teller books cash in transactions of its own.
 */
import type { Relevo } from '@relevo/client';
import { TIMEOUT_MS } from './fault-rounds.ts';
import type { Input } from './fault-rounds.ts';

const ACCOUNTS = 200;
const TIERED = { 'remote.storage.enable': 'true', 'local.retention.ms': '1000' };

export const TOPICS = {
  transfers: { partitions: 3, config: TIERED },
  debits: { partitions: 2, config: TIERED },
  credits: { partitions: 2, config: {} },
  last: {
    partitions: 2,
    config: { 'cleanup.policy': 'compact', 'min.cleanable.dirty.ratio': '0.1' },
  },
};
/** Standing orders have the ids from here on, and accounts of their own, because another producer sends them. */
export const FIRST_STANDING_ID = 20_000_000;
export const GROUP = 'bookkeepers';
export const QUEUE = 'auditors';

/** The value is a job of `deliveries.ts`, an amount, and a text that fills segments. */
export const transferOf = (id: number): Input => ({
  key: `${id < FIRST_STANDING_ID ? 'account' : 'standing'}-${id % ACCOUNTS}`,
  value: `${id} 0 accept ${1 + (id % 997)} ${'x'.repeat(100)}`,
});
/** Cash has negative ids. */
export const cashOf = (count: number): Input => ({
  key: 'till',
  value: `${-count} 0 cash ${count}`,
});
export const isAbortedCash = (id: number): boolean => id < 0 && id % 5 === 0;

/** NaN for the end records of readers. */
export const idOf = (value: unknown): number => Number.parseInt(String(value));
export const amountOf = (value: unknown): number => Number(String(value).split(' ')[3]);

export const entriesOf = ({ key, value }: Input): Required<Input>[] => [
  { topic: 'debits', key, value },
  { topic: 'credits', key: `payee-of-${key}`, value },
];

export const bookkeeper = (relevo: Relevo) =>
  relevo.processor({
    group: GROUP,
    topics: ['transfers'],
    from: 'earliest',
    transactionTimeoutMs: TIMEOUT_MS,
  });

export function book({ key, value }, { send }): void {
  if (Number.isNaN(idOf(value))) return;
  const transfer = { key: String(key), value: String(value) };
  for (const entry of [...entriesOf(transfer), { topic: 'last', ...transfer }]) send(entry);
}
