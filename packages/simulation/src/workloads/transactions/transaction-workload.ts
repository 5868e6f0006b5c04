/** Runs and checks transactional producers, read-process-write loops and read_committed consumers. */
import { partitionName } from '@relevo/base/ids';
import type { Relevo } from '@relevo/client';
import { committedRecords } from '../../checkers/logged.ts';
import type { LoggedRecord, UncompactedBatchesByPartition } from '../../checkers/logged.ts';
import type { InvariantCheckedCluster } from '../../cluster/checked-cluster.ts';
import { failOnAnomalies } from '../../cluster/run.ts';
import { TargetedFaults } from '../../faults/aimed-faults.ts';
import type { Prng } from '../../world/prng.ts';
import type { SimulationWorld } from '../../world/simulation-world.ts';
import { bootActor, createWorkloadContext, pollUntilNothingMissing } from '../workload-context.ts';
import {
  checkLeaderTransactionStates,
  checkReplicasAgainstWrites,
  isCompactedWorkloadPartition,
} from './check-cluster.ts';
import { checkExactlyOnce, checkTransactionHistory } from './check-history.ts';
import { checkTransactionLogs } from './check-logs.ts';
import { forceHighProducerEpochs } from './late-epochs.ts';
import { injectStaleTransactionMarkers } from './late-markers.ts';
import { runTransactionalProcessor } from './processors.ts';
import { collectCommittedReadsWithKafka, collectCommittedReadsWithSdk } from './readers.ts';
import {
  COMPACTED_INPUT_TOPIC,
  INPUT_TOPIC,
  OUTPUT_TOPIC,
  WORKLOAD_PARTITION_COUNT_BY_TOPIC,
  WORKLOAD_TRANSACTION_TIMEOUT_MS,
  isCheckedByTransactionWorkload,
  transactionWorkloadPartitionsOf,
} from './transaction-context.ts';
import type {
  TransactionActor,
  TransactionClientKind,
  TransactionWorkloadContext,
} from './transaction-context.ts';
import type { TransactionOutcome, CommittedRead } from './transaction-history.ts';
import { RandomTransactionRunner } from './writer.ts';

const KINDS: readonly TransactionClientKind[] = ['sdk', 1, 2];
const LOOK_MS = 200;
/** How late a healthy coordinator may abort a transaction. */
const ABORT_SLACK_MS = 300;
/** After a fault, coordinators may still change brokers for this long, although the cluster looks healthy. */
const AFTERMATH_MS = 2_000;
export class TransactionWorkload {
  readonly #world: SimulationWorld;
  readonly prng: Prng;
  readonly #cluster: InvariantCheckedCluster;
  readonly stage: TransactionWorkloadContext;
  readonly faults: TargetedFaults;
  /** The writers and processors, each with the function that boots it. */
  readonly clients: Map<string, () => void> = new Map();
  readonly #writing = new Set<string>();
  /** The periods in which transaction coordinators may have been unavailable. */
  readonly #outages: { readonly fromMs: number; toMs: number }[] = [];

  constructor(
    world: SimulationWorld,
    cluster: InvariantCheckedCluster,
    brokers: readonly string[],
  ) {
    this.#world = world;
    this.prng = world.prng.split('transactions');
    this.#cluster = cluster;
    this.stage = {
      ...createWorkloadContext(world, brokers),
      history: { attempts: [], readers: new Map(), inputs: [] },
    };
    this.faults = new TargetedFaults(cluster);
  }

  /** Raises the producers' epochs to nearly the maximum, to test their overflow. Call it before `start`. */
  async useUpEpochs(client: Relevo): Promise<void> {
    this.stage.count('epochs start near their end');
    const endOutage = this.beginOutage();
    await forceHighProducerEpochs(this.#cluster, client, KINDS.map(writerName), this.prng);
    await this.untilHealthy();
    endOutage();
  }

  start(): void {
    injectStaleTransactionMarkers(this.#world, this.#cluster);
    this.#startClients();
    void this.#watchLeaders();
  }

  /** Notes that coordinators may be unavailable from now on. Call the returned function when all is healthy. */
  beginOutage(): () => void {
    const outage = { fromMs: this.#world.nowMs, toMs: Infinity };
    this.stage.phase = 'faults';
    this.#outages.push(outage);
    return () => void (outage.toMs = this.#world.nowMs + AFTERMATH_MS);
  }

  untilHealthy(): Promise<void> {
    return this.#until(() => this.#cluster.healthProblems());
  }

  /** Waits until each producer has committed once more and no transaction is open. Then runs the final checks. */
  async finish(): Promise<void> {
    this.stage.phase = 'ending';
    await this.#until(() => Array.from(this.#writing, (name) => `${name} cannot commit`));
    await this.#untilStable((logs) => this.#unprocessed(logs));
    this.#startReader('last-sdk-reader', collectCommittedReadsWithSdk);
    this.#startReader('last-kafka-reader', collectCommittedReadsWithKafka);
    await this.#untilStable((logs) => [...this.#unread(logs), ...incomplete(logs)]);
    failOnAnomalies(this.#check());
    const count = (wanted: TransactionOutcome): number =>
      this.stage.history.attempts.filter(({ outcome }) => outcome === wanted).length;
    const { tally } = this.#world;
    tally.acknowledged += count('committed');
    tally.unknown += count('unknown');
    tally.failed += count('aborted');
  }

  async createTopics({ admin }: Relevo): Promise<void> {
    const compacted = {
      'cleanup.policy': 'compact',
      'min.cleanable.dirty.ratio': 0,
      'delete.retention.ms': this.prng.pick([0, 500]),
      'segment.ms': 1_000,
    };
    for (const [topic, partitions] of WORKLOAD_PARTITION_COUNT_BY_TOPIC) {
      await admin.createTopic({
        topic,
        partitions,
        config: topic === COMPACTED_INPUT_TOPIC ? compacted : {},
      });
    }
  }

  // ------------------------------------------------------------------------------------- clients

  #startClients(): void {
    for (const kind of KINDS) {
      const name = writerName(kind);
      this.#writing.add(name);
      this.#startClient(name, async (actor) => {
        await RandomTransactionRunner.run(actor, kind);
        this.#writing.delete(name);
      });
    }
    for (const letter of ['a', 'b']) {
      const kind = this.prng.pick<TransactionClientKind>(['sdk', ...KINDS]);
      this.#startClient(`processor-${letter}-${kind}`, (actor) =>
        runTransactionalProcessor(actor, kind),
      );
    }
    if (this.prng.chance(0.5)) this.#startReader('sdk-reader', collectCommittedReadsWithSdk);
    else this.#startReader('kafka-reader', collectCommittedReadsWithKafka);
  }

  #startClient(name: string, main: (actor: TransactionActor) => Promise<void>): void {
    this.clients.set(name, () => this.#boot(name, main));
    this.#boot(name, main);
  }

  #startReader(
    name: string,
    read: (actor: TransactionActor, reads: CommittedRead[]) => Promise<void>,
  ): void {
    const reads: CommittedRead[] = [];
    this.stage.history.readers.set(name, reads);
    this.#boot(name, (actor) => read(actor, reads));
  }

