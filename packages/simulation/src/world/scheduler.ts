/**
 * Virtual time: a heap of events ordered by (time, sequence). Times are whole microseconds, so sums
 * are exact. An event can belong to a process. If the process is dead, the event is dropped. While
 * it is paused or busy, the event is held back, in order.
 */
import { assert } from '@relevo/base/assert';
import type { Prng } from './prng.ts';
import type { SimulationEventTrace } from './trace.ts';

/** One incarnation of a simulated process, which owns events. */
export interface SimulatedEventOwner {
  readonly name: string;
  /** The name of the simulated host that this process runs on. */
  readonly host: string;
  alive: boolean;
  paused: boolean;
  /** Events that became due while the owner was paused. */
  held: ScheduledEvent[];
  /** The virtual time until which the process uses its CPU. Its other events wait until then. Default: idle. */
  busyUntilUs?: number;
}

export interface ScheduledEvent {
  timeUs: number;
  sequence: number;
  readonly kind: string;
  readonly target: string;
  readonly detail: number;
  readonly owner: SimulatedEventOwner | undefined;
  /** Undefined after the event has run or was cancelled. */
  run: (() => void) | undefined;
}

export interface SimulatedEventDescription {
  readonly kind: string;
  readonly target: string;
  /** A number that identifies the event's content, such as a length. It goes into the hash that checks determinism. */
  readonly detail?: number;
  readonly owner?: SimulatedEventOwner | undefined;
}

/**
 * Cancelled events are removed from the heap when there are more than this many and they are more
 * than half.
 */
const CANCELLED_SWEEP_MIN = 4_096;

export class VirtualTimeScheduler {
  readonly prng: Prng;
  readonly trace: SimulationEventTrace;
  /** For checkers: called after each event of a process, when its microtasks have run. */
  afterEvent: ((owner: SimulatedEventOwner) => void) | undefined;
  /** Called for each event that is scheduled, even if it is cancelled later. */
  onSchedule: ((facts: SimulatedEventDescription) => void) | undefined;
  #lastOwner: SimulatedEventOwner | undefined;
  #nowUs = 0;
  #sequence = 0;
  #heap: ScheduledEvent[] = [];
  #cancelled = 0;
  #soon: ScheduledEvent[] = [];
  #soonNext = 0;

  constructor(prng: Prng, trace: SimulationEventTrace) {
    this.prng = prng;
    this.trace = trace;
  }

  get nowUs(): number {
    return this.#nowUs;
  }

  get nowMs(): number {
    return this.#nowUs / 1000;
  }

  /** Events that are still to run. */
  get size(): number {
    return this.#heap.length - this.#cancelled + this.#soon.length - this.#soonNext;
  }

  /** Runs `run` after `delayUs`, rounded up to whole microseconds. */
  after(delayUs: number, facts: SimulatedEventDescription, run: () => void): ScheduledEvent {
    assert(delayUs >= 0, 'an event is not in the past', { delayUs, kind: facts.kind });
    const event = this.#make(this.#nowUs + Math.ceil(delayUs), facts, run);
    this.#push(event);
    return event;
  }

  /** Runs `run` after the events already queued for now, but before any later event. */
  soon(facts: SimulatedEventDescription, run: () => void): void {
    this.#soon.push(this.#make(this.#nowUs, facts, run));
  }

  cancel(event: ScheduledEvent): void {
    if (event.run === undefined) return;
    event.run = undefined;
    this.#cancelled++;
    if (this.#cancelled > CANCELLED_SWEEP_MIN && this.#cancelled * 2 > this.#heap.length) {
      this.#sweep();
    }
  }

