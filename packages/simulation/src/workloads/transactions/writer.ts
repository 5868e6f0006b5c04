/** A simulated producer that runs random transactions, including aborted and slow ones, and records their outcomes. */
import { partitionName } from '@relevo/base/ids';
import type { TopicPartition } from '../kafka/retrying-kafka-transaction-client.ts';
import { KafkaTransactionalProducer } from './kafka-transactional-producer.ts';
import { SdkTransactionalProducer } from './sdk-transactional-producer.ts';
import { PRODUCER_EXPIRATION_MS, connectSdk, sleepAsActor } from '../workload-context.ts';
import {
  COMPACTED_INPUT_TOPIC,
  INPUT_TOPIC,
  WORKLOAD_TRANSACTION_TIMEOUT_MS,
  transactionWorkloadPartitionsOf,
} from './transaction-context.ts';
import type {
  TransactionActor,
  TransactionClientKind,
  WorkloadTransactionProducer,
  WriteRecords,
} from './transaction-context.ts';
import type {
  TransactionAttempt,
  TransactionOutcome,
  TransactionAttemptRecord,
} from './transaction-history.ts';

type Style =
  | 'commit'
  | 'abort'
  /** The transaction aborts while its writes are in flight. */
  | 'hasty abort'
  /** The transaction stays open for about its timeout, and then tries to commit. */
  | 'slow'
  /** A new producer takes over the transactional id, and then the old one tries to commit. */
  | 'zombie';

const STYLES: readonly Style[] = (
  [
    ['commit', 12],
    ['abort', 3],
    ['hasty abort', 6],
    ['slow', 1],
    ['zombie', 2],
  ] as const
).flatMap(([style, weight]) => Array.from({ length: weight }, () => style));
const KEYS = 10;
const THINK_MS = 500;

export class RandomTransactionRunner {
  readonly #actor: TransactionActor;
  readonly #open: () => WorkloadTransactionProducer;
  #current: WorkloadTransactionProducer;

  private constructor(actor: TransactionActor, open: () => WorkloadTransactionProducer) {
    this.#actor = actor;
    this.#open = open;
    this.#current = open();
  }

  /** Runs random transactions until the faults are over, and then until one more has committed. */
  static async run(actor: TransactionActor, kind: TransactionClientKind): Promise<void> {
    if (kind !== 'sdk')
      return new RandomTransactionRunner(
        actor,
        () => new KafkaTransactionalProducer(actor, kind),
      ).#loop();
    const client = await connectSdk(actor);
    return new RandomTransactionRunner(
      actor,
      () => new SdkTransactionalProducer(actor, client),
    ).#loop();
  }

  async #loop(): Promise<void> {
    const { stage, prng, name } = this.#actor;
    let mustCommit = false;
    while (stage.phase !== 'ending') {
      const style = prng.pick(STYLES);
      const outcome = await this.#transact(style);
      if (mustCommit && style === 'commit' && outcome !== 'committed' && stage.phase === 'calm') {
        throw new Error(`needless-abort: a transaction of ${name} has failed without any fault`);
      }
      // Half of the time, begin the next transaction at once, while the last one's markers are
      // being written.
      const thinkMs = prng.chance(0.5) ? 0 : prng.exponential(THINK_MS);
      mustCommit = outcome === 'committed' && thinkMs < PRODUCER_EXPIRATION_MS / 2;
      if (thinkMs > 0)
        await sleepAsActor(this.#actor, Math.min(thinkMs, 1.5 * PRODUCER_EXPIRATION_MS));
    }
    while ((await this.#transact('commit')) !== 'committed') await sleepAsActor(this.#actor, 100);
  }

  async #transact(style: Style): Promise<TransactionOutcome> {
    const { stage, name } = this.#actor;
    const { attempts } = stage.history;
    if (this.#current.isFenced) this.#current = this.#open();
    const producer = this.#current;
    let attempt: TransactionAttempt | undefined;
    let working: Promise<boolean> | undefined;
    const work = (write: WriteRecords): Promise<boolean> => {
      if (attempt !== undefined) attempt.outcome = 'aborted';
      attempt = {
        name: `t${attempts.length}`,
        producer,
        writes: [],
        reads: [],
        outcome: 'unknown',
      };
      attempts.push(attempt);
      stage.world.note('begin', name, `${attempt.name}: ${style}`);
      working = this.#work(attempt, style, write);
      return working;
    };
    const outcome = await producer.run(work, style === 'commit' ? 2 : 1);
    if (attempt !== undefined) attempt.outcome = outcome;
    stage.count(`transaction, ${style}: ${outcome}`);
    // After a transaction timeout, the SDK returns without waiting for the callback, so wait here.
    await working;
    return outcome;
  }

  async #work(attempt: TransactionAttempt, style: Style, write: WriteRecords): Promise<boolean> {
    const { stage, prng } = this.#actor;
    const written = this.#writeSome(attempt, write);
    if (style === 'hasty abort') {
      await sleepAsActor(this.#actor, prng.exponential(prng.pick([1, 5])));
      return false;
    }
    if (!(await written)) return false;
    if (style === 'zombie') {
      this.#current = this.#open();
      attempt.isZombie = (await this.#transact('commit')) === 'committed';
    }
    const timeoutMs = this.#actor.stage.world.withDistanceAllowance(
      WORKLOAD_TRANSACTION_TIMEOUT_MS,
    );
    if (style === 'slow') await sleepAsActor(this.#actor, timeoutMs * prng.between(0.7, 1.8));
    else if (prng.chance(0.3)) await sleepAsActor(this.#actor, prng.between(0, 200));
    if (prng.chance(0.3) && !(await this.#writeSome(attempt, write))) return false;
    if (style === 'abort') return false;
    attempt.reads = [...stage.history.readers.values()].flatMap((reads) =>
      reads.slice(-5).map(({ value }) => value),
    );
    attempt.commitAskedMs = stage.world.nowMs;
    return true;
  }

  /** Writes records to a few random partitions. Returns false if a write has failed. */
  async #writeSome(attempt: TransactionAttempt, write: WriteRecords): Promise<boolean> {
    const all = transactionWorkloadPartitionsOf(INPUT_TOPIC, COMPACTED_INPUT_TOPIC);
    const chosen = new Set(all.map(() => this.#actor.prng.pick(all)));
    const results = await Promise.all(
      Array.from(chosen, (at) => this.#writeTo(at, attempt, write)),
    );
    return results.every(Boolean);
  }

  async #writeTo(
    at: TopicPartition,
    { name, writes }: TransactionAttempt,
    write: WriteRecords,
  ): Promise<boolean> {
    const { prng } = this.#actor;
    const partition = partitionName(at.topic, at.partition);
    const added = Array.from(
      { length: prng.integer(1, 2) },
      (_, index): TransactionAttemptRecord => ({
        partition,
        value: `${name}.${writes.length + index}`,
      }),
    );
    writes.push(...added);
    // Give some records a unique key, so that compaction must never remove them.
    const keyFor = (value: string): string =>
      prng.chance(0.15) ? value : `${partition}/${prng.integer(1, KEYS)}`;
    const offsets = await write(
      at,
      added.map(({ value }) => ({ key: keyFor(value), value })),
    );
    for (const [index, each] of added.entries()) each.offset = offsets?.[index];
    return offsets !== undefined;
  }
}
