/** The nodes of a plan, with their checkers, and a supervisor that restarts them. */
import { defined } from '@relevo/base/assert';
import { messageOf } from '@relevo/base/errors';
import { partitionName } from '@relevo/base/ids';
import { METADATA_VERSION, TRANSACTIONS_LEVEL, levelOf } from '@relevo/controller/features';
import { QUEUE_SETTINGS } from '../workloads/queues/queue-workload.ts';
import type { ReplicaOnDisk } from '../checkers/replica-checker.ts';
import { HostileLines, shortened } from '../checkers/log-lines.ts';
import { CLUSTER_SECRET, addressOf, hostOf } from '../cluster/simulated-cluster.ts';
import type { SimulatedCluster } from '../cluster/simulated-cluster.ts';
import { ObservedCluster } from '../cluster/checked-cluster.ts';
import type { World } from '../world/world.ts';
import { Monitor } from '../cluster/monitor.ts';
import { isVoterChange } from './swarm-plan.ts';
import type { SwarmPlan } from './swarm-plan.ts';

/** The bound of all liveness checks, in virtual time. */
export const WITHIN_MS = 60_000;
const LOOK_MS = 50;
const RESTART_MS = 300;
/** After this many failed starts on a damaged disk that works, an operator gives the node an empty one. */
const STARTS_MAX = 3;
const OLD_FEATURES = new Map([[METADATA_VERSION, { min: 0, max: TRANSACTIONS_LEVEL - 1 }]]);
/** Nothing of a recorded cluster may expire. */
const RECORDED_SETTINGS = {
  'cluster.id': 'test-cluster',
  'log.retention.ms': '-1',
  'offsets.retention.minutes': String(2 ** 31 - 1),
};
/** The topics of the other workloads are not recorded. */
const RECORDED = /^(?!topic-|prices|events|again|signed)/;

export class SwarmCluster {
  readonly observed: ObservedCluster;
  readonly cluster: SimulatedCluster;
  readonly monitor: Monitor;
  readonly lines: HostileLines;
  /** What `controller.quorum.voters` is, or is to become. */
  voters: readonly number[];
  /** Where clients connect first. */
  readonly addresses: readonly string[];
  /** A broker that runs only after it was added. */
  readonly spare: number;
  /** A node that runs only after it was added as a voter. It exists if the plan changes the voters. */
  readonly spareVoter: number;
  /** The nodes that start as an older version. */
  readonly outdated: Set<number>;
  /** By node: until when it may exit because its disk was full or returned errors. */
  readonly failingUntilMs: Map<number, number> = new Map();
  readonly #world: World;
  readonly #count: (what: string) => void;
  /** By node: how many steps keep it down. */
  readonly #holds = new Map<number, number>();
  readonly #failedStarts = new Map<number, number>();

  constructor(world: World, plan: SwarmPlan, count: (what: string) => void) {
    const ids = Array.from({ length: plan.nodes }, (_, id) => id);
    const hasRecorder = plan.workloads.some((name) => name === 'transactions' || name === 'queues');
    this.#world = world;
    this.#count = count;
    this.voters = ids.slice(-plan.voters);
    this.addresses = ids.slice(0, plan.brokers).map(addressOf);
    this.spare = plan.nodes;
    this.spareVoter = plan.nodes + 1;
    this.outdated = new Set(plan.steps.some(({ kind }) => kind === 'rollingUpgrade') ? ids : []);
    this.lines = new HostileLines((text) => world.fail(new Error(`L4: ${text}`)));
    this.observed = new ObservedCluster(world, {
      brokers: plan.nodes + (plan.steps.some(({ kind }) => isVoterChange(kind)) ? 2 : 1),
      secrets: () => [CLUSTER_SECRET],
      snapshotEntries: plan.snapshotEntries,
      settings: (id) => this.#settings(plan, id),
      startOptions: (id) => ({
        onImage: (image) => this.monitor.imageChanged(id, image),
        ...(this.outdated.has(id) && { features: OLD_FEATURES }),
      }),
      isRecorded: (partition) => hasRecorder && RECORDED.test(partition),
      onEnded: (id, reason) => void this.#onEnded(id, messageOf(reason)),
    });
    this.cluster = this.observed.cluster;
    this.observed.absent.add(this.spare).add(this.spareVoter);
    this.monitor = new Monitor(world, this.observed, plan.damagedMax ?? 1, count);
  }

  get members(): number[] {
    return this.cluster.ids.filter((id) => !this.observed.absent.has(id));
  }

  replica(id: number): ReplicaOnDisk {
    return defined(this.cluster.replicas()[id], 'each node has a disk');
  }

