/** Records which clients and requests a broker's thread works for, and how long their work waits. */
import type { Principal } from './principal.ts';
import { ANONYMOUS_USER_NAME } from './rights.ts';
import type { Clock } from './time-ports.ts';

/** Event-loop usage is measured in periods of this length. Reports cover the current and the previous period. */
const PERIOD_MS = 10_000;
/** The most (client, request type) pairs whose time is tracked. At the limit, the least busy ones are merged. */
const ROWS_MAX = 256;
const TOP_ROWS = 20;
const SEVERAL = '*';

/** Identifies the client to which event-loop time is charged. */
export interface EventLoopClient {
  readonly principal: Principal;
  readonly clientId: string;
  readonly host?: string;
}

/** The event-loop time used by one client's requests of one type. A field is `*` if several clients were merged. */
export interface ClientEventLoopLoad {
  user: string;
  clientId: string;
  host: string;
  request: string;
  busyMs: number;
  count: number;
}

export interface EventLoopLoad {
  /** The length of the time window over which the event-loop usage was measured. */
  readonly windowMs: number;
  readonly busyMs: number;
  /** The total time during which a request was waiting for the event loop, or a producer was paused. */
  readonly backlogMs: number;
  /** The mean time that requests waited for the event loop, not counting those that started at once. */
  readonly waitMeanMs: number;
  readonly waitMaxMs: number;
  /** How many connections and RPCs are currently waiting for event-loop time. */
  readonly waiting: number;
  /** The clients and request types that have used the most thread time, highest first. */
  readonly top: readonly Readonly<ClientEventLoopLoad>[];
}

export const eventLoopClientUserName = ({ principal }: EventLoopClient): string =>
  principal.kind === 'user' ? principal.name : ANONYMOUS_USER_NAME;

class Period {
  readonly rows = new Map<string, ClientEventLoopLoad>();
  lengthMs = 0;
  backlogMs = 0;
  waits = 0;
  waitedMs = 0;
  waitMaxMs = 0;
}

export class EventLoopUsageTracker {
  readonly #clock: Clock;
  #previous = new Period();
  #current = new Period();
  #seenMs: number;
  #waiting = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#seenMs = clock.monotonicMs();
  }

  spent(client: EventLoopClient, request: string, busyMs: number, count: number): void {
    const { rows } = this.#advance();
    const { clientId, host = '' } = client;
    const user = eventLoopClientUserName(client);
    const row = { user, clientId, host, request, busyMs, count };
    addRow(rows, `${request}\n${host}\n${user}\n${clientId}`, row);
    if (rows.size < ROWS_MAX) return;
    const cheapestFirst = [...rows].sort(([, one], [, other]) => one.busyMs - other.busyMs);
    for (const [key, cheap] of cheapestFirst.slice(0, ROWS_MAX / 2)) {
      rows.delete(key);
      addRow(rows, cheap.request, cheap);
    }
  }

  waitBegan(): void {
    this.#advance();
    this.#waiting++;
  }

  waitEnded(waitedMs: number): void {
    const period = this.#advance();
    this.#waiting--;
    period.waits++;
    period.waitedMs += waitedMs;
    period.waitMaxMs = Math.max(period.waitMaxMs, waitedMs);
  }

  load(): EventLoopLoad {
    const current = this.#advance();
    const previous = this.#previous;
    const merged = new Map<string, ClientEventLoopLoad>();
    for (const [key, row] of [...previous.rows, ...current.rows]) addRow(merged, key, { ...row });
    const rows = [...merged.values()].sort((one, other) => other.busyMs - one.busyMs);
    return {
      windowMs: previous.lengthMs + current.lengthMs,
      busyMs: rows.reduce((sum, { busyMs }) => sum + busyMs, 0),
      backlogMs: previous.backlogMs + current.backlogMs,
      waitMeanMs: (previous.waitedMs + current.waitedMs) / (previous.waits + current.waits || 1),
      waitMaxMs: Math.max(previous.waitMaxMs, current.waitMaxMs),
      waiting: this.#waiting,
      top: rows.slice(0, TOP_ROWS),
    };
  }

  /** Updates the statistics to the present time, and returns the current measurement period. */
  #advance(): Period {
    const nowMs = this.#clock.monotonicMs();
    let leftMs = Math.min(nowMs - this.#seenMs, 3 * PERIOD_MS);
    this.#seenMs = nowMs;
    for (;;) {
      const period = this.#current;
      const addedMs = Math.min(leftMs, PERIOD_MS - period.lengthMs);
      period.lengthMs += addedMs;
      if (this.#waiting > 0) period.backlogMs += addedMs;
      leftMs -= addedMs;
      if (leftMs <= 0) return period;
      this.#previous = period;
      this.#current = new Period();
    }
  }
}

function addRow(
  rows: Map<string, ClientEventLoopLoad>,
  key: string,
  row: ClientEventLoopLoad,
): void {
  const known = rows.get(key);
  if (known === undefined) return void rows.set(key, row);
  known.busyMs += row.busyMs;
  known.count += row.count;
  if (known.user !== row.user) known.user = SEVERAL;
  if (known.clientId !== row.clientId) known.clientId = SEVERAL;
  if (known.host !== row.host) known.host = SEVERAL;
}
