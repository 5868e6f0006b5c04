/**
 * Writes one record for each tick, on the broker that coordinates the schedules.
 *
 * A tick is a keyed send whose plan is stored in the schedule's own row. So the plan never expires,
 * ticks use none of the memory for clients' idempotency keys, and a deposed coordinator cannot begin
 * a tick. Two brokers that carry out one plan send the same producer id, so the log drops the repeat.
 *
 * A log forgets that producer id after a long outage, and another site never knew the plan. So
 * before a pending tick is sent again, its partition is searched for the record.
 */
import { utf8Encode } from '@relevo/base/bytes';
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import { NO_BROKER, partitionName, uuid } from '@relevo/base/ids';
import { meetsMinInSyncReplicasAndRacks } from '@relevo/base/in-sync';
import type { Counter, InjectableIoPorts } from '@relevo/base/ports';
import { Semaphore } from '@relevo/base/semaphore';
import type { ClusterImage, LiveTopic } from '@relevo/controller/image';
import { rackPolicyOf } from '@relevo/controller/topics/racks';
import { minInSyncOf } from '@relevo/controller/moves/moves';
import type {
  DueScheduleTick,
  ScheduleCoordinatorCallTypes,
  ScheduleTickNotice,
} from '@relevo/coordination/schedules/schedule-calls';
import { scheduleKeyOf } from '@relevo/coordination/schedules/stored-schedule';
import type {
  MissedScheduleTicks,
  PendingScheduleTick,
  ScheduleId,
} from '@relevo/coordination/schedules/stored-schedule';
import { SCHEDULE_AHEAD_OF_CLOCK_PROBLEM } from '@relevo/domain/schedules';
import { EARLIEST_TIMESTAMP, LATEST_TIMESTAMP } from '@relevo/groups/log-offset-lookup';
import type { LogOffsetLookup } from '@relevo/groups/log-offset-lookup';
import type { InternalTopicCoordinatorRouter } from '@relevo/node/coordinators/internal-topic-coordinator-router';
import type { MetadataFreshness } from '@relevo/node/lifecycle/metadata-freshness';
import { partitionForKey } from '@relevo/record/murmur2';
import { INTERNAL_CALLER } from '@relevo/services/core/access';
import { callerFromIdentity } from '@relevo/services/core/caller';
import type { IdempotentSends, SendPlanStore } from '@relevo/services/relay/idempotent-sends';
import type { ProduceConsumeProxy } from '@relevo/services/relay/produce-consume-proxy';
import { isScheduleTick, scheduleTickRecord } from './tick-record.ts';

/**
 * How many ticks are written at once, and so can share calls and fsyncs. One topic gets only an
 * eighth of the slots, so a slow one delays no other.
 */
const [WRITES_MAX, WRITES_PER_TOPIC_MAX] = [1024, 128];
/** The pause after a retriable error, and after a refusal that only a user can mend. */
const [RETRY_MS, REFUSED_RETRY_MS] = [500, 5_000];
const PROBLEM_LENGTH_MAX = 500;

export interface ScheduleTickWriterDeps extends Pick<
  InjectableIoPorts,
  'clock' | 'logger' | 'metrics'
> {
  readonly image: () => ClusterImage;
  readonly freshness: MetadataFreshness;
  readonly relay: ProduceConsumeProxy;
  readonly keyedSends: IdempotentSends;
  readonly offsets: LogOffsetLookup;
  readonly coordinator: InternalTopicCoordinatorRouter<
    ScheduleCoordinatorCallTypes,
    ScheduleTickNotice
  >;
}

export class ScheduleTickWriter {
  readonly #deps: ScheduleTickWriterDeps;
  readonly #written: Counter;
  readonly #missed: Counter;
  readonly #slots = new Semaphore(WRITES_MAX);
  /** For each topic that has ticks to write, by id: its slots, and the names of those schedules. */
  readonly #busy = new Map<string, { readonly slots: Semaphore; readonly names: Set<string> }>();

