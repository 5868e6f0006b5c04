/**
 * Limits how long a stream delivers messages in one event-loop turn. A peer may send thousands of messages at
 * once, and handling each takes a fraction of a millisecond. Delivered in one turn, they would delay timers
 * and other streams, including heartbeats, for seconds.
 *
 * All streams share the time of a turn. A stream that has used little of it may still go on, so the few cheap
 * messages of the controller quorum and of broker sessions never wait behind those of replication.
 *
 * This is for the streams between nodes, and for those of the SDK. A broker serves its clients within the `ThreadBudget`.
 */

const TURN_MS = 10;
const GUARANTEED_MS = 1;

let turn = 0;
/** The time that all streams together have used in this event-loop turn. */
let usedMs = 0;
let isTurning = false;
let resting: (() => void)[] = [];

export class Allowance {
  readonly #goOn: () => void;
  #turn = -1;
  #usedMs = 0;

  /** `goOn` resumes the stream. It is called one event-loop turn after the stream has run out of time. */
  constructor(goOn: () => void) {
    this.#goOn = goOn;
  }

  /** Runs `handOn` and measures its time. Returns false if the stream must pause until the next event-loop turn. */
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

/** Returns the number of the current event-loop turn. Turns are counted only while this is being called. */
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
