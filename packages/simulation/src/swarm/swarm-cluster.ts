/** The cluster of a randomized run. Like a process supervisor, it restarts nodes that exit. */
import { errorMessageOf } from '@relevo/base/errors';
import {
  METADATA_VERSION,
  KEPT_WORK_LEVEL,
  OLDEST_RUNNING_LEVEL,
  finalizedFeatureLevel,
} from '@relevo/controller/cluster/features';
import { StartError } from '@relevo/node/start-error';
import { ArchiveChecker } from '../checkers/archive-checker.ts';
import { RackChecker } from '../checkers/rack-checker.ts';
import { InvariantCheckedCluster } from '../cluster/checked-cluster.ts';
import { SIMULATED_CLUSTER_SECRET } from '../cluster/simulated-cluster.ts';
import { simulatedHttpServer } from '../workloads/http/simulated-door.ts';
import { MQTT_WORKLOAD_BROKER_SETTINGS } from '../workloads/mqtt/mqtt-workload.ts';
import { QUEUE_WORKLOAD_BROKER_SETTINGS } from '../workloads/queues/queue-workload.ts';
import { simulatedSecureListenerSettings } from '../workloads/security/secure-listeners.ts';
import { drawFastBrokerSettings } from '../workloads/workload-context.ts';
import { NO_OBJECT_STORE_FAULTS, SimulatedObjectStore } from '../world/simulated-store.ts';
import type { SimulationWorld } from '../world/simulation-world.ts';
import {
  LOWEST_MIN_INSYNC_RACKS,
  SIMULATED_RACK_NAMES,
  isDecommissionStep,
  isVoterChangeStep,
  simulatedRackOfNode,
} from './swarm-plan.ts';
import type { SwarmPlan } from './swarm-plan.ts';

const RESTART_MS = 300;
/** After this many failed starts on damaged files, the simulated operator gives the node an empty disk. */
const STARTS_MAX = 3;
const OLD_FEATURES = new Map([
  [METADATA_VERSION, { min: OLDEST_RUNNING_LEVEL, max: OLDEST_RUNNING_LEVEL }],
]);
/** Settings for a cluster that starts on recorded data directories, whose old records must not expire. */
export const RECORDED_SETTINGS: Readonly<Record<string, string>> = {
  'cluster.id': 'test-cluster',
  'log.retention.ms': '-1',
  'offsets.retention.minutes': String(2 ** 31 - 1),
};
/** Matches the partitions whose batches are copied for the final checks: all but those with these prefixes. */
const RECORDED = /^(?!topic-|lossy|prices|events|again|signed|quiet|copy-)/;

export class SwarmCluster extends InvariantCheckedCluster {
  /** Where clients connect first. */
  readonly bootstrap: readonly string[];
  /** The id of an extra broker, which stays off until an admin operation adds it to the cluster. */
  readonly spareBroker: number;
  /** A node that runs only after it was added as a voter. It exists if the plan changes the voters. */
  readonly spareVoter: number;
  /** The nodes that start as an older version. */
  readonly outdated: Set<number>;
  /** Brokers that are down for good, unless the cluster turns out to need them. */
  readonly dead: Set<number> = new Set();
  /** The ids of dead brokers whose return a partition is waiting for, according to the brokers' log messages. */
  readonly requested: Set<number> = new Set();
  /** The partitions whose reassignment call had an unknown outcome, so that it may have left a throttle behind. */
  readonly possiblyThrottled: Set<string> = new Set();
  /** By node: until when it may exit because its disk was full or returned errors. */
  readonly failingUntilMs: Map<number, number> = new Map();
  /** The checker of the object store, or undefined if the cluster has no store. */
  readonly archive: ArchiveChecker | undefined;
  readonly #plan: SwarmPlan;
  readonly #racks: RackChecker | undefined;
  readonly #settings: Readonly<Record<string, string>>;
  /** For each node, the number of running `keepDown` calls, which prevent its restart. */
  readonly #holds = new Map<number, number>();
  readonly #failedStarts = new Map<number, number>();

