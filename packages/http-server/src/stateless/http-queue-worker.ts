/**
 * Lets HTTP clients consume from share groups (queues) without a lasting connection. The broker
 * joins the group as one member for all of them, but record locks belong to the individual request.
 * Partition leaders keep those locks, so a client can acknowledge its records through any broker.
 */
import { ApiError } from '@relevo/base/errors';
import { uuidFromBytes } from '@relevo/base/ids';
import type { Uuid } from '@relevo/base/ids';
import { RPC_MESSAGE_BYTES_MAX } from '@relevo/base/limits';
import type { TimerHandle } from '@relevo/base/ports';
import { sleep } from '@relevo/base/sleep';
import type { JobAction } from '@relevo/client-core/work/leader-messages';
import type { InterBrokerCall, InterBrokerCalls } from '@relevo/node/peers/inter-broker-calls';
import type {
  ShareAcquireOutcome,
  ShareAcquireRequest,
  WithCaller,
  ShareMember,
} from '@relevo/node/peers/calls/queues';
import type { GroupTopicRef } from '@relevo/node/peers/calls/stateless';
import { AWAIT_METADATA_CALL } from '@relevo/node/peers/calls/stateless';
import { decodeJobs } from '@relevo/queues/services/acquired-jobs';
import { acquireWithinMemoryBudget } from '@relevo/queues/services/budgeted-acquire';
import { toShareAcknowledgement } from '@relevo/queues/services/leader-side-queue-worker-stream';
import { checkQueueCanReadPartition } from '@relevo/queues/services/queue-checks';
import { QueueMember } from '@relevo/queues/services/queue-member';
import { authorizeWorker, validateJobAction } from '@relevo/queues/services/queue-stream';
import type { QueueWorkerServiceDeps } from '@relevo/queues/services/queue-stream';
import { releaseUndeliveredShareRecords } from '@relevo/queues/services/share-source';
import type { ShareRecordSource } from '@relevo/queues/services/share-source';
import type { ClusterAdminService } from '@relevo/services/core/admin';
import type { Caller } from '@relevo/services/core/caller';
import type { PartitionAddress, Refusal } from '@relevo/services/core/topic-metadata-service';
import { HttpClientLeaseRevoker } from './http-client-lease-revoker.ts';
import type { HttpClientLease } from './http-client-lease-revoker.ts';
import { RECORD_PAGE_BYTES } from './record-pager.ts';
import type { RecordPageRequest } from './record-pager.ts';
import type { SchemaDecodedRecord, SchemaRecordCodec } from './record-codec.ts';

/** A broker leaves a queue's share group this long after the last request for its jobs. */
const IDLE_MS = 5_000;
/**
 * Limit for a single wait for jobs. A longer wait is split, so that it notices new leaders and
 * partitions.
 */
const WAIT_MS = 2_000;
const RETRY_MS = 50;
const ACCEPT: JobAction = { case: 'accept', value: { result: undefined } };

export type JobTakeRequest = GroupTopicRef &
  Pick<RecordPageRequest, 'limit' | 'waitMs' | 'signal' | 'reservation' | 'decode'>;

export interface JobLock extends PartitionAddress {
  readonly member: string;
  readonly offset: number;
}

export interface TakenJob {
  readonly record: SchemaDecodedRecord;
  readonly lock: JobLock;
  readonly attempt: number;
  readonly lockMs: number;
}

export interface HttpQueueWorkerDeps extends QueueWorkerServiceDeps {
  readonly admin: Pick<ClusterAdminService, 'untilImage'>;
  readonly recordCodec: SchemaRecordCodec;
  readonly brokerCalls: InterBrokerCalls;
  readonly sharesOfLeaders: ShareRecordSource;
}

interface Membership {
  readonly group: string;
  readonly member: QueueMember;
  readonly joined: Promise<void>;
  timer?: TimerHandle;
}

export class HttpQueueWorker {
  readonly #deps: HttpQueueWorkerDeps;
  readonly #open: HttpClientLeaseRevoker<HttpClientLease & ShareMember>;
  readonly #untilMetadata: InterBrokerCall<number, void>;
  /** This broker's memberships in share groups, by topic and queue. */
  readonly #memberships = new Map<string, Membership>();

