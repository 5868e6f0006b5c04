/**
 * The workload `archive`: an operator tiers the other workloads' topics, creates restore points,
 * and restores topics and clusters. At the end it deletes records, waits for the object store's
 * garbage collection, and reads all restored data again.
 */
import { defined } from '@relevo/base/assert';
import type { LiveTopic } from '@relevo/controller/image';
import { topicSettings } from '@relevo/controller/settings/topic-config';
import type { ArchiveChecker, ExpectedRestorePoint } from '../checkers/archive-checker.ts';
import { assertInSimulation, failOnAnomalies } from '../cluster/run.ts';
import {
  tryClusterCall,
  checkRestoredPartition,
  retryUntilClusterAnswers,
} from '../workloads/archive/check-restored.ts';
import { readTieredRecords } from '../workloads/archive/old-records.ts';
import {
  checkRestoredCluster,
  pickRestorePoint,
  restoreSimulatedCluster,
} from '../workloads/archive/restored-cluster.ts';
import type { RestoredCluster } from '../workloads/archive/restored-cluster.ts';
import { repeatUntilStopped } from '../workloads/rig.ts';
import type { SimulatedClusterFixture } from '../workloads/rig.ts';
import { drawFastBrokerSettings } from '../workloads/workload-context.ts';
import type { Prng } from '../world/prng.ts';
import { NO_OBJECT_STORE_FAULTS } from '../world/simulated-store.ts';
import { SWARM_ADMIN_TIMEOUT_OPTIONS } from './steps/operations.ts';
import type { SwarmContext } from './steps/step-context.ts';
import { simulatedRackOfNode } from './swarm-plan.ts';

const TOPIC_RESTORES_MAX = 2;
const GC_ROUNDS = 3;
/** Matches the topic names that workloads reuse for different topics during a run. */
const REUSED_NAMES = /^(undo-|again)/;
const STILL_NEEDED = /^(broker-|restored|client$)/;

interface TopicRestore {
  readonly point: ExpectedRestorePoint;
  readonly topic: string;
  readonly as: string;
}

export class ArchiveWorkload {
  readonly #swarm: SwarmContext;
  readonly #checker: ArchiveChecker;
  readonly #prng: Prng;
  readonly #topicRestores: TopicRestore[] = [];
  readonly #clusters: Promise<RestoredCluster>[] = [];
  readonly #stops: (() => Promise<void>)[];

