/** A share partition, its coordinator, and the coordinator's log, which is always fully compacted. */
import { defined } from '@relevo/base/assert';
import { ApiError } from '@relevo/base/errors';
import type {
  CallId,
  CoordinatorRecord,
  CoordinatorTime,
  CoordinatorRequestOf,
} from '#compiled/shard';
import { fillKeyHashes } from '#compiled/shares/job-intake';
import type { RecordBatchJobs } from '#compiled/shares/job-intake';
import { NO_KEY_HASH } from '#compiled/shares/job-window';
import { offsetsInRange, singleOffsetRange } from '#compiled/shares/offset-ranges';
import type {
  ShareCoordinatorCalls,
  ShareStateWriterIdentity,
  WriteShareStateRequest,
} from '#compiled/shares/share-calls';
import { SharePartition } from '#compiled/shares/share-partition';
import type { ShareDeliveryRules } from '#compiled/shares/share-rules';
import { ShareCoordinatorShard } from '#compiled/shares/share-shard';
import { shownJobState } from '#compiled/shares/share-types';
import type { AcknowledgeAction } from '#compiled/shares/share-types';

const uuidOf = (number: number): string => `${String(number).padStart(21, 'A')}A`;

export const ID = { group: 'workers', topicId: uuidOf(0), partition: 0 };
export const RULES: ShareDeliveryRules = {
  lockDurationMs: 100,
  deliveryCountLimit: 5,
  locksMax: 10,
  backoffMs: 0,
  backoffMaxMs: 1_000,
  isOrderedByKey: false,
  hasDeadLetters: false,
};

export interface LoggedJob {
  readonly key?: number;
  readonly dueMs?: number;
}

export const plainJobs = (length: number): LoggedJob[] => Array.from({ length }, () => ({}));

export class ShareRig {
  readonly compacted = new Map<string, CoordinatorRecord>();
  readonly writes: WriteShareStateRequest[] = [];
  nowMs = 1;
  /** How far the wall clock is ahead. */
  aheadMs = 0;
  /** 0: the topic was deleted. */
  partitionCount = 1;
  resultRetentionMs = 1_000;
  /** False: the cluster is below `KEPT_WORK_LEVEL`. */
  keepsOutcomes = true;
  core: SharePartition;
  readonly #rules: ShareDeliveryRules;
  readonly #log: RecordBatchJobs;
  #shard = this.#newShard();
  #writer: ShareStateWriterIdentity = { ...ID, leaderEpoch: 0, stateEpoch: 0, writerId: '' };
  #sequence = 0;
  #ids = 0;

