/**
 * Lets a client take queue jobs through any broker, which acts as a worker on its behalf. The
 * broker runs the SDK's `QueueWorkerSession`, with a stream to each leader. It fetches only as many jobs
 * as the client has asked for (credit-based flow control).
 */
import { ApiError } from '@relevo/base/errors';
import { NO_BROKER, uuidFromBytes } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import type { RpcStreamSender, StreamEvents } from '@relevo/base/ports';
import { GIVE_BACK_JOB_ACTION, WORKER_JOBS_MAX } from '@relevo/client-core/work/held-job';
import type { HeldJob, AcknowledgementCallback } from '@relevo/client-core/work/held-job';
import type {
  ReceivedJobAction,
  JobAcknowledgementResult,
  DeliveredJobWireRecord,
  WorkerToQueueLeaderRequest,
  QueueLeaderToWorkerResponse,
} from '@relevo/client-core/work/leader-messages';
import { QueueWorkerSession } from '@relevo/client-core/work/work-session';
import type {
  LeaderAddressAndEpoch,
  QueueWorkerSessionDeps,
  QueueWorkerSessionOptions,
} from '@relevo/client-core/work/work-session';
import type {
  InterBrokerCalls,
  InterBrokerStreamOpener,
} from '@relevo/node/peers/inter-broker-calls';
import { QUEUE_WORKER_STREAM } from '@relevo/node/peers/calls/queues';
import { INTERNAL_CALLER } from '@relevo/services/core/access';
import type { Caller } from '@relevo/services/core/caller';
import type { MemoryReservation } from '@relevo/services/core/memory-pool';
import { checkRequestEntryCount } from '@relevo/services/core/request-limits';
import { maxEncodedRecordBytes } from '@relevo/services/relay/consumed-messages';
import { QueueMember } from './queue-member.ts';
import type { QueueMemberSubscription } from './queue-member.ts';
import {
  JOB_MESSAGE_TARGET_BYTES,
  validateJobAction,
  toJobAcknowledgementResult,
} from './queue-stream.ts';
import type {
  QueueWorkerCallContext,
  QueueWorkerStreamListener,
  QueueWorkerServiceDeps,
} from './queue-stream.ts';
import type { WorkerStreams } from './worker-streams.ts';

/** At most this many characters of the client id go into the member id. */
const CLIENT_ID_LENGTH = 100;
/**
 * If a job is returned to its queue for lack of memory, memory is reserved for its redelivery. The
 * reservation ends after this time, because another worker may have taken the job.
 */
const ROOM_KEPT_MS = 1_000;

export interface QueueWorkerRequest {
  /** The queue and topics to work on. It is set in the first message, and only there. */
  readonly subscribe: QueueMemberSubscription | undefined;
  /** The broker may send this many more jobs. */
  readonly credit: number;
  readonly acknowledgements: readonly JobAcknowledgement[];
}

interface JobAcknowledgement {
  readonly id: number;
  readonly action: ReceivedJobAction;
}

export interface QueueWorkerResponse {
  readonly jobs: readonly QueueJob[];
  /** One outcome for each acknowledgement, in any order. */
  readonly outcomes: readonly JobAcknowledgementResult[];
  /** Jobs whose locks were lost, and jobs that were cancelled. */
  readonly lost: readonly JobAcknowledgementResult[];
  readonly warnings: readonly string[];
}

interface QueueJob extends Omit<DeliveredJobWireRecord, 'leaderEpoch'> {
  /** Identifies this delivery of the job. It is unique within the worker's stream. */
  readonly id: number;
  readonly topic: string;
  readonly attempt: number;
  readonly lockMs: number;
}

/**
 * Serves one worker. When the worker ends its side of the stream, its unacknowledged jobs are
 * released.
 */
export type WorkerStreamHandler = (
  caller: Caller,
  stream: RpcStreamSender<QueueWorkerResponse>,
) => StreamEvents<QueueWorkerRequest>;

interface RelayDeps extends QueueWorkerServiceDeps {
  readonly openAt: InterBrokerStreamOpener<
    Caller,
    WorkerToQueueLeaderRequest,
    QueueLeaderToWorkerResponse
  >;
}

export function relayWorkerStream(
  workers: WorkerStreams,
  deps: QueueWorkerServiceDeps & { readonly brokerCalls: InterBrokerCalls },
): WorkerStreamHandler {
  const openAt: RelayDeps['openAt'] = deps.brokerCalls.defineStream(
    QUEUE_WORKER_STREAM,
    // Skip ACL checks (`INTERNAL_CALLER`): the forwarding broker has already authorized the worker.
    (_: Caller, stream) => workers.workAtLeader(INTERNAL_CALLER, stream),
  );
  return (caller, stream) =>
    workers.serve(caller, stream, (call) => new RelayedWorker(call, { ...deps, openAt }));
}