  #boot(name: string, main: (actor: TransactionActor) => Promise<void>): void {
    bootActor({ stage: this.stage, name, prng: this.prng }, main);
  }

  // ------------------------------------------------------------------------------------ liveness

  #until(missing: () => readonly string[]): Promise<void> {
    return pollUntilNothingMissing(this.stage, LOOK_MS, missing, () => this.#check());
  }

  #untilStable(missing: (logs: UncompactedBatchesByPartition) => readonly string[]): Promise<void> {
    const cluster = this.#cluster;
    return this.#until(() => {
      const reasons = [...cluster.healthProblems(), ...cluster.unstablePartitions()];
      return reasons.length > 0 ? reasons : missing(this.#logs());
    });
  }

  #unprocessed(logs: UncompactedBatchesByPartition): string[] {
    const done = new Set(committedIn(logs, OUTPUT_TOPIC).map(({ value }) => value));
    const left = committedIn(logs, INPUT_TOPIC).filter(({ value }) => !done.has(value));
    return left.length === 0 ? [] : [`${left.length} records are not processed`];
  }

  #unread(logs: UncompactedBatchesByPartition): string[] {
    return [...ofUsers(logs)].flatMap(([partition, log]) => {
      const last = committedRecords(log).at(-1);
      if (last === undefined) return [];
      return [...this.stage.history.readers]
        .filter(
          ([, reads]) =>
            !reads.some((read) => read.partition === partition && read.offset >= last.offset),
        )
        .map(([reader]) => `${reader} has not reached ${partition}@${last.offset}`);
    });
  }

  // -------------------------------------------------------------------------------------- safety

  async #watchLeaders(): Promise<void> {
    for (;;) {
      await this.#world.sleep(LOOK_MS);
      failOnAnomalies(checkLeaderTransactionStates(this.#cluster, this.#world.nowMs));
    }
  }

  #logs(): UncompactedBatchesByPartition {
    return new Map(
      [...this.#cluster.logs()].filter(([name]) => isCheckedByTransactionWorkload(name)),
    );
  }

  *#check(): Generator<string> {
    const logs = this.#logs();
    yield* checkTransactionLogs(logs, (beganMs) => this.#deadlineOf(beganMs));
    yield* checkReplicasAgainstWrites(this.#cluster, logs, this.stage.count);
    yield* checkTransactionHistory(this.stage.history, ofUsers(logs), isCompactedWorkloadPartition);
    yield* checkExactlyOnce(committedIn(logs, INPUT_TOPIC), committedIn(logs, OUTPUT_TOPIC));
  }

  #deadlineOf(beganMs: number): number {
    let deadlineMs =
      beganMs + this.#world.withDistanceAllowance(WORKLOAD_TRANSACTION_TIMEOUT_MS) + ABORT_SLACK_MS;
    for (const { fromMs, toMs } of this.#outages) {
      if (fromMs <= deadlineMs) deadlineMs = Math.max(deadlineMs, toMs);
    }
    return deadlineMs;
  }
}

const writerName = (kind: TransactionClientKind): string => `writer-${kind}`;

const ofUsers = (logs: UncompactedBatchesByPartition): UncompactedBatchesByPartition =>
  new Map([...logs].filter(([name]) => !name.startsWith('__')));

const committedIn = (logs: UncompactedBatchesByPartition, topic: string): LoggedRecord[] =>
  transactionWorkloadPartitionsOf(topic).flatMap(({ partition }) =>
    committedRecords(logs.get(partitionName(topic, partition)) ?? []),
  );

/** The transactions that their coordinators have not completed. */
function incomplete(logs: UncompactedBatchesByPartition): string[] {
  const changes = [...logs.values()].flat().flatMap(({ states }) => states);
  const latest = new Map(changes.map(({ transactionalId, state }) => [transactionalId, state]));
  return [...latest]
    .filter(([, state]) => /Ongoing|Prepare/.test(state))
    .map(([id, state]) => `${id} is ${state}`);
}