  /** Starts a member, unless it runs or a step keeps it down. */
  boot(id: number): void {
    if (this.cluster.process(id).alive || this.observed.absent.has(id)) return;
    if ((this.#holds.get(id) ?? 0) > 0) return;
    this.lines.booted(hostOf(id));
    this.monitor.booted(id);
    this.cluster.boot(id);
  }

  /** Nothing starts the node during `work`. Afterwards it is started. */
  async keepDown(id: number, work: () => Promise<void>): Promise<void> {
    this.#holds.set(id, (this.#holds.get(id) ?? 0) + 1);
    await work();
    this.#holds.set(id, (this.#holds.get(id) ?? 0) - 1);
    this.boot(id);
  }

  /** SIGTERM, inside `keepDown`. Another step may kill the node meanwhile. */
  async stop(id: number): Promise<void> {
    const process = this.cluster.process(id);
    await this.until(() =>
      process.alive && (process.paused || !this.cluster.node(id)) ? [`node ${id} is paused`] : [],
    );
    if (process.alive) void this.cluster.stop(id);
    await this.until(() => (process.alive ? [`node ${id} does not stop`] : []));
  }

  /** Gives a node that is down an empty disk. */
  wipe(id: number): void {
    this.replica(id).disk.wipe();
    this.monitor.damage.wiped(id);
  }

  /** Waits until nothing is `missing`. */
  async until(missing: () => readonly string[]): Promise<void> {
    const deadlineMs = this.#world.nowMs + WITHIN_MS;
    while (missing().length > 0) {
      if (this.#world.nowMs > deadlineMs)
        throw new Error(`liveness: after ${WITHIN_MS} ms, ${missing().join('; ')}`);
      await this.#world.sleep(LOOK_MS);
    }
  }

  /** Waits until all members serve, all replicas are in sync, the preferred ones lead, and all voters vote. */
  untilWhole(): Promise<void> {
    return this.until(() => [...this.#unready(), ...this.#degraded()]);
  }

  /** Waits until the cluster uses what all its nodes support. */
  untilFeatures(): Promise<void> {
    const wanted = TRANSACTIONS_LEVEL - (this.outdated.size > 0 ? 1 : 0);
    const { images } = this.monitor;
    return this.until(() =>
      levelOf(images.newest.features, METADATA_VERSION) < wanted
        ? [`${METADATA_VERSION} is below ${wanted}`]
        : [...this.#unready()],
    );
  }

  *#unready(): Generator<string> {
    for (const id of this.members) {
      const node = this.cluster.process(id).alive ? this.cluster.node(id) : undefined;
      const why = node === undefined ? 'it is not running' : node.unready();
      if (why !== undefined) yield `node ${id}: ${why}`;
      else if (!this.monitor.images.isCurrent(id)) yield `node ${id} has old metadata`;
      else if (this.voters.includes(id) && node?.quorum()?.voters.length !== this.voters.length)
        yield `node ${id} does not know all voters`;
      yield* node?.warnings().map((text) => `node ${id}: ${text}`) ?? [];
    }
  }

  *#degraded(): Generator<string> {
    for (const { name, partitions } of this.monitor.images.newest.topicsById.values()) {
      for (const [number, state] of partitions.entries()) {
        if (state.leader !== state.replicas[0] || state.isr.length < state.replicas.length)
          yield `${partitionName(name, number)} is ${JSON.stringify(state)}`;
      }
    }
  }

  #settings(plan: SwarmPlan, id: number): Record<string, string> {
    const isBroker = id < plan.brokers || id === this.spare;
    const roles = [
      ...(isBroker ? ['broker'] : []),
      ...(this.voters.includes(id) ? ['controller'] : []),
    ];
    return {
      ...QUEUE_SETTINGS,
      'deleted.topic.directory.retention.ms': '200',
      ...(plan.recording !== undefined && RECORDED_SETTINGS),
      ...plan.settings,
      // A node without a role does not run.
      'process.roles': roles.join() || 'broker',
      'controller.quorum.voters': this.voters.map((each) => `${each}@${addressOf(each)}`).join(),
    };
  }

  async #onEnded(id: number, reason: string): Promise<void> {
    const isFailing = this.#world.nowMs <= (this.failingUntilMs.get(id) ?? -1);
    if (!isFailing && !this.monitor.damage.has(id))
      throw new Error(`node-failed: node ${id} has failed, but its disk is intact: ${reason}`);
    this.#world.note('ended', hostOf(id), reason);
    await this.keepDown(id, async () => {
      await this.cluster.process(id).kill({ unsynced: 'keep' });
      await this.#world.sleep(RESTART_MS);
      const starts = (this.#failedStarts.get(id) ?? 0) + (isFailing ? 0 : 1);
      this.#failedStarts.set(id, starts);
      if (!reason.includes('older copy') && starts < STARTS_MAX) return;
      this.#failedStarts.delete(id);
      this.#count(`operator wipes a disk: ${shortened(reason)}`);
      this.wipe(id);
    });
  }
}