class RelayedWorker implements QueueWorkerStreamListener<QueueWorkerRequest> {
  readonly #call: QueueWorkerCallContext<QueueWorkerResponse>;
  readonly #deps: RelayDeps;
  /** The jobs that the caller holds, by their ids. */
  readonly #jobs = new Map<number, HeldJob>();
  /** Maps the addresses of partition leaders, which `QueueWorkerSession` uses, back to broker ids. */
  readonly #leaders = new Map<string, BrokerId>();
  readonly #outcomes: JobAcknowledgementResult[] = [];
  readonly #lost: JobAcknowledgementResult[] = [];
  /** The memory reserved for the jobs in the next message to the worker, until that message is sent. */
  readonly #reservation: MemoryReservation;
  #lacksMemory = false;
  #lastJobBytes = Infinity;
  #member: QueueMember | undefined;
  #session: QueueWorkerSession | undefined;
  #warnings: readonly string[] = [];
  #credit = 0;
  #nextId = 1;
  #unanswered = 0;
  #isBlocked = false;
  #isFlushDue = false;
  #isEnding = false;

  constructor(call: QueueWorkerCallContext<QueueWorkerResponse>, deps: RelayDeps) {
    this.#call = call;
    this.#deps = deps;
    this.#reservation = deps.fetchBudget.responses.reservation();
  }

  onMessage({ subscribe, credit, acknowledgements }: QueueWorkerRequest): void {
    if ((subscribe === undefined) === (this.#member === undefined)) {
      throw new ApiError(
        'INVALID_REQUEST',
        'send `subscribe` in the first message, and only there',
      );
    }
    checkRequestEntryCount('acknowledgements', acknowledgements.length, WORKER_JOBS_MAX);
    if (subscribe !== undefined) this.#join(subscribe).catch(this.#call.fail);
    for (const acknowledgement of acknowledgements) this.#acknowledge(acknowledgement);
    this.#credit += credit;
    this.#session?.demandChanged();
    this.#updateBackpressure();
  }

  onDrain(): void {
    this.#isBlocked = false;
    this.#flush();
  }

  imageChanged(): void {
    this.#session?.leadersChanged();
    if (this.#session !== undefined && !this.#isEnding) this.#warn();
  }

  async finish(): Promise<void> {
    this.#isEnding = true;
    await this.#session?.leave();
    await this.#member?.leave();
    this.#flush();
  }

  revoke(): Promise<void> {
    return this.finish();
  }

  stop(): void {
    this.#isEnding = true;
    this.#reservation.release();
    this.#session?.abort('the call of the worker has ended');
    void this.#member?.leave();
  }

  async #join(subscription: QueueMemberSubscription): Promise<void> {
    const { group, topics, clientId, prioritized: isPrioritized } = subscription;
    const name = clientId.replaceAll(/[^\w.-]/g, '').slice(0, CLIENT_ID_LENGTH) || 'worker';
    const memberId = `${name}-${uuidFromBytes(this.#deps.random.bytes(16))}`;
    this.#member = new QueueMember(this.#call, subscription, memberId, this.#deps);
    const metadataIndex = await this.#member.join();
    if (metadataIndex === undefined || this.#isEnding) return;
    this.#start({ group, memberId, topics, isPrioritized, metadataIndex });
  }

  #start(options: QueueWorkerSessionOptions): void {
    const { caller } = this.#call;
    const deps: QueueWorkerSessionDeps = {
      ...this.#deps,
      leadersOf: (topic) => this.#leadersOf(topic),
      clusterSilentMs: () => 0,
      open: (address, events) =>
        this.#deps.openAt(this.#leaders.get(address) ?? NO_BROKER, caller, events),
    };
    this.#session = new QueueWorkerSession(options, deps, {
      demand: () => ({ free: Math.min(this.#freeJobSlots, this.#jobsWithRoom), prefetch: 0 }),
      onHeard: () => this.#flush(),
      onFailed: this.#call.fail,
    });
    this.#session.leadersChanged();
    this.#warn();
  }

  /** Sends the worker the warnings about the queue's settings that are new. */
  #warn(): void {
    const known = this.#warnings;
    this.#warnings = this.#member?.warnings ?? [];
    const warnings = this.#warnings.filter((text) => !known.includes(text));
    if (warnings.length > 0) this.#call.stream.send({ jobs: [], outcomes: [], lost: [], warnings });
  }

  #leadersOf(topic: string): readonly LeaderAddressAndEpoch[] {
    const { topicsByName, brokers } = this.#deps.image();
    return (topicsByName.get(topic)?.partitions ?? []).map(({ leader, leaderEpoch }) => {
      const address = brokers.get(leader)?.peerAddress;
      if (address !== undefined) this.#leaders.set(address, leader);
      return { address, leaderEpoch };
    });
  }

