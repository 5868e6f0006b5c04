/** Keeps making things that the cluster deletes or runs after a time, and has `ExpiryTimingInvariantChecker` judge them. Also checks their dates. */
import { defined } from '@relevo/base/assert';
import { partitionName } from '@relevo/base/ids';
import { RelevoError } from '@relevo/client';
import type { Producer } from '@relevo/client';
import {
  ExpiryTimingInvariantChecker,
  CLUSTER_TIME_ERROR_TOLERANCE_MS,
} from '../../checkers/expiry-timing-invariant-checker.ts';
import type {
  ExpectedExpiryKind,
  ExpiringItemPresence,
} from '../../checkers/expiry-timing-invariant-checker.ts';
import { LIVENESS_TIMEOUT_MS } from '../../cluster/simulated-cluster.ts';
import { repeatUntilStopped } from '../rig.ts';
import type { SimulatedClusterFixture } from '../rig.ts';
import { recordDeletionStatusOf, tombstoneRemovalStatusOf } from './stored-presence.ts';
import { ScheduleTickChecker } from './ticks.ts';

export const EXPIRING_DATA_LIFETIME_MS = 8_000;
/** The lowest `offsets.retention.minutes`. */
export const GROUP_OFFSETS_RETENTION_MS = 60_000;
const FAR_MS = 20 * 86_400_000;
const LOOK_MS = 250;
const ROUND_MS = 2_500;
/** A restore point that a fault delays is dated up to this long before it appears. */
const POINT_TAKES_MS = 30_000;

export const EXPIRY_WORKLOAD_BROKER_SETTINGS: Readonly<Record<string, string>> = {
  // A new controller deletes nothing in the store for two of these.
  'archive.heartbeat.interval.ms': '1000',
  'backup.interval.ms': '5000',
  'backup.retention.ms': `${EXPIRING_DATA_LIFETIME_MS}`,
  'deleted.topic.retention.ms': `${EXPIRING_DATA_LIFETIME_MS}`,
  'log.cleaner.backoff.ms': '1000',
  'log.cleaner.dedupe.buffer.size': '65536',
  'log.retention.check.interval.ms': '1000',
  'offsets.retention.check.interval.ms': '1000',
  'offsets.retention.minutes': '1',
  'offsets.topic.num.partitions': '2',
  'share.coordinator.state.topic.num.partitions': '1',
};

/** How to find out whether a new thing is still there, and the date that the cluster gave it. */
type Made = readonly [presence: () => ExpiringItemPresence, stampMs?: number | undefined];

export class DataExpiryWorkload {
  readonly lifetimes: ExpiryTimingInvariantChecker;
  readonly ticks: ScheduleTickChecker;
  readonly anomalies: string[] = [];
  /** False while the cluster cannot know the true time. Then it may give wrong dates, and run jobs early. */
  #knowsTime = true;
  /** Counts the beginnings and ends of outages, so it is odd during one. */
  #outageEdges = 0;
  #serial = 0;
  readonly #rig: SimulatedClusterFixture;
  readonly #nowMs: () => number;
  readonly #brokers: readonly number[];
  readonly #producer: Producer;
  /** The jobs that have run to their end. */
  readonly #done = new Set<string>();
  /** The groups whose offsets were there at the latest look. */
  readonly #groups = new Set<string>();
  /** Each adds a thing that was made without the true time. */
  readonly #postponed: (() => void)[] = [];
  readonly #stops: (() => Promise<void>)[] = [];

  /** `nowMs` gives the true time. */
  constructor(rig: SimulatedClusterFixture, brokers: readonly number[], nowMs: () => number) {
    this.#rig = rig;
    this.#brokers = brokers;
    this.#nowMs = nowMs;
    this.#producer = rig.client.producer({ lingerMs: 0, compression: 'none' });
    this.lifetimes = new ExpiryTimingInvariantChecker({
      nowMs,
      count: (what) => rig.world.count(what),
    });
    this.ticks = new ScheduleTickChecker(rig, this.lifetimes, (text) => this.report(text));
  }

  /** Creates the topics, and starts the worker and the checks. `order` is that of the replicas of jobs and tombstones. */
  async start(order: readonly number[]): Promise<void> {
    const { world, client } = this.#rig;
    const factor = Math.min(3, order.length);
    const ledBy = (at: number): number[] => [...order, ...order].slice(at, at + factor);
    const aging = { 'retention.ms': EXPIRING_DATA_LIFETIME_MS, 'segment.ms': 1_000 };
    const compacted = {
      'cleanup.policy': 'compact',
      'delete.retention.ms': EXPIRING_DATA_LIFETIME_MS,
      'max.compaction.lag.ms': 1_000,
    };
    for (const [topic, at, config] of [
      ['sent', 1, aging],
      ['appended', 0, { ...aging, 'message.timestamp.type': 'LogAppendTime' }],
      ['prices', 0, compacted],
      ['jobs', 0, { 'retention.ms': -1 }],
      ['ticks', 1, { 'retention.ms': -1 }],
    ] as const)
      await client.admin.createTopic({ topic, assignment: [ledBy(at)], config });
    this.#work();
    this.#checkPointDates();
    await this.ticks.start();
    const check = (): Promise<void> => {
      for (const text of this.lifetimes.check()) this.report(text);
      return world.sleep(LOOK_MS);
    };
    const lookAtGroups = (): Promise<void> => this.#checkGroups().then(() => world.sleep(4_000));
    this.#stops.push(repeatUntilStopped(check), repeatUntilStopped(lookAtGroups));
    await this.#delayJob(FAR_MS);
  }

