/**
 * Limits the time that gRPC streams spend on delivering messages in one event-loop turn. Otherwise
 * a burst of thousands of messages could delay timers and heartbeats for seconds.
 *
 * All streams together get `TURN_MS` per turn. Even when that is used up, each stream still gets
 * `GUARANTEED_MS`, so Raft messages and broker heartbeats never wait behind replication traffic.
 *
 * This applies to streams between nodes, and to streams in the client SDK. The time that a broker
 * spends on its clients is limited by `EventLoopTimeBudget` instead.
 */

const TURN_MS = 10;
const GUARANTEED_MS = 1;

let turn = 0;
/** The time that all streams together have used in this event-loop turn. */
let usedMs = 0;
let isTurning = false;
let resting: (() => void)[] = [];

export class RpcStreamEventLoopBudget {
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

/** Returns a number that identifies the current event-loop turn, and schedules its increment for the next turn. */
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