  constructor(deps: HttpQueueWorkerDeps) {
    this.#deps = deps;
    this.#open = new HttpClientLeaseRevoker(deps, (holder) =>
      deps.sharesOfLeaders.releaseAll(holder),
    );
    this.#untilMetadata = deps.brokerCalls.define(AWAIT_METADATA_CALL, (wanted) =>
      deps.admin.untilImage(({ index }) => index >= wanted),
    );
  }

  async take(caller: Caller, request: JobTakeRequest): Promise<readonly TakenJob[]> {
    const { clock, timers, image, sharesOfLeaders } = this.#deps;
    const { group, topic, limit: maxRecords, signal } = request;
    const endMs = clock.monotonicMs() + request.waitMs;
    const holder = { caller, group, member: this.#newName(caller) };
    while (!signal.aborted) {
      await this.#join(caller, request);
      const topicId = checkQueueCanReadPartition(this.#deps, caller, topic);
      const partitions = [
        image()
          .topicsById.get(topicId)
          ?.partitions.map((_, partition) => ({ topicId, partition })) ?? [],
      ];
      const maxWaitMs = Math.min(WAIT_MS, Math.max(0, endMs - clock.monotonicMs()));
      const outcome = await this.#acquire(
        {
          ...holder,
          partitions,
          maxRecords,
          maxBytes: RECORD_PAGE_BYTES,
          isStrict: true,
          maxWaitMs,
        },
        request,
      );
      if (signal.aborted) {
        releaseUndeliveredShareRecords(sharesOfLeaders, holder, outcome.partitions);
        break;
      }
      const jobs = await this.#decode(holder, outcome);
      if (jobs.length > 0) {
        this.#trackPendingDelivery(holder, topic);
        return request.decode ? this.#withJson(holder, jobs, request) : jobs;
      }
      const refusal = outcome.partitions.find((part) => part.kind === 'refused');
      const error = refusal && new ApiError(refusal.code, refusal.message);
      const leftMs = endMs - clock.monotonicMs();
      // Keep retrying a retriable error for up to `WAIT_MS` past the long-poll deadline, so that a
      // leader failover does not fail a request that asked for no wait.
      if (error !== undefined && (!error.retriable || leftMs < -WAIT_MS)) throw error;
      if (error !== undefined) await sleep(timers, RETRY_MS);
      else if (leftMs <= 0) break;
    }
    return [];
  }

  /**
   * Acknowledges one job, or all up to `lastOffset`, and resolves when that is replicated. After
   * REQUEST_TIMED_OUT the outcome is unknown.
   */
  async acknowledge(
    caller: Caller,
    group: string,
    { member, offset, ...at }: JobLock,
    given: JobAction,
    lastOffset: number = offset,
  ): Promise<void> {
    const { access, image, topics, sharesOfLeaders } = this.#deps;
    access.check(caller, 'takeJobs', 'group', group);
    const action = topics.refusal(caller, 'takeJobs', at) ?? validateJobAction(given);
    const refusal = await new Promise<Refusal | undefined>((done) => {
      if ('code' in action) return done(action);
      const acknowledgements = [
        { firstOffset: offset, lastOffset, ...toShareAcknowledgement(action) },
      ];
      return sharesOfLeaders.acknowledge({ caller, group, member, at, acknowledgements }, done);
    });
    if (refusal !== undefined) throw new ApiError(refusal.code, refusal.message);
    const topic = image().topicsById.get(at.topicId as Uuid)?.name;
    if (given.case === 'renew' && topic !== undefined)
      this.#trackPendingDelivery({ caller, group, member }, topic);
  }

  /** Accepts jobs, and returns the error of each that is refused. Neighbours share a call to their leader. */
  async acceptAll(
    caller: Caller,
    group: string,
    locks: readonly JobLock[],
  ): Promise<(ApiError | undefined)[]> {
    this.#deps.access.check(caller, 'takeJobs', 'group', group);
    const errors = new Map<JobLock, ApiError>();
    const accept = (first: JobLock, run: readonly JobLock[]): Promise<unknown> =>
      this.acknowledge(caller, group, first, ACCEPT, run.at(-1)?.offset).catch(
        async (error: unknown) => {
          if (!(error instanceof ApiError)) throw error;
          // A leader refuses a run as a whole, also if only one of its locks is lost.
          if (error.code === 'INVALID_RECORD_STATE' && run.length > 1)
            await Promise.all(run.map((lock) => accept(lock, [lock])));
          else for (const lock of run) errors.set(lock, error);
        },
      );
    await Promise.all(runsOf(locks).map((run) => accept(run[0], run)));
    return locks.map((lock) => errors.get(lock));
  }

  /** Returns the warnings about a queue's settings, given the topics that clients of this broker take jobs from. */
  warnings(group: string): string[] {
    let topicCount = 0;
    for (const one of this.#memberships.values()) if (one.group === group) topicCount++;
    return this.#deps.queueSettings.warnings(group, topicCount);
  }

  stop(): void {
    for (const key of this.#memberships.keys()) this.#leave(key);
  }

  #trackPendingDelivery(holder: ShareMember & { readonly caller: Caller }, topic: string): void {
    const lockMs = this.#deps.queueSettings.of(holder.group).recordLockDurationMs;
    this.#open.add(holder.member, { ...holder, topic, operation: 'takeJobs' }, lockMs);
  }

  #acquire(
    request: WithCaller<ShareAcquireRequest>,
    { signal, reservation }: JobTakeRequest,
  ): Promise<ShareAcquireOutcome> {
    const { sharesOfLeaders: source, fetchBudget } = this.#deps;
    let cancel = (): void => undefined;
    const outcome = new Promise<ShareAcquireOutcome>(
      (done) =>
        (cancel = acquireWithinMemoryBudget(
          { source, pool: fetchBudget.responses, reservation },
          request,
          done,
        )),
    );
    signal.addEventListener('abort', cancel);
    return outcome.finally(() => signal.removeEventListener('abort', cancel));
  }

  async #decode(
    holder: ShareMember & { readonly caller: Caller },
    { partitions, lockDurationMs: lockMs }: ShareAcquireOutcome,
  ): Promise<TakenJob[]> {
    const { codecs, sharesOfLeaders } = this.#deps;
    const jobs: TakenJob[] = [];
    let bytesMax = RECORD_PAGE_BYTES;
    for (const part of partitions) {
      if (part.kind !== 'acquired') continue;
      const { runs, bytes, rest } = await decodeJobs(
        part,
        { bytesMax, receiveBytesMax: RPC_MESSAGE_BYTES_MAX },
        codecs,
      );
      bytesMax -= bytes;
      // Hand back the jobs that are left out of the response. If that fails, their locks expire.
      if (rest.length > 0)
        sharesOfLeaders.acknowledge(
          { ...holder, at: part.at, acknowledgements: rest },
          () => undefined,
        );
      for (const { attempt, records } of runs) {
        for (const record of records)
          jobs.push({
            record,
            attempt,
            lockMs,
            lock: { member: holder.member, offset: record.offset, ...part.at },
          });
      }
    }
    return jobs;
  }

  /**
   * Decodes acquired share group records to JSON by their schemas. If decoding hits its time or
   * size limit, the remaining records are released without raising their delivery count.
   */
  async #withJson(
    holder: ShareMember & { readonly caller: Caller },
    jobs: readonly TakenJob[],
    request: JobTakeRequest,
  ): Promise<TakenJob[]> {
    const { recordCodec, sharesOfLeaders } = this.#deps;
    let kept: TakenJob[] = [];
    try {
      const records = await recordCodec.decode(
        holder.caller,
        jobs.map(({ record }) => record),
        request,
      );
      if (!request.signal.aborted)
        kept = jobs.flatMap((job, at) => (records[at] ? { ...job, record: records[at] } : []));
      return kept;
    } finally {
      const rest = jobs.slice(kept.length).map(({ lock }) => lock);
      for (const [partition, topicId] of new Map(rest.map((at) => [at.partition, at.topicId]))) {
        const acknowledgements = rest
          .filter((lock) => lock.partition === partition)
          .map(
            ({ offset }) =>
              ({ type: 'giveBack', firstOffset: offset, lastOffset: offset }) as const,
          );
        // Errors are ignored: if the jobs cannot be given back, their locks expire.
        sharesOfLeaders.acknowledge(
          { ...holder, at: { topicId, partition }, acknowledgements },
          () => undefined,
        );
      }
    }
  }

  async #join(caller: Caller, { group, topic }: GroupTopicRef): Promise<void> {
    const wanted = {
      group,
      topics: [topic],
      prioritized: false,
      settings: new Map<string, string>(),
      clientId: caller.protocol,
    };
    const admit = (): void => authorizeWorker(this.#deps, caller, wanted);
    admit();
    const key = `${topic} ${group}`;
    let membership = this.#memberships.get(key);
    if (membership === undefined) {
      const member = new QueueMember({ caller, admit }, wanted, this.#newName(caller), this.#deps);
      membership = {
        group,
        member,
        joined: member.join().then((index) => this.#awaitMetadataEverywhere(index ?? 0)),
      };
      this.#memberships.set(key, membership);
      membership.joined.catch(() => this.#leave(key));
    }
    await membership.joined;
    membership.timer?.cancel();
    membership.timer = this.#deps.timers.after(IDLE_MS, () => this.#leave(key));
  }

  /**
   * Waits until all live brokers have the metadata up to `index`. A partition leader that lacks a
   * new share group's settings would use the default start position, and skip the records that are
   * already in the topic.
   */
  async #awaitMetadataEverywhere(index: number): Promise<void> {
    const live = [...this.#deps.image().brokers.values()].filter(({ fenced }) => !fenced);
    await Promise.all(live.map(({ id }) => this.#untilMetadata(id, index)));
  }

  #leave(key: string): void {
    const membership = this.#memberships.get(key);
    this.#memberships.delete(key);
    membership?.timer?.cancel();
    void membership?.member.leave();
  }

  #newName({ protocol }: Caller): string {
    return `${protocol}-${uuidFromBytes(this.#deps.random.bytes(16))}`;
  }
}

/** Splits locks into runs of consecutive offsets that one take has in one partition. */
function runsOf(locks: readonly JobLock[]): [JobLock, ...JobLock[]][] {
  const runs: [JobLock, ...JobLock[]][] = [];
  const takes = Map.groupBy(locks, (lock) => `${lock.member} ${lock.topicId} ${lock.partition}`);
  for (const taken of takes.values())
    taken
      .sort((a, b) => a.offset - b.offset)
      .forEach((lock, at) => {
        if (taken[at - 1]?.offset === lock.offset - 1) runs.at(-1)?.push(lock);
        else runs.push([lock]);
      });
  return runs;
}
