/**
 * Writers, processors and read_committed readers of both protocols, while brokers and clients fail. After the faults each
 * writer must commit again, and nothing may stay open. `../transactions/README.md` lists what is checked.
 */
import { GROUPS_TOPIC } from '@relevo/base/groups-topic';
import { partitionName } from '@relevo/base/ids';
import type { Relevo } from '@relevo/client/relevo';
import type { RunFigures, RunOptions } from '../failover-run.ts';
import type { Prng } from '../prng.ts';
import { Faults } from '../stage/faults.ts';
import type { Triggers } from '../stage/faults.ts';
import { committedRecords } from '../stage/logged.ts';
import type { LoggedRecord, Logs } from '../stage/logged.ts';
import { ObservedCluster } from '../stage/observed-cluster.ts';
import { bootActor } from '../stage/stage.ts';
import { report, stagedRun } from '../stage/staged-run.ts';
import type { WorkloadFigures } from '../stage/staged-run.ts';
import { checkLeaders, checkReplicas, isCompacted } from '../transactions/check-cluster.ts';
import { checkExactlyOnce, checkHistory } from '../transactions/check-history.ts';
import { checkLogs } from '../transactions/check-logs.ts';
import { skipEpochs } from '../transactions/late-epochs.ts';
import { copyMarkers } from '../transactions/late-markers.ts';
import { runProcessor } from '../transactions/processors.ts';
import { readWithKafka, readWithSdk } from '../transactions/readers.ts';
import {
  COMPACTED,
  INPUT,
  OUTPUT,
  PARTITIONS,
  TRANSACTION_TIMEOUT_MS,
  partitionsOf,
} from '../transactions/stage.ts';
import type { Actor, ClientKind, Stage } from '../transactions/stage.ts';
import type { Outcome, Read } from '../transactions/transaction-history.ts';
import { Writer } from '../transactions/writer.ts';
import { connectClient } from '../workload.ts';
import type { World } from '../world.ts';

const KINDS: readonly ClientKind[] = ['sdk', 1, 2];
const WITHIN_MS = 40_000;
const LOOK_MS = 200;
/** How late a healthy coordinator may abort a transaction. */
const ABORT_SLACK_MS = 300;
/** A fault of a broker can still move coordinators this long after the cluster looks healthy. */
const AFTERMATH_MS = 2_000;
const TRIGGERS: Triggers = {
  'a partition is added': ({ states }) => states.some(({ state }) => state === 'Ongoing'),
  'records are written': ({ sequence }) => sequence >= 0,
  'offsets are written': ({ partition, producerId }) =>
    partition.startsWith(GROUPS_TOPIC) && producerId >= 0,
  'a decision is written': ({ states }) => states.some(({ state }) => state.startsWith('Prepare')),
  'a marker is written': ({ marker }) => marker !== undefined,
};

export function transactionsRun(
  seed: number | string,
  options: RunOptions = {},
): Promise<RunFigures> {
  return stagedRun(seed, options, (world) => new TransactionsRun(world));
}

class TransactionsRun {
  readonly #world: World;
  readonly #prng: Prng;
  readonly #observed: ObservedCluster;
  readonly #stage: Stage;
  readonly faults: Faults;
  readonly #coverage: Record<string, number> = {};
  /** The writers and processors, each with the function that boots it. */
  readonly #clients = new Map<string, () => void>();
  readonly #writing = new Set<string>();
  /** When coordinators may have been away. */
  readonly #outages: { readonly fromMs: number; toMs: number }[] = [];

  constructor(world: World) {
    this.#world = world;
    this.#prng = world.prng.split('transactions');
    this.#observed = new ObservedCluster(world);
    this.#stage = {
      world,
      brokers: this.#observed.cluster.addresses,
      history: { attempts: [], readers: new Map(), inputs: [] },
      phase: 'calm',
      count: (what) => {
        this.#coverage[what] = (this.#coverage[what] ?? 0) + 1;
        world.note('count', 'scenario', what);
      },
    };
    this.faults = new Faults(this.#stage, this.#observed.cluster, this.#observed.recorder);
  }

