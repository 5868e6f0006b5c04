/**
 * One run: three nodes, producers and a consumer. Leaders fail as planned and come back. At the end
 * the cluster must be healthy within a bounded virtual time, every acknowledged record must be read
 * exactly once, and the replicas must be equal.
 */
import { partitionName } from '@relevo/base/ids';
import type { Relevo } from '@relevo/client/relevo';
import { History } from '../checkers/history.ts';
import type { Anomaly, Sent } from '../checkers/history.ts';
import { MetadataWatcher, show } from '../checkers/metadata-watcher.ts';
import type { PartitionState } from '../checkers/metadata-watcher.ts';
import { describeFault, drawPlan } from './failover-plan.ts';
import type { FaultKind, FaultPlan, FaultTrigger, Plan } from './failover-plan.ts';
import { KAFKA_SETTINGS, KafkaClients, proxySettings } from '../workloads/kafka/kafka-clients.ts';
import { KafkaProducer } from '../workloads/kafka/kafka-producer.ts';
import { KafkaReader } from '../workloads/kafka/kafka-reader.ts';
import { injure } from '../faults/injuries.ts';
import type { Injury } from '../faults/injuries.ts';
import type { Prng } from '../world/prng.ts';
import { compareReplicas, durableEnd } from '../checkers/replica-checker.ts';
import { CLUSTER_SECRET, SimulatedCluster, hostOf } from '../cluster/simulated-cluster.ts';
import type { Recording } from '../swarm/recording-format.ts';
import type { SwarmPlan } from '../swarm/swarm-plan.ts';
import { ConsumerLoop, ProducerLoop, TOPIC, connectClient } from '../workloads/workload.ts';
import type { OpenSender } from '../workloads/workload.ts';
import { World } from '../world/world.ts';
import type { LogLine } from '../world/world.ts';

/** Virtual time in which a cluster must be healthy again after the last fault. */
const WHOLE_WITHIN_MS = 60_000;
/** Virtual time in which a new cluster must have created a topic. */
const START_WITHIN_MS = 30_000;
const READ_WITHIN_MS = 60_000;
/** How long a fault waits for its trigger. */
const TRIGGER_MS = 12_000;
/** The log lines that trigger a fault. Each function returns the leader that the line concerns. */
const TRIGGERS: Readonly<Record<FaultTrigger, ((line: LogLine) => unknown) | undefined>> = {
  time: undefined,
  // The leader's own line, which comes after the controller's.
  isrGrown: ({ event, fields }) =>
    event === 'in-sync set grown' && 'joined' in fields ? fields['node'] : undefined,
  elected: ({ event, fields }) =>
    event === 'leader elected' || event === 'leadership returned to the preferred replica'
      ? fields['to']
      : undefined,
  truncated: ({ event, fields }) =>
    event === 'truncated to follow the leader' ? fields['leader'] : undefined,
};

/** One in this many acknowledgements is checked against the disks. */
const DURABILITY_CHECK_EVERY = 64;
/** The default of min.insync.replicas. */
const MIN_IN_SYNC = 2;

export interface RunFigures {
  readonly acknowledged: number;
  readonly unknown: number;
  readonly failed: number;
  /** From each fault that removed a leader to the first record acknowledged by the next leader. */
  readonly failoverMs: readonly number[];
  /** From the end of each fault until all preferred leaders lead and all replicas are in sync. */
  readonly wholeMs: readonly number[];
  readonly elections: number;
  readonly events: number;
  readonly virtualMs: number;
  /** How often each fault was injected and each state was reached, in scenarios that count them. */
  readonly coverage?: Readonly<Record<string, number>>;
  /** Equal for equal seeds: the trace hash and the last draw. */
  readonly fingerprint: string;
}

