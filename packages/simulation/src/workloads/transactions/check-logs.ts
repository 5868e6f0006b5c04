/** Checks the transactions in the data partitions against the coordinators' logs, and lists the violations. */
import { committedRecords, latestByKey, transactionSpansOf } from '../../checkers/logged.ts';
import type {
  CheckedLogBatch,
  LoggedTransactionState,
  CheckedLogBatchWithTimes,
  UncompactedBatchesByPartition,
  BatchWriteAndReplicationTimes,
} from '../../checkers/logged.ts';
import { ProducerSequenceInvariantChecker } from '../../checkers/sequences.ts';

type LoggedState = LoggedTransactionState & BatchWriteAndReplicationTimes;

/** The valid next states while no transaction is open. One record can both open a transaction and abort it. */
const IDLE = ['Empty', 'Ongoing', 'PrepareAbort', 'CompleteAbort', 'Dead'];
/** For each transaction state, the states that may follow it in the coordinator's log. */
const NEXT: Readonly<Record<string, readonly string[]>> = {
  Dead: ['Empty'],
  Empty: IDLE,
  Ongoing: ['Ongoing', 'PrepareCommit', 'PrepareAbort'],
  PrepareCommit: ['CompleteCommit'],
  PrepareAbort: ['CompleteAbort'],
  CompleteCommit: IDLE,
  CompleteAbort: IDLE,
};
const PREPARED = { commit: 'PrepareCommit', abort: 'PrepareAbort' } as const;

/** Runs all checks of the logs. `deadlineOf` maps a transaction's start time to the time by which it must end. */
export function* checkTransactionLogs(
  logs: UncompactedBatchesByPartition,
  deadlineOf: (beganMs: number) => number,
): Generator<string> {
  const states = [...logs.values()]
    .flat()
    .flatMap(({ states: changes, writtenMs, replicatedMs }) =>
      changes.map((change) => ({ ...change, writtenMs, replicatedMs })),
    );
  yield* checkStates(states);
  yield* checkTimeouts(states, deadlineOf);
  for (const [partition, log] of logs) {
    yield* checkSequences(partition, log);
    yield* checkMarkers(partition, log, states);
    yield* checkSpans(partition, log, states);
  }
}

function* checkSequences(
  partition: string,
  log: readonly CheckedLogBatchWithTimes[],
): Generator<string> {
  const sequences = new ProducerSequenceInvariantChecker();
  let end = 0;
  for (const batch of log) {
    const { offset, nextOffset } = batch;
    const at = `${partition}@${offset}`;
    if (offset !== end) yield `L1: ${at} follows a batch that ends at ${end}`;
    end = nextOffset;
    yield* sequences.next(at, batch);
  }
}

function* checkStates(states: readonly LoggedState[]): Generator<string> {
  const latest = new Map<string, LoggedState>();
  const usedIds = new Set<number>();
  for (const next of states) {
    const { transactionalId, state, producerId, producerEpoch } = next;
    const last = latest.get(transactionalId);
    latest.set(transactionalId, next);
    const from = last?.state ?? 'Dead';
    const change = `${transactionalId} went from ${from} in epoch ${last?.producerEpoch} to ${state} in epoch ${producerEpoch}`;
    if (NEXT[from]?.includes(state) !== true) yield `T1: ${change}`;
    if (state === 'Dead') continue;
    if (last?.producerId === producerId) {
      const mayBump = !from.startsWith('Prepare');
      if (producerEpoch < last.producerEpoch) yield `I3: ${change}`;
      if (producerEpoch > last.producerEpoch && !mayBump) yield `wasted-epoch: ${change}`;
    } else if (usedIds.has(producerId))
      yield `I3: ${transactionalId} got the used producer id ${producerId}`;
    usedIds.add(producerId);
  }
}

function* checkTimeouts(
  states: readonly LoggedState[],
  deadlineOf: (beganMs: number) => number,
): Generator<string> {
  const began = new Map<string, number>();
  for (const { transactionalId, state, writtenMs } of states) {
    const beganMs = began.get(transactionalId) ?? writtenMs;
    if (writtenMs > deadlineOf(beganMs))
      yield `T3: ${transactionalId} was open past its timeout, from ${beganMs} to ${writtenMs} ms`;
    if (state === 'Ongoing') began.set(transactionalId, beganMs);
    else began.delete(transactionalId);
  }
}

/** The coordinator's records about this batch's producer that were already replicated when the batch was written. */
const statesBefore = (
  states: readonly LoggedState[],
  batch: CheckedLogBatchWithTimes,
): LoggedState[] =>
  states.filter(
    ({ producerId, replicatedMs }) =>
      producerId === batch.producerId && replicatedMs <= batch.writtenMs,
  );