  /** Runs the next event. Returns false if there is none. */
  step(): boolean {
    if (this.#lastOwner !== undefined) this.afterEvent?.(this.#lastOwner);
    for (;;) {
      const event = this.#takeSoon() ?? this.#pop();
      if (event === undefined) return false;
      const { run, owner } = event;
      if (run === undefined) continue;
      if (owner !== undefined) {
        if (!owner.alive) continue;
        if (owner.paused) {
          owner.held.push(event);
          continue;
        }
        if (this.#isBusy(owner, event)) {
          this.#postpone(event, owner.busyUntilUs ?? 0);
          continue;
        }
      }
      assert(event.timeUs >= this.#nowUs, 'time does not go backwards', { kind: event.kind });
      this.#nowUs = event.timeUs;
      event.run = undefined;
      this.trace.event(event.timeUs, event.kind, event.target, event.detail);
      this.#lastOwner = owner;
      run();
      return true;
    }
  }

  /** Schedules the events that were held for `owner` to run now, in order. */
  release(owner: SimulatedEventOwner): void {
    const held = owner.held;
    owner.held = [];
    for (const event of held) {
      if (event.run === undefined) continue;
      event.timeUs = this.#nowUs;
      event.sequence = this.#sequence++;
      this.#push(event);
    }
  }

  /** The owner of the current event computes for this long. Its other events wait until then. */
  spendCpuTime(owner: SimulatedEventOwner, us: number): void {
    owner.busyUntilUs = Math.max(this.#nowUs, owner.busyUntilUs ?? 0) + Math.ceil(us);
  }

  #isBusy(owner: SimulatedEventOwner, event: ScheduledEvent): boolean {
    return (owner.busyUntilUs ?? 0) > Math.max(event.timeUs, this.#nowUs);
  }

  /**
   * Moves an event to a later time. It keeps its sequence number, and so runs before newer events
   * of that time. Otherwise a callback that keeps rescheduling itself could starve timers.
   */
  #postpone(event: ScheduledEvent, timeUs: number): void {
    event.timeUs = timeUs;
    this.#push(event);
  }

  #make(timeUs: number, facts: SimulatedEventDescription, run: () => void): ScheduledEvent {
    this.onSchedule?.(facts);
    return {
      timeUs,
      sequence: this.#sequence++,
      kind: facts.kind,
      target: facts.target,
      detail: facts.detail ?? 0,
      owner: facts.owner,
      run,
    };
  }

  #takeSoon(): ScheduledEvent | undefined {
    const event = this.#soon[this.#soonNext];
    if (event === undefined) return undefined;
    this.#soonNext++;
    if (this.#soonNext === this.#soon.length) {
      this.#soon = [];
      this.#soonNext = 0;
    }
    return event;
  }

  #push(event: ScheduledEvent): void {
    const heap = this.#heap;
    let at = heap.length;
    heap.push(event);
    while (at > 0) {
      const above = (at - 1) >> 1;
      const parent = heap[above];
      if (parent === undefined || !isBefore(event, parent)) break;
      heap[at] = parent;
      at = above;
    }
    heap[at] = event;
  }

  #pop(): ScheduledEvent | undefined {
    const heap = this.#heap;
    const first = heap[0];
    const last = heap.pop();
    if (first === undefined || last === undefined) return undefined;
    if (heap.length > 0) siftDown(heap, last, 0);
    if (first.run === undefined) this.#cancelled = Math.max(0, this.#cancelled - 1);
    return first;
  }

  #sweep(): void {
    this.#heap = this.#heap.filter((event) => event.run !== undefined);
    this.#cancelled = 0;
    for (let at = (this.#heap.length >> 1) - 1; at >= 0; at--) {
      const event = this.#heap[at];
      if (event !== undefined) siftDown(this.#heap, event, at);
    }
  }
}

const isBefore = (a: ScheduledEvent, b: ScheduledEvent): boolean =>
  a.timeUs < b.timeUs || (a.timeUs === b.timeUs && a.sequence < b.sequence);

function siftDown(heap: ScheduledEvent[], event: ScheduledEvent, from: number): void {
  let at = from;
  for (;;) {
    let below = 2 * at + 1;
    let child = heap[below];
    if (child === undefined) break;
    const right = heap[below + 1];
    if (right !== undefined && isBefore(right, child)) {
      child = right;
      below++;
    }
    if (!isBefore(child, event)) break;
    heap[at] = child;
    at = below;
  }
  heap[at] = event;
}