  constructor(deps: ScheduleTickWriterDeps) {
    this.#deps = deps;
    this.#written = deps.metrics.counter(
      'relevo_schedule_ticks_total',
      'Records that schedules have written',
    );
    this.#missed = deps.metrics.counter(
      'relevo_schedule_missed_ticks_total',
      'Ticks that schedules have dropped, because they were too late',
    );
  }

  /** Writes the schedule's due ticks in order, unless that is under way already. It never rejects. */
  async writeDue(id: ScheduleId): Promise<void> {
    const { topicId, name } = id;
    const busy = this.#busy.get(topicId) ?? {
      slots: new Semaphore(WRITES_PER_TOPIC_MAX),
      names: new Set(),
    };
    if (busy.names.has(name)) return;
    busy.names.add(name);
    this.#busy.set(topicId, busy);
    try {
      while (await busy.slots.run(() => this.#slots.run(() => this.#writeNext(id))))
        this.#written.add(1);
    } catch (error) {
      this.#report(id, error);
    }
    busy.names.delete(name);
    if (busy.names.size === 0) this.#busy.delete(topicId);
  }

  reportWait({ topicId, name }: ScheduleId, untilMs: number): void {
    const { logger, image, clock } = this.#deps;
    logger.warn('a schedule waits for the clock', {
      topic: image().topicsById.get(uuid(topicId))?.name,
      schedule: name,
      waitMs: Math.round(untilMs - clock.wallMs()),
      why: SCHEDULE_AHEAD_OF_CLOCK_PROBLEM,
    });
  }

  reportMissed(
    { topicId, name }: ScheduleId,
    { firstMs, count, isExact }: MissedScheduleTicks,
  ): void {
    const { logger, image } = this.#deps;
    this.#missed.add(count);
    logger.warn('a schedule has dropped missed ticks', {
      topic: image().topicsById.get(uuid(topicId))?.name,
      schedule: name,
      ticks: isExact ? count : `more than ${count}`,
      firstPlannedMs: firstMs,
      do: "if every tick must run, declare the schedule with catchUp: 'all'",
    });
  }

  /** Writes one tick. Returns false if none is due. */
  async #writeNext(id: ScheduleId): Promise<boolean> {
    const { image, freshness, coordinator } = this.#deps;
    const topicId = uuid(id.topicId);
    if (!image().storedTopics.has(topicId)) {
      await freshness.untilCurrent();
      if (!image().storedTopics.has(topicId)) await coordinator.callShard(0, 'drop', id);
    }
    const due = await coordinator.callShard(0, 'due', id);
    const topic = image().topicsById.get(topicId);
    if (due === undefined || topic === undefined) return false;
    await this.#write(topic, due);
    return true;
  }

  async #write(topic: LiveTopic, { schedule, plannedMs }: DueScheduleTick): Promise<void> {
    const { coordinator, keyedSends, offsets, clock, image } = this.#deps;
    const { topicId, name, pending } = schedule;
    const record = scheduleTickRecord(pending?.record ?? schedule.record, name, plannedMs);
    const partition =
      pending?.partition ??
      partitionForKey(record.key ?? utf8Encode(name), topic.partitions.length);
    const finish = (): Promise<void> =>
      coordinator.callShard(0, 'finish', { topicId, name, plannedMs });
    this.#checkInSync(topic, partition);
    const end = await offsets.find(topic.name, partition, LATEST_TIMESTAMP);
    if (pending && (await this.#isInLog(topic.name, name, pending, end))) return finish();
    // The send finds its topic by name, and a new topic may have taken that name meanwhile.
    if (image().topicsByName.get(topic.name)?.id !== topicId)
      throw new ApiError('UNKNOWN_TOPIC_ID', `topic "${topic.name}" was deleted`);

    let plan = pending?.plan;
    const store: SendPlanStore = {
      get: async () => plan ?? '',
      async swap({ value, expected }) {
        if (plan === undefined) {
          const tick = { ...pending, plannedMs, partition, fromOffset: end, plan: value };
          await coordinator.callShard(0, 'begin', { topicId, name, seen: schedule, tick });
        } else if (expected === plan) await finish();
        else return plan;
        return (plan = value);
      },
    };
    await keyedSends.send(callerFromIdentity(schedule.owner), {
      topic: topic.name,
      key: `${scheduleKeyOf(schedule)}/${plannedMs}`,
      // The timestamp is that of this attempt, or retention could delete a late tick at once.
      records: [{ ...record, timestampMs: clock.wallMs() }],
      details: { partition, headers: [] },
      source: [],
      store,
    });
  }

  /**
   * Throws if the partition cannot commit records now. A write would keep its slot until it times
   * out, and a search would miss an earlier attempt that waits above the high watermark.
   */
  #checkInSync({ name, partitions }: LiveTopic, number: number): void {
    const { relay, image } = this.#deps;
    const [partition, settings] = [partitions[number], relay.producer.settingsOf(name)];
    const isWritable =
      partition !== undefined &&
      partition.leader !== NO_BROKER &&
      meetsMinInSyncReplicasAndRacks(
        partition.isr,
        minInSyncOf(settings, partition),
        rackPolicyOf(image(), settings),
      );
    if (isWritable) return;
    const message = `${partitionName(name, number)} has too few in-sync replicas`;
    throw new ApiError('NOT_ENOUGH_REPLICAS', message);
  }

  async #isInLog(
    topic: string,
    name: string,
    tick: PendingScheduleTick,
    end: number,
  ): Promise<boolean> {
    const { relay, offsets } = this.#deps;
    const offset = Math.max(
      tick.fromOffset,
      await offsets.find(topic, tick.partition, EARLIEST_TIMESTAMP),
    );
    if (offset >= end) return false;
    const range = { topic, partitions: [tick.partition], from: { offset, leaderEpoch: -1 } };
    return new Promise((resolve, reject) => {
      const consumer = relay.consume(
        INTERNAL_CALLER,
        { ...range, upTo: 'committed', stopAtEnd: true },
        {
          records(records) {
            if (!records.some((record) => isScheduleTick(record, name, tick.plannedMs)))
              return true;
            consumer.stop();
            resolve(true);
            return false;
          },
          end: (error) => (error === undefined ? resolve(false) : reject(error)),
        },
      );
    });
  }

  #report(id: ScheduleId, error: unknown): void {
    const { coordinator, logger, image } = this.#deps;
    const problem = errorMessageOf(error).slice(0, PROBLEM_LENGTH_MAX);
    const waitMs = error instanceof ApiError && error.retriable ? RETRY_MS : REFUSED_RETRY_MS;
    const topic = image().topicsById.get(uuid(id.topicId))?.name;
    logger.warn('a schedule cannot write; will retry', { topic, schedule: id.name, why: problem });
    // If this call fails, the coordinator or its successor still repeats the notice of the due tick.
    coordinator.callShard(0, 'fail', { ...id, problem, waitMs }).catch(() => undefined);
  }
}
