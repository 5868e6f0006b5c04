/**
 * Tells up to what time things may expire by age. Whatever deletes by age asks this clock, and not
 * `Clock.wallMs`. The two agree, except after a gap of more than a day, which may be a mistake of
 * all clocks: then this one stands still for a while. See `controller/src/cluster/expiry-pause.ts`.
 */
export interface ExpiryClock {
  /** The expiry time, in ms since 1970. It is never after the wall clock, and is no timestamp. */
  nowMs(): number;
  /** The pause that holds the expiry time back, if there is one. */
  pause(): ExpiryPause | undefined;
}

export interface ExpiryPause {
  /** The expiry time during the pause. */
  readonly heldMs: number;
  /** When the pause ends. It is 0 as long as no controller has confirmed the gap. */
  readonly untilMs: number;
}
