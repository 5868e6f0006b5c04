/**
 * A simulated world: time, randomness, network and hosts from one seed. Production code runs in its
 * processes. A scenario controls them and waits for the results it expects.
 *
 *   const world = new World({ seed: 7 });
 *   const broker = world.process('broker-0');
 *   await world.run(async () => {
 *     broker.boot((ports) => { … });
 *     await world.until('the broker answers', () => answered, 5_000);
 *   });
 */
import { createHmac } from 'node:crypto';
import { errorMessageOf } from '@relevo/base/errors';
import type { Clock, HmacSha256, LogFields, Logger, InjectableIoPorts } from '@relevo/base/ports';
import { crc32c } from '@relevo/record/crc32c';
import { currentSimulationObserver } from './observer.ts';
import { Prng } from './prng.ts';
import { runSimulationLoop } from './run-loop.ts';
import { VirtualTimeScheduler } from './scheduler.ts';
import type { SimulatedEventOwner } from './scheduler.ts';
import { SimulatedDisk } from './simulated-disk.ts';
import type { DiskLatency } from './simulated-disk.ts';
import { SimulatedNetwork } from './simulated-network.ts';
import type { SimulatedNetworkOptions } from './simulated-network.ts';
import { SimulatedProcess } from './simulated-process.ts';
import { SimulationEventTrace } from './trace.ts';

/** The real HMAC, which a simulation can use because it is deterministic. */
const hmacSha256: HmacSha256 = (key, bytes) => createHmac('sha256', key).update(bytes).digest();

export type LogLevel = 'debug' | 'info' | 'warn' | 'error';

export interface LogLine {
  readonly timeMs: number;
  readonly process: string;
  readonly level: LogLevel;
  readonly event: string;
  readonly fields: LogFields;
}

export interface SimulationWorldOptions {
  readonly seed: number | string;
  readonly network?: Omit<SimulatedNetworkOptions, 'scheduler' | 'prng' | 'onBug'>;
  readonly disk?: { readonly latency?: DiskLatency; readonly capacityBytes?: number };
  /** Monotonic clocks run at a rate drawn from 1 ± this. Default: 10^-4. */
  readonly clockDrift?: number;
  /** Wall clocks are off by up to this much in either direction. Default: 50 ms. */
  readonly wallOffsetMaxMs?: number;
  /** Timers fire late by a random time of up to this many microseconds. Default: 500. */
  readonly timerSlackUs?: number;
  /** Virtual time after which a run fails. Default: one hour. */
  readonly limitMs?: number;
  /** The lowest log level that the simulated processes output. Default: `info`. */
  readonly logLevel?: LogLevel;
  readonly onLog?: ((line: LogLine) => void) | undefined;
}

/** What the workloads and the checkers of a run count. */
export interface SimulationRunCounters {
  acknowledged: number;
  unknown: number;
  failed: number;
  elections: number;
  /** For each fault that removed a leader, the time until the next leader acknowledged its first record. */
  readonly failoverMs: number[];
  /** For each fault, the time from its end until the cluster was fully healthy again. */
  readonly wholeMs: number[];
}

/** A failed run, with what is needed to replay and understand it. */
export class SimulationFailure extends Error {
  override readonly name = 'SimulationFailure';
  readonly seed: string;
  readonly timeMs: number;
  readonly transcript: readonly string[];

  constructor(cause: unknown, facts: { seed: string; timeMs: number; transcript: string[] }) {
    super(`seed ${facts.seed}, at ${facts.timeMs.toFixed(3)} ms: ${errorMessageOf(cause)}`, {
      cause,
    });
    this.seed = facts.seed;
    this.timeMs = facts.timeMs;
    this.transcript = facts.transcript;
  }
}

export interface NetworkCutDirections {
  readonly out: boolean;
  readonly into: boolean;
}

const BOTH: NetworkCutDirections = { out: true, into: true };
const LEVELS: readonly LogLevel[] = ['debug', 'info', 'warn', 'error'];
/** Debug messages that are output at any log level, because faults wait for them or checkers count them. */
const ALWAYS_HEARD: ReadonlySet<string> = new Set(['in-sync set grown', 'in-sync set shrunk']);
/** Log events that fail the run: a handler threw an unexpected error, or a message broke its schema. */
const BUGS: ReadonlySet<string> = new Set([
  'rpc handler failed',
  'a call of another broker failed',
  'another broker sent a malformed response',
]);
/** How often `until` checks its condition. */
const POLL_MS = 5;

