/**
 * Decides whether a producer pauses between the last acknowledgement and its next batches. Without
 * a pause, a steady stream of records keeps the brokers busy with tiny batches, however light it is.
 *
 *     batches leave ──round trip──> all are acknowledged ──pause──> the next batches leave
 *
 * A pause is half as long as the round trip, which saves a third of the batches. A whole round trip
 * would save half, but it about doubles the measured latency.
 *
 * A pause would lower the throughput of callers that await their sends. Most such callers send in
 * the event-loop turn of an acknowledgement, and never get a pause. Callers that await other work
 * first are found by trying: they send at another rate during pauses than during round trips.
 */
import type { Clock, TimerHandle, Timers } from '@relevo/base/ports';

/** With fewer records in a round trip there is no pause: so few say too little about their rate. */
const RECORDS_MIN = 4;
/** The limit of `#score` in both directions, so that it soon follows a change in how the callers send. */
const SCORE_MAX = 16;
/** Callers count as waiting if the pauses' share of the records is this far from their share of the time. */
const SKEW_MAX = 0.15;
/** At each pause, the counts of records from earlier pauses and round trips are multiplied by this. */
const DECAY = 0.95;
/** How many pauses are left out after one has shown that the callers wait for acknowledgements. */
const SKIPPED_PAUSES = 200;

export class SendPause {
  readonly #ports: { readonly clock: Clock; readonly timers: Timers };
  /**
   * The event-loop turns in which a caller sent without waiting for earlier records, minus those in
   * which it may have waited. The producer pauses only while this is positive.
   */
  #score = -SCORE_MAX;
  #thisTurn: 'nothing' | 'acknowledged' | 'sent' = 'nothing';
  #sealedMs = 0;
  #recordsSinceSeal = 0;
  #running:
    | { readonly timer: TimerHandle; readonly roundTripMs: number; readonly recordsBefore: number }
    | undefined;
  /** The records of recent pauses and of the round trips before them. */
  #recentRecords = 0;
  /** How many more of `#recentRecords` came during pauses than a constant rate would bring. */
  #excessRecords = 0;
  #pausesToSkip = 0;

  constructor(ports: { readonly clock: Clock; readonly timers: Timers }) {
    this.#ports = ports;
  }

  get isRunning(): boolean {
    return this.#running !== undefined;
  }

  recordAdded(hasBatchesInFlight: boolean): void {
    this.#recordsSinceSeal++;
    if (this.#thisTurn === 'sent') return;
    const isIndependent = this.#thisTurn === 'nothing' && (hasBatchesInFlight || this.isRunning);
    this.#score = Math.max(-SCORE_MAX, Math.min(SCORE_MAX, this.#score + (isIndependent ? 1 : -1)));
    this.#noteTurn('sent');
  }

  batchSealed(): void {
    this.end();
    this.#sealedMs = this.#ports.clock.monotonicMs();
    this.#recordsSinceSeal = 0;
  }

  batchSettled(): void {
    if (this.#thisTurn === 'nothing') this.#noteTurn('acknowledged');
  }

  /** Starts a pause, unless the callers await their sends or the round trip was too short for a timer. */
  tryStart(onOver: () => void): void {
    const { clock, timers } = this.#ports;
    const roundTripMs = clock.monotonicMs() - this.#sealedMs;
    if (this.#score <= 0 || roundTripMs < 1 || this.#recordsSinceSeal < RECORDS_MIN) return;
    if (this.#pausesToSkip-- > 0) return;
    const timer = timers.after(Math.round(roundTripMs / 2), () => {
      this.end();
      onOver();
    });
    this.#running = { timer, roundTripMs, recordsBefore: this.#recordsSinceSeal };
  }

  /** Ends the running pause, if any, and compares its rate of records with that of the round trip before it. */
  end(): void {
    if (this.#running === undefined) return;
    const { timer, roundTripMs, recordsBefore } = this.#running;
    timer.cancel();
    this.#running = undefined;
    const recordsPerMs =
      this.#recordsSinceSeal / (this.#ports.clock.monotonicMs() - this.#sealedMs);
    this.#excessRecords = DECAY * this.#excessRecords + recordsPerMs * roundTripMs - recordsBefore;
    this.#recentRecords = DECAY * this.#recentRecords + this.#recordsSinceSeal;
    // Records that arrive at random times stay within this excess: it is four standard deviations.
    const byChance = 2 * Math.sqrt(this.#recentRecords);
    if (Math.abs(this.#excessRecords) <= Math.max(byChance, SKEW_MAX * this.#recentRecords)) return;
    this.#pausesToSkip = SKIPPED_PAUSES;
    this.#excessRecords = this.#recentRecords = 0;
  }

  #noteTurn(event: 'acknowledged' | 'sent'): void {
    if (this.#thisTurn === 'nothing') this.#ports.timers.soon(() => (this.#thisTurn = 'nothing'));
    this.#thisTurn = event;
  }
}
