import { ApiError } from '@relevo/base/errors';
import type {
  OpenTransactionStats,
  TransactionDescription,
  TransactionFilter,
} from './transaction-calls.ts';
import type { LoggedTransaction, TransactionTable } from './transaction-table.ts';

/** The size limit for a list of transactions (about 20,000), which must fit into one RPC between brokers. */
const LIST_CHARACTERS_MAX = 4_000_000;
const ENTRY_CHARACTERS = 170;

export function describeTransaction(
  transactionalId: string,
  known: LoggedTransaction,
): TransactionDescription {
  const { state, producerId, producerEpoch, timeoutMs, startedMs, updatedMs, topics } = known;
  return {
    transactionalId,
    state,
    producerId,
    producerEpoch,
    timeoutMs,
    startedMs,
    updatedMs,
    topics,
  };
}

/** Lists the transactions that match the filter. Throws INVALID_REQUEST if there are too many. */
export function listTransactions(
  table: TransactionTable,
  filter: TransactionFilter,
  wallMs: number,
): readonly TransactionDescription[] {
  const { minOpenMs, withTopics = false } = filter;
  const states = new Set(filter.states);
  const producerIds = new Set(filter.producerIds);
  const found: TransactionDescription[] = [];
  let characters = 0;
  for (const [id, known] of minOpenMs === undefined ? table.all : table.open) {
    if (states.size > 0 && !states.has(known.state)) continue;
    if (producerIds.size > 0 && !producerIds.has(known.producerId)) continue;
    if (ageMs(known, wallMs) < (minOpenMs ?? 0)) continue;
    characters += ENTRY_CHARACTERS + id.length;
    if (characters > LIST_CHARACTERS_MAX) {
      const message = `more than ${found.length} transactional ids match: filter them by state, age or producer id`;
      throw new ApiError('INVALID_REQUEST', message);
    }
    found.push(describeTransaction(id, withTopics ? known : { ...known, topics: [] }));
  }
  return found;
}

export function countTransactions(
  { all, open }: TransactionTable,
  wallMs: number,
): OpenTransactionStats {
  let oldestMs = 0;
  for (const known of open.values()) oldestMs = Math.max(oldestMs, ageMs(known, wallMs));
  return { ids: all.size, open: open.size, oldestMs };
}

/** Returns a transaction's age, but at least 0, because an earlier coordinator's clock may have been ahead. */
const ageMs = ({ startedMs }: LoggedTransaction, wallMs: number): number =>
  Math.max(0, wallMs - startedMs);