export class SimulationWorld {
  readonly seed: string;
  readonly prng: Prng;
  readonly trace: SimulationEventTrace = new SimulationEventTrace();
  readonly scheduler: VirtualTimeScheduler;
  readonly network: SimulatedNetwork;
  readonly logListeners: Set<(line: LogLine) => void> = new Set();
  readonly tally: SimulationRunCounters = {
    acknowledged: 0,
    unknown: 0,
    failed: 0,
    elections: 0,
    failoverMs: [],
    wholeMs: [],
  };
  /** How often each fault was injected and each state was reached. */
  readonly coverage: Record<string, number> = {};
  /** The racks from which each consumer picks its `client.rack`, so that it may fetch from followers. */
  readerRacks: readonly string[] = [];
  /** The round-trip time between distant nodes. `withDistanceAllowance` lengthens timeouts in proportion to it. */
  roundTripMs = 0;
  readonly #options: SimulationWorldOptions;
  readonly #processes: Map<string, SimulatedProcess> = new Map();
  #failure: SimulationFailure | undefined;

  constructor(options: SimulationWorldOptions) {
    this.#options = options;
    this.seed = String(options.seed);
    if (options.onLog !== undefined) this.logListeners.add(options.onLog);
    this.prng = new Prng(options.seed);
    this.scheduler = new VirtualTimeScheduler(this.prng.split('scheduler'), this.trace);
    this.network = new SimulatedNetwork({
      ...options.network,
      scheduler: this.scheduler,
      prng: this.prng.split('network'),
      onBug: (error) => this.fail(error),
    });
  }

  /** Picks a random `rack` option for a new consumer. The result is empty if `readerRacks` is. */
  drawRack(): { readonly rack?: string } {
    return this.readerRacks.length === 0 ? {} : { rack: this.prng.pick(this.readerRacks) };
  }

  /** Lengthens a timeout for the latency between distant nodes, as the brokers lengthen their session timeout. */
  withDistanceAllowance(timeoutMs: number): number {
    return timeoutMs + 21 * this.roundTripMs;
  }

  get nowMs(): number {
    return this.scheduler.nowMs;
  }

  /**
   * The process with this name, on a host with the same name. Created on first use, but not booted.
   */
  process(name: string): SimulatedProcess {
    return this.#processes.getOrInsertComputed(name, () => this.#makeProcess(name));
  }