const decides = (
  state: LoggedState | undefined,
  partition: string,
  { marker, producerEpoch }: CheckedLogBatch,
): boolean =>
  marker !== undefined &&
  state?.state === PREPARED[marker] &&
  state.producerEpoch === producerEpoch &&
  state.partitions.includes(partition);

/** Checks that the coordinator's decision to commit or abort was replicated before each marker was written. */
function* checkMarkers(
  partition: string,
  log: readonly CheckedLogBatchWithTimes[],
  states: readonly LoggedState[],
): Generator<string> {
  for (const batch of log.filter(({ marker }) => marker !== undefined)) {
    if (statesBefore(states, batch).some((state) => decides(state, partition, batch))) continue;
    yield `T1: the marker at ${partition}@${batch.offset} was written without a replicated decision`;
  }
}

function* checkSpans(
  partition: string,
  log: readonly CheckedLogBatchWithTimes[],
  states: readonly LoggedState[],
): Generator<string> {
  for (const { batches, end } of transactionSpansOf(log)) {
    const [first] = batches;
    const what = `the transaction from ${partition}@${first.offset} on`;
    if (batches.some(({ producerEpoch }) => producerEpoch !== first.producerEpoch))
      yield `T3: ${what} has several epochs`;
    const atStart = statesBefore(states, first);
    if (atStart.at(-1)?.partitions.includes(partition) !== true)
      yield `hanging-transaction: no coordinator knew ${what}`;
    if (end === undefined) {
      yield `hanging-transaction: ${what} has no marker`;
      continue;
    }
    const since = statesBefore(states, end).slice(Math.max(0, atStart.length - 1));
    const decided = since.filter(({ state }) => state !== 'Ongoing');
    if (decided.length === 1 && decides(decided[0], partition, end)) continue;
    yield `T1: ${what} was not ended by its own decision: the marker at ${end.offset} came after ${since.map(({ state }) => state).join(', ')}`;
  }
}

export interface StoredReplicaBatches {
  readonly name: string;
  readonly stored: readonly CheckedLogBatch[];
  readonly isCompacted: boolean;
}

/** A replica that rebuilds its state from its batches must find the same transactions as the others (I3, L2). */
export function* checkReplicaTransactions(
  { name, stored, isCompacted }: StoredReplicaBatches,
  log: readonly CheckedLogBatch[],
): Generator<string> {
  for (const [index, { offset }] of stored.entries()) {
    if (offset < (stored[index - 1]?.nextOffset ?? 0))
      yield `L1: two batches of ${name} have offset ${offset}`;
  }
  const markersOf = (batches: readonly CheckedLogBatch[]): Map<number, number | undefined> =>
    new Map(
      transactionSpansOf(batches).flatMap((span) =>
        span.batches.map(({ offset }) => [offset, span.end?.offset] as const),
      ),
    );
  const markers = markersOf(log);
  for (const [offset, marker] of markersOf(stored)) {
    if (marker !== markers.get(offset))
      yield `lost-marker: ${name} has the batch at ${offset}, but not its marker at ${markers.get(offset)}`;
  }
  const values = new Map(committedRecords(stored).map(({ offset, value }) => [offset, value]));
  const committed = committedRecords(log);
  for (const { offset, value } of isCompacted ? latestByKey(committed) : committed) {
    if (values.get(offset) !== value) yield `lost-write: ${name} lacks "${value}" at ${offset}`;
  }
}

/** What a leader says about a partition at one moment. */
export interface ObservedLeaderTransactionState {
  readonly name: string;
  readonly highWatermark: number;
  readonly lastStableOffset: number;
  readonly producerIds: readonly number[];
}

/** Checks a leader's last stable offset, and that it remembers all producers that wrote after `expiredMs`. */
export function* checkLeaderStableOffset(
  leader: ObservedLeaderTransactionState,
  own: readonly CheckedLogBatchWithTimes[],
  expiredMs: number,
): Generator<string> {
  const { name, highWatermark, lastStableOffset, producerIds } = leader;
  const open = transactionSpansOf(own).filter(
    ({ end }) => (end?.offset ?? Infinity) >= highWatermark,
  );
  const limit = Math.min(highWatermark, open[0]?.batches[0].offset ?? Infinity);
  if (lastStableOffset > limit)
    yield `T2: the last stable offset of ${name} is ${lastStableOffset}, above ${limit}`;
  const recent = own.filter(
    ({ producerId, writtenMs }) => producerId >= 0 && writtenMs > expiredMs,
  );
  const unended = open.flatMap(({ batches, end }) => (end === undefined ? batches : []));
  for (const { producerId, offset } of [...recent, ...unended]) {
    if (!producerIds.includes(producerId))
      yield `I0: ${name} has forgotten the producer of offset ${offset} too early`;
  }
}
