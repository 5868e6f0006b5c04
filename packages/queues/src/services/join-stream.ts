/**
 * The membership stream of a worker that gets its jobs directly from the leaders. The worker is a
 * member of its group while this stream is open.
 */
import { ApiError } from '@relevo/base/errors';
import type { TimerHandle } from '@relevo/base/ports';
import { alignDelayToSecond } from '@relevo/base/sleep';
import { truncateConsumerHealthReport } from '@relevo/domain/reader-report';
import type { ReaderReport } from '@relevo/domain/reader-report';
import { QueueMember } from './queue-member.ts';
import type { QueueMemberSubscription } from './queue-member.ts';
import type {
  QueueWorkerCallContext,
  QueueWorkerServiceDeps,
  QueueWorkerStreamListener,
} from './queue-stream.ts';

/** The answer to a join is repeated this often, so that the worker notices a frozen broker. */
const REPEAT_MS = 1_000;
/** A patient worker gets it this many times in a session, but at least once in `PATIENT_REPEAT_MS_MAX`. */
const REPEATS_PER_SESSION = 5;
const PATIENT_REPEAT_MS_MAX = 10_000;

export interface WorkerJoinRequest {
  readonly subscription: QueueMemberSubscription | undefined;
  readonly memberId: string;
  readonly report?: ReaderReport | undefined;
  readonly isPatient?: boolean;
}

export interface WorkerJoinResponse {
  /** A broker knows the worker's queue settings once it has applied the metadata log up to this index. */
  readonly metadataIndex: number;
  readonly settings: readonly Readonly<Record<'name' | 'value' | 'defaultValue', string>>[];
  readonly warnings: readonly string[];
  readonly takesReports: boolean;
  readonly repeatMs: number;
}

export class WorkerJoinStream implements QueueWorkerStreamListener<WorkerJoinRequest> {
  readonly #call: QueueWorkerCallContext<WorkerJoinResponse>;
  readonly #deps: QueueWorkerServiceDeps;
  #member: QueueMember | undefined;
  #timer: TimerHandle | undefined;
  /** Set while back-pressure delays the response to a worker's join: the metadata log index to send in it. */
  #waitingIndex: number | undefined;
  /** The index in the last answer, while its repetition is scheduled. */
  #sentIndex: number | undefined;
  #isPatient = false;

  constructor(call: QueueWorkerCallContext<WorkerJoinResponse>, deps: QueueWorkerServiceDeps) {
    this.#call = call;
    this.#deps = deps;
  }

  onMessage({ subscription, memberId, report, isPatient = false }: WorkerJoinRequest): void {
    if (this.#member !== undefined && subscription === undefined && report !== undefined) {
      this.#member.report = truncateConsumerHealthReport(report);
      return;
    }
    if (subscription === undefined || this.#member !== undefined) {
      throw new ApiError(
        'INVALID_REQUEST',
        'send exactly one message with a subscription, and then only reports',
      );
    }
    this.#member = new QueueMember(this.#call, subscription, memberId, this.#deps);
    this.#isPatient = isPatient;
    this.#member.join().then((version) => this.#answer(version), this.#call.fail);
  }

  onDrain(): void {
    this.#answer(this.#waitingIndex);
  }

  imageChanged(): void {
    if (this.#isPatient && this.#member?.hasNewSettings === true) this.#answer(this.#sentIndex);
  }

  async finish(): Promise<void> {
    this.#sentIndex = undefined;
    this.#waitingIndex = undefined;
    this.#timer?.cancel();
    await this.#member?.leave();
  }

  stop(): void {
    void this.finish();
  }

  #answer(metadataIndex: number | undefined): void {
    if (metadataIndex === undefined || this.#member === undefined) return;
    this.#timer?.cancel();
    const { warnings, sessionTimeoutMs } = this.#member;
    const longestMs = Math.min(PATIENT_REPEAT_MS_MAX, sessionTimeoutMs / REPEATS_PER_SESSION);
    const repeatMs = Math.max(REPEAT_MS, this.#isPatient ? Math.floor(longestMs) : 0);
    const settings = this.#member.newSettings().map(({ name, value, inherited }) => ({
      name,
      value,
      defaultValue: this.#deps.queueSettings.defaults.get(name) ?? inherited.value,
    }));
    const hasRoom = this.#call.stream.send({
      metadataIndex,
      settings,
      warnings,
      takesReports: true,
      repeatMs,
    });
    this.#waitingIndex = hasRoom ? undefined : metadataIndex;
    this.#sentIndex = hasRoom ? metadataIndex : undefined;
    if (!hasRoom) return;
    const { clock, timers } = this.#deps;
    this.#timer = timers.after(alignDelayToSecond(clock, repeatMs), () =>
      this.#answer(metadataIndex),
    );
  }
}