  constructor(swarm: SwarmContext, checker: ArchiveChecker) {
    const { world, cluster, plan } = swarm;
    const prng = world.prng.split('archive');
    this.#swarm = swarm;
    this.#checker = checker;
    this.#prng = prng;
    const every = (meanMs: number, work: () => Promise<unknown>): (() => Promise<void>) =>
      repeatUntilStopped(async () => {
        await world.sleep(prng.between(0, 2 * meanMs));
        if (cluster.image.archive !== undefined) await work();
      });
    const restoreAtMs = world.nowMs + prng.between(0.5, 2) * plan.durationMs;
    this.#stops = [
      every(100, () => this.#tier()),
      every(200, () => this.#read()),
      every(700, () => tryClusterCall(world, this.#createPoint(swarm))),
      every(250, async () => {
        if (this.#clusters.length === 0 && world.nowMs > restoreAtMs) this.#restoreCluster();
        if (prng.chance(0.1)) await this.#restoreTopic();
      }),
    ];
  }

  /** Stops the workload and runs its final checks. `others` resolves when the other workloads have finished theirs. */
  async finish(others: Promise<unknown>): Promise<void> {
    const { world, cluster } = this.#swarm;
    const chance = this.#prng.pick([0, 0.02]);
    // The final checks read much tiered data, so let some object store reads fail during them.
    const endFailures = this.#checker.store.degrade(
      { ...NO_OBJECT_STORE_FAULTS, latencyMs: 1, failureChance: chance, garbleChance: chance },
      ({ host, operation, key }) =>
        operation === 'get' && key.includes('/ranges/') && cluster.hosts.includes(host),
    );
    await Promise.all([others.then(endFailures), this.#stop()]);
    // Kill the clients of the finished workloads, which would only slow the run down.
    for (const process of world.processes)
      if (!STILL_NEEDED.test(process.name)) await process.kill({ unsynced: 'keep' });
    await this.#checkAfterDeletions();
  }

  async #stop(): Promise<void> {
    await Promise.all(this.#stops.map((stop) => stop()));
    await retryUntilClusterAnswers(this.#swarm.world, 'a point is made', () =>
      this.#createPoint(this.#swarm),
    );
    if (this.#clusters.length === 0 || this.#prng.chance(0.1)) this.#restoreCluster();
  }

  async #checkAfterDeletions(): Promise<void> {
    const { world, cluster, client, topics } = this.#swarm;
    const restored = await Promise.all(this.#clusters);
    for (const { name: topic } of topics.live) {
      if (this.#prng.chance(0.5))
        await tryClusterCall(world, client.admin.deleteTopic(topic, { purge: true }));
      else await tryClusterCall(world, client.admin.deleteRecords({ topic, before: 'latest' }));
      if (cluster.image.topicsByName.has(topic) || this.#prng.chance(0.6)) continue;
      await retryUntilClusterAnswers(world, `${topic} is erased`, () =>
        client.admin.backups.eraseTopic(topic),
      );
      world.count('archive: topics erased');
    }
    await cluster.until(() => [
      ...(this.#checker.store.pending > 0 ? ['the store is busy'] : []),
      ...restored
        .flatMap((each) => this.#checker.leakedPins(each.cluster))
        .map((key) => `leaked-object: ${key} stays`),
    ]);
    // Stop creating restore points, so that the last one does not expire while it is verified.
    const set = { 'backup.interval.ms': 0 };
    await retryUntilClusterAnswers(world, 'regular points end', () =>
      client.admin.alterBrokerSettings({ set }).then(() => true),
    );
    const rigs = [this.#swarm, ...restored];
    await Promise.all(rigs.map((rig) => this.#checkCollection(rig)));
    for (const { point } of restored)
      if (!cluster.image.points.has(point.id))
        world.count('archive: clusters read after their point has expired');
    await Promise.all([
      ...restored.map(checkRestoredCluster),
      ...this.#topicRestores.map((each) => this.#checkTopic(each)),
    ]);
  }

  #topics(): LiveTopic[] {
    return [...this.#swarm.cluster.image.topicsById.values()].filter(
      ({ internal, config }) => !internal && config.get('cleanup.policy') !== 'compact',
    );
  }

  /** Turns on tiered storage for four fifths of the topics. The rest are only backed up. */
  async #tier(): Promise<void> {
    const { world, client } = this.#swarm;
    for (const { name: topic, config } of this.#topics()) {
      const prng = this.#prng.split(topic);
      if (config.has('remote.storage.enable') || prng.chance(0.2)) continue;
      const local = prng.chance(0.7)
        ? { 'local.retention.bytes': 0 }
        : { 'local.retention.ms': 100 };
      const set = { 'remote.storage.enable': true, 'segment.ms': 1_000, ...local };
      await tryClusterCall(
        world,
        client.admin.alterTopicConfig({ topic, set, ...SWARM_ADMIN_TIMEOUT_OPTIONS }),
      );
    }
  }

  async #read(): Promise<void> {
    const topics = this.#topics().filter(
      (topic) => !REUSED_NAMES.test(topic.name) && !mayLose(topic),
    );
    if (topics.length > 0)
      await readTieredRecords(this.#swarm, this.#prng.pick(topics), this.#prng);
  }

  async #createPoint({ world, client }: SimulatedClusterFixture): Promise<string> {
    const askedMs = world.nowMs;
    // Allow for distant nodes: creating a restore point takes about ten round trips between them.
    const timeoutMs = world.withDistanceAllowance(SWARM_ADMIN_TIMEOUT_OPTIONS.timeoutMs);
    const { id } = await client.admin.backups.create({ timeoutMs });
    const { completeUntilMs } = defined(this.#checker.points.get(id), 'a new point is listed');
    assertInSimulation(
      completeUntilMs >= askedMs,
      `B2: point ${id} was requested at ${askedMs} ms, but lacks what was committed at ${completeUntilMs} ms`,
    );
    return id;
  }

  async #restoreTopic(): Promise<void> {
    const { world, client } = this.#swarm;
    const point = pickRestorePoint(this.#swarm, this.#checker, this.#prng);
    const ofUsers = point?.partitions.filter(({ topic }) => !topic.startsWith('__')) ?? [];
    if (
      point === undefined ||
      ofUsers.length === 0 ||
      this.#topicRestores.length === TOPIC_RESTORES_MAX
    )
      return;
    const names = {
      topic: this.#prng.pick(ofUsers).topic,
      as: `copy-${this.#topicRestores.length}`,
    };
    const restore = { point, ...names };
    this.#topicRestores.push(restore);
    await tryClusterCall(
      world,
      client.admin.backups.restoreTopic(point.id, {
        ...names,
        ...SWARM_ADMIN_TIMEOUT_OPTIONS,
        wait: false,
      }),
    );
    const created = this.#swarm.cluster.image.topicsByName.get(names.as);
    if (created !== undefined && !mayLose(created)) await this.#checkTopic(restore);
  }

  async #checkTopic({ point, topic, as }: TopicRestore): Promise<void> {
    const { world, cluster } = this.#swarm;
    if (!cluster.image.topicsByName.has(as)) return;
    const partitions = point.partitions.filter((each) => each.topic === topic);
    await Promise.all(
      partitions.map((model) => checkRestoredPartition(this.#swarm, point, model, as)),
    );
    world.count('archive: restored topics checked');
  }

  #restoreCluster(): void {
    const { world, plan } = this.#swarm;
    const hasRacks = plan.rackDistanceMs !== undefined;
    const sizes = hasRacks ? [3, 4] : [1, 1, 2, 2, 3, 4];
    const brokers = this.#prng.pick(sizes.filter((count) => count !== plan.brokers));
    const settings = {
      ...drawFastBrokerSettings(world),
      ...plan.settings,
      // Do not let producer ids expire while producers are still retrying at the restored cluster.
      'producer.id.expiration.ms': '86400000',
      'balancer.mode': 'off',
      'backup.interval.ms': '0',
    };
    const options = {
      name: `restored${this.#clusters.length}`,
      brokers,
      voters: brokers < 3 ? [0] : [0, 1, 2],
      settings: (id: number) => ({
        ...settings,
        ...(hasRacks && { 'broker.rack': simulatedRackOfNode(id) }),
      }),
    };
    this.#clusters.push(restoreSimulatedCluster(this.#swarm, this.#checker, options));
  }

  /** Checks that garbage collection deletes all unreferenced objects, and leaves the last restore point intact. */
  async #checkCollection(rig: SimulatedClusterFixture): Promise<void> {
    const { world, cluster, client } = rig;
    await retryUntilClusterAnswers(world, 'a point is made', () => this.#createPoint(rig));
    const garbage = new Set(this.#checker.uncollectedObjects(cluster));
    const left = (): string[] =>
      this.#checker.uncollectedObjects(cluster).filter((key) => garbage.has(key));
    const round = (): number => cluster.image.archive?.round ?? 0;
    const lastRound = round() + GC_ROUNDS;
    await cluster.until(() =>
      round() > lastRound || (round() >= lastRound - 1 && left().length === 0)
        ? []
        : [`the garbage collection stays in round ${round()}`],
    );
    failOnAnomalies(left().map((key) => `leaked-object: nothing needs ${key}, but it stays`));
    const problems = await retryUntilClusterAnswers(world, 'a point is verified', async () => {
      const id = [...cluster.image.points.keys()].at(-1) ?? '';
      const checked = await client.admin.backups.verify(id);
      return cluster.image.points.has(id) ? checked.problems : undefined;
    });
    failOnAnomalies(problems.map((problem) => `B3: ${problem}`));
  }
}

const mayLose = ({ config }: LiveTopic): boolean =>
  topicSettings(config).uncleanLeaderElectionEnable;
