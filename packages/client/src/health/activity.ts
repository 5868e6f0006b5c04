/**
 * Works out a consumer's state for health checks. Nothing is timed per record. Instead, the state is
 * sampled once a second while there is work, and an age counts from the first sample that saw it.
 */
import type { Clock, InjectableIoPorts, TimerHandle } from '@relevo/base/ports';
import type { ClusterView } from '@relevo/client-connection/cluster-view';
import type { PartitionReader } from '../consumer/partition-reader.ts';
import type { HandlerHealthReport, StuckHandlerRecord } from '../handlers/handler-state.ts';
import type { RawClientHealth, HealthProblem } from './health.ts';
import {
  HangingCallTracker,
  SLOW_CALL_MS,
  recordLocationText,
  addUnfinishedWorkToActivity,
} from './hanging-call-tracker.ts';
import type { PendingCallLabel } from './hanging-call-tracker.ts';

/** Since when an operation has been stalled, in monotonic ms, and why. */
export interface OperationStall {
  readonly sinceMs: number;
  readonly why: string;
}

interface Reading {
  readers(): readonly PartitionReader[];
  handlers(): HandlerHealthReport | undefined;
}

const NO_HANDLERS: HandlerHealthReport = { running: 0, troubles: [] };
const SAMPLE_MS = 1_000;

export class ConsumerHealthActivity {
  readonly #ports: Pick<InjectableIoPorts, 'clock' | 'timers' | 'logger'>;
  readonly #reading: Reading;
  readonly #calls: HangingCallTracker;
  /** The sum of all read positions, and when it last changed. It shows if the application has stopped reading. */
  #standstill: { readonly sum: number; readonly sinceMs: number } | undefined;
  #timer: TimerHandle | undefined;
  #isStopped = true;

  constructor(ports: Pick<InjectableIoPorts, 'clock' | 'timers' | 'logger'>, reading: Reading) {
    this.#ports = ports;
    this.#reading = reading;
    this.#calls = new HangingCallTracker(ports.clock);
  }

  start(): void {
    this.#isStopped = false;
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  /** Samples until no work is left. Call it when there may be new work. */
  watch(): void {
    if (this.#isStopped) return;
    this.#timer ??= this.#ports.timers.after(SAMPLE_MS, () => this.#sample());
  }

  /** Counts a call as unfinished work until `result` settles. It is for rare calls, not for each record. */
  track(at: PendingCallLabel, result: unknown): void {
    this.watch();
    this.#calls.track(at, result).catch(() => undefined);
  }

  current(): RawClientHealth {
    const readers = this.#reading.readers();
    const handlers = this.#reading.handlers() ?? NO_HANDLERS;
    const { running, troubles, oldestMs, inProgress = [] } = handlers;
    const active = readers.filter(({ isPaused }) => !isPaused);
    const next = active.find(
      ({ hasData, position = 0, endOffset, until }) =>
        hasData && position < Math.min(endOffset, until),
    );
    const problems = [
      ...active.flatMap((reader) => this.#problemsOf(reader)),
      ...troubles.map(handlerProblem),
    ];
    const isPaused = active.length === 0 && readers.length > 0;
    const state = next !== undefined || running > 0 ? 'working' : isPaused ? 'paused' : 'idle';
    const activity = this.#calls.addTo(
      addUnfinishedWorkToActivity({ state, problems, inProgress }, oldestMs),
    );
    const isBusy = running + troubles.length > 0 || !this.#calls.isEmpty;
    const waiting = next && {
      topic: next.topic,
      partition: next.partition,
      offset: next.position ?? 0,
    };
    return this.#withUnreadTime(activity, active, isBusy ? undefined : (handlers.taken ?? waiting));
  }

  #sample(): void {
    this.#timer = undefined;
    for (const at of this.#calls.takeSlow())
      this.#ports.logger.warn('a call takes long, and reading waits for it', { ...at });
    if (this.current().oldestUnfinishedMs !== undefined) this.watch();
  }

  #problemsOf(reader: PartitionReader): HealthProblem[] {
    const { topic, partition, name, stall, block } = reader;
    const { clock } = this.#ports;
    const problems =
      stall === undefined
        ? stalledOperationProblems(
            'transaction',
            block && { ...block, why: reader.whyBlocked },
            clock,
          )
        : stalledOperationProblems('unavailable', stall, clock);
    return problems.map((each) => ({
      ...each,
      message: `${name}: ${each.message}`,
      topic,
      partition,
    }));
  }

  /** Adds the time for which the application has taken no record. `at` is where it stands, if it has work. */
  #withUnreadTime(
    activity: RawClientHealth,
    readers: readonly PartitionReader[],
    at: HandlerHealthReport['taken'],
  ): RawClientHealth {
    if (at === undefined) {
      this.#standstill = undefined;
      return activity;
    }
    const nowMs = this.#ports.clock.monotonicMs();
    const sum = readers.reduce((total, { position = 0 }) => total + position, 0);
    if (this.#standstill?.sum !== sum) this.#standstill = { sum, sinceMs: nowMs };
    const forMs = nowMs - this.#standstill.sinceMs;
    const message = `${recordLocationText(at)}the application does not ask for the next record`;
    const problem = { cause: 'unread', message, forMs, ...at } as const;
    return addUnfinishedWorkToActivity(activity, forMs, forMs < SLOW_CALL_MS ? [] : [problem]);
  }
}

export const stalledOperationProblems = (
  cause: HealthProblem['cause'],
  wait: OperationStall | undefined,
  clock: Clock,
): HealthProblem[] =>
  wait === undefined
    ? []
    : [{ cause, message: wait.why, forMs: clock.monotonicMs() - wait.sinceMs }];

/** Adds work that waits for the cluster, such as a commit, to an activity. */
export function withClusterWaitProblem(
  activity: RawClientHealth,
  wait: OperationStall | undefined,
  clock: Clock,
): RawClientHealth {
  const problems = stalledOperationProblems('unavailable', wait, clock);
  return addUnfinishedWorkToActivity(activity, problems[0]?.forMs, problems);
}

export const missingTopicProblems = (
  topics: readonly string[],
  view: ClusterView,
): HealthProblem[] =>
  topics
    .filter((topic) => view.topic(topic) === undefined)
    .map((topic) => ({
      cause: 'missing-topic',
      message: `topic "${topic}" does not exist`,
      topic,
    }));

export function handlerProblem(trouble: StuckHandlerRecord): HealthProblem {
  const { kind, call = 'handler', failures, error, ...at } = trouble;
  const what = {
    hanging: `the ${call} has not finished it`,
    failing: `${failures} attempts in a row have failed, the last with ${error}`,
    holding: 'other keys cannot get further ahead of it, see aheadBytes',
  }[kind];
  return { cause: kind, message: recordLocationText(at) + what, call, ...at };
}