export interface RunOptions {
  readonly onLog?: (line: LogLine) => void;
  /** Replaces the plan drawn from the seed. */
  readonly plan?: Plan;
  /** The same for the scenario `swarm`. */
  readonly swarmPlan?: SwarmPlan | undefined;
  /** Loads the data directories of earlier versions, for the swarm's profile `upgrades`. */
  readonly recordings?: (() => readonly Recording[]) | undefined;
  /** Clients of the Kafka protocol write and read beside those of the SDK. Default: false. */
  readonly speaksKafka?: boolean;
  /** These clients see one broker instead of all (`kafka.proxy`). Default: false. */
  readonly hasProxies?: boolean;
  /** A variant of the scenario, see `PROFILES_OF`. Default: the scenario chooses. */
  readonly profile?: string | undefined;
  /** The cluster's secrets. Default: one that all brokers have. */
  readonly secrets?: readonly string[];
  /**
   * Runs something else in the world, from the creation of the topic until the cluster is healthy
   * again.
   */
  readonly companion?: (stage: Stage) => Promise<Companion>;
}

export interface Stage {
  readonly world: World;
  readonly cluster: SimulatedCluster;
  readonly client: Relevo;
}

export interface Companion {
  stop(): Promise<void>;
}

/** Rejects with a SimulationFailure that says what went wrong. */
export async function failoverRun(
  seed: number | string,
  options: RunOptions = {},
): Promise<RunFigures> {
  const drawn = options.plan ?? drawPlan(new World({ seed }).prng.split('plan'));
  const world = new World({
    seed,
    network: { profile: drawn.profile, lanes: drawn.lanes, windowBytes: drawn.windowBytes },
    disk: { latency: drawn.diskLatency },
    clockDrift: drawn.clockDrift,
    ...(options.onLog === undefined ? {} : { onLog: options.onLog }),
  });
  const run = new FailoverRun(world, drawn, options);
  await world.run(() => run.run());
  return run.figures();
}

/** Reads everything, over either protocol. */
interface Reader {
  /** The offset after the last record read. */
  next(partition: number): number;
  close(): Promise<void>;
}

class FailoverRun {
  readonly #world: World;
  readonly #plan: Plan;
  readonly #options: RunOptions;
  readonly #cluster: SimulatedCluster;
  readonly #history: History = new History();
  readonly #failoverMs: number[] = [];
  readonly #wholeMs: number[] = [];
  #watcher: MetadataWatcher | undefined;
  #kafka: KafkaClients | undefined;
  #acks = 0;
  /** By partition: the failover that its next acknowledgement ends. */
  readonly #awaited: Map<number, { sinceMs: number; epoch: number }> = new Map();

