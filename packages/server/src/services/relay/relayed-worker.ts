/**
 * `Queues.Work`: this broker is a worker on behalf of the caller. It runs the same `WorkSession` as the SDK, and calls all
 * leaders over gRPC, including itself. It fetches only as many jobs as the caller has credit.
 */
import { ApiError } from '@relevo/base/errors';
import { uuidFromBytes } from '@relevo/base/ids';
import type {
  JobAcknowledgement,
  JobOutcome,
  QueueJob,
  QueueSubscription,
  WorkRequest,
  WorkResponse,
} from '@relevo/rpc/gen/client/queues';
import { WORKER_JOBS_MAX } from '@relevo/client-core/work/held-job';
import type { HeldJob, OnOutcome } from '@relevo/client-core/work/held-job';
import { WorkSession } from '@relevo/client-core/work/work-session';
import type { PartitionLeader, SessionDeps, SessionOptions } from '@relevo/client-core/work/work-session';
import { checkCount } from '../request-limits.ts';
import { sizeOf } from './consumed-messages.ts';
import { QueueMember } from '../queues/queue-member.ts';
import { JOBS_BYTES_AIM, checkedAction, outcomeOf } from '../queues/queue-stream.ts';
import type { QueueCall, QueueDoorDeps, QueueStream } from '../queues/queue-stream.ts';

export type RelayDeps = QueueDoorDeps & Pick<SessionDeps, 'dial'>;

/** The part of the client id that goes into the member id. */
const CLIENT_ID_LENGTH = 100;

export class RelayStream implements QueueStream<WorkRequest> {
  readonly #call: QueueCall<WorkResponse>;
  readonly #deps: RelayDeps;
  /** The jobs that the caller holds, by their ids. */
  readonly #jobs = new Map<number, HeldJob>();
  readonly #outcomes: JobOutcome[] = [];
  readonly #lost: JobOutcome[] = [];
  #member: QueueMember | undefined;
  #session: WorkSession | undefined;
  #credit = 0;
  #nextId = 1;
  #unanswered = 0;
  #isBlocked = false;
  #isFlushDue = false;
  #isEnding = false;

  constructor(call: QueueCall<WorkResponse>, deps: RelayDeps) {
    this.#call = call;
    this.#deps = deps;
  }

  onMessage({ subscribe, credit, acknowledgements }: WorkRequest): void {
    if ((subscribe === undefined) === (this.#member === undefined)) {
      throw new ApiError(
        'INVALID_REQUEST',
        'send `subscribe` in the first message, and only there',
      );
    }
    checkCount('acknowledgements', acknowledgements.length, WORKER_JOBS_MAX);
    if (subscribe !== undefined) this.#join(subscribe).catch(this.#call.fail);
    for (const acknowledgement of acknowledgements) this.#acknowledge(acknowledgement);
    this.#credit += credit;
    this.#session?.demandChanged();
    this.#reviewPause();
  }

  onDrain(): void {
    this.#isBlocked = false;
    this.#flush();
  }

  imageChanged(): void {
    this.#session?.leadersChanged();
  }

  async finish(): Promise<void> {
    this.#isEnding = true;
    await this.#session?.leave();
    await this.#member?.leave();
    this.#flush();
  }

  stop(): void {
    this.#isEnding = true;
    this.#session?.abort('the call of the worker has ended');
    void this.#member?.leave();
  }

  async #join(subscription: QueueSubscription): Promise<void> {
    const { group, topics, clientId, prioritized: isPrioritized } = subscription;
    const name = clientId.replaceAll(/[^\w.-]/g, '').slice(0, CLIENT_ID_LENGTH) || 'worker';
    const memberId = `${name}-${uuidFromBytes(this.#deps.random.bytes(16))}`;
    this.#member = new QueueMember(
      { subscription, memberId, host: this.#call.address },
      this.#deps,
    );
    const metadataIndex = await this.#member.join();
    if (metadataIndex === undefined || this.#isEnding) return;
    this.#start({ group, memberId, topics, isPrioritized, metadataIndex });
  }

  #start(options: SessionOptions): void {
    const deps = { ...this.#deps, leadersOf: (topic: string) => this.#leadersOf(topic) };
    this.#session = new WorkSession(options, deps, {
      demand: () => ({ free: this.#free, prefetch: 0 }),
      onHeard: () => this.#flush(),
      onFailed: this.#call.fail,
    });
    this.#session.leadersChanged();
  }

  #leadersOf(topic: string): readonly PartitionLeader[] {
    const { topicsByName, brokers } = this.#deps.image();
    return (topicsByName.get(topic)?.partitions ?? []).map(({ leader, leaderEpoch }) => ({
      address: brokers.get(leader)?.peerAddress,
      leaderEpoch,
    }));
  }

  get #free(): number {
    return this.#isBlocked ? 0 : Math.min(this.#credit, WORKER_JOBS_MAX - this.#jobs.size);
  }

  #acknowledge({ id, action: given }: JobAcknowledgement): void {
    this.#unanswered++;
    const done: OnOutcome = (failure) => {
      this.#unanswered--;
      this.#outcomes.push(outcomeOf(id, failure));
      this.#flushSoon();
    };
    const action = checkedAction(given);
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
      const response = { jobs, outcomes: this.#outcomes.splice(0), lost: this.#lost.splice(0) };
      if (!this.#call.stream.send(response)) this.#isBlocked = true;
    }
    this.#reviewPause();
  }

  /** The jobs for one message. */
  #takeJobs(): QueueJob[] {
    const jobs: QueueJob[] = [];
    for (let bytes = 0; this.#free > 0 && bytes < JOBS_BYTES_AIM;) {
      const job = this.#session?.take();
      if (job === undefined) break;
      const id = this.#nextId++;
      this.#credit--;
      this.#jobs.set(id, job);
      job.onLost = (failure) => {
        this.#jobs.delete(id);
        this.#lost.push(outcomeOf(id, failure));
        this.#flushSoon();
      };
      bytes += sizeOf(job.record);
      const lockMs = Math.max(0, Math.floor(job.lockEndMs - this.#deps.clock.monotonicMs()));
      jobs.push({ ...job.record, id, topic: job.topic, attempt: job.attempt, lockMs });
    }
    return jobs;
  }

  /** The stream is paused while too many acknowledgements wait, or the caller does not read. */
  #reviewPause(): void {
    if (this.#isBlocked || this.#unanswered >= WORKER_JOBS_MAX) this.#call.stream.pause();
    else this.#call.stream.resume();
  }
}