  async stop(): Promise<void> {
    const stopped = Promise.all([this.ticks.stop(), ...this.#stops.map((stop) => stop())]);
    await this.#rig.world.within('the workload has stopped', LIVENESS_TIMEOUT_MS, stopped);
  }

  report(anomaly: string): void {
    this.#rig.world.note('anomaly', 'scenario', anomaly);
    this.anomalies.push(anomaly);
  }

  /** Makes one thing of each kind. */
  async createOneOfEach(): Promise<void> {
    await Promise.all([
      this.#sendRecord('sent'),
      this.#sendRecord('appended'),
      this.#deleteKey(),
      this.createRestorePoint(),
      this.#deleteTopic(),
      this.#createIdleGroup(),
      this.#delayJob(EXPIRING_DATA_LIFETIME_MS),
      this.failJob(),
    ]);
  }

  /** Goes on making things while `during` runs. */
  async keepCreatingDuring(during: () => Promise<void>): Promise<void> {
    const { world } = this.#rig;
    const stop = repeatUntilStopped(async () => {
      await Promise.all([this.createOneOfEach(), world.sleep(ROUND_MS)]);
    });
    await during();
    await world.within('all things are made', 2 * LIVENESS_TIMEOUT_MS, stop());
  }

  /** Runs an outage. Calls that overlap with it may fail, and things may be late. */
  async duringOutage(outage: () => Promise<void>): Promise<void> {
    this.#outageEdges++;
    await this.lifetimes.exemptDuring(outage);
    this.#outageEdges++;
  }

  /** Runs `during`, in which no majority has the right time. What is made in it gets its full lifetime afterwards. */
  async withoutTrueTime(during: () => Promise<void>): Promise<void> {
    this.#knowsTime = false;
    this.ticks.stopCheckingTimes();
    this.lifetimes.forgetRunning();
    await this.lifetimes.exemptDuring(during);
    this.#knowsTime = true;
    // The cluster notices only afterwards that it has dated these things in the future.
    for (const add of this.#postponed.splice(0)) add();
  }

  createRestorePoint(): Promise<void> {
    const { cluster, client } = this.#rig;
    return this.#createExpiringItem('restore point', EXPIRING_DATA_LIFETIME_MS, async () => {
      const { id, timeMs } = await client.admin.backups.create();
      return [() => presenceOf(cluster.image.points.has(id)), timeMs];
    });
  }

  /** Sends a job that fails once, so that the worker adds a back-off. */
  failJob(): Promise<void> {
    return this.#attempt('a job', async () => {
      await this.#producer.send({ topic: 'jobs', value: `failing-${this.#serial++}` });
    });
  }

  #sendRecord(topic: string): Promise<void> {
    return this.#createExpiringItem('record', EXPIRING_DATA_LIFETIME_MS, async (value) => {
      const { offset, timestamp } = await this.#producer.send({ topic, value });
      return [
        () => recordDeletionStatusOf(this.#rig.cluster, partitionName(topic, 0), offset),
        timestamp,
      ];
    });
  }

  #deleteKey(): Promise<void> {
    return this.#createExpiringItem('tombstone', EXPIRING_DATA_LIFETIME_MS, async (key) => {
      const topic = 'prices';
      await this.#producer.send({ topic, key, value: 'secret' });
      const { offset } = await this.#producer.send({ topic, key, value: null });
      await this.#producer.send({ topic, key: 'last', value: 'stays' });
      return [() => tombstoneRemovalStatusOf(this.#rig.cluster, partitionName(topic, 0), offset)];
    });
  }

  #deleteTopic(): Promise<void> {
    const { cluster, client } = this.#rig;
    return this.#createExpiringItem('deleted topic', EXPIRING_DATA_LIFETIME_MS, async (topic) => {
      const replicationFactor = Math.min(2, this.#brokers.length);
      await client.admin.createTopic({ topic, partitions: 1, replicationFactor });
      const { id } = defined(cluster.image.topicsByName.get(topic), 'the topic was created');
      await client.admin.deleteTopic(topic);
      const stampMs = cluster.image.hiddenTopics.get(id)?.deletion.deletedMs;
      return [() => presenceOf(cluster.image.hiddenTopics.has(id)), stampMs];
    });
  }

  #createIdleGroup(): Promise<void> {
    return this.#createExpiringItem('idle group', GROUP_OFFSETS_RETENTION_MS, async (group) => {
      const to = { offsets: [{ topic: 'jobs', partition: 0, offset: 0 }] };
      await this.#rig.client.admin.resetGroupOffsets({ group, to, temporary: true, execute: true });
      this.#groups.add(group);
      return [() => presenceOf(this.#groups.has(group))];
    });
  }

  #delayJob(delayMs: number): Promise<void> {
    return this.#createExpiringItem('delayed job', delayMs, async (value) => {
      await this.#producer.send({ topic: 'jobs', value, deliverAt: this.#nowMs() + delayMs });
      return [() => presenceOf(!this.#done.has(value))];
    });
  }

  #work(): void {
    const { world, client } = this.#rig;
    const queue = client.queue({ group: 'workers', topics: ['jobs'], concurrency: 10 });
    const failed = new Set<string>();
    const work = async (): Promise<void> => {
      for await (const job of queue) {
        const value = String(job.value);
        if (value.startsWith('failing') && !failed.has(value)) {
          failed.add(value);
          void this.#createExpiringItem('back-off', EXPIRING_DATA_LIFETIME_MS, async () => {
            await job.release({ delayMs: EXPIRING_DATA_LIFETIME_MS });
            return [() => presenceOf(!this.#done.has(value))];
          });
        } else {
          this.#done.add(value);
          void this.#attempt('an accept', () => job.accept());
        }
      }
    };
    work().catch((error: unknown) => world.fail(error));
    this.#stops.push(() => queue.close({ timeoutMs: 0 }));
  }

  async #checkGroups(): Promise<void> {
    const known = [...this.#groups];
    await this.#attempt('the list of groups', async () => {
      const { groups, missingBrokers } = await this.#rig.client.admin.listGroups();
      // The list also lacks the groups of a coordinator that is moving, so each missing one is asked for.
      if (missingBrokers.length > 0) return;
      for (const name of known.filter((each) => !groups.some(({ group }) => group === each)))
        if (!(await this.#hasOffsets(name))) this.#groups.delete(name);
    });
  }

  async #hasOffsets(group: string): Promise<boolean> {
    try {
      return (await this.#rig.client.admin.describeGroup(group)).partitions.length > 0;
    } catch (error) {
      if (error instanceof RelevoError && error.code === 'GROUP_ID_NOT_FOUND') return false;
      throw error;
    }
  }

  /** Checks the dates of the restore points that the cluster makes by itself. */
  #checkPointDates(): void {
    const { world, cluster } = this.#rig;
    const seen = new Set(cluster.image.points.keys());
    // A point that is under way when all machines fall asleep has the date before the sleep.
    let originMs = this.#nowMs() - world.nowMs;
    cluster.monitor.imageListeners.add((_, { points }) => {
      for (const { id, timeMs } of points.values()) {
        if (seen.has(id)) continue;
        this.#checkDate('restore point', id, timeMs, originMs + world.nowMs - POINT_TAKES_MS);
        originMs = this.#nowMs() - world.nowMs;
        seen.add(id);
      }
    });
  }

  #checkDate(kind: ExpectedExpiryKind, name: string, stampMs: number, sinceMs: number): void {
    const offMs = stampMs - Math.min(Math.max(stampMs, sinceMs), this.#nowMs());
    if (this.#knowsTime && Math.abs(offMs) > CLUSTER_TIME_ERROR_TOLERANCE_MS)
      this.report(`misdated ${kind}: the date of ${name} is off by ${Math.round(offMs)} ms`);
  }

  #createExpiringItem(
    kind: ExpectedExpiryKind,
    lifetimeMs: number,
    make: (name: string) => Promise<Made>,
  ): Promise<void> {
    const name = `${kind.replace(' ', '-')}-${this.#serial++}`;
    const beganMs = this.#nowMs();
    return this.#attempt(name, async () => {
      const [presence, stampMs] = await make(name);
      this.#rig.world.tally.acknowledged++;
      if (stampMs !== undefined) this.#checkDate(kind, name, stampMs, beganMs);
      const earliestMs = beganMs + lifetimeMs;
      const add = (): void => {
        const latestMs = this.#nowMs() + lifetimeMs;
        this.lifetimes.add({ kind, name, earliestMs, latestMs, presence });
      };
      if (this.#knowsTime) add();
      else this.#postponed.push(add);
    });
  }

  /** Runs a call, which may fail only if it overlaps with an outage. */
  async #attempt(what: string, call: () => Promise<void>): Promise<void> {
    const edges = this.#outageEdges;
    try {
      await call();
    } catch (error) {
      if (!(error instanceof RelevoError)) return this.#rig.world.fail(error);
      this.#rig.world.tally.failed++;
      if (edges % 2 === 0 && edges === this.#outageEdges)
        this.report(`refused: ${what}: ${error.message}`);
    }
  }
}

const presenceOf = (isThere: boolean): ExpiringItemPresence => (isThere ? 'kept' : 'gone');
