/** Writers, processors and read_committed readers of both protocols, with their checks. */
import { partitionName } from '@relevo/base/ids';
import type { Relevo } from '@relevo/client/relevo';
import type { Prng } from '../../world/prng.ts';
import { Faults } from '../../faults/aimed-faults.ts';
import { committedRecords } from '../../checkers/logged.ts';
import type { LoggedRecord, Logs } from '../../checkers/logged.ts';
import type { ObservedCluster } from '../../cluster/checked-cluster.ts';
import { bootActor } from '../stage.ts';
import { report } from '../../cluster/run.ts';
import type { WorkloadFigures } from '../../cluster/run.ts';
import { checkLeaders, checkReplicas, isCompacted } from './check-cluster.ts';
import { checkExactlyOnce, checkHistory } from './check-history.ts';
import { checkLogs } from './check-logs.ts';
import { skipEpochs } from './late-epochs.ts';
import { copyMarkers } from './late-markers.ts';
import { runProcessor } from './processors.ts';
import { readWithKafka, readWithSdk } from './readers.ts';
import {
  COMPACTED,
  INPUT,
  OUTPUT,
  PARTITIONS,
  TRANSACTION_TIMEOUT_MS,
  partitionsOf,
} from './stage.ts';
import type { Actor, ClientKind, Stage } from './stage.ts';
import type { Outcome, Read } from './transaction-history.ts';
import { Writer } from './writer.ts';
import type { World } from '../../world/world.ts';

const KINDS: readonly ClientKind[] = ['sdk', 1, 2];
const WITHIN_MS = 40_000;
const LOOK_MS = 200;
/** How late a healthy coordinator may abort a transaction. */
const ABORT_SLACK_MS = 300;
/** A fault of a broker can still move coordinators this long after the cluster looks healthy. */
const AFTERMATH_MS = 2_000;
export class TransactionWorkload {
  readonly #world: World;
  readonly prng: Prng;
  readonly #observed: ObservedCluster;
  readonly stage: Stage;
  readonly faults: Faults;
  readonly #coverage: Record<string, number> = {};
  /** The writers and processors, each with the function that boots it. */
  readonly clients: Map<string, () => void> = new Map();
  readonly #writing = new Set<string>();
  /** When coordinators may have been away. */
  readonly #outages: { readonly fromMs: number; toMs: number }[] = [];

