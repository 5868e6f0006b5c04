/**
 * The steps and checks of the scenario `forks`.
 *
 * A copy of a cluster that has been silent ever since cannot be told from a restart. So the copy
 * destroys something on purpose only if the original runs, or has had the time to show itself.
 */
import { defined } from '@relevo/base/assert';
import { RelevoError } from '@relevo/client';
import { assertInSimulation } from '../../cluster/run.ts';
import { LIVENESS_TIMEOUT_MS, SimulatedCluster } from '../../cluster/simulated-cluster.ts';
import { runOutage } from '../../faults/outages.ts';
import { DAY_MS, WallClockFaults } from '../../faults/wall-clocks.ts';
import type { Prng } from '../../world/prng.ts';
import { SimulatedObjectStore, drawObjectStoreFaults } from '../../world/simulated-store.ts';
import type { SimulationWorld } from '../../world/simulation-world.ts';
import { History, NEEDED_TOPICS, TOPICS } from './history.ts';
import type { Point } from './history.ts';

const RETENTION_MS = 7 * DAY_MS;
const SETTINGS = {
  'archive.range.bytes': '1024',
  'log.retention.check.interval.ms': '300',
  // Slow heartbeats make a long run cheap.
  'controller.quorum.heartbeat.interval.ms': '400',
  'controller.quorum.election.timeout.ms': '1200',
  'broker.heartbeat.interval.ms': '500',
  'broker.session.timeout.ms': '2500',
};

export class ForkRun {
  readonly world: SimulationWorld;
  readonly prng: Prng;
  readonly clocks: WallClockFaults;
  readonly original: History;
  readonly #store: SimulatedObjectStore;
  readonly #settings: Readonly<Record<string, string>>;
  readonly #heartbeatMs: number;
  readonly #roundMs: number;
  #copy: History | undefined;
  /** Puts the copied disks in place, before the copy's first start. */
  #install: (() => void) | undefined;
  /** Since when the original has run without a break after the fork. */
  #upSinceMs = Infinity;
  #isShown = false;
  #wasSilent = false;
  #hasCopyDestroyed = false;

