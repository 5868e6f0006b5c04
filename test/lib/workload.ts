/**
 * A recorded workload: a producer with a steady rate over all partitions of a topic, and a consumer
 * that follows it. Checks that no acknowledged record was lost, duplicated or reordered.
 */
import type { Relevo, RelevoError } from '@relevo/client';
import type { HistoryFile } from '../faults/history/history-file.ts';
import { nowMs, type TestCluster } from './cluster.ts';
import { pause, until } from './wait.ts';

export interface Ack {
  readonly partition: number;
  readonly sequence: number;
  readonly offset: number;
  readonly leaderEpoch: number;
  readonly atMs: number;
}

export interface WorkloadOptions {
  readonly topic: string;
  readonly partitions: number;
  /** Records per second over all partitions. */
  readonly ratePerSecond: number;
  /** Default: 100. */
  readonly valueBytes?: number;
  /** Gets every send and read. It can be checked after `verify`. Default: none. */
  readonly history?: HistoryFile;
}

export interface Verdict {
  readonly acked: number;
  readonly failed: number;
  readonly consumed: number;
  /** Acknowledged, but not in the log. */
  readonly lost: number;
  /** In the log more than once. */
  readonly duplicated: number;
  /** Pairs of records in one partition that are not in the order of their sends. */
  readonly reordered: number;
  /** In the log at a different offset than in the receipt. */
  readonly misplaced: number;
  /** Records that the running consumer got twice, out of order or not at all. */
  readonly consumerAnomalies: number;
}

export class Workload {
  readonly acks: Ack[] = [];
  readonly errors: { atMs: number; message: string }[] = [];
  /** Arrivals at the running consumer: [atMs, partition, sequence]. */
  readonly arrivals: { atMs: number; partition: number; sequence: number }[] = [];
  readonly consumerErrors: string[] = [];
  readonly #relevo: Relevo;
  readonly #options: WorkloadOptions;
  readonly #next: number[];
  #running = true;
  #pending = 0;
  #producing: Promise<void> = Promise.resolve();
  #consuming: Promise<void> = Promise.resolve();
  readonly #stopConsumer = new AbortController();

  constructor(relevo: Relevo, options: WorkloadOptions) {
    this.#relevo = relevo;
    this.#options = options;
    this.#next = Array.from({ length: options.partitions }, () => 0);
  }

  start(): void {
    this.#producing = this.#produce();
    this.#consuming = this.#consume();
  }

  async #produce(): Promise<void> {
    const { topic, partitions, ratePerSecond, history } = this.#options;
    const filler = 'x'.repeat(Math.max(0, (this.#options.valueBytes ?? 100) - 24));
    const producer = this.#relevo.producer({ lingerMs: 1 });
    const startMs = nowMs();
    let sent = 0;
    while (this.#running) {
      const due = Math.floor(((nowMs() - startMs) / 1000) * ratePerSecond);
      for (; sent < due; sent++) {
        // Limits the backlog while the cluster cannot accept records.
        if (this.#pending > ratePerSecond * 30) break;
        const partition = sent % partitions;
        const sequence = this.#next[partition] ?? 0;
        this.#next[partition] = sequence + 1;
        this.#pending++;
        const value = `${partition}:${sequence}:${filler}`;
        history?.add({ type: 'send', client: 'producer', partition, value });
        producer.send({ topic, partition, value }).then(
          (receipt) => {
            this.#pending--;
            const { offset, leaderEpoch } = receipt;
            history?.add({ type: 'ack', value, offset });
            this.acks.push({ partition, sequence, offset, leaderEpoch, atMs: nowMs() });
          },
          (error: RelevoError) => {
            history?.add({ type: error.outcomeUnknown ? 'unknown' : 'fail', value });
            this.#pending--;
            this.errors.push({ atMs: nowMs(), message: error.message });
          },
        );
      }
      await pause(1);
    }
    await producer.close();
  }

  async #consume(): Promise<void> {
    try {
      const consumer = this.#relevo.consumer({
        topics: [this.#options.topic],
        from: 'earliest',
        signal: this.#stopConsumer.signal,
      });
      for await (const record of consumer) {
        const [partition, sequence] = String(record.value).split(':');
        this.#options.history?.addRead('consumer', record);
        this.arrivals.push({
          atMs: nowMs(),
          partition: Number(partition),
          sequence: Number(sequence),
        });
      }
    } catch (error) {
      if (!this.#stopConsumer.signal.aborted) {
        this.consumerErrors.push(error instanceof Error ? error.message : String(error));
      }
    }
  }

  /** Stops sending, waits for every outcome, and lets the consumer read to the end. */
  async stop(): Promise<void> {
    this.#running = false;
    await this.#producing;
    await until('every send to have an outcome', () => this.#pending === 0, {
      deadlineMs: 150_000,
    });
    await until('the consumer to reach the end', () => this.#consumerAtEnd(), {
      deadlineMs: 30_000,
      state: () => ({ acked: this.acks.length, arrived: this.arrivals.length }),
    }).catch(() => undefined);
    this.#stopConsumer.abort();
    await this.#consuming;
  }

  #consumerAtEnd(): boolean {
    const last = new Map<number, number>();
    for (const { partition, sequence } of this.arrivals) last.set(partition, sequence);
    const acked = new Map<number, number>();
    for (const { partition, sequence } of this.acks) {
      acked.set(partition, Math.max(sequence, acked.get(partition) ?? -1));
    }
    return [...acked].every(([partition, sequence]) => (last.get(partition) ?? -1) >= sequence);
  }

  /**
   * For each partition whose epoch changed after `sinceMs`: the longest pause between its
   * acknowledgements from then until the first one in the new epoch. A new leader may first answer
   * repeated batches with the old epoch they were written in, so the time between the last
   * acknowledgement in the old epoch and the first in the new one can be too short.
   */
  failovers(sinceMs: number): Map<number, number> {
    const found = new Map<number, number>();
    const longest = new Map<number, number>();
    const before = new Map<number, Ack>();
    for (const ack of this.acks) {
      const { partition, atMs, leaderEpoch } = ack;
      const last = before.get(partition);
      before.set(partition, ack);
      if (last === undefined || atMs <= sinceMs || found.has(partition)) continue;
      const pauseMs = Math.max(longest.get(partition) ?? 0, atMs - last.atMs);
      longest.set(partition, pauseMs);
      if (leaderEpoch > last.leaderEpoch) found.set(partition, pauseMs);
    }
    return found;
  }

  /** The longest pause between two acknowledgements of one partition within the window, ms. */
  longestProducerStall(fromMs: number, toMs: number): number {
    return longestGap(this.acks, this.#options.partitions, fromMs, toMs);
  }

  longestConsumerStall(fromMs: number, toMs: number): number {
    return longestGap(this.arrivals, this.#options.partitions, fromMs, toMs);
  }

  /** Reads the whole topic with a new consumer and compares it with the receipts. */
  async verify(relevo: Relevo): Promise<Verdict> {
    const { topic, partitions, history } = this.#options;
    history?.add({ type: 'final', client: 'reader' });
    const ends = await relevo.admin.listOffsets({ topic, at: 'latest' });
    const total = ends.reduce((sum, { offset }) => sum + offset, 0);
    const log = new Map<string, number[]>();
    const order: number[][] = Array.from({ length: partitions }, () => []);
    const consumer = relevo.consumer({ topics: [topic], from: 'earliest' });
    let consumed = 0;
    if (total > 0) {
      for await (const record of consumer) {
        const [partition, sequence] = String(record.value).split(':');
        history?.addRead('reader', record);
        const key = `${partition}:${sequence}`;
        log.set(key, [...(log.get(key) ?? []), record.offset]);
        order[record.partition]?.push(Number(sequence));
        if (++consumed === total) break;
      }
    }
    let lost = 0;
    let misplaced = 0;
    for (const ack of this.acks) {
      const offsets = log.get(`${ack.partition}:${ack.sequence}`);
      if (offsets === undefined) lost++;
      else if (!offsets.includes(ack.offset)) misplaced++;
    }
    return {
      acked: this.acks.length,
      failed: this.errors.length,
      consumed,
      lost,
      misplaced,
      duplicated: [...log.values()].filter((offsets) => offsets.length > 1).length,
      reordered: order.reduce((sum, sequences) => sum + inversions(sequences), 0),
      consumerAnomalies: this.#consumerAnomalies(),
    };
  }

  #consumerAnomalies(): number {
    const next = new Map<number, number>();
    const failed = this.errors.length > 0;
    let anomalies = 0;
    for (const { partition, sequence } of this.arrivals) {
      const expected = next.get(partition) ?? 0;
      // After a failed send a gap is not the consumer's fault. Going backwards always is.
      if (sequence < expected || (sequence > expected && !failed)) anomalies++;
      next.set(partition, sequence + 1);
    }
    return anomalies;
  }
}

