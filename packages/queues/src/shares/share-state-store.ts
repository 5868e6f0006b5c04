/**
 * Persists one share partition's state at the share coordinator. Only one write is in flight, and
 * it is retried unchanged until its outcome is known. Later changes are combined into the next
 * write.
 */
import type { ApiError } from '@relevo/base/errors';
import { uuidFromBytes } from '@relevo/base/ids';
import type {
  OpenedShareState,
  SharePartitionId,
  ShareStateChange,
  ShareStateWriterIdentity,
} from '@relevo/coordination/shares/share-calls';
import type { UnfinishedJobs } from '@relevo/coordination/shares/unfinished-jobs';
import { isFencedEpochError, retryWhile } from '@relevo/node/coordinators/retries';
import type { Refusal } from '@relevo/replicas/partition-io';
import type { SharePartitionDeps } from './share-deps.ts';

/** How long a caller waits for the share coordinator to store a share partition's state. */
const WRITE_TIMEOUT_MS = 10_000;
const CALL_DEADLINE_MS = 5_000;
/**
 * If a write to the share coordinator takes longer than this, no more jobs are handed out, because
 * their acknowledgements might never be stored.
 */
const STALLED_MS = 1_000;
/**
 * Back-pressure: once this many writes to the share coordinator are pending, no more jobs are read
 * or handed out. From `PENDING_WRITES_MAX` on, acknowledgements are refused too.
 */
const BEHIND_WRITES = 3;
const PENDING_WRITES_MAX = 64;
/** How often an idle share partition asks the share coordinator whether the group's offsets have been reset. */
const CHECK_EVERY_MS = 5_000;

interface Caller {
  readonly sequence: number;
  readonly untilMs: number;
  readonly done: (refusal: Refusal | undefined) => void;
}

export interface ShareStateStoreEvents {
  /** Called before a write, with what has happened to jobs since the last one. */
  readonly writing: (change: ShareStateChange) => void;
  readonly written: () => void;
  /** A write was refused for good. The state in memory must be discarded. */
  readonly failed: (error: unknown) => void;
}

export class ShareStateStore {
  readonly #jobs: UnfinishedJobs;
  readonly #deps: SharePartitionDeps;
  readonly #events: ShareStateStoreEvents;
  readonly #callers: Caller[] = [];
  #writer: ShareStateWriterIdentity;
  /** The sequence number of the last write that was started. */
  #sequence = 0;
  #calledMs = 0;
  #state: 'idle' | 'due' | 'writing' = 'idle';
  #closed: Refusal | undefined;
  /** The last error message of the write to the share coordinator that is being retried. */
  #lastWriteError: string | undefined;

  constructor(
    id: SharePartitionId & { readonly leaderEpoch: number },
    jobs: UnfinishedJobs,
    deps: SharePartitionDeps,
    events: ShareStateStoreEvents,
  ) {
    this.#writer = { ...id, writerId: uuidFromBytes(deps.random.bytes(16)), stateEpoch: -1 };
    this.#jobs = jobs;
    this.#deps = deps;
    this.#events = events;
  }

  get isStored(): boolean {
    return this.#state !== 'writing' && this.#jobs.pendingChangeCount === 0;
  }

