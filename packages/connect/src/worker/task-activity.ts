/**
 * Says whether a task is moving, and if not, why. Its problems reach the probes, so they name only
 * the call, the partition and the offset. The text of an error may quote a record, and stays in the log.
 */
import { RelevoError } from '@relevo/client';
import type { HealthProblem, StallCause } from '@relevo/client';
import {
  HangingCallTracker,
  SLOW_CALL_MS,
  errorClassAndCodeText,
  recordLocationText,
  slowCallProblem,
  addUnfinishedWorkToActivity,
} from '@relevo/client/internal';
import type { RawClientHealth } from '@relevo/client/internal';
import type { Pipeline } from '../pipeline/pipeline.ts';

/** `commit` waits for the cluster, `transform` for the user's function, and the others for the connector. */
type CallName =
  | 'open'
  | 'read'
  | 'transform'
  | 'write'
  | 'checkpoint'
  | 'committed'
  | 'close'
  | 'commit';

interface Failure {
  readonly cause: StallCause;
  readonly call: CallName | undefined;
  readonly offset: number | undefined;
  readonly kind: string;
  readonly sinceMs: number;
}

const CLOCK = { monotonicMs: (): number => performance.now(), wallMs: Date.now };

export class PipelineTaskActivity {
  /** Whether the connector is the user's own. The others give up by themselves if a system does not answer. */
  readonly isOwnConnector: boolean;
  /** The batches that are fetched, but not written yet, the oldest first. */
  readonly unfinished: { records: number; readonly bytes?: number; readonly sinceMs: number }[] =
    [];
  /** When a source should have yielded its next batch. Undefined if it may be idle, or is not being read. */
  batchDueMs: number | undefined;
  readonly #place: Pick<HealthProblem, 'topic' | 'partition'>;
  readonly #calls = new HangingCallTracker(CLOCK);
  #thrown: (Pick<Failure, 'call' | 'offset' | 'sinceMs'> & { readonly error: unknown }) | undefined;
  /** The running call of the transform. It is kept in fields, because it changes with each record. */
  #transformSinceMs: number | undefined;
  #transformOffset: number | undefined;
  #failure: Failure | undefined;
  #transformFailure: Failure | undefined;

  constructor(
    { direction, kind }: Pipeline,
    { topic, partition }: { topic: string; partition: number },
  ) {
    this.isOwnConnector = kind.includes('.');
    this.#place = direction === 'sink' ? { topic, partition } : {};
  }

  /** Counts a call as pending until `result` settles. If it rejects, `failed` can name the call. */
  async track<Result>(
    call: CallName,
    offset: number | undefined,
    result: Result,
  ): Promise<Awaited<Result>> {
    const sinceMs = performance.now();
    try {
      return await this.#calls.track(this.#slowCallDetails(call, offset), result);
    } catch (error) {
      // Calls may be nested, and the innermost one is to blame.
      if (this.#thrown?.error !== error) this.#thrown = { call, offset, sinceMs, error };
      throw error;
    }
  }

  /** Notes the error that has ended an attempt. With `isFirst`, it begins a new series of failures. */
  failed(error: unknown, isFirst: boolean): Pick<Failure, 'call' | 'offset'> {
    const thrown = this.#thrown?.error === error ? this.#thrown : undefined;
    const call = thrown?.call ?? (this.#place.topic === undefined ? 'read' : undefined);
    const isCluster = call === 'commit' || error instanceof RelevoError;
    const cause = isCluster ? 'unavailable' : call === undefined ? 'failing' : 'external';
    const sinceMs = (isFirst ? thrown : this.#failure)?.sinceMs ?? performance.now();
    this.#failure = {
      cause,
      call,
      offset: thrown?.offset,
      kind: errorClassAndCodeText(error),
      sinceMs,
    };
    return this.#failure;
  }

  transformCalled(offset: number | undefined): void {
    this.#transformSinceMs = performance.now();
    this.#transformOffset = offset;
  }

  readonly transformReturned = (): void => {
    this.#transformSinceMs = undefined;
  };

  transformFailed(cause: StallCause, offset: number | undefined, error: unknown): void {
    const sinceMs = this.#transformFailure?.sinceMs ?? performance.now();
    this.#transformFailure = {
      cause,
      call: 'transform',
      offset,
      kind: errorClassAndCodeText(error),
      sinceMs,
    };
  }

  transformEnded(): void {
    this.#transformFailure = undefined;
  }

  /** The last failure counts only while the task `isRetrying`. */
  read(isRetrying: boolean): RawClientHealth {
    const nowMs = performance.now();
    const failures = [this.#transformFailure, isRetrying ? this.#failure : undefined].flatMap(
      (each) => each ?? [],
    );
    const problems = failures.map(({ cause, call, offset, kind, sinceMs }): HealthProblem => {
      const place = this.#placeOf(offset);
      const message = `${recordLocationText(place)}${call ?? 'the task'} keeps failing (${kind})`;
      return { cause, message, forMs: nowMs - sinceMs, ...(call && { call }), ...place };
    });
    const overdueMs = nowMs - (this.batchDueMs ?? nowMs);
    if (overdueMs >= SLOW_CALL_MS)
      problems.push(slowCallProblem(this.#slowCallDetails('read', undefined), overdueMs));
    const callMs = nowMs - (this.#transformSinceMs ?? nowMs);
    if (callMs >= SLOW_CALL_MS)
      problems.push(
        slowCallProblem(this.#slowCallDetails('transform', this.#transformOffset), callMs),
      );
    const ages = problems.map(({ forMs = 0 }) => forMs);
    const batch = this.unfinished.find(({ records }) => records > 0);
    if (batch !== undefined) ages.push(nowMs - batch.sinceMs);
    const oldestMs = ages.length > 0 ? Math.max(...ages) : undefined;
    return this.#calls.addTo(addUnfinishedWorkToActivity({ state: 'idle', problems }, oldestMs));
  }

  /** What to report if a call is slow. Only the user's code counts as hanging, because a restart helps with nothing else. */
  #slowCallDetails(
    call: CallName,
    offset: number | undefined,
  ): Parameters<typeof slowCallProblem>[0] {
    const isOwn = call === 'transform' || this.isOwnConnector;
    const cause = call === 'commit' ? 'unavailable' : isOwn ? 'hanging' : 'external';
    return { call, cause, ...this.#placeOf(offset) };
  }

  #placeOf(offset: number | undefined): Pick<HealthProblem, 'topic' | 'partition' | 'offset'> {
    return offset === undefined ? this.#place : { ...this.#place, offset };
  }
}
