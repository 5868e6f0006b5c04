/** Compares the clients' transactions and reads with the logs, and describes each anomaly in one line. */
import { findTransactionDependencyCycles } from './check-cycles.ts';
import {
  committedRecords,
  latestByKey,
  recordsOfTransactionSpan,
  transactionSpansOf,
} from '../../checkers/logged.ts';
import type {
  CheckedLogBatchWithTimes,
  LoggedRecord,
  UncompactedBatchesByPartition,
  TransactionSpan,
} from '../../checkers/logged.ts';
import type {
  TransactionAttempt,
  CommittedRead,
  TransactionHistory,
} from './transaction-history.ts';

/** A record in a log, with the batches and the marker of its transaction. */
interface Place extends LoggedRecord {
  readonly span: TransactionSpan;
}

type Places = ReadonlyMap<string, readonly Place[]>;

/** Checks the clients' transactions and reads against `logs`, the partitions that all readers read. */
export function* checkTransactionHistory(
  history: TransactionHistory,
  logs: UncompactedBatchesByPartition,
  isCompacted: (partition: string) => boolean,
): Generator<string> {
  const places: Places = new Map(
    Array.from(logs, ([partition, log]) => [
      partition,
      transactionSpansOf(log).flatMap((span) =>
        recordsOfTransactionSpan(span).map((record) => ({ ...record, span })),
      ),
    ]),
  );
  const writers = new Map(
    history.attempts.flatMap((attempt) =>
      attempt.writes.map(({ value }) => [value, attempt] as const),
    ),
  );
  const committed = new Map<TransactionAttempt, ReadonlyMap<string, TransactionSpan>>();
  for (const attempt of history.attempts) {
    const spans = yield* checkAttempt(attempt, places);
    if (spans.size > 0) committed.set(attempt, spans);
  }
  for (const [reader, reads] of [...history.readers, ['a processor', history.inputs] as const]) {
    for (const read of reads) yield* checkRead(reader, read, places, writers.get(read.value));
  }
  for (const [reader, reads] of history.readers) {
    for (const [partition, log] of logs) {
      const own = reads.filter((read) => read.partition === partition);
      yield* checkProgress(`${reader} in ${partition}`, own, log, isCompacted(partition));
    }
  }
  yield* findTransactionDependencyCycles(committed, writers);
}

const mayCommit = ({ outcome, commitAskedMs }: TransactionAttempt): boolean =>
  outcome !== 'aborted' && commitAskedMs !== undefined;

/** Checks one transaction against the logs, and returns its committed batches by partition. */
function* checkAttempt(
  attempt: TransactionAttempt,
  places: Places,
): Generator<string, ReadonlyMap<string, TransactionSpan>> {
  const { name, writes, outcome, isZombie = false } = attempt;
  const spans = new Map<string, TransactionSpan>();
  const missing: string[] = [];
  for (const { partition, value, offset } of writes) {
    const [place, again] = places.get(partition)?.filter((each) => each.value === value) ?? [];
    if (again !== undefined)
      yield `duplicate: ${value} is at ${partition}@${place?.offset} and ${again.offset}`;
    if (offset !== undefined && offset !== place?.offset)
      yield `lost-write: ${value} was acknowledged at ${partition}@${offset}, but is not there`;
    if (place?.span.end?.marker === 'commit') spans.set(partition, place.span);
    else missing.push(value);
    const other =
      place &&
      recordsOfTransactionSpan(place.span).find(
        (each) => !writes.some((own) => own.value === each.value),
      );
    if (other !== undefined)
      yield `T3: ${value} and ${other.value} are in one transaction of ${partition}`;
  }
  if (spans.size === 0) {
    if (outcome === 'committed')
      yield `lost-write: the commit of ${name} was acknowledged, but it is not committed`;
    return spans;
  }
  if (missing.length > 0)
    yield `torn-transaction: ${name} is committed without ${missing.join(', ')}`;
  if (!mayCommit(attempt))
    yield `unwanted-commit: ${name} is committed, but its client knows it as aborted`;
  if (isZombie) yield `zombie-commit: ${name} was committed after its producer had a successor`;
  return spans;
}

function* checkRead(
  reader: string,
  read: CommittedRead,
  places: Places,
  writer: TransactionAttempt | undefined,
): Generator<string> {
  const { partition, offset, value, atMs } = read;
  const what = `${reader} got ${value} from ${partition}@${offset} at ${atMs} ms`;
  const all = places.get(partition) ?? [];
  const place = all.find((each) => each.offset === offset);
  if (place?.value !== value || writer === undefined) {
    yield `inconsistent-offsets: ${what}, but nobody wrote it there`;
    return;
  }
  if (place.span.end?.marker === 'abort' || !mayCommit(writer)) yield `aborted-read: ${what}`;
  if (atMs < (writer.commitAskedMs ?? 0)) yield `precommitted-read: ${what}`;
  const open = all.find(
    (each) => each.offset <= offset && atMs < (each.span.end?.replicatedMs ?? Infinity),
  );
  if (open !== undefined) yield `T2: ${what}, before offset ${open.offset} had a replicated marker`;
}

function* checkProgress(
  who: string,
  reads: readonly CommittedRead[],
  log: readonly CheckedLogBatchWithTimes[],
  isCompacted: boolean,
): Generator<string> {
  for (const [index, { offset }] of reads.entries()) {
    const before = reads[index - 1]?.offset ?? -1;
    if (offset <= before) yield `nonmonotonic-poll: ${who} got offset ${offset} after ${before}`;
  }
  const seen = new Set(reads.map(({ offset }) => offset));
  const committed = committedRecords(log);
  for (const { offset, value } of isCompacted ? latestByKey(committed) : committed) {
    if (!seen.has(offset)) yield `unseen: ${who} did not get ${value} at offset ${offset}`;
  }
}

/** Checks that each committed input record is in the committed output exactly once, in order by key. */
export function* checkExactlyOnce(
  inputs: readonly LoggedRecord[],
  outputs: readonly LoggedRecord[],
): Generator<string> {
  const positions = new Map(inputs.map(({ value }, index) => [value, index]));
  const done = new Set<string>();
  const lastOfKey = new Map<string, number>();
  for (const { key, value } of outputs) {
    const position = positions.get(value);
    if (position === undefined)
      yield `G1a: the output has ${value}, which is not committed in the input`;
    else if (done.has(value)) yield `processed-twice: ${value}`;
    else if (position < (lastOfKey.get(key) ?? -1))
      yield `out-of-order: ${value} comes after a later record of key ${key}`;
    else lastOfKey.set(key, position);
    done.add(value);
  }
  for (const { value } of inputs) if (!done.has(value)) yield `not-processed: ${value}`;
}