  constructor(jobs: readonly LoggedJob[], rules: Partial<ShareDeliveryRules> = {}) {
    this.#rules = { ...RULES, ...rules };
    this.#log = {
      nextOffset: jobs.length,
      offsets: [...jobs.keys()],
      dueMsAt: (index) => jobs[index]?.dueMs ?? 0,
      keyAt: (index) => jobs[index]?.key ?? NO_KEY_HASH,
    };
    this.core = this.failOver();
  }

  get now(): CoordinatorTime {
    return { monotonicMs: this.nowMs, wallMs: this.nowMs + this.aheadMs };
  }

  /** Replaces the coordinator and the leader. What was not stored is lost. */
  failOver(logEndOffset: number = this.#log.nextOffset): SharePartition {
    this.restartCoordinator();
    const writer = {
      ...ID,
      leaderEpoch: this.#writer.leaderEpoch + 1,
      writerId: uuidOf(++this.#ids),
    };
    const state = defined(this.call('open', { ...writer, startOffset: 0 }).state, 'the state');
    this.#writer = { ...writer, stateEpoch: state.stateEpoch };
    this.#sequence = 0;
    this.core = new SharePartition(this.#rules, () => undefined, { float: () => 0.5 });
    for (const page of this.call('pages', { ...this.#writer, fromPage: 0 }))
      this.core.jobs.delayed.load(page);
    this.core.restore(state, { logEndOffset, graceMs: 0 }, this.now);
    if (logEndOffset < this.#log.nextOffset) this.store();
    if (this.#rules.isOrderedByKey) fillKeyHashes(this.core.jobs, 0, this.#log);
    this.core.scan(this.#log, this.now);
    return this.core;
  }

  restartCoordinator(): void {
    this.#shard = this.#newShard();
    for (const record of this.compacted.values()) this.#shard.replay(record);
  }

  take(member: string, maxRecords = 100): number[] {
    if (this.core.needsMoreJobs) this.core.scan(this.#log, this.now);
    const grant = this.core.acquire(
      { member, maxRecords, isStrict: true, highWatermark: Infinity },
      this.now,
    );
    return grant ? this.core.deliver(grant, Infinity, this.now).flatMap(offsetsInRange) : [];
  }

  /** False: they were refused. */
  acknowledge(
    member: string,
    offsets: readonly number[],
    action: AcknowledgeAction = { type: 'accept' },
  ): boolean {
    const all = offsets.map((offset) => ({ ...singleOffsetRange(offset), ...action }));
    return this.core.acknowledge(member, all, this.now) === undefined;
  }

  store(): void {
    const { jobs } = this.core;
    for (let change = jobs.takeChange(); change; change = jobs.takeChange()) {
      const write = {
        ...this.#writer,
        ...change,
        sequence: ++this.#sequence,
        resultRetentionMs: this.resultRetentionMs,
      };
      this.writes.push(write);
      this.call('write', write);
    }
  }

  sweep(): void {
    do this.#append(this.#shard.tick(this.now).records);
    while (this.#shard.nextDeadlineMs() <= this.nowMs);
  }

  /** The states that the coordinator has for these finished jobs. */
  states(offsets: readonly number[]): string[] {
    return this.call('histories', { ...ID, offsets }).map((job) =>
      job.isCancelled ? 'cancelled' : shownJobState(job),
    );
  }

  /** The first 1,000 offsets in the list of failures, and its length. */
  failures(logStartOffset = 0): { offsets: number[]; total: number } {
    const logStarts = [{ ...ID, startOffset: logStartOffset }];
    const query = { ...ID, topicIds: [ID.topicId], skip: 0, limit: 1_000, logStarts };
    const { jobs, total } = this.call('failed', query);
    return { offsets: jobs.map(({ offset }) => offset), total };
  }

  call<Kind extends keyof ShareCoordinatorCalls>(
    kind: Kind,
    request: ShareCoordinatorCalls[Kind][0],
  ): ShareCoordinatorCalls[Kind][1] {
    const { records, replies } = this.#shard.handle(
      { kind, request } as CoordinatorRequestOf<ShareCoordinatorCalls>,
      0 as CallId,
      this.now,
    );
    this.#append(records);
    const { outcome } = defined(replies[0], 'the reply');
    if ('refusal' in outcome) throw new ApiError(outcome.refusal.code, outcome.refusal.code);
    return outcome.response;
  }

  #append(records: readonly CoordinatorRecord[]): void {
    for (const record of records) {
      this.#shard.replay(record);
      const key = record.key.join();
      this.compacted.delete(key);
      if (record.value !== null) this.compacted.set(key, record);
    }
  }

  #newShard(): ShareCoordinatorShard {
    const find = () =>
      this.partitionCount === 0
        ? undefined
        : { ...ID, name: 'jobs', partitionCount: this.partitionCount, racks: () => [] };
    const topics = {
      find,
      byId: find,
      findByStorageName: find,
      isHidden: () => false,
      names: () => ['jobs'],
    };
    return new ShareCoordinatorShard(
      { noteBytesMax: 64 * 1024 },
      { topics, newUuid: () => uuidOf(++this.#ids), keepsOutcomes: () => this.keepsOutcomes },
    );
  }
}