  constructor(world: SimulationWorld) {
    const prng = world.prng.split('forks');
    this.world = world;
    this.prng = prng;
    this.#store = new SimulatedObjectStore(world);
    this.#heartbeatMs = prng.pick([1000, 3000]);
    this.#roundMs = prng.pick([1000, 2000]);
    const brokers = prng.pick([1, 1, 3]);
    this.#settings = {
      ...SETTINGS,
      'default.replication.factor': `${brokers}`,
      'archive.heartbeat.interval.ms': `${this.#heartbeatMs}`,
      'archive.gc.interval.ms': `${this.#roundMs}`,
      'backup.interval.ms': `${prng.pick([0, 0, 1500, 60_000])}`,
    };
    const cluster = new SimulatedCluster(world, { ...this.#options, brokers });
    this.original = new History('original', cluster);
    const others = [
      'original',
      'copy',
      'rescue',
      'rescue-0',
      ...cluster.ids.map((id) => `copy-${id}`),
    ];
    this.clocks = new WallClockFaults(world, cluster.ids, others);
  }

  /** Whether the original has made a point since the fork, or has run for two of its heartbeats. */
  get isOriginalShown(): boolean {
    return (this.#isShown ||= this.world.nowMs - this.#upSinceMs >= 2 * this.#heartbeatMs);
  }

  async begin(): Promise<void> {
    const { original } = this;
    await original.start();
    for (const [topic, config] of Object.entries(TOPICS))
      await original.client.admin.createTopic({ topic, config, partitions: 1 });
    for (const topic of [...NEEDED_TOPICS, 'scratch'] as const) await original.write(topic, 6);
    await original.makePoint();
  }

  otherMachines(): SimulatedCluster {
    const { cluster } = this.original;
    const brokers = cluster.ids.length;
    // The members of a larger quorum find each other by the names on their disks.
    const keepsHostNames = brokers > 1 || this.prng.chance(0.7);
    this.world.count(`forks: the copy has ${keepsHostNames ? 'the same' : 'other'} host names`);
    const copyOf = { cluster, keepsHostNames };
    return new SimulatedCluster(this.world, { ...this.#options, name: 'copy', brokers, copyOf });
  }

  /** Copies the disks while the original works, often just as a request to the store takes effect. */
  async fork(machines: SimulatedCluster): Promise<History> {
    const { world, prng, original } = this;
    const { cluster } = original;
    const takeSnapshots = (): void => {
      if (this.#install !== undefined) return;
      world.note('fault', 'scenario', 'the disks are copied');
      const disks = cluster.ids.map((id) => cluster.process(id).disk.snapshot());
      this.#install = () => disks.forEach((disk, id) => machines.process(id).disk.restore(disk));
      this.#upSinceMs = world.nowMs;
    };
    let puts = prng.integer(1, 20);
    this.#store.listeners.add(
      ({ operation }) => operation === 'put' && --puts === 0 && takeSnapshots(),
    );
    void world.sleep(prng.between(0, 3000)).then(takeSnapshots);
    while (this.#install === undefined) await this.#act(original);
    for (let steps = prng.pick([0, 0, 1, 3, 6]); steps > 0; steps--) await this.#act(original);
    return (this.#copy = new History('copy', machines));
  }

  async switchTo(running: readonly History[]): Promise<void> {
    const { original } = this;
    const copy = defined(this.#copy, 'the copy');
    if (original.isUp && !running.includes(original)) {
      await this.#silenceOriginal();
      await original.stop();
    }
    if (running.includes(copy)) {
      this.#install?.();
      this.#install = () => undefined;
    } else await copy.stop();
    await Promise.all(running.map((one) => one.start()));
    this.#noteOriginalRuns();
  }

  /** The clusters work and meet faults. Then days pass, or else the time of three collections. */
  async live(
    running: readonly History[],
    days: number = this.prng.pick([0, 0, 3, 4, 9]),
  ): Promise<void> {
    const { world, prng, clocks } = this;
    for (let steps = prng.integer(1, 5); steps > 0; steps--) await this.#act(prng.pick(running));
    if (prng.chance(0.15)) await this.disturb(prng.pick(running));
    if (days === 0) await world.sleep(3 * this.#roundMs);
    else world.count('forks: days pass');
    // A gap of more than a day would pause expiry.
    for (let left = days; left > 0; left--) {
      clocks.skipTime(prng.between(0.9, 0.98) * DAY_MS);
      await world.sleep(600);
    }
  }

  /** Lets a node fail, often the controller, while requests to the store fail or take effect late. */
  async disturb(history: History): Promise<void> {
    const { prng } = this;
    const { cluster } = history;
    if (history === this.original) await this.#silenceOriginal();
    const end = this.#store.degrade(drawObjectStoreFaults(prng), ({ host }) =>
      cluster.hosts.includes(host),
    );
    await this.world.sleep(prng.between(0, this.#heartbeatMs));
    if (prng.chance(0.25)) {
      await history.stop();
      await history.start();
    } else {
      const controller = cluster.ids.find((id) => cluster.node(id)?.quorum()?.controllerId === id);
      const id = (prng.chance(0.7) ? controller : undefined) ?? prng.pick(cluster.ids);
      const kind = prng.pick(['kill', 'powerCut', 'pause', 'isolate'] as const);
      await runOutage(cluster, id, kind, prng.between(0, 4000));
    }
    end();
    await history.makePoint();
    this.#noteOriginalRuns();
  }

  async untilAlarm(history: History, isExpected: boolean): Promise<void> {
    const { world } = this;
    for (const endMs = world.nowMs + LIVENESS_TIMEOUT_MS; ; await world.sleep(500)) {
      const { dispute, problems } = await history.backups.status();
      if (problems.includes(dispute) === isExpected) return;
      assertInSimulation(
        world.nowMs < endMs,
        `B4: the ${history.name} reports ${isExpected ? 'no' : 'a'} dispute: ${problems.join('; ')}`,
      );
    }
  }

  /** Reads the original's topics past its caches, and restores them from an old and a new point. */
  async checkRecords(): Promise<void> {
    const { original, prng, clocks } = this;
    await original.stop();
    await original.start();
    for (const topic of NEEDED_TOPICS)
      await original.checkRecords(topic, original, original.counts[topic]);
    await original.makePoint();
    await original.checkTopicRestores(prng.pick(this.#unexpired(clocks.trueMs)));
  }

  /** An empty cluster verifies the original's points that had not expired at `atMs`, and restores one. */
  async checkPoints(atMs: number): Promise<void> {
    const { world, prng, original } = this;
    const points = this.#unexpired(atMs);
    if (points.length === 0) return;
    const cluster = new SimulatedCluster(world, { ...this.#options, name: 'rescue', brokers: 1 });
    const rescue = new History('rescue', cluster);
    await rescue.start();
    await rescue.checkClusterRestore(original, points, prng.pick(points));
    await rescue.stop();
    world.count('forks: points verified', points.length);
  }

  /** The operator ends the dispute, even if the other history still runs. */
  async keepFolder(keeper: History): Promise<void> {
    this.world.count(`forks: the ${keeper.name} keeps the folder`);
    await keeper.backups.keepFolder();
    await this.untilAlarm(keeper, false);
    await keeper.makePoint();
    // After a stop of days, expiry pauses. The keeper then still lists points that the other history
    // has collected in good time, and must keep whatever they might refer to.
    await keeper.client.admin.alterBrokerSettings({ set: { 'backup.restore.pause.ms': 0 } });
    await this.checkCollection(keeper);
  }

  /** Fails unless the cluster removes an object that nothing refers to, and can erase a topic. */
  async checkCollection({ client, backups }: History): Promise<void> {
    const { world } = this;
    const { objects } = this.#store;
    const { generation } = await backups.status();
    const garbage = `${generation}/metadata/garbage-0-${'0'.repeat(12)}`;
    objects.set(garbage, new Uint8Array(1));
    await world.until('B4: garbage is collected', () => !objects.has(garbage), LIVENESS_TIMEOUT_MS);
    await client.admin.deleteTopic('scratch', { purge: true });
    const { points } = await backups.eraseTopic('scratch');
    assertInSimulation(points.length > 0, 'B4: the erasure has found no point');
    world.count('forks: garbage collected');
  }

  get #options(): { store: SimulatedObjectStore; settings: () => Record<string, string> } {
    return { store: this.#store, settings: () => this.#settings };
  }

  /** Call it before the original stops or fails. */
  async #silenceOriginal(): Promise<void> {
    const { world } = this;
    const isSafe = (): boolean => this.isOriginalShown || !this.#hasCopyDestroyed;
    await world.until('the original has shown itself', isSafe, LIVENESS_TIMEOUT_MS);
    world.count(`forks: the original falls silent ${this.isOriginalShown ? 'later' : 'at once'}`);
    this.#upSinceMs = Infinity;
    this.#wasSilent = true;
  }

  #noteOriginalRuns(): void {
    if (this.original.isUp) this.#upSinceMs = Math.min(this.#upSinceMs, this.world.nowMs);
  }

  #unexpired(atMs: number): Point[] {
    return this.original.points.filter(({ timeMs }) => atMs - timeMs < RETENTION_MS - DAY_MS / 24);
  }

  async #act(history: History): Promise<void> {
    const { world, prng, original } = this;
    const mayDestroy = history !== original && (!this.#wasSilent || this.isOriginalShown);
    if (mayDestroy && prng.chance(0.5)) await this.#destroy(history);
    else if (prng.chance(0.25)) {
      const isAfterFork = this.#install !== undefined;
      await history.makePoint();
      this.#isShown ||= isAfterFork && history === original && !this.#wasSilent;
    } else await history.write(prng.pick(['events', 'events', 'users']), prng.integer(1, 6));
    await world.sleep(prng.pick([0, 200, 1000]));
  }

  /** What people do at a copy that they take for harmless. */
  async #destroy({ client: { admin } }: History): Promise<void> {
    const { world, prng } = this;
    const topic = prng.pick(NEEDED_TOPICS);
    const deeds = {
      'erases a topic': async () => {
        await admin.deleteTopic(topic, { purge: true });
        await admin.createTopic({ topic, config: TOPICS[topic], partitions: 1 });
        await admin.backups.eraseTopic(topic).catch((error: unknown) => {
          if (!(error instanceof RelevoError) || error.code !== 'ARCHIVE_UNAVAILABLE') throw error;
        });
      },
      'deletes records': () => admin.deleteRecords({ topic, before: 'latest' }),
      'shortens the retention of points': () =>
        admin.alterBrokerSettings({ set: { 'backup.retention.ms': 1000 } }),
    };
    const [what, run] = prng.pick(Object.entries(deeds));
    world.note('plan', 'copy', `${what}: ${topic}`);
    world.count(`forks: the copy ${what}`);
    this.#hasCopyDestroyed = true;
    await run();
  }
}