  async run(): Promise<void> {
    const observed = this.#observed;
    observed.cluster.bootAll();
    await this.#until(() => observed.unhealthy());
    const client = await connectClient(this.#world, 'operator', this.#stage.brokers);
    await this.#createTopics(client);
    if (this.#prng.chance(0.15)) {
      this.#stage.count('epochs start near their end');
      await skipEpochs(observed, client, KINDS.map(writerName), this.#prng);
      await this.#until(() => observed.unhealthy());
      this.#stage.phase = 'faults';
      this.#outages.push({ fromMs: 0, toMs: this.#world.nowMs + AFTERMATH_MS });
    }
    await client.close();
    copyMarkers(this.#world, observed);
    this.#startClients();
    void this.#watchLeaders();
    await this.#world.sleep(this.#prng.between(500, 2_000));
    await this.#disturb();
    this.#stage.phase = 'ending';
    await this.#until(() => Array.from(this.#writing, (name) => `${name} cannot commit`));
    await this.#untilStable((logs) => this.#unprocessed(logs));
    this.#startReader('last-sdk-reader', readWithSdk);
    this.#startReader('last-kafka-reader', readWithKafka);
    await this.#untilStable((logs) => [...this.#unread(logs), ...incomplete(logs)]);
    report(this.#check());
  }

  figures(): WorkloadFigures {
    const count = (wanted: Outcome): number =>
      this.#stage.history.attempts.filter(({ outcome }) => outcome === wanted).length;
    return {
      acknowledged: count('committed'),
      unknown: count('unknown'),
      failed: count('aborted'),
      coverage: this.#coverage,
    };
  }

  async #createTopics({ admin }: Relevo): Promise<void> {
    const compacted = {
      'cleanup.policy': 'compact',
      'min.cleanable.dirty.ratio': 0,
      'delete.retention.ms': this.#prng.pick([0, 500]),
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
      const kind = this.#prng.pick<ClientKind>(['sdk', ...KINDS]);
      this.#startClient(`processor-${letter}-${kind}`, (actor) => runProcessor(actor, kind));
    }
    if (this.#prng.chance(0.5)) this.#startReader('sdk-reader', readWithSdk);
    else this.#startReader('kafka-reader', readWithKafka);
  }

  #startClient(name: string, main: (actor: Actor) => Promise<void>): void {
    this.#clients.set(name, () => this.#boot(name, main));
    this.#boot(name, main);
  }

  #startReader(name: string, read: (actor: Actor, reads: Read[]) => Promise<void>): void {
    const reads: Read[] = [];
    this.#stage.history.readers.set(name, reads);
    this.#boot(name, (actor) => read(actor, reads));
  }

  #boot(name: string, main: (actor: Actor) => Promise<void>): void {
    bootActor({ stage: this.#stage, name, prng: this.#prng }, main);
  }

  // -------------------------------------------------------------------------------------- faults

  async #disturb(): Promise<void> {
    const prng = this.#prng;
    const faults = this.faults;
    for (let round = prng.integer(1, 3); round > 0; round--) {
      const broker = await faults.aim(TRIGGERS);
      this.#stage.phase = 'faults';
      const hurt = [...this.#clients].filter(() => prng.chance(0.25));
      const running = hurt.map(([name, boot]) => faults.hurtClient(name, boot));
      if (prng.chance(0.85)) {
        const outage = { fromMs: this.#world.nowMs, toMs: Infinity };
        this.#outages.push(outage);
        await faults.hurtBroker(broker);
        await this.#until(() => this.#observed.unhealthy());
        outage.toMs = this.#world.nowMs + AFTERMATH_MS;
      }
      await Promise.all(running);
    }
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
      return [...this.#stage.history.readers]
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
    yield* checkReplicas(this.#observed, logs, this.#stage.count);
    yield* checkHistory(this.#stage.history, ofUsers(logs), isCompacted);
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
