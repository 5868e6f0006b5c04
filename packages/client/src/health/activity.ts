/** Works out a consumer's state for health checks. It runs only on request, so it does not slow down consuming. */
import { partitionName } from '@relevo/base/ids';
import type { Clock } from '@relevo/base/ports';
import type { ClusterView } from '@relevo/client-connection/cluster-view';
import type { PartitionReader } from '../consumer/partition-reader.ts';
import type { HandlerState, HandlerTrouble } from '../handlers/handler-state.ts';
import type { Activity, HealthProblem } from './health.ts';

/** Since when an operation has been stalled, in monotonic ms, and why. */
export interface Wait {
  readonly sinceMs: number;
  readonly why: string;
}

const NO_HANDLERS: HandlerState = { running: 0, troubles: [] };
const UNREAD_MS = 30_000;

export class ReadingActivity {
  readonly #clock: Clock;
  /** The sum of all read positions, and when it last changed. It shows if the application has stopped reading. */
  #standstill: { readonly sum: number; readonly sinceMs: number } | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  of(
    readers: readonly PartitionReader[],
    { running, troubles }: HandlerState = NO_HANDLERS,
  ): Activity {
    const active = readers.filter(({ isPaused }) => !isPaused);
    const hasRecords = active.some(
      ({ hasData, position = 0, endOffset, until }) =>
        hasData && position < Math.min(endOffset, until),
    );
    const problems = [
      ...active.flatMap((reader) => this.#problemsOf(reader)),
      ...troubles.map(handlerProblem),
      ...this.#unread(active, hasRecords && running + troubles.length === 0),
    ];
    if (hasRecords || running > 0) return { state: 'working', problems };
    return { state: active.length === 0 && readers.length > 0 ? 'paused' : 'idle', problems };
  }

  #problemsOf(reader: PartitionReader): HealthProblem[] {
    const { topic, partition, name, stall, block } = reader;
    const problems =
      stall === undefined
        ? waitProblems('transaction', block && { ...block, why: reader.whyBlocked }, this.#clock)
        : waitProblems('unavailable', stall, this.#clock);
    return problems.map((each) => ({
      ...each,
      message: `${name}: ${each.message}`,
      topic,
      partition,
    }));
  }

  #unread(readers: readonly PartitionReader[], isWaiting: boolean): HealthProblem[] {
    const nowMs = this.#clock.monotonicMs();
    const sum = readers.reduce((total, { position = 0 }) => total + position, 0);
    if (!isWaiting) this.#standstill = undefined;
    else if (this.#standstill?.sum !== sum) this.#standstill = { sum, sinceMs: nowMs };
    const forMs = nowMs - (this.#standstill?.sinceMs ?? nowMs);
    const message = 'records are fetched, but the application does not take them';
    return forMs < UNREAD_MS ? [] : [{ cause: 'unread', message, forMs }];
  }
}

export const waitProblems = (
  cause: HealthProblem['cause'],
  wait: Wait | undefined,
  clock: Clock,
): HealthProblem[] =>
  wait === undefined
    ? []
    : [{ cause, message: wait.why, forMs: clock.monotonicMs() - wait.sinceMs }];

export const missingTopics = (topics: readonly string[], view: ClusterView): HealthProblem[] =>
  topics
    .filter((topic) => view.topic(topic) === undefined)
    .map((topic) => ({
      cause: 'missing-topic',
      message: `topic "${topic}" does not exist`,
      topic,
    }));

export function handlerProblem({ kind, failures, error, ...at }: HandlerTrouble): HealthProblem {
  const what = {
    hanging: 'the handler or loop has not finished it',
    failing: `${failures} attempts in a row have failed: ${error}`,
    holding: 'other keys cannot get further ahead of it, see aheadBytes',
  }[kind];
  const message = `${partitionName(at.topic, at.partition)} at offset ${at.offset}: ${what}`;
  return { cause: kind, message, ...at };
}
