/**
 * Limits the time that a broker spends on client requests in one turn of the event loop. Raft,
 * heartbeats and replication are not limited, so they run in every turn, however high the load.
 *
 * A request starts at once if this turn has time left and no other request waits. Otherwise it
 * waits in a `FairQueue`, which divides the time by user, then request type, then client id and
 * host. So more connections give an application no more time.
 *
 * A request's time includes the promise callbacks that run right after it starts.
 */
import { FairQueue } from './fair-queue.ts';
import { ANONYMOUS_PRINCIPAL } from './principal.ts';
import type { Clock, Timers } from './time-ports.ts';
import { EventLoopUsageTracker, eventLoopClientUserName } from './event-loop-usage-tracker.ts';
import type { EventLoopClient, EventLoopLoad } from './event-loop-usage-tracker.ts';

/**
 * The minimum time for client requests per event-loop turn. Under load, they get as much time as
 * the broker's other work took in the last turn, between this and `SLICE_MAX_MS`. Longer turns
 * would raise the latency of produce requests, each of which needs several turns.
 */
const SLICE_MIN_MS = 2;
const SLICE_MAX_MS = 10;
/**
 * The time for client requests per event-loop turn while few connections wait. It is long, so that
 * a producer's consecutive requests are replicated together, which gains about 10% of throughput.
 */
const CALM_SLICE_MS = 20;
const CALM_WAITING_MAX = 2;
/**
 * If client requests exceed their time limit in an event-loop turn by this many ms, the queued ones
 * are paused for this many ms, so that heartbeats between nodes can complete.
 */
const OVERRUN_MS = 20;
/** The most requests that may start before their promise callbacks have run and their time has been measured. */
const UNMEASURED_MAX = 8;
/**
 * If a long computation (`EventLoopTimeBudget.run`) blocks the event loop for this long or more, all such
 * computations pause for half the blocked time. Otherwise calls to other nodes could time out.
 */
const LONG_STEP_MS = 50;
/** A computation that has blocked the event loop is paused to let other work run. This is the longest pause. */
const PAUSE_MAX_MS = 250;

/** Stands in for the client when the broker works for itself, or for all clients at once. */
export const BROKER_INTERNAL_WORK_CLIENT: EventLoopClient = {
  principal: ANONYMOUS_PRINCIPAL,
  clientId: '',
};

/** Work that `EventLoopTimeBudget.run` can interrupt: a generator that yields after each step. */
export type InterruptibleWork<Result> = Generator<void, Result, void>;

/** Says whether the next request of one connection may start now. See `EventLoopTimeBudget.requestGate`. */
export type ConnectionTimeBudgetGate = (client: EventLoopClient, request: string) => boolean;

export interface EventLoopTimeBudgetDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  /** Calls `run` after all pending promise callbacks, but before the next timer or I/O event. */
  readonly afterPromises: (run: () => void) => void;
}

/** A request that waits for or uses event-loop time. A connection's consecutive requests of one type share one. */
interface Task {
  readonly client: EventLoopClient;
  readonly request: string;
  /** Called when the waiting request may run. */
  readonly resume: () => void;
  /** When the task was queued or, once it is running, when it started. */
  sinceMs: number;
  count: number;
}

export class EventLoopTimeBudget {
  readonly usage: EventLoopUsageTracker;
  readonly #deps: EventLoopTimeBudgetDeps;
  /** The client requests that wait for event-loop time. There is at most one entry per connection or RPC. */
  #queue = new FairQueue<Task>();
  #running: Task | undefined;
  #unmeasured = 0;
  /** The time left for client requests in this event-loop turn, as of the start of the running request. */
  #leftMs = CALM_SLICE_MS;
  #turn: 'idle' | 'scheduled' | 'serving' = 'idle';
  /** When client requests last used up their time in an event-loop turn. Undefined if none had to wait. */
  #yieldedMs: number | undefined;
  #pauseEndMs = -Infinity;

  constructor(deps: EventLoopTimeBudgetDeps) {
    this.#deps = deps;
    this.usage = new EventLoopUsageTracker(deps.clock);
  }

  load(): EventLoopLoad {
    return this.usage.load();
  }

  /**
   * Returns a function that a connection calls before each request, to ask for event-loop time.
   * After a result of false, the connection must wait for its `onTurn` callback, and ask again in
   * it.
   */
  requestGate(onTurn: () => void): ConnectionTimeBudgetGate {
    let state: 'free' | 'waiting' | 'granted' = 'free';
    const resume = (): void => {
      state = 'granted';
      onTurn();
      if (state === 'granted') state = 'free';
    };
    return (client, request) => {
      if (state === 'waiting') return false;
      state = state === 'granted' || this.#admit(client, request, resume) ? 'free' : 'waiting';
      return state === 'free';
    };
  }

