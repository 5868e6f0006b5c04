/**
 * Adya's anomalies G0, G1a and G1c among committed transactions. B depends on A by
 *
 *     write   if A's marker is before B's first record in a partition, or one producer ran A before B
 *     read    if B had seen a record of A when it asked to commit
 *
 * The order of two records alone is no dependency: open transactions interleave their records, as in Kafka.
 */
import type { TransactionSpan } from '../../checkers/logged.ts';
import type { TransactionAttempt } from './transaction-history.ts';

type Spans = ReadonlyMap<string, TransactionSpan>;
type Graph = ReadonlyMap<TransactionAttempt, readonly TransactionAttempt[]>;

/** Finds dependency cycles. `committed` is in start order, and `writers` maps each value to its transaction. */
export function* findTransactionDependencyCycles(
  committed: ReadonlyMap<TransactionAttempt, Spans>,
  writers: ReadonlyMap<string, TransactionAttempt>,
): Generator<string> {
  const all = [...committed];
  const byWrites = new Map<TransactionAttempt, TransactionAttempt[]>();
  const byBoth = new Map<TransactionAttempt, TransactionAttempt[]>();
  for (const [index, [attempt, spans]] of all.entries()) {
    const earlier = all
      .filter(
        ([other, theirs], at) =>
          (at < index && other.producer === attempt.producer) || endsBefore(theirs, spans),
      )
      .map(([other]) => other);
    const seen = attempt.reads.flatMap((value) => writers.get(value) ?? []);
    const aborted = seen.find((other) => !committed.has(other));
    if (aborted !== undefined)
      yield `G1a: ${attempt.name} is committed, but has read from ${aborted.name}, which is not`;
    byWrites.set(attempt, earlier);
    byBoth.set(attempt, [...earlier, ...seen]);
  }
  const ofWrites = findCycle(byWrites);
  const cycle = ofWrites ?? findCycle(byBoth);
  if (cycle !== undefined)
    yield `${ofWrites === undefined ? 'G1c' : 'G0'}: ${cycle.map(({ name }) => name).join(' depends on ')}`;
}

function endsBefore(one: Spans, other: Spans): boolean {
  for (const [partition, { end }] of one) {
    if ((end?.offset ?? Infinity) < (other.get(partition)?.batches[0].offset ?? -1)) return true;
  }
  return false;
}

function findCycle(graph: Graph): TransactionAttempt[] | undefined {
  const done = new Set<TransactionAttempt>();
  const search = (
    nodes: Iterable<TransactionAttempt>,
    path: readonly TransactionAttempt[],
  ): TransactionAttempt[] | undefined => {
    for (const node of nodes) {
      if (done.has(node)) continue;
      if (path.includes(node)) return [...path.slice(path.indexOf(node)), node];
      const cycle = search(graph.get(node) ?? [], [...path, node]);
      if (cycle !== undefined) return cycle;
      done.add(node);
    }
    return undefined;
  };
  return search(graph.keys(), []);
}