function inversions(sequences: readonly number[]): number {
  let count = 0;
  for (let i = 1; i < sequences.length; i++) {
    if ((sequences[i] ?? 0) < (sequences[i - 1] ?? 0)) count++;
  }
  return count;
}

function longestGap(
  events: readonly { atMs: number; partition: number }[],
  partitions: number,
  fromMs: number,
  toMs: number,
): number {
  const last = Array.from({ length: partitions }, () => fromMs);
  let longest = 0;
  for (const { atMs, partition } of events) {
    if (atMs < fromMs) continue;
    if (atMs > toMs) break;
    longest = Math.max(longest, atMs - (last[partition] ?? fromMs));
    last[partition] = atMs;
  }
  return Math.max(longest, ...last.map((atMs) => toMs - atMs));
}

export interface LeaderTable {
  /** Leader by partition. -1: none. */
  readonly leaders: readonly number[];
  readonly preferred: readonly number[];
  readonly underReplicated: number;
}

export async function leaderTable(relevo: Relevo, topic: string): Promise<LeaderTable> {
  const description = await relevo.admin.describeTopic(topic);
  const { partitions } = description;
  return {
    leaders: partitions.map(({ leader }) => leader ?? -1),
    preferred: partitions.map(({ replicas }) => replicas[0] ?? -1),
    underReplicated: partitions.filter(({ isr, replicas }) => isr.length < replicas.length).length,
  };
}

/**
 * Waits until, according to the active controller, every broker is ready and every partition is
 * fully replicated and led by its preferred replica.
 */
export async function untilHandedBack(relevo: Relevo, deadlineMs: number): Promise<void> {
  let seen: Awaited<ReturnType<typeof relevo.admin.describeCluster>> | undefined;
  await until(
    'every partition in sync and led by its preferred replica',
    async () => {
      seen = await relevo.admin.describeCluster();
      const { controllerId, brokers, underReplicated, offline, notPreferred } = seen;
      // A broker that has just restarted may answer alone, with what it knew before its kill.
      if (controllerId < 0) return false;
      return (
        underReplicated + offline + notPreferred === 0 && brokers.every(({ fenced }) => !fenced)
      );
    },
    { deadlineMs, state: () => seen, everyMs: 50 },
  );
}

/** The difference between the most and the fewest partitions that a broker leads. */
export function leaderSpread(cluster: TestCluster, table: LeaderTable): number {
  const counts = cluster.brokers.map(
    ({ id }) => table.leaders.filter((leader) => leader === id).length,
  );
  return Math.max(...counts) - Math.min(...counts);
}