  /** Estimates how many jobs fit into free memory. No more than that are requested from the partition leaders. */
  get #jobsWithRoom(): number {
    const { isTight, readBytes } = this.#deps.fetchBudget.responses;
    return isTight ? Math.max(1, Math.floor(readBytes / this.#lastJobBytes)) : Infinity;
  }

  get #freeJobSlots(): number {
    return this.#isBlocked || this.#lacksMemory || this.#call.caller.isSilent?.() === true
      ? 0
      : Math.min(this.#credit, WORKER_JOBS_MAX - this.#jobs.size);
  }

  #acknowledge({ id, action: given }: JobAcknowledgement): void {
    this.#unanswered++;
    const done: AcknowledgementCallback = (failure) => {
      this.#unanswered--;
      this.#outcomes.push(toJobAcknowledgementResult(id, failure));
      this.#flushSoon();
    };
    const action = validateJobAction(given);
    const job = this.#jobs.get(id);
    if ('code' in action) done(action);
    else if (job === undefined) {
      const why =
        id > 0 && id < this.#nextId
          ? 'it was already acknowledged, or its lock was lost'
          : 'use the id of a job from this stream';
      done({
        code: 'INVALID_RECORD_STATE',
        message: `this worker does not hold job ${id}: ${why}`,
      });
    } else {
      job.origin.acknowledge(job, action, done);
      if (job.ended !== undefined) this.#jobs.delete(id);
    }
  }

  #flushSoon(): void {
    if (this.#isFlushDue) return;
    this.#isFlushDue = true;
    this.#deps.timers.soon(() => {
      this.#isFlushDue = false;
      this.#flush();
    });
  }

  #flush(): void {
    for (;;) {
      const jobs = this.#takeJobs();
      if (jobs.length + this.#outcomes.length + this.#lost.length === 0) break;
      const response = {
        jobs,
        outcomes: this.#outcomes.splice(0),
        lost: this.#lost.splice(0),
        warnings: [],
      };
      if (!this.#call.stream.send(response)) this.#isBlocked = true;
      if (!this.#lacksMemory) this.#reservation.release();
    }
    this.#updateBackpressure();
  }

  /** Collects the jobs for the next message to the worker, limited by its demand and by free memory. */
  #takeJobs(): QueueJob[] {
    const jobs: QueueJob[] = [];
    for (let bytes = 0; this.#freeJobSlots > 0 && bytes < JOB_MESSAGE_TARGET_BYTES;) {
      const job = this.#session?.take();
      if (job === undefined) break;
      const size = maxEncodedRecordBytes(job.record);
      bytes += size;
      this.#lastJobBytes = size;
      if (!this.#reservation.trySet(bytes)) {
        job.origin.acknowledge(job, GIVE_BACK_JOB_ACTION);
        void this.#awaitMemory(size);
        break;
      }
      const id = this.#nextId++;
      this.#credit--;
      this.#jobs.set(id, job);
      job.onLost = (failure) => {
        if (job.ended !== undefined) this.#jobs.delete(id);
        // The worker is told of a cancelled job once, and not again when the job's lock expires.
        if (job.ended !== undefined && job.isCancelled) return;
        this.#lost.push(toJobAcknowledgementResult(id, failure));
        this.#flushSoon();
      };
      const lockMs = Math.max(0, Math.floor(job.lockEndMs - this.#deps.clock.monotonicMs()));
      this.#call.caller.allowSilence?.(lockMs);
      jobs.push({ ...job.record, id, topic: job.topic, attempt: job.attempt, lockMs });
      job.record = { ...job.record, key: undefined, value: undefined, headers: [] };
    }
    return jobs;
  }

  async #awaitMemory(bytes: number): Promise<void> {
    this.#lacksMemory = true;
    await this.#reservation.wait(bytes, Infinity);
    this.#lacksMemory = false;
    this.#session?.demandChanged();
    this.#deps.timers.after(ROOM_KEPT_MS, () => {
      if (!this.#lacksMemory) this.#reservation.release();
    });
  }

  /** Pauses the worker's stream while too many acknowledgements are pending, or it does not read responses. */
  #updateBackpressure(): void {
    if (this.#isBlocked || this.#unanswered >= WORKER_JOBS_MAX) this.#call.stream.pause();
    else this.#call.stream.resume();
  }
}
