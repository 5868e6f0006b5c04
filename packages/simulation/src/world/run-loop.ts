/**
 * Runs simulated events until a scenario is done. Between two events, it runs all microtasks and
 * `process.nextTick` callbacks by calling Node's internal `process._tickCallback`. That takes 40
 * ns, whereas a turn of the real event loop, which is the fallback, takes 1,500 ns. It still yields
 * to the real event loop regularly, so that the test runner keeps working.
 */
import {
  installDeterminismGuards,
  uninstallDeterminismGuards,
  withDeterminismGuards,
} from './host-guards.ts';
import type { VirtualTimeScheduler } from './scheduler.ts';

// The real `setImmediate`, saved before the guards against real timers are installed.
const hostTurn: (run: () => void) => unknown = setImmediate;
const hostNowMs: () => number = performance.now.bind(performance);

/** The simulation yields to the real event loop after this much real time. */
const BATCH_MS = 20;
/** More events than this at one virtual time mean an endless loop. */
export const EVENTS_PER_INSTANT_MAX = 1_000_000;

type Drain = () => void;

/** Returns Node's function that runs all microtasks, if it works. Do not call this from a microtask. */
function findDrain(): Drain | undefined {
  const { _tickCallback: drain } = process as unknown as { _tickCallback?: Drain };
  if (typeof drain !== 'function') return undefined;
  const bound = drain.bind(process);
  let drained = false;
  void Promise.resolve().then(() => (drained = true));
  bound();
  return drained ? bound : undefined;
}

export interface SimulationLoopOptions {
  readonly scheduler: VirtualTimeScheduler;
  /** Checked before each event. The loop ends when it returns true. */
  readonly done: () => boolean;
  /** Virtual time at which the loop gives up. */
  readonly limitUs: number;
  /** Called once with the reason if the loop cannot go on. `done` must then return true. */
  readonly fail: (error: unknown) => void;
  readonly start: () => void;
}

export function runSimulationLoop(options: SimulationLoopOptions): Promise<void> {
  const rejections = (error: unknown): void => options.fail(error);
  return new Promise((resolve) => {
    const others = process.listeners('unhandledRejection');
    process.removeAllListeners('unhandledRejection');
    process.on('unhandledRejection', rejections);
    installDeterminismGuards();
    const finish = (): void => {
      uninstallDeterminismGuards();
      process.removeAllListeners('unhandledRejection');
      for (const listener of others) process.on('unhandledRejection', listener);
      resolve();
    };
    const stepper = new Stepper(options);
    let drain: Drain | undefined;
    const turn = (): void => {
      const more = withDeterminismGuards(() => stepper.batch(drain));
      if (more) hostTurn(turn);
      else finish();
    };
    hostTurn(() => {
      drain = findDrain();
      withDeterminismGuards(() => stepper.guard(options.start));
      hostTurn(turn);
    });
  });
}

class Stepper {
  readonly #options: SimulationLoopOptions;
  #instantUs = -1;
  #instantEvents = 0;

  constructor(options: SimulationLoopOptions) {
    this.#options = options;
  }

  /** Runs events for about `BATCH_MS` of real time. Returns false when the scenario is done. */
  batch(drain: Drain | undefined): boolean {
    const { done } = this.#options;
    if (drain === undefined) {
      if (!done()) this.#step();
      return !done();
    }
    const untilMs = hostNowMs() + BATCH_MS;
    for (let count = 1; ; count++) {
      this.guard(drain);
      if (done()) return false;
      this.#step();
      if (count % 64 === 0 && hostNowMs() > untilMs) {
        this.guard(drain);
        return !done();
      }
    }
  }

  guard(run: () => void): void {
    try {
      run();
    } catch (error) {
      this.#options.fail(error);
    }
  }

  #step(): void {
    const { scheduler, limitUs, fail } = this.#options;
    let ran = false;
    this.guard(() => {
      ran = scheduler.step();
      if (!ran) fail(new Error('no events are left, but the scenario is still waiting'));
    });
    if (scheduler.nowUs > limitUs) {
      fail(new Error(`the scenario is not done after ${limitUs / 1000} ms of virtual time`));
    }
    if (scheduler.nowUs !== this.#instantUs) {
      this.#instantUs = scheduler.nowUs;
      this.#instantEvents = 0;
    } else if (++this.#instantEvents > EVENTS_PER_INSTANT_MAX) {
      fail(new Error(`${EVENTS_PER_INSTANT_MAX} events ran without any virtual time passing`));
    }
  }
}
