/** Transactions and producers as text for people. */
import type { DescribedProducer, DescribedTransaction, ListedTransaction } from '@relevo/client';
import { formatTable } from './cli-output.ts';
import type { TerminalStyle } from './style.ts';
import { durationText } from './units.ts';

const OPEN_STATES = new Set(['Ongoing', 'PrepareCommit', 'PrepareAbort']);

/** Formats the time since `atMs`. It is at least 0, because a broker's clock may be ahead. */
const ageText = (atMs: number, nowMs: number): string => durationText(Math.max(0, nowMs - atMs));

const openFor = ({ state, startedMs }: ListedTransaction, nowMs: number): string =>
  OPEN_STATES.has(state) && startedMs !== undefined ? ageText(startedMs, nowMs) : '-';

export const transactionsTable = (
  transactions: readonly ListedTransaction[],
  nowMs: number,
  style: TerminalStyle,
): string =>
  formatTable(
    ['transactional id', 'state', 'open for', 'producer id', 'epoch', 'coordinator'],
    transactions.map((each) => [
      each.transactionalId,
      each.state,
      openFor(each, nowMs),
      String(each.producerId),
      String(each.producerEpoch),
      each.coordinator,
    ]),
    style,
  );

export function transactionText(transaction: DescribedTransaction, nowMs: number): string {
  const { transactionalId, state, producerId, producerEpoch, timeoutMs, updatedMs } = transaction;
  const partitions = transaction.partitions.map(({ topic, partition }) => `${topic}-${partition}`);
  return [
    transactionalId,
    `  state        ${state}, changed ${ageText(updatedMs, nowMs)} ago`,
    `  open for     ${openFor(transaction, nowMs)}`,
    `  timeout      ${durationText(timeoutMs)}`,
    `  producer     ${producerId}, epoch ${producerEpoch}`,
    `  coordinator  broker ${transaction.coordinator}`,
    `  partitions   ${partitions.join(', ') || '-'}`,
  ].join('\n');
}

export const producersTable = (
  producers: readonly DescribedProducer[],
  nowMs: number,
  style: TerminalStyle,
): string =>
  formatTable(
    ['partition', 'producer id', 'epoch', 'last sequence', 'last write', 'open transaction'],
    producers.map(({ transaction, ...each }) => [
      `${each.topic}-${each.partition}`,
      String(each.producerId),
      String(each.producerEpoch),
      String(each.lastSequence ?? '-'),
      `${ageText(each.lastTimestampMs, nowMs)} ago`,
      transaction === undefined
        ? '-'
        : `from offset ${transaction.startOffset}, for ${ageText(transaction.startedMs, nowMs)}`,
    ]),
    style,
  );

export function hangingTransactionsText(
  hanging: readonly DescribedProducer[],
  nowMs: number,
  style: TerminalStyle,
  suggest: (words: string) => string,
): string {
  if (hanging.length === 0) return 'no hanging transactions';
  const commands = hanging.map(
    ({ topic, partition, transaction }) =>
      '  ' +
      suggest(
        `transaction abort --topic ${topic} --partition ${partition} --start-offset ${transaction?.startOffset}`,
      ),
  );
  return [producersTable(hanging, nowMs, style), '', 'To abort them:', ...commands].join('\n');
}