  get isBehind(): boolean {
    if (this.#jobs.pendingChangeCount >= BEHIND_WRITES) return true;
    return (
      this.#state === 'writing' && this.#deps.clock.monotonicMs() - this.#calledMs > STALLED_MS
    );
  }

  get isFull(): boolean {
    return this.#jobs.pendingChangeCount >= PENDING_WRITES_MAX;
  }

  /**
   * Opens the state at the coordinator, which fences earlier writers, and loads the delayed jobs.
   * Returns undefined if there is no state, and no `startOffset` to create it.
   */
  async open(
    startOffset: number | undefined,
    shouldContinue: () => boolean,
  ): Promise<OpenedShareState | undefined> {
    const { coordinators, clock } = this.#deps;
    const { group } = this.#writer;
    const logStartOffset = this.#deps.partitions.led(this.#writer)?.logStartOffset;
    const { state } = await retryWhile(this.#deps, shouldContinue, () =>
      coordinators.call(
        group,
        'open',
        { ...this.#writer, startOffset, logStartOffset },
        CALL_DEADLINE_MS,
      ),
    );
    if (state === undefined) return undefined;
    this.#writer = { ...this.#writer, stateEpoch: state.stateEpoch };
    const { delayed } = this.#jobs;
    for (let fromPage = 0; delayed.pageCount < state.pageCount;) {
      const request = { ...this.#writer, fromPage };
      const pages = await retryWhile(this.#deps, shouldContinue, () =>
        coordinators.call(group, 'pages', request),
      );
      const last = pages.at(-1);
      if (last === undefined) break;
      for (const page of pages) delayed.load(page);
      fromPage = last.page + 1;
    }
    this.#calledMs = clock.monotonicMs();
    return state;
  }

  /** Writes the changes, at the end of this event-loop turn at the earliest. */
  flush(): void {
    if (this.#state !== 'idle' || this.#jobs.pendingChangeCount === 0) return;
    this.#state = 'due';
    this.#deps.timers.soon(() => void this.#write().catch(this.#events.failed));
  }

  /** Calls `done` when the current state is replicated, or with REQUEST_TIMED_OUT if that is unknown. */
  whenStored(done: Caller['done']): void {
    if (this.#closed !== undefined || this.isStored) return done(this.#closed);
    const sequence = this.#sequence + this.#jobs.pendingChangeCount;
    this.#callers.push({
      sequence,
      untilMs: this.#deps.clock.monotonicMs() + WRITE_TIMEOUT_MS,
      done,
    });
    this.flush();
  }

  stored(): Promise<Refusal | undefined> {
    return new Promise((resolve) => this.whenStored(resolve));
  }

  /**
   * Periodic upkeep: times out callers that wait for the state to be persisted, and occasionally
   * asks the share coordinator whether this leader was fenced.
   */
  review(): void {
    const nowMs = this.#deps.clock.monotonicMs();
    this.#answer(
      ({ untilMs }) => untilMs <= nowMs,
      unknownOutcome(this.#lastWriteError ?? 'the share coordinator did not answer in time'),
    );
    if (this.#state !== 'idle' || nowMs - this.#calledMs < CHECK_EVERY_MS) return;
    this.#calledMs = nowMs;
    this.#deps.coordinators
      .call(this.#writer.group, 'check', this.#writer)
      .catch((error: unknown) => {
        // Give up only if the coordinator has fenced this leader. Other errors are retried later.
        if (isFencedEpochError(error)) this.#events.failed(error);
      });
  }

  close(reason: string): void {
    this.#closed = unknownOutcome(reason);
    this.#answer(() => true, this.#closed);
  }

  async #write(): Promise<void> {
    const { coordinators, clock, settingsOf, shareMetrics } = this.#deps;
    const isOpen = (): boolean => this.#closed === undefined;
    const change = this.#jobs.takeChange();
    if (change === undefined || !isOpen()) return;
    const { group } = this.#writer;
    this.#events.writing(change);
    const sequence = ++this.#sequence;
    const { resultRetentionMs } = settingsOf(group);
    const request = { ...this.#writer, ...change, sequence, resultRetentionMs };
    this.#state = 'writing';
    this.#calledMs = clock.monotonicMs();
    const shouldContinue = ({ message }: ApiError): boolean => {
      this.#lastWriteError = message;
      return isOpen();
    };
    await retryWhile(this.#deps, shouldContinue, () =>
      coordinators.call(group, 'write', request, CALL_DEADLINE_MS),
    );
    this.#lastWriteError = undefined;
    const { claimants } = this.#jobs;
    if (claimants.unstored === change.claimants) claimants.unstored = undefined;
    shareMetrics.written(clock.monotonicMs() - this.#calledMs);
    this.#state = 'idle';
    this.flush();
    this.#answer((caller) => caller.sequence <= sequence, undefined);
    this.#events.written();
  }

  #answer(isReady: (caller: Caller) => boolean, refusal: Refusal | undefined): void {
    const count = this.#callers.findIndex((caller) => !isReady(caller));
    for (const { done } of this.#callers.splice(0, count < 0 ? Infinity : count)) done(refusal);
  }
}

const unknownOutcome = (reason: string): Refusal => ({
  code: 'REQUEST_TIMED_OUT',
  message: `it is unknown whether the change was stored (${reason}). If it was not, the jobs are delivered again`,
});
