/**
 * Limits how long a stream delivers messages in one event-loop turn. A peer may send thousands of messages at
 * once, and handling each takes a fraction of a millisecond. Delivered in one turn, they would delay timers
 * and other streams, including heartbeats, for seconds.
 *
 * All streams share the time of a turn. A stream that has used little of it may still go on, so the few cheap
 * messages of the controller quorum and of broker sessions never wait behind a client's many.
 */
import { Fifo } from '@relevo/base/fifo';

const TURN_MS = 10;
const GUARANTEED_MS = 1;
/** In each turn, this many new calls start without waiting. */
const CALLS_AT_ONCE_MAX = 8;
/** More calls than this do not fit into `TURN_MS`. */
const IMMEDIATES_MAX = 256;

let turn = 0;
/** What all streams together have used of this turn. */
let usedMs = 0;
let isTurning = false;
let resting: (() => void)[] = [];

export class Allowance {
  readonly #goOn: () => void;
  #turn = -1;
  #usedMs = 0;

  /** `goOn` is called in the next turn after the allowance was used up. */
  constructor(goOn: () => void) {
    this.#goOn = goOn;
  }

  /** Delivers one message. False: the allowance is used up, wait for `goOn`. */
  use(handOn: () => void): boolean {
    if (this.#turn !== currentTurn()) {
      this.#turn = turn;
      this.#usedMs = 0;
    }
    const fromMs = performance.now();
    handOn();
    const tookMs = performance.now() - fromMs;
    this.#usedMs += tookMs;
    usedMs += tookMs;
    if (usedMs < TURN_MS || this.#usedMs < GUARANTEED_MS) return true;
    resting.push(this.#goOn);
    return false;
  }
}

/**
 * Starts new calls in the order of their arrival, for a limited time in each turn. Each call has an allowance of its own,
 * so a thousand that arrive together would otherwise all run in one turn.
 *
 * Most of a call's work follows its start, in ticks and promises: the request is read, handled and answered.
 * Node.js runs those between two immediates. So each call of a burst starts in an immediate of its own, and the
 * clock shows what the earlier ones really took.
 */
export class CallQueue {
  readonly #waiting = new Fifo<() => void>();
  #immediates = 0;
  #turn = -1;
  #startedAtOnce = 0;
  /** When the time for waiting calls ends in this turn. */
  #endMs: number | undefined;

  /** `start` may be called at once, and must not throw. */
  add(start: () => void): void {
    this.#joinTurn();
    if (this.#waiting.size === 0 && this.#startedAtOnce < CALLS_AT_ONCE_MAX) {
      this.#startedAtOnce++;
      start();
      return;
    }
    this.#waiting.push(start);
    if (this.#immediates === IMMEDIATES_MAX) return;
    this.#immediates++;
    setImmediate(this.#startNext);
  }

  readonly #startNext = (): void => {
    this.#joinTurn();
    const nowMs = performance.now();
    this.#endMs ??= nowMs + TURN_MS;
    if (nowMs < this.#endMs) this.#waiting.shift()?.();
    if (this.#waiting.size < this.#immediates) this.#immediates--;
    else setImmediate(this.#startNext);
  };

  #joinTurn(): void {
    if (this.#turn === currentTurn()) return;
    this.#turn = turn;
    this.#startedAtOnce = 0;
    this.#endMs = undefined;
  }
}

/** Turns are counted only while somebody asks for them. */
function currentTurn(): number {
  if (!isTurning) {
    isTurning = true;
    setImmediate(nextTurn);
  }
  return turn;
}

function nextTurn(): void {
  turn++;
  usedMs = 0;
  isTurning = false;
  const woken = resting;
  resting = [];
  for (const goOn of woken) goOn();
}
