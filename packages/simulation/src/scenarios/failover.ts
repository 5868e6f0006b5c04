/**
 * One run: three nodes, producers and a consumer. Leaders fail as planned and come back. At the end
 * the cluster must be healthy within a bounded virtual time, every acknowledged record must be read
 * exactly once, and the replicas must be equal.
 */
import { partitionName } from '@relevo/base/ids';
import type { SentRecord } from '../checkers/history.ts';
import { durableEndOffset } from '../checkers/durable.ts';
import { InvariantCheckedCluster } from '../cluster/checked-cluster.ts';
import { assertInSimulation, failOnAnomalies, simulate } from '../cluster/run.ts';
import type { SimulationRunOptions, Scenario } from '../cluster/run.ts';
import {
  SIMULATED_CLUSTER_SECRET,
  LIVENESS_TIMEOUT_MS,
  simulatedBrokerHost,
} from '../cluster/simulated-cluster.ts';
import { damageReplica } from '../faults/replica-damage.ts';
import type { ReplicaDamage } from '../faults/replica-damage.ts';
import { beginOutage } from '../faults/outages.ts';
import {
  SIMULATED_KAFKA_LISTENER_SETTINGS,
  simulatedKafkaProxySettings,
} from '../workloads/kafka/simulated-kafka-client-factory.ts';
import type { SimulatedClusterFixture } from '../workloads/rig.ts';
import { TopicsWorkload } from '../workloads/topics.ts';
import { DEFAULT_WORKLOAD_TOPIC, bootSimulatedClient } from '../workloads/workload.ts';
import { Prng } from '../world/prng.ts';
import type { LogLine, SimulationWorld } from '../world/simulation-world.ts';
import { describeFault, drawFailoverScenarioPlan } from './failover-plan.ts';
import type {
  FaultKind,
  PlannedFailoverFault,
  FaultTrigger,
  FailoverScenarioPlan,
} from './failover-plan.ts';

/** How long a fault waits for its trigger. */
const TRIGGER_MS = 12_000;
/** The log lines that trigger a fault. Each function returns the leader that the line concerns. */
const TRIGGERS: Readonly<Record<FaultTrigger, ((line: LogLine) => unknown) | undefined>> = {
  time: undefined,
  // Both controller and leader log this event. Only the leader's line has the field `joined`.
  isrGrown: ({ event, fields }) =>
    event === 'in-sync set grown' && 'joined' in fields ? fields['node'] : undefined,
  elected: ({ event, fields }) =>
    event === 'leader elected' || event === 'leadership returned to the preferred replica'
      ? fields['to']
      : undefined,
  truncated: ({ event, fields }) =>
    event === 'truncated to follow the leader' ? fields['leader'] : undefined,
};

/** For one in this many acknowledgements, the run checks at once that the record is durable on disk. */
const DURABILITY_CHECK_EVERY = 64;
/** The default of min.insync.replicas. */
const MIN_IN_SYNC = 2;

export interface LeaderFailoverScenarioOptions extends SimulationRunOptions {
  /** Replaces the plan drawn from the seed. */
  readonly plan?: FailoverScenarioPlan;
  /** Clients of the Kafka protocol write and read beside those of the SDK. Default: false. */
  readonly speaksKafka?: boolean;
  /** Whether the Kafka clients see one broker instead of all (`kafka.proxy`). Default: false. */
  readonly hasProxies?: boolean;
  /** The cluster's secrets. Default: one that all brokers have. */
  readonly secrets?: readonly string[];
  /** Starts an extra workload once the topic exists. The function that it returns is called after the faults. */
  readonly companion?: (rig: SimulatedClusterFixture) => Promise<(() => Promise<void>) | void>;
}

export const leaderFailoverScenario: Scenario<LeaderFailoverScenarioOptions> = (
  seed,
  options = {},
) => {
  const plan = options.plan ?? drawFailoverScenarioPlan(new Prng(seed).split('plan'));
  const { profile, lanes, windowBytes, diskLatency, clockDrift } = plan;
  const network = { profile, lanes, windowBytes };
  return simulate(
    { seed, onLog: options.onLog, network, disk: { latency: diskLatency }, clockDrift },
    (world) => new FailoverRun(world, plan, options).run(),
  );
};