  constructor(world: World, observed: ObservedCluster, brokers: readonly string[]) {
    this.#world = world;
    this.prng = world.prng.split('transactions');
    this.#observed = observed;
    this.stage = {
      world,
      brokers,
      history: { attempts: [], readers: new Map(), inputs: [] },
      phase: 'calm',
      count: (what) => {
        this.#coverage[what] = (this.#coverage[what] ?? 0) + 1;
        world.note('count', 'scenario', what);
      },
    };
    this.faults = new Faults(this.stage, this.#observed.cluster, this.#observed.recorder);
  }

  /** Lets the epochs of the writers start near their end. Call it before `start`. */
  async useUpEpochs(client: Relevo): Promise<void> {
    this.stage.count('epochs start near their end');
    const endOutage = this.beginOutage();
    await skipEpochs(this.#observed, client, KINDS.map(writerName), this.prng);
    await this.untilHealthy();
    endOutage();
  }

  start(): void {
    copyMarkers(this.#world, this.#observed);
    this.#startClients();
    void this.#watchLeaders();
  }

  /** Coordinators may be away from now on. Call the returned function when the cluster is healthy again. */
  beginOutage(): () => void {
    const outage = { fromMs: this.#world.nowMs, toMs: Infinity };
    this.stage.phase = 'faults';
    this.#outages.push(outage);
    return () => void (outage.toMs = this.#world.nowMs + AFTERMATH_MS);
  }

  untilHealthy(): Promise<void> {
    return this.#until(() => this.#observed.unhealthy());
  }

  /** Each writer must commit again, and nothing may stay open. Rejects if there is an anomaly. */
  async finish(): Promise<void> {
    this.stage.phase = 'ending';
    await this.#until(() => Array.from(this.#writing, (name) => `${name} cannot commit`));
    await this.#untilStable((logs) => this.#unprocessed(logs));
    this.#startReader('last-sdk-reader', readWithSdk);
    this.#startReader('last-kafka-reader', readWithKafka);
    await this.#untilStable((logs) => [...this.#unread(logs), ...incomplete(logs)]);
    report(this.#check());
  }

  figures(): WorkloadFigures {
    const count = (wanted: Outcome): number =>
      this.stage.history.attempts.filter(({ outcome }) => outcome === wanted).length;
    return {
      acknowledged: count('committed'),
      unknown: count('unknown'),
      failed: count('aborted'),
      coverage: this.#coverage,
    };
  }

  async createTopics({ admin }: Relevo): Promise<void> {
    const compacted = {
      'cleanup.policy': 'compact',
      'min.cleanable.dirty.ratio': 0,
      'delete.retention.ms': this.prng.pick([0, 500]),
      'segment.ms': 1_000,
    };
    for (const [topic, partitions] of PARTITIONS) {
      await admin.createTopic({ topic, partitions, config: topic === COMPACTED ? compacted : {} });
    }
  }

  // ------------------------------------------------------------------------------------- clients

  #startClients(): void {
    for (const kind of KINDS) {
      const name = writerName(kind);
      this.#writing.add(name);
      this.#startClient(name, async (actor) => {
        await Writer.run(actor, kind);
        this.#writing.delete(name);
      });
    }
    for (const letter of ['a', 'b']) {
      const kind = this.prng.pick<ClientKind>(['sdk', ...KINDS]);
      this.#startClient(`processor-${letter}-${kind}`, (actor) => runProcessor(actor, kind));
    }
    if (this.prng.chance(0.5)) this.#startReader('sdk-reader', readWithSdk);
    else this.#startReader('kafka-reader', readWithKafka);
  }

  #startClient(name: string, main: (actor: Actor) => Promise<void>): void {
    this.clients.set(name, () => this.#boot(name, main));
    this.#boot(name, main);
  }

  #startReader(name: string, read: (actor: Actor, reads: Read[]) => Promise<void>): void {
    const reads: Read[] = [];
    this.stage.history.readers.set(name, reads);
    this.#boot(name, (actor) => read(actor, reads));
  }

  #boot(name: string, main: (actor: Actor) => Promise<void>): void {
    bootActor({ stage: this.stage, name, prng: this.prng }, main);
  }

  // ------------------------------------------------------------------------------------ liveness

  /** Waits until nothing is `missing`. */
  async #until(missing: () => readonly string[]): Promise<void> {
    const deadlineMs = this.#world.nowMs + WITHIN_MS;
    do {
      if (this.#world.nowMs > deadlineMs)
        report([`liveness: ${missing().join('; ')}`, ...this.#check()]);
      await this.#world.sleep(LOOK_MS);
    } while (missing().length > 0);
  }

  #untilStable(missing: (logs: Logs) => readonly string[]): Promise<void> {
    const observed = this.#observed;
    return this.#until(() => {
      const reasons = [...observed.unhealthy(), ...observed.unstable()];
      return reasons.length > 0 ? reasons : missing(observed.logs());
    });
  }

  #unprocessed(logs: Logs): string[] {
    const done = new Set(committedIn(logs, OUTPUT).map(({ value }) => value));
    const left = committedIn(logs, INPUT).filter(({ value }) => !done.has(value));
    return left.length === 0 ? [] : [`${left.length} records are not processed`];
  }

  #unread(logs: Logs): string[] {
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
      report(checkLeaders(this.#observed, this.#world.nowMs));
    }
  }

  *#check(): Generator<string> {
    const logs = this.#observed.logs();
    yield* checkLogs(logs, (beganMs) => this.#deadlineOf(beganMs));
    yield* checkReplicas(this.#observed, logs, this.stage.count);
    yield* checkHistory(this.stage.history, ofUsers(logs), isCompacted);
    yield* checkExactlyOnce(committedIn(logs, INPUT), committedIn(logs, OUTPUT));
  }

  #deadlineOf(beganMs: number): number {
    let deadlineMs = beganMs + TRANSACTION_TIMEOUT_MS + ABORT_SLACK_MS;
    for (const { fromMs, toMs } of this.#outages) {
      if (fromMs <= deadlineMs) deadlineMs = Math.max(deadlineMs, toMs);
    }
    return deadlineMs;
  }
}

const writerName = (kind: ClientKind): string => `writer-${kind}`;

const ofUsers = (logs: Logs): Logs => new Map([...logs].filter(([name]) => !name.startsWith('__')));

const committedIn = (logs: Logs, topic: string): LoggedRecord[] =>
  partitionsOf(topic).flatMap(({ partition }) =>
    committedRecords(logs.get(partitionName(topic, partition)) ?? []),
  );

/** The transactions that their coordinators have not completed. */
function incomplete(logs: Logs): string[] {
  const changes = [...logs.values()].flat().flatMap(({ states }) => states);
  const latest = new Map(changes.map(({ transactionalId, state }) => [transactionalId, state]));
  return [...latest]
    .filter(([, state]) => /Ongoing|Prepare/.test(state))
    .map(([id, state]) => `${id} is ${state}`);
}