  get processes(): readonly SimulatedProcess[] {
    return [...this.#processes.values()];
  }

  /** Boots an empty process, and returns its clock, network and disk interfaces for the scenario's own use. */
  boot(name: string): Promise<InjectableIoPorts> {
    return new Promise((resolve) => this.process(name).boot(resolve));
  }

  /** Blocks the links `out` of a host to `others`, `into` it, or both. Returns a function that unblocks them. */
  cut(
    host: string,
    others: readonly string[],
    { out, into }: NetworkCutDirections = BOTH,
  ): () => void {
    const set = (isBlocked: boolean): void => {
      for (const other of others.filter((each) => each !== host)) {
        if (out) this.network.setBlocked(host, other, isBlocked);
        if (into) this.network.setBlocked(other, host, isBlocked);
      }
    };
    set(true);
    return () => set(false);
  }

  /** Increments a coverage counter. `times = 0` only registers it, so that it is reported if it is never reached. */
  count(what: string, times = 1): void {
    this.coverage[what] = (this.coverage[what] ?? 0) + times;
  }

  /** Returns a list that collects every line that is logged from now on. */
  recordLines(): readonly LogLine[] {
    const lines: LogLine[] = [];
    this.logListeners.add((line) => lines.push(line));
    return lines;
  }

  /** Runs events until the scenario's promise settles. Rejects with a SimulationFailure. */
  async run<Result>(scenario: () => Promise<Result>): Promise<Result> {
    let outcome: { result: Result } | undefined;
    const start = (): void => {
      scenario().then(
        (result) => (outcome = { result }),
        (error: unknown) => this.fail(error),
      );
    };
    await runSimulationLoop({
      scheduler: this.scheduler,
      limitUs: 1000 * (this.#options.limitMs ?? 3_600_000),
      done: () => outcome !== undefined || this.#failure !== undefined,
      fail: (error) => this.fail(error),
      start,
    });
    if (this.#failure !== undefined) throw this.#failure;
    if (outcome === undefined) throw new Error('the loop ended before the scenario');
    return outcome.result;
  }

  /** Ends the run with a failure. Only the first one counts. */
  fail(error: unknown): void {
    this.#failure ??= new SimulationFailure(error, {
      seed: this.seed,
      timeMs: this.nowMs,
      transcript: this.trace.transcript(),
    });
  }

  /** Resolves after this much virtual time. */
  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => {
      this.scheduler.after(1000 * ms, { kind: 'sleep', target: 'scenario' }, resolve);
    });
  }

  /**
   * Resolves when `condition` holds, checking every few milliseconds. Rejects after `withinMs` of
   * virtual time with `why()`, the current state, in the message.
   */
  async until(
    what: string,
    condition: () => boolean,
    withinMs: number,
    why: () => string = () => '',
  ): Promise<void> {
    const deadlineMs = this.nowMs + withinMs;
    while (!condition()) {
      if (this.nowMs >= deadlineMs) {
        throw new Error(`timed out after ${withinMs} ms waiting for: ${what}. ${why()}`.trim());
      }
      await this.sleep(POLL_MS);
    }
  }

  /** Rejects if `promise` has not settled after `withinMs` of virtual time. */
  within<Result>(what: string, withinMs: number, promise: Promise<Result>): Promise<Result> {
    return new Promise((resolve, reject) => {
      const facts = { kind: 'within', target: 'scenario' };
      const timer = this.scheduler.after(1000 * withinMs, facts, () =>
        reject(new Error(`timed out after ${withinMs} ms waiting for: ${what}`)),
      );
      promise.then(resolve, reject).finally(() => this.scheduler.cancel(timer));
    });
  }

  /** Resolves with the first matching line from now on. Rejects after `withinMs`. */
  untilLogged(matches: (line: LogLine) => boolean, withinMs: number): Promise<LogLine> {
    let listener: (line: LogLine) => void = () => undefined;
    const logged = new Promise<LogLine>((resolve) => {
      listener = (line): void => {
        if (matches(line)) resolve(line);
      };
      this.logListeners.add(listener);
    });
    const late = this.within('a line is logged', withinMs, logged);
    return late.finally(() => this.logListeners.delete(listener));
  }

  /** Adds a line to the run's transcript, and to the hash that checks whether the run is deterministic. */
  note(kind: string, target: string, text: string): void {
    this.trace.note(this.scheduler.nowUs, kind, target, text);
    currentSimulationObserver()?.note(this.nowMs, kind, target, text);
  }

  #makeProcess(name: string): SimulatedProcess {
    const prng = this.prng.split(`process/${name}`);
    const { disk = {}, clockDrift = 1e-4, wallOffsetMaxMs = 50 } = this.#options;
    const simulatedDisk = new SimulatedDisk({
      ...disk,
      prng: prng.split('disk'),
      scheduler: this.scheduler,
      name: `${name}:disk`,
    });
    const deps = {
      scheduler: this.scheduler,
      network: this.network,
      prng,
      crc32c,
      hmacSha256,
      timerSlackUs: this.#options.timerSlackUs,
      logger: (owner: SimulatedEventOwner, clock: Clock) => this.#logger(owner, clock, {}),
      count: (what: string) => this.count(what),
      note: (kind: string, target: string, text: string) => this.note(kind, target, text),
    };
    return new SimulatedProcess(name, deps, simulatedDisk, {
      rate: 1 + prng.between(-clockDrift, clockDrift),
      wallOffsetMs: prng.between(-wallOffsetMaxMs, wallOffsetMaxMs),
    });
  }

  #logger(owner: SimulatedEventOwner, clock: Clock, bound: LogFields): Logger {
    const lowest = LEVELS.indexOf(this.#options.logLevel ?? 'info');
    const log =
      (level: LogLevel) =>
      (event: string, fields: LogFields = {}) => {
        if (LEVELS.indexOf(level) < lowest && !ALWAYS_HEARD.has(event)) return;
        const all = { ...bound, ...fields };
        this.note(level, owner.name, `${event} ${formatTranscriptFields(all)}`);
        if (BUGS.has(event)) this.fail(new Error(formatTranscriptFields(all)));
        const line = {
          timeMs: this.nowMs,
          process: owner.name,
          level,
          event,
          fields: all,
        };
        for (const listener of this.logListeners) listener(line);
      };
    return {
      debug: log('debug'),
      info: log('info'),
      warn: log('warn'),
      error: log('error'),
      child: (fields) => this.#logger(owner, clock, { ...bound, ...fields }),
    };
  }
}

/** Formats log fields for the transcript, as in `topic=orders partition=3`. */
export function formatTranscriptFields(fields: LogFields): string {
  const print = (value: unknown): string => {
    if (value instanceof Error) return `${value.name}: ${value.message}`;
    if (typeof value === 'object' && value !== null) return JSON.stringify(value, safely);
    return String(value);
  };
  return Object.entries(fields)
    .map(([key, value]) => `${key}=${print(value)}`)
    .join(' ');
}

const safely = (_key: string, value: unknown): unknown => {
  if (typeof value === 'bigint') return `${value}n`;
  if (value instanceof Error) return value.message;
  if (value instanceof Map) return [...value];
  return value instanceof Set ? [...value] : value;
};