  constructor(world: World, plan: Plan, options: RunOptions) {
    this.#world = world;
    this.#plan = plan;
    this.#options = options;
    const { secrets = [CLUSTER_SECRET], speaksKafka = false, hasProxies = false } = options;
    // Small logs share a journal by default. Damage needs logs with files of their own.
    const isDamaged = plan.rounds.flat().some(({ kind }) => isDamagedRestart(kind));
    const settings = isDamaged ? { 'log.young.bytes.max': '0' } : {};
    this.#cluster = new SimulatedCluster(world, {
      secrets: () => secrets,
      settings: (id) => ({
        ...settings,
        ...(speaksKafka && (hasProxies ? proxySettings(id) : KAFKA_SETTINGS)),
      }),
    });
  }

  async run(): Promise<void> {
    const world = this.#world;
    const cluster = this.#cluster;
    cluster.bootAll();
    const client = await world.within(
      'the client has connected',
      START_WITHIN_MS,
      connectClient(world, 'client', cluster.addresses),
    );
    this.#watch();
    const { partitions } = this.#plan;
    // The first broker answers before the others have registered, so the call waits for them.
    const creation = client.admin.createTopic({ topic: TOPIC, partitions, replicationFactor: 3 });
    await world.within('the topic is created', START_WITHIN_MS, creation);
    if (this.#options.speaksKafka === true) {
      this.#kafka = await KafkaClients.start(world, this.#options.hasProxies);
    }
    const producers = await this.#startProducers(client);
    const followers = this.#startReaders('follower', client);
    const companion = await this.#options.companion?.({ world, cluster, client });
    for (const round of this.#plan.rounds) await this.#runRound(round);
    world.note('phase', 'scenario', 'stopping the producers');
    await world.within(
      'every send has an outcome',
      this.#plan.deliveryTimeoutMs + WHOLE_WITHIN_MS,
      Promise.all(producers.map((producer) => producer.stop())),
    );
    await companion?.stop();
    await this.#untilWhole();
    await this.#readAll(client, followers);
    await world.within('the client is closed', 10_000, client.close());
    await this.#stopAll();
  }

  figures(): RunFigures {
    const history = this.#history;
    return {
      acknowledged: history.count('acknowledged'),
      unknown: history.count('unknown'),
      failed: history.count('failed'),
      failoverMs: this.#failoverMs,
      wholeMs: this.#wholeMs,
      elections: this.#watcher?.elections ?? 0,
      events: this.#world.trace.events,
      virtualMs: this.#world.nowMs,
      fingerprint: `${this.#world.trace.hash}-${this.#world.prng.recorder.last}`,
    };
  }

  #watch(): void {
    this.#world.process('watcher').boot((ports) => {
      const fail = (text: string): void => this.#world.fail(new Error(text));
      const watcher = new MetadataWatcher(ports, fail);
      for (const address of this.#cluster.addresses) watcher.follow(address);
      this.#watcher = watcher;
    });
  }

  async #startProducers(client: Relevo): Promise<ProducerLoop[]> {
    const { partitions, producers } = this.#plan;
    const led = (): boolean =>
      this.#partitions().filter((state) => state.leader >= 0).length === partitions;
    await this.#world.until('all partitions have leaders', led, START_WITHIN_MS, () => this.#why());
    const options = {
      world: this.#world,
      plan: this.#plan,
      history: this.#history,
      prng: this.#world.prng.split('workload'),
      onAck: (sent: Sent) => this.#onAck(sent),
    };
    const overGrpc: OpenSender = (settings) => client.producer(settings);
    const started = Array.from(
      { length: producers },
      (_, index) => new ProducerLoop(`p${index}`, overGrpc, options),
    );
    const kafka = this.#kafka;
    if (kafka === undefined) return started;
    const overKafka = ['k0', 'k1'].map(
      (name) =>
        new ProducerLoop(
          name,
          (settings) => new KafkaProducer(kafka.connect(name), settings),
          options,
        ),
    );
    return [...started, ...overKafka];
  }

  #startReaders(name: string, client: Relevo): ReadonlyMap<string, Reader> {
    const history = this.#history;
    const readers = new Map<string, Reader>();
    readers.set(name, new ConsumerLoop(name, client, this.#world, history));
    if (this.#kafka !== undefined) {
      const own = `kafka-${name}`;
      readers.set(
        own,
        new KafkaReader(this.#kafka.connect(own), { name: own, topic: TOPIC, history }),
      );
    }
    return readers;
  }

  // --------------------------------------------------------------------------------- faults

  async #runRound(round: readonly FaultPlan[]): Promise<void> {
    const world = this.#world;
    await Promise.all(round.map((fault, index) => this.#injectFaults(fault, index)));
    const mendedMs = world.nowMs;
    await this.#untilWhole();
    this.#wholeMs.push(world.nowMs - mendedMs);
    this.#awaited.clear();
  }

  async #injectFaults(fault: FaultPlan, index: number): Promise<void> {
    const world = this.#world;
    const prng = world.prng.split(`fault/${index}/${world.nowMs}`);
    if (fault.trigger === 'time') await world.sleep(fault.afterMs);
    const victim = await this.#triggered(fault.trigger, prng);
    if (victim === undefined) return;
    if (fault.trigger !== 'time') await world.sleep(fault.afterMs);
    const isForAll = fault.kind === 'powerCutAll' || isDamagedRestart(fault.kind);
    const victims = isForAll ? this.#cluster.ids : [victim];
    world.note('fault', 'scenario', `${describeFault(fault)} at ${victims.join(',')}`);
    this.#awaitFailover(victims);
    const undos: (() => void)[] = [];
    for (const [at, id] of victims.entries()) {
      // The first brokers may stop cleanly: then only the last one stays in sync.
      const stops = fault.kind === 'stoppedRestart' && at + 1 < victims.length;
      if (stops) undos.push(await this.#stopInOrder(id));
      else undos.push(await this.#injectFault(fault.kind, id, prng));
    }
    if (isDamagedRestart(fault.kind)) this.#damageReplicas(fault.kind, prng);
    await world.sleep(fault.lastsMs);
    world.note('undo', 'scenario', `${fault.kind} at ${victims.join(',')}`);
    for (const undo of undos) undo();
  }

  /**
   * Waits for the fault's trigger. Returns the leader concerned, or undefined if the trigger never
   * came.
   */
  async #triggered(trigger: FaultTrigger, prng: Prng): Promise<number | undefined> {
    const leaderOf = TRIGGERS[trigger];
    if (leaderOf === undefined) return this.#victim(prng);
    try {
      const concerns = (line: LogLine): boolean => Number(leaderOf(line) ?? -1) >= 0;
      return Number(leaderOf(await this.#world.untilLogged(concerns, TRIGGER_MS)));
    } catch {
      return undefined;
    }
  }

  /** The leader of a random partition. */
  #victim(prng: Prng): number {
    const victim = prng.pick(this.#partitions().map((state) => state.leader));
    return victim >= 0 ? victim : prng.pick(this.#cluster.ids);
  }

  /** Returns a function that ends the fault. */
  async #injectFault(kind: FaultKind, id: number, prng: Prng): Promise<() => void> {
    const process = this.#cluster.process(id);
    const reboot = (): void => {
      if (!process.alive) this.#cluster.boot(id);
    };
    switch (kind) {
      case 'kill':
        await process.kill({ unsynced: 'keep' });
        return reboot;
      case 'powerCut':
      case 'powerCutAll':
        await process.kill({ unsynced: 'lose' });
        return reboot;
      case 'stoppedRestart':
      case 'damagedRestart': {
        const afterMs = prng.integer(0, 300);
        await process.kill({ unsynced: prng.pick(['keep', 'lose']) });
        return () => void this.#world.sleep(afterMs).then(reboot);
      }
      case 'silentPowerCut':
        await process.kill({ unsynced: 'lose', silent: true });
        return reboot;
      case 'pause':
        process.pause();
        return () => process.resume();
      case 'isolate':
        return this.#cluster.cut(id, { out: true, into: true });
      case 'oneWay': {
        const hears = prng.chance(0.5);
        return this.#cluster.cut(id, { out: hears, into: !hears });
      }
    }
  }

  /**
   * Damages replicas of most partitions. If all brokers died at once, all complete replicas but one
   * are damaged. If they stopped one by one, only one is: min.insync.replicas does not protect
   * against more.
   */
  #damageReplicas(kind: FaultKind, prng: Prng): void {
    for (const { partition, isr, elr } of this.#partitions()) {
      const whole = [...isr, ...elr];
      const spared = prng.pick(whole);
      const others = whole.filter((id) => id !== spared);
      const one = [prng.pick(whole)];
      const isAtOnce = kind !== 'stoppedRestart' && prng.chance(0.5);
      const damaged = prng.chance(0.8) ? (isAtOnce ? others : one) : [];
      for (const id of damaged) {
        const replica = this.#cluster.replicas()[id];
        // A broker does not read its logs after a clean stop, so it would not find a flipped bit.
        const injury: Injury =
          kind === 'stoppedRestart' ? 'lostDirectory' : prng.pick(['bitFlip', 'lostDirectory']);
        if (replica === undefined) continue;
        const done = injure(replica, partitionName(TOPIC, partition), injury, prng);
        if (done !== undefined) this.#world.note('injury', hostOf(id), done);
      }
    }
  }

  async #stopInOrder(id: number): Promise<() => void> {
    await this.#world.within(`broker ${id} has stopped`, 60_000, this.#cluster.stop(id));
    return () => this.#cluster.boot(id);
  }

  #awaitFailover(victims: readonly number[]): void {
    for (const { partition, leader, leaderEpoch } of this.#partitions()) {
      if (!victims.includes(leader)) continue;
      this.#awaited.set(partition, { sinceMs: this.#world.nowMs, epoch: leaderEpoch });
    }
  }

  #onAck({ partition, leaderEpoch, offset }: Sent): void {
    if (this.#acks++ % DURABILITY_CHECK_EVERY === 0) this.#checkDurable(partition, offset);
    const awaited = this.#awaited.get(partition);
    if (awaited === undefined || leaderEpoch <= awaited.epoch) return;
    this.#awaited.delete(partition);
    this.#failoverMs.push(this.#world.nowMs - awaited.sinceMs);
  }

  /** P6: an acknowledged record survives a power cut of any one broker. */
  #checkDurable(partition: number, offset: number): void {
    const name = partitionName(TOPIC, partition);
    const ends = this.#cluster
      .replicas()
      .map(({ disk, dataDir }) => durableEnd(disk, dataDir, name));
    if (ends.filter((end) => end > offset).length >= MIN_IN_SYNC) return;
    this.#world.fail(
      new Error(
        `${name} offset ${offset} is acknowledged, but the durable log ends are ${ends.join(', ')} (P6)`,
      ),
    );
  }

  // ------------------------------------------------------------------------------ convergence

  #partitions(): PartitionState[] {
    return this.#watcher?.partitions(TOPIC) ?? [];
  }

  async #untilWhole(): Promise<void> {
    const whole = (): boolean => this.#partitions().every(isWhole) && this.#unready().length === 0;
    const what = 'all replicas are in sync and all preferred leaders lead';
    await this.#world.until(what, whole, WHOLE_WITHIN_MS, () => this.#why());
  }

  /** Why brokers are not ready, in their own words. */
  #unready(): string[] {
    return this.#cluster.ids.flatMap((id) => {
      const node = this.#cluster.process(id).alive ? this.#cluster.node(id) : undefined;
      const why = node === undefined ? 'it is not running' : node.unready();
      return why === undefined ? [] : [`broker ${id}: ${why}`];
    });
  }

  /** Everything that is not healthy, for the failure message. */
  #why(): string {
    const states = this.#partitions();
    const lines = states
      .filter((state) => !isWhole(state))
      .map((state) => `${partitionName(state.topic, state.partition)}: ${show(state)}`);
    const known = `${states.length} of ${this.#plan.partitions} partitions known`;
    const all = [known, `controller ${this.#watcher?.controllerId}`, ...this.#unready(), ...lines];
    return all.join('; ');
  }

  // ------------------------------------------------------------------------------ checking

  async #readAll(client: Relevo, followers: ReadonlyMap<string, Reader>): Promise<void> {
    const world = this.#world;
    const ends = await world.within(
      'the end offsets are known',
      READ_WITHIN_MS,
      client.admin.listOffsets({ topic: TOPIC, at: 'latest' }),
    );
    const readers = this.#startReaders('reader', client);
    for (const [name, loop] of [...readers, ...followers]) {
      const done = (): boolean => ends.every((end) => loop.next(end.partition) >= end.offset);
      const why = (): string =>
        ends.map((end) => `${loop.next(end.partition)}/${end.offset}`).join(' ');
      await world.until(`the ${name} has read all`, done, READ_WITHIN_MS, why);
    }
    for (const reader of [...readers.values(), ...followers.values()]) await reader.close();
    report(this.#history.check([...readers.keys()], [...followers.keys()]));
    for (const { partition, offset } of ends) {
      const differences = compareReplicas(this.#cluster.replicas(), TOPIC, partition, offset);
      if (differences.length > 0) throw new Error(differences.join('\n'));
    }
  }

  /** Stops all brokers cleanly, one after the other. */
  async #stopAll(): Promise<void> {
    this.#watcher?.stop();
    for (const id of this.#cluster.ids) {
      await this.#world.within(`broker ${id} has stopped`, 60_000, this.#cluster.stop(id));
    }
  }
}

const isDamagedRestart = (kind: FaultKind): boolean =>
  kind === 'damagedRestart' || kind === 'stoppedRestart';

const isWhole = ({ leader, isr, replicas }: PartitionState): boolean =>
  leader === replicas[0] && isr.length === replicas.length;

/** At most this many anomalies are listed in a failure. The rest are only counted. */
const ANOMALIES_SHOWN_MAX = 10;

function report(anomalies: readonly Anomaly[]): void {
  if (anomalies.length === 0) return;
  const shown = anomalies.slice(0, ANOMALIES_SHOWN_MAX).map(({ kind, text }) => `${kind}: ${text}`);
  throw new Error(`${anomalies.length} anomalies:\n  ${shown.join('\n  ')}`);
}