  constructor(world: SimulationWorld, plan: SwarmPlan, site?: string) {
    const ids = Array.from({ length: plan.nodes }, (_, id) => id);
    const hasRecorder = plan.workloads.some((name) =>
      ['transactions', 'queues', 'http', 'undo'].includes(name),
    );
    super(world, {
      ...(site !== undefined && { name: site }),
      brokers: plan.nodes + (plan.steps.some(({ kind }) => isVoterChangeStep(kind)) ? 2 : 1),
      voters: ids.slice(-plan.voters),
      store: plan.workloads.includes('archive') ? new SimulatedObjectStore(world) : undefined,
      secrets: () => [SIMULATED_CLUSTER_SECRET],
      addressChanges: plan.addresses,
      snapshotEntries: plan.snapshotEntries,
      startOptions: (id) => (this.outdated.has(id) ? { features: OLD_FEATURES } : {}),
      components: (_id, _ports, parts) =>
        plan.workloads.includes('http') ? [simulatedHttpServer(parts)] : [],
      isRecorded: (partition) => hasRecorder && RECORDED.test(partition),
      onEnded: (id, reason) =>
        void (reason instanceof StartError && reason.kind === 'decommissioned'
          ? this.#onRetired(id)
          : this.#onEnded(id, errorMessageOf(reason))),
    });
    this.#plan = plan;
    if (plan.isDistant === true) world.roundTripMs = 2 * (plan.rackDistanceMs ?? 0);
    this.#settings = {
      ...drawFastBrokerSettings(world),
      ...QUEUE_WORKLOAD_BROKER_SETTINGS,
      ...(plan.workloads.includes('mqtt') && MQTT_WORKLOAD_BROKER_SETTINGS),
      'balancer.mode': 'suggest',
      'deleted.topic.directory.retention.ms': '200',
      ...(plan.recording !== undefined && RECORDED_SETTINGS),
      ...plan.settings,
    };
    this.bootstrap = ids.slice(0, plan.brokers).map((id) => this.addressOf(id));
    this.spareBroker = plan.nodes;
    this.spareVoter = plan.nodes + 1;
    this.outdated = new Set(plan.steps.some(({ kind }) => kind === 'rollingUpgrade') ? ids : []);
    this.absent.add(this.spareBroker).add(this.spareVoter);
    if (plan.rackDistanceMs !== undefined) {
      world.readerRacks = SIMULATED_RACK_NAMES;
      this.#racks = new RackChecker(this, {
        minRacks: LOWEST_MIN_INSYNC_RACKS,
        rackOf: simulatedRackOfNode,
      });
      for (const from of this.ids)
        for (const to of this.ids.filter(
          (id) => simulatedRackOfNode(id) !== simulatedRackOfNode(from),
        ))
          world.network.setDistance(this.hostOf(from), this.hostOf(to), plan.rackDistanceMs);
    }
    if (this.store === undefined) return;
    this.store.faults = {
      ...NO_OBJECT_STORE_FAULTS,
      latencyMs: world.prng.split('latency').pick([1, 3, 10]),
    };
    this.archive = new ArchiveChecker(world, this.store);
    this.archive.watch(this);
  }

  /** Starts a node, unless it is running, is not part of the cluster, or is held down by a fault. */
  override boot(id: number): void {
    if (this.process(id).alive || this.absent.has(id) || (this.#holds.get(id) ?? 0) > 0) return;
    super.boot(id);
  }

  override healthProblems(options: { needsPreferredLeaders?: boolean } = {}): string[] {
    const racks = options.needsPreferredLeaders === true ? this.#racks : undefined;
    const misplaced = racks?.misplacedLeaders(this.#settings['leader.preferred.racks'] ?? '') ?? [];
    return [...super.healthProblems(options), ...misplaced];
  }

  /** Starts a broker that was `dead`. */
  revive(id: number): void {
    if (!this.dead.delete(id)) return;
    this.absent.delete(id);
    this.boot(id);
  }

  /** Prevents any restart of the node while `work` runs, and starts the node afterwards. */
  async keepDown(id: number, work: () => Promise<void>): Promise<void> {
    this.#holds.set(id, (this.#holds.get(id) ?? 0) + 1);
    await work();
    this.#holds.set(id, (this.#holds.get(id) ?? 0) - 1);
    this.boot(id);
  }

  /** Stops a node as SIGTERM does, and waits until it has exited or was killed. Call it inside `keepDown`. */
  async terminate(id: number): Promise<void> {
    const process = this.process(id);
    await this.until(() =>
      process.alive && (process.paused || !this.node(id)) ? [`node ${id} is paused`] : [],
    );
    if (process.alive) void this.stop(id);
    await this.until(() => (process.alive ? [`node ${id} does not stop`] : []));
  }

  /** Restarts each node that still runs the old version, so that it runs the new one. */
  async finishUpgrade(): Promise<void> {
    for (const id of this.outdated) {
      this.outdated.delete(id);
      await this.keepDown(id, () => this.terminate(id));
      await this.untilFullyHealthy();
    }
  }

  /** Waits until the cluster is healthy, and has the metadata version that all nodes support. */
  untilFeatures(): Promise<void> {
    const wanted = this.outdated.size > 0 ? OLDEST_RUNNING_LEVEL : KEPT_WORK_LEVEL;
    return this.until(() =>
      finalizedFeatureLevel(this.image.features, METADATA_VERSION) < wanted
        ? [`${METADATA_VERSION} is below ${wanted}`]
        : this.healthProblems(),
    );
  }

  protected override settingsOf(id: number): Readonly<Record<string, string>> {
    const isBroker = id < this.#plan.brokers || id === this.spareBroker;
    const isOnlyVoter = !isBroker && this.voters.includes(id);
    const { steps } = this.#plan;
    // The extra broker may get the controller role only when no node runs the old version any more.
    const mayJoin = this.outdated.size === 0;
    const isHeir =
      id === this.spareBroker && mayJoin && steps.some(({ kind }) => isDecommissionStep(kind));
    return {
      ...this.#settings,
      ...(this.#racks && { 'broker.rack': simulatedRackOfNode(id) }),
      ...(this.#plan.workloads.includes('security') && simulatedSecureListenerSettings(id)),
      ...(isOnlyVoter && { 'process.roles': 'controller' }),
      ...(isHeir && { 'process.roles': 'broker,controller' }),
    };
  }

  async #onRetired(id: number): Promise<void> {
    if (!this.image.retiredDirectories.some(({ brokerId }) => brokerId === id))
      throw new Error(`node-failed: node ${id} has left, but was not decommissioned`);
    this.world.count('broker decommissioned: live');
    this.absent.add(id);
    await this.process(id).kill({ unsynced: 'keep' });
  }

  async #onEnded(id: number, reason: string): Promise<void> {
    const isFailing = this.world.nowMs <= (this.failingUntilMs.get(id) ?? -1);
    if (!isFailing && !this.damage.has(id))
      throw new Error(`node-failed: node ${id} has failed, but its disk is intact: ${reason}`);
    this.world.note('ended', this.hostOf(id), reason);
    await this.keepDown(id, async () => {
      await this.process(id).kill({ unsynced: 'keep' });
      await this.world.sleep(RESTART_MS);
      const starts = (this.#failedStarts.get(id) ?? 0) + (isFailing ? 0 : 1);
      this.#failedStarts.set(id, starts);
      if (!reason.includes('older copy') && starts < STARTS_MAX) return;
      this.#failedStarts.delete(id);
      this.world.count(`operator wipes a disk: ${shortened(reason)}`);
      this.wipe(id);
    });
  }
}

/** Replaces the paths and numbers in a message with placeholders, so that it is the same in all runs. */
const shortened = (text: string): string =>
  text
    .replace(/[\w./-]*\/[\w./-]+/g, 'PATH')
    .replace(/\d+/g, 'N')
    .slice(0, 100);