class FailoverRun {
  readonly #world: SimulationWorld;
  readonly #plan: FailoverScenarioPlan;
  readonly #options: LeaderFailoverScenarioOptions;
  readonly #cluster: InvariantCheckedCluster;
  #acks = 0;
  /** The failover in progress for each partition. The first acknowledgement in a later epoch ends it. */
  readonly #awaited: Map<number, { sinceMs: number; epoch: number }> = new Map();

  constructor(
    world: SimulationWorld,
    plan: FailoverScenarioPlan,
    options: LeaderFailoverScenarioOptions,
  ) {
    this.#world = world;
    this.#plan = plan;
    this.#options = options;
    const {
      secrets = [SIMULATED_CLUSTER_SECRET],
      speaksKafka = false,
      hasProxies = false,
    } = options;
    // Small logs live in a shared journal by default. Turn that off if faults must damage log
    // files.
    const isDamaged = plan.rounds.flat().some(({ kind }) => isDamagedRestart(kind));
    const settings = isDamaged ? { 'log.young.bytes.max': '0' } : {};
    this.#cluster = new InvariantCheckedCluster(world, {
      secrets: () => secrets,
      settings: (id) => ({
        ...settings,
        ...(speaksKafka &&
          (hasProxies ? simulatedKafkaProxySettings(id) : SIMULATED_KAFKA_LISTENER_SETTINGS)),
      }),
    });
  }

  async run(): Promise<void> {
    const world = this.#world;
    const cluster = this.#cluster;
    const { partitions, rounds, deliveryTimeoutMs } = this.#plan;
    cluster.bootAll();
    const client = await bootSimulatedClient(world, 'client', cluster.addresses);
    const { speaksKafka = false, hasProxies = false } = this.#options;
    const topics = new TopicsWorkload({
      world,
      client,
      prng: world.prng.split('workload'),
      mayBeDamaged: () => false,
      plan: { ...this.#plan, oldestMs: 0, follows: true },
      kafka: speaksKafka ? { producers: 2, follows: true, hasProxies } : undefined,
      onAck: (_, sent) => this.#onAck(sent),
    });
    // Some brokers may not have registered yet. Creating the topic waits until they have.
    await topics.create({ name: DEFAULT_WORKLOAD_TOPIC, partitions, config: {} });
    assertInSimulation(topics.live.length === 1, 'the topic was refused');
    await topics.start();
    const stopCompanion = await this.#options.companion?.({ world, cluster, client });
    for (const round of rounds) {
      await Promise.all(round.map((fault, index) => this.#inject(fault, index)));
      await cluster.untilFullyHealthy();
      this.#awaited.clear();
    }
    world.note('phase', 'scenario', 'stopping the producers');
    await world.within(
      'every send has an outcome',
      deliveryTimeoutMs + LIVENESS_TIMEOUT_MS,
      topics.stop(),
    );
    await stopCompanion?.();
    await cluster.untilFullyHealthy();
    const extents = [...(await topics.check()).values()].flat();
    failOnAnomalies(
      extents.flatMap(({ partition, end }) =>
        cluster.replicaDifferences(DEFAULT_WORKLOAD_TOPIC, partition, end),
      ),
    );
    await world.within('the client is closed', 10_000, client.close());
    await cluster.stopAll();
  }

  async #inject(fault: PlannedFailoverFault, index: number): Promise<void> {
    const world = this.#world;
    const { kind, trigger, afterMs, lastsMs } = fault;
    const prng = world.prng.split(`fault/${index}/${world.nowMs}`);
    if (trigger === 'time') await world.sleep(afterMs);
    const victim = await this.#waitForTrigger(trigger, prng);
    if (victim === undefined) return;
    if (trigger !== 'time') await world.sleep(afterMs);
    const victims = kind === 'powerCutAll' || isDamagedRestart(kind) ? this.#cluster.ids : [victim];
    world.note('fault', 'scenario', `${describeFault(fault)} at ${victims.join(',')}`);
    for (const [partition, { leader, leaderEpoch }] of this.#cluster
      .partitions(DEFAULT_WORKLOAD_TOPIC)
      .entries()) {
      if (victims.includes(leader))
        this.#awaited.set(partition, { sinceMs: world.nowMs, epoch: leaderEpoch });
    }
    const ends: (() => void)[] = [];
    for (const id of victims) ends.push(await this.#begin(kind, id, prng));
    if (isDamagedRestart(kind)) this.#damageReplicas(kind, prng);
    await world.sleep(lastsMs);
    world.note('undo', 'scenario', `${kind} at ${victims.join(',')}`);
    for (const end of ends) end();
  }

  /**
   * Waits for the fault's trigger. Returns the leader concerned, or undefined if the trigger never
   * came.
   */
  async #waitForTrigger(trigger: FaultTrigger, prng: Prng): Promise<number | undefined> {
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
    const victim = prng.pick(
      this.#cluster.partitions(DEFAULT_WORKLOAD_TOPIC).map((state) => state.leader),
    );
    return victim >= 0 ? victim : prng.pick(this.#cluster.ids);
  }

  /** Returns a function that ends the fault. */
  async #begin(kind: FaultKind, id: number, prng: Prng): Promise<() => void> {
    const cluster = this.#cluster;
    if (kind === 'oneWay') return beginOutage(cluster, id, prng.pick(['deaf', 'mute']));
    if (kind === 'powerCutAll') return beginOutage(cluster, id, 'powerCut');
    if (kind !== 'stoppedRestart' && kind !== 'damagedRestart')
      return beginOutage(cluster, id, kind);
    // In this fault all brokers but the last stop cleanly, which leaves only the last in the ISR.
    if (kind === 'stoppedRestart' && id !== cluster.ids.at(-1))
      return beginOutage(cluster, id, 'stop');
    const afterMs = prng.integer(0, 300);
    const end = await beginOutage(cluster, id, prng.pick(['kill', 'powerCut']));
    return () => void this.#world.sleep(afterMs).then(end);
  }

  /**
   * Damages replicas of most partitions while all brokers are down. After a simultaneous crash, it
   * may damage all electable replicas but one. After a rolling stop it damages only one, because
   * the shrinking ISR guarantees no more than `min.insync.replicas` complete copies.
   */
  #damageReplicas(kind: FaultKind, prng: Prng): void {
    for (const [partition, { isr, elr }] of this.#cluster
      .partitions(DEFAULT_WORKLOAD_TOPIC)
      .entries()) {
      const whole = [...isr, ...elr];
      const spared = prng.pick(whole);
      const others = whole.filter((id) => id !== spared);
      const one = [prng.pick(whole)];
      const isAtOnce = kind !== 'stoppedRestart' && prng.chance(0.5);
      const damaged = prng.chance(0.8) ? (isAtOnce ? others : one) : [];
      for (const id of damaged) {
        // Flip no bits after a clean stop: the restart skips log recovery, and would not notice.
        const injury: ReplicaDamage =
          kind === 'stoppedRestart' ? 'lostDirectory' : prng.pick(['bitFlip', 'lostDirectory']);
        this.#cluster.damage.markCorrupted(id);
        const done = damageReplica(
          this.#cluster.replica(id),
          partitionName(DEFAULT_WORKLOAD_TOPIC, partition),
          injury,
          prng,
        );
        if (done !== undefined) this.#world.note('injury', simulatedBrokerHost(id), done);
      }
    }
  }

  #onAck({ partition, leaderEpoch, offset }: SentRecord): void {
    if (this.#acks++ % DURABILITY_CHECK_EVERY === 0) this.#checkDurable(partition, offset);
    const awaited = this.#awaited.get(partition);
    if (awaited === undefined || leaderEpoch <= awaited.epoch) return;
    this.#awaited.delete(partition);
    this.#world.tally.failoverMs.push(this.#world.nowMs - awaited.sinceMs);
  }

  /** P6: an acknowledged record survives a power cut of any one broker. */
  #checkDurable(partition: number, offset: number): void {
    const name = partitionName(DEFAULT_WORKLOAD_TOPIC, partition);
    const ends = this.#cluster
      .replicas()
      .map(({ disk, dataDir }) => durableEndOffset(disk, dataDir, name));
    if (ends.filter((end) => end > offset).length >= MIN_IN_SYNC) return;
    this.#world.fail(
      new Error(
        `${name} offset ${offset} is acknowledged, but the durable log ends are ${ends.join(', ')} (P6)`,
      ),
    );
  }
}

const isDamagedRestart = (kind: FaultKind): boolean =>
  kind === 'damagedRestart' || kind === 'stoppedRestart';
