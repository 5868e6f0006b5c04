/**
 * Makes the events of the audit log. Every change gets its own event. Other events are deduplicated
 * in time windows: the first is written at once, and its repeats as one event with a count when the
 * window ends. If a user causes too many distinct events in a window, the excess is only counted,
 * so that it cannot crowd out the events of other users.
 */
import { ApiError } from '@relevo/base/errors';
import { uuidFromBytes } from '@relevo/base/ids';
import type { InjectableIoPorts, TimerHandle } from '@relevo/base/ports';
import type { AuditEvent } from '@relevo/domain/audit-event';
import { userNameOfPrincipal } from '../core/caller.ts';
import type { Caller } from '../core/caller.ts';

type Repeating = 'login' | 'loginFailed' | 'denied' | 'wouldDeny';
type Facts = Omit<AuditEvent, 'id' | 'timeMs' | 'node' | 'count'>;

/**
 * Rate limits for each kind of audit event. Within `windowMs`, repeats of an event are only
 * counted, and at most `perUser` distinct events of a user are written. `login` has high values
 * because every gRPC call logs in. So has `wouldDeny`, because `relevo acl suggest` must see every
 * missing ACL.
 */
const LIMITS: Readonly<Record<Repeating, { readonly windowMs: number; readonly perUser: number }>> =
  {
    login: { windowMs: 600_000, perUser: 1000 },
    loginFailed: { windowMs: 10_000, perUser: 50 },
    denied: { windowMs: 10_000, perUser: 50 },
    wouldDeny: { windowMs: 600_000, perUser: 20_000 },
  };
/** Limit for the distinct audit events in one time window, of all users together. */
const DISTINCT_MAX = 50_000;
const TEXT_MAX = 1024;
/** Limit for the details of an audited change, in characters of JSON. Longer ones are cut off. */
const DETAILS_MAX = 200_000;

interface Window {
  readonly repeats: Map<string, { readonly facts: Facts; count: number; timeMs: number }>;
  readonly perUser: Map<string | undefined, number>;
  readonly timer: TimerHandle;
}

export interface AuditLogDeps extends Pick<InjectableIoPorts, 'clock' | 'timers' | 'random'> {
  readonly isOn: () => boolean;
  readonly write: (event: AuditEvent) => void;
}

export class AuditLog {
  readonly #node: number;
  readonly #deps: AuditLogDeps;
  readonly #windows = new Map<Repeating, Window>();

  constructor(node: number, deps: AuditLogDeps) {
    this.#node = node;
    this.#deps = deps;
  }

  record(kind: Repeating, caller: Caller, more: Partial<Facts>): void {
    if (!this.#deps.isOn()) return;
    const { repeats, perUser } = this.#windows.get(kind) ?? this.#openRepeatWindow(kind);
    const right = more.right && {
      right: { ...more.right, name: more.right.name.slice(0, TEXT_MAX) },
    };
    let facts: Facts = { kind, ...factsOf(caller), ...more, ...right };
    const { user } = facts;
    // Deduplicate `wouldDeny` events (requests that enforced ACLs would have refused) by user and
    // permission alone. Otherwise each instance of a client application would report the same
    // missing permission.
    let key = JSON.stringify(kind === 'wouldDeny' ? [user, facts.right] : facts);
    const timeMs = this.#deps.clock.wallMs();
    if (!repeats.has(key)) {
      const distinct = perUser.get(user) ?? 0;
      if (repeats.size < DISTINCT_MAX && distinct < LIMITS[kind].perUser) {
        perUser.set(user, distinct + 1);
        repeats.set(key, { facts, count: 0, timeMs });
        return this.emit(facts);
      }
      facts = distinct === 0 ? { kind } : { kind, user };
      key = JSON.stringify(facts);
    }
    repeats.set(key, { facts, count: (repeats.get(key)?.count ?? 0) + 1, timeMs });
  }

  /**
   * Records a change when `outcome` has settled. For a refused change, only the names of its
   * settings are recorded, because a value may be a secret.
   */
  change(caller: Caller, operation: string, details: object, outcome: Promise<unknown>): void {
    const wasOn = this.#deps.isOn();
    const settled = (error: string | undefined): void => {
      if (!wasOn && !this.#deps.isOn()) return;
      const text = JSON.stringify(details, (_, value: unknown): unknown => {
        if (!(value instanceof Map)) return value;
        return error === undefined ? Object.fromEntries(value) : [...value.keys()];
      });
      const kept: unknown =
        text.length > DETAILS_MAX ? text.slice(0, DETAILS_MAX) : JSON.parse(text);
      this.emit({
        kind: 'change',
        ...factsOf(caller),
        operation,
        details: kept,
        ...(error !== undefined && { error }),
      });
    };
    outcome.then(
      () => settled(undefined),
      (error: unknown) => settled(error instanceof ApiError ? error.code : 'UNKNOWN_SERVER_ERROR'),
    );
  }

  emit(facts: Facts, count = 1, timeMs: number = this.#deps.clock.wallMs()): void {
    this.#deps.write({
      id: uuidFromBytes(this.#deps.random.bytes(16)),
      timeMs,
      node: this.#node,
      ...facts,
      count,
    });
  }

  /**
   * Repeats of an audit event are only counted during a time window. This ends all windows early,
   * and writes each repeated event with its count.
   */
  flush(): void {
    for (const [kind, window] of this.#windows) this.#flushRepeatWindow(kind, window);
  }

  #openRepeatWindow(kind: Repeating): Window {
    const timer = this.#deps.timers.after(LIMITS[kind].windowMs, () =>
      this.#flushRepeatWindow(kind, window),
    );
    const window: Window = { repeats: new Map(), perUser: new Map(), timer };
    this.#windows.set(kind, window);
    return window;
  }

  #flushRepeatWindow(kind: Repeating, { repeats, timer }: Window): void {
    timer.cancel();
    this.#windows.delete(kind);
    for (const { facts, count, timeMs } of repeats.values())
      if (count > 0) this.emit(facts, count, timeMs);
  }
}

const factsOf = ({ principal, host = '', clientId, protocol }: Caller): Omit<Facts, 'kind'> => ({
  user: userNameOfPrincipal(principal),
  host,
  clientId: clientId.slice(0, TEXT_MAX),
  protocol,
});
