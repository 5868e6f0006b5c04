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

let turn = 0;
/** What all streams together have used of this turn. */
let usedMs = 0;
let isTurning = false;
let resting: (() => void)[] = [];

export class Allowance {
  readonly #goOn: () => void;
  readonly #guaranteedMs: number;
  #turn = -1;
  #usedMs = 0;

  /** `goOn` is called in the next turn after the allowance was used up. */
  constructor(goOn: () => void, guaranteedMs: number = GUARANTEED_MS) {
    this.#guaranteedMs = guaranteedMs;
    this.#goOn = goOn;
  }

  /** Delivers one message. False: the allowance is used up, wait for `goOn`. */
  use(handOn: () => void): boolean {
    if (!isTurning) {
      isTurning = true;
      setImmediate(nextTurn);
    }
    if (this.#turn !== turn) {
      this.#turn = turn;
      this.#usedMs = 0;
    }
    const fromMs = performance.now();
    handOn();
    const tookMs = performance.now() - fromMs;
    this.#usedMs += tookMs;
    usedMs += tookMs;
    if (usedMs < TURN_MS || this.#usedMs < this.#guaranteedMs) return true;
    resting.push(this.#goOn);
    return false;
  }
}

/**
 * Starts new calls in the order of their arrival, for a limited time in each turn. Each call has an allowance of its own,
 * so a thousand that arrive together would otherwise all run in one turn.
 */
export class CallQueue {
  readonly #waiting = new Fifo<() => void>();
  readonly #allowance = new Allowance(() => this.#startSome(), TURN_MS);
  #isBusy = false;

  /** `start` may be called at once, and must not throw. */
  add(start: () => void): void {
    this.#waiting.push(start);
    if (!this.#isBusy) this.#startSome();
  }

  #startSome(): void {
    this.#isBusy = true;
    for (let start; (start = this.#waiting.shift());) if (!this.#allowance.use(start)) return;
    this.#isBusy = false;
  }
}

function nextTurn(): void {
  turn++;
  usedMs = 0;
  isTurning = false;
  const woken = resting;
  resting = [];
  for (const goOn of woken) goOn();
}
