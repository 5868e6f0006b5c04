/** Compares what the HTTP clients saw with the committed records of a topic, which are in order for each partition. */
import type {
  IdempotencyKeyedRequest,
  RecordAtLogPosition,
  LeasedHttpRead,
} from './http-history.ts';

/** The tolerance in comparisons of lease times, because a coordinator's clock runs slightly fast or slow. */
const DRIFT_MS = 1;

export function* checkIdempotencyKeys(
  requests: readonly IdempotencyKeyedRequest[],
  log: readonly RecordAtLogPosition[],
): Generator<string> {
  const sent = new Set(requests.flatMap(({ values }) => values));
  const stored = new Map<string, RecordAtLogPosition>();
  for (const record of log) {
    if (!sent.has(record.value)) yield `H1: ${show(record)} was refused or never sent`;
    if (stored.has(record.value)) yield `H1: ${show(record)} is a duplicate`;
    else stored.set(record.value, record);
  }
  for (const { key, values, answers } of requests) {
    const places = values.map((value) => show(stored.get(value))).join();
    for (const receipts of answers.map((answer) => answer.map(show).join()))
      if (receipts !== places)
        yield `H1: the receipts of ${key} are ${receipts}, but the log has ${places}`;
  }
}

/** Checks the leased reads of one HTTP consumer group against the log: no skips, no reordering, no shared leases. */
export function* checkHttpConsumerLeasedReads(
  takes: readonly LeasedHttpRead[],
  log: readonly RecordAtLogPosition[],
): Generator<string> {
  const holders = new Map(log.map((record): [string, LeasedHttpRead[]] => [show(record), []]));
  for (const take of takes) {
    for (const [at, record] of take.records.entries()) {
      const others = holders.get(show(record));
      const last = take.records[at - 1];
      if (others === undefined)
        yield `H2: take ${take.id} has ${show(record)}, which is not a committed record`;
      if (last?.partition === record.partition && last.offset >= record.offset)
        yield `H2: take ${take.id} has ${show(record)} out of order`;
      others?.push(take);
    }
  }
  /** For each partition, the HTTP reads that returned the previous record of its log. */
  const previous = new Map<number, readonly LeasedHttpRead[]>();
  for (const record of log) {
    const its = holders.get(show(record)) ?? [];
    for (const [at, take] of its.entries()) {
      const follows = (other: LeasedHttpRead): boolean =>
        other === take || other.commitSentMs < take.answeredMs;
      if (previous.get(record.partition)?.some(follows) === false)
        yield `H2: take ${take.id} has skipped the record before ${show(record)}`;
      for (const other of its.slice(0, at)) yield* checkRivals(other, take, record);
    }
    previous.set(record.partition, its);
  }
}

/** The records for which no client has sent a commit. */
export function recordsNeverCommittedByHttpClients(
  takes: readonly LeasedHttpRead[],
  log: readonly RecordAtLogPosition[],
): string[] {
  const committing = takes.filter(({ commitSentMs }) => commitSentMs < Infinity);
  const done = new Set(committing.flatMap(({ records }) => records.map(show)));
  return log.map(show).filter((record) => !done.has(record));
}

/** Checks that two HTTP reads of the same record did not both commit it, or both hold its lease at once. */
function* checkRivals(
  first: LeasedHttpRead,
  second: LeasedHttpRead,
  record: RecordAtLogPosition,
): Generator<string> {
  const both = `the takes ${first.id} and ${second.id} of ${show(record)}`;
  if (first.commitConfirmedMs < second.askedMs) yield `H2: a commit came between ${both}`;
  if (Math.max(first.commitConfirmedMs, second.commitConfirmedMs) < Infinity)
    yield `H2: ${both} were both committed`;
  const hasOneCoordinator =
    first.coordinatorEpoch !== undefined && first.coordinatorEpoch === second.coordinatorEpoch;
  if (
    hasOneCoordinator &&
    second.answeredMs < leasedUntil(first) &&
    first.answeredMs < leasedUntil(second)
  )
    yield `H3: ${both} had the lease at once`;
}

/** Until when an HTTP reader is sure to hold its records exclusively: until its lease expires or it commits. */
const leasedUntil = ({ askedMs, leaseMs, commitSentMs }: LeasedHttpRead): number =>
  Math.min(askedMs + leaseMs - DRIFT_MS, commitSentMs);

const show = (record: RecordAtLogPosition | undefined): string =>
  record === undefined ? 'nothing' : `"${record.value}" at ${record.partition}@${record.offset}`;