  /** Calls `start` when it is the client's turn, possibly within this call. */
  start(client: EventLoopClient, request: string, start: () => void): void {
    if (this.#admit(client, request, start)) start();
  }

  /** Resolves when the client's request may run. The time of the code after the `await` is charged to the client. */
  waitForTurn(client: EventLoopClient, request: string): Promise<void> {
    return new Promise((resolve) => this.start(client, request, resolve));
  }

  /** Runs the iterator `work` to its end, spread over as many event-loop turns as needed. */
  run<Result>(
    client: EventLoopClient,
    request: string,
    work: Iterator<void, Result, void>,
  ): Promise<Result> {
    const { clock, timers } = this.#deps;
    return new Promise((resolve, reject: (error: unknown) => void) => {
      const wait = (): void => this.#enqueue(client, request, resume);
      const resume = (): void => {
        const fromMs = clock.monotonicMs();
        if (fromMs < this.#pauseEndMs) return void timers.after(this.#pauseEndMs - fromMs, wait);
        try {
          let next = work.next();
          while (next.done !== true && this.#hasTime()) next = work.next();
          if (next.done === true) resolve(next.value);
          else wait();
        } catch (error) {
          reject(error);
        }
        const tookMs = clock.monotonicMs() - fromMs;
        if (tookMs >= LONG_STEP_MS)
          this.#pauseEndMs = fromMs + tookMs + Math.min(tookMs / 2, PAUSE_MAX_MS);
      };
      wait();
    });
  }

  /** Runs one long synchronous function, once it is the client's turn to use the event loop. */
  step<Result>(client: EventLoopClient, request: string, work: () => Result): Promise<Result> {
    return this.run(client, request, { next: () => ({ done: true, value: work() }) });
  }

  /** Returns whether a request may start now. If not, it is queued, and `resume` is called when it may. */
  #admit(client: EventLoopClient, request: string, resume: () => void): boolean {
    const running = this.#running;
    if (this.#hasTime()) {
      if (running?.resume === resume && running.request === request) {
        running.count++;
        return true;
      }
      if (this.#queue.size === 0 && this.#turn !== 'serving' && this.#unmeasured < UNMEASURED_MAX) {
        this.#endTask();
        const sinceMs = this.#deps.clock.monotonicMs();
        this.#running = { client, request, resume, sinceMs, count: 1 };
        if (this.#unmeasured++ === 0) this.#deps.afterPromises(this.#measure);
        return true;
      }
    }
    this.#enqueue(client, request, resume);
    return false;
  }

  #hasTime(): boolean {
    const task = this.#running;
    return this.#leftMs > (task === undefined ? 0 : this.#deps.clock.monotonicMs() - task.sinceMs);
  }

  #enqueue(client: EventLoopClient, request: string, resume: () => void): void {
    const task = { client, request, resume, sinceMs: this.#deps.clock.monotonicMs(), count: 1 };
    this.#queue.push(
      [eventLoopClientUserName(client), request, client.clientId, client.host ?? ''],
      task,
    );
    this.usage.waitBegan();
    this.#scheduleTurn();
  }

  readonly #measure = (): void => {
    this.#unmeasured = 0;
    if (this.#turn !== 'serving') this.#endTask();
  };

  #endTask(): void {
    const task = this.#running;
    if (task === undefined) return;
    this.#running = undefined;
    const tookMs = this.#deps.clock.monotonicMs() - task.sinceMs;
    if (tookMs === 0) return;
    this.#leftMs -= tookMs;
    this.usage.spent(task.client, task.request, tookMs, task.count);
    if (this.#turn === 'serving') this.#queue.charge(tookMs);
    this.#scheduleTurn();
  }

  #scheduleTurn(): void {
    if (this.#turn !== 'idle') return;
    this.#turn = 'scheduled';
    this.#deps.timers.soon(this.#beginTurn);
  }

  readonly #beginTurn = (): void => {
    this.#endTask();
    if (this.#yieldedMs !== undefined && this.#queue.size > CALM_WAITING_MAX) {
      const othersMs = this.#deps.clock.monotonicMs() - this.#yieldedMs;
      this.#leftMs = Math.min(Math.max(othersMs, SLICE_MIN_MS), SLICE_MAX_MS);
    }
    this.#turn = 'serving';
    this.#serveNext();
  };

  readonly #serveNext = (): void => {
    this.#endTask();
    const task = this.#leftMs > 0 ? this.#queue.shift() : undefined;
    if (task === undefined) return this.#endTurn();
    const nowMs = this.#deps.clock.monotonicMs();
    this.usage.waitEnded(nowMs - task.sinceMs);
    task.sinceMs = nowMs;
    this.#running = task;
    try {
      task.resume();
    } finally {
      this.#deps.afterPromises(this.#serveNext);
    }
  };

  #endTurn(): void {
    const hasOverrun = this.#leftMs < -OVERRUN_MS;
    this.#turn = 'idle';
    this.#leftMs = CALM_SLICE_MS;
    if (this.#queue.size > 0) {
      this.#yieldedMs = this.#deps.clock.monotonicMs();
      if (!hasOverrun) return this.#scheduleTurn();
      this.#turn = 'scheduled';
      this.#deps.timers.after(OVERRUN_MS, this.#beginTurn);
    } else if (this.#yieldedMs !== undefined) {
      this.#yieldedMs = undefined;
      // No request waits any more, so forget how much time each client has used.
      this.#queue = new FairQueue();
    }
  }
}
