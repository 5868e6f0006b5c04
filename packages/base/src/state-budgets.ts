/**
 * Memory budgets for each kind of state that clients create, such as groups or MQTT sessions, so
 * that no client can fill a broker's heap.
 *
 * A component reports the estimated size of its state with `add`, and calls `whyNoRoom` before it
 * creates state for a new client. `add` never fails, so loading and replication may exceed a
 * budget.
 *
 * The budgets add up to more than the heap, because most clusters need only one of them in full. A
 * budget shrinks, down to a minimum, when the other kinds of state leave too little memory.
 */
import { rateLimitedLogger } from './rate-limited-logger.ts';
import type { Logger, InjectableIoPorts } from './ports.ts';

export type BudgetedStateKind =
  | 'producers'
  | 'transactional_ids'
  | 'groups'
  | 'group_members'
  | 'offsets'
  | 'queues'
  | 'job_results'
  | 'job_names'
  | 'schedules'
  | 'fetch_sessions'
  | 'share_sessions'
  | 'mqtt_sessions'
  | 'mqtt_subscriptions'
  | 'mqtt_retained'
  | 'idempotency_keys'
  | 'http_leases'
  | 'quota_accounts';

/** The estimated heap bytes of each kind of client-created state, such as groups or offsets. */
export type StateHeapBytesByKind = Readonly<Partial<Record<BudgetedStateKind, number>>>;

/** Reports a component's current memory use for each kind of state. An omitted kind counts as 0 bytes. */
export type ReportStateHeapBytes = (sizes: StateHeapBytesByKind) => void;

interface KindFacts {
  /** What this kind of state is called in log and error messages. */
  readonly noun: string;
  /** The fraction of the heap that this kind of state may use, after subtracting what an idle broker needs. */
  readonly share: number;
  /** What an operator can do when the budget is full, besides giving the brokers more memory. */
  readonly advice: string;
  /** Whether this state is only a cache. If so, clients keep working when its memory budget is full. */
  readonly isCache?: boolean;
}

export const BUDGETED_STATE_KIND_FACTS: Readonly<Record<BudgetedStateKind, KindFacts>> = {
  producers: {
    noun: 'idempotent producers',
    share: 0.4,
    advice: 'reuse producers instead of creating one for each record',
  },
  transactional_ids: {
    noun: 'transactional ids',
    share: 0.5,
    advice: 'reuse transactional ids, or lower transactional.id.expiration.ms',
  },
  groups: {
    noun: 'groups',
    share: 0.5,
    advice: 'reuse group ids, make short-lived groups temporary, delete unused groups',
  },
  group_members: {
    noun: 'members of groups',
    share: 0.4,
    advice: 'close the consumers that you no longer use',
  },
  offsets: {
    noun: 'committed offsets',
    share: 0.5,
    advice: 'reuse group ids, make short-lived groups temporary, delete unused groups',
  },
  queues: { noun: 'queues', share: 0.5, advice: 'delete unused queues' },
  job_results: {
    noun: 'results of jobs',
    share: 0.5,
    advice: 'lower share.coordinator.results.max.bytes',
  },
  job_names: {
    noun: 'names of jobs',
    share: 0.3,
    advice: 'let the queues catch up, delete unused ones, or lower share.job.names.retention.ms',
  },
  schedules: { noun: 'schedules', share: 0.2, advice: 'remove unused schedules' },
  fetch_sessions: {
    noun: 'fetch sessions',
    isCache: true,
    share: 0.3,
    advice: 'close the consumers that you no longer use',
  },
  share_sessions: { noun: 'share sessions', share: 0.3, advice: 'subscribe to fewer topics' },
  mqtt_sessions: {
    noun: 'MQTT sessions',
    share: 0.5,
    advice: 'reuse client ids, or lower mqtt.session.expiry.max.ms',
  },
  mqtt_subscriptions: {
    noun: 'MQTT subscriptions',
    share: 0.4,
    advice: 'use wildcards in place of many filters',
  },
  mqtt_retained: {
    noun: 'retained MQTT messages',
    share: 0.5,
    advice: 'delete retained messages, or give them an expiry',
  },
  idempotency_keys: {
    noun: 'idempotency keys',
    share: 0.5,
    advice: 'lower http.idempotency.retention.ms',
  },
  http_leases: {
    noun: 'leases of HTTP consumers',
    share: 0.2,
    advice: 'commit what you take, or ask for shorter leases',
  },
  quota_accounts: { noun: 'quota accounts', isCache: true, share: 0.1, advice: 'reuse client ids' },
};

const MIB = 1024 * 1024;
/** The heap that a broker needs without any client. */
const OWN_BYTES = 48 * MIB;
/** The fraction of the heap for all client-created state. The rest is headroom for requests and failovers. */
const TOTAL_SHARE = 0.6;
/** Existing groups and other state may outgrow their budgets, until all state fills this fraction of the heap. */
const GROWTH_SHARE = 0.85;
/** The fraction of the heap that each kind of state, such as groups, may use however much the other kinds use. */
const SHARE_MIN = 0.02;

/** Tracks the memory of each kind of client-created state against its budget. A broker has one instance. */
export class StateMemoryBudgets {
  readonly #roomBytes: number;
  readonly #logger: Logger | undefined;
  readonly #used = new Map<BudgetedStateKind, number>();
  readonly #refusals = new Map<BudgetedStateKind, number>();
  readonly #watchers: ((kind: BudgetedStateKind) => void)[] = [];
  #totalBytes = 0;

  /** `heapBytes` is V8's heap limit for long-lived objects, above which the process runs out of memory. */
  constructor(heapBytes: number, deps?: Pick<InjectableIoPorts, 'clock' | 'logger' | 'metrics'>) {
    this.#roomBytes = Math.max(heapBytes - OWN_BYTES, heapBytes / 4);
    if (deps === undefined) return;
    this.#logger = rateLimitedLogger(deps);
    const byKind = (read: (kind: BudgetedStateKind) => number) => () =>
      BUDGETED_STATE_KINDS.map((kind) => ({ labels: { kind }, value: read(kind) }));
    deps.metrics.measure(
      'relevo_client_state_bytes',
      'Estimated memory of the state that clients have created',
      byKind((kind) => this.usedBytes(kind)),
    );
    deps.metrics.measure(
      'relevo_client_state_budget_bytes',
      'The most memory that a kind of state may take now',
      byKind((kind) => this.limitBytes(kind)),
    );
    deps.metrics.measure(
      'relevo_client_state_refusals_total',
      'Requests for new state that were refused at its budget',
      byKind((kind) => this.#refusals.get(kind) ?? 0),
      'counter',
    );
  }

  /** Adds `bytes`, which may be negative, to the memory used by one kind of state, such as groups. */
  add(kind: BudgetedStateKind, bytes: number): void {
    this.#used.set(kind, this.usedBytes(kind) + bytes);
    this.#totalBytes += bytes;
  }

  /** Returns a function with which one component reports its memory use. Each report replaces the previous one. */
  reporter(): ReportStateHeapBytes {
    let before: StateHeapBytesByKind = {};
    return (sizes) => {
      for (const kind of BUDGETED_STATE_KINDS) {
        const bytes = (sizes[kind] ?? 0) - (before[kind] ?? 0);
        if (bytes !== 0) this.add(kind, bytes);
      }
      before = sizes;
    };
  }

  /** Calls `watcher` whenever new state is refused, so that its owner can make room. */
  watchRefusals(watcher: (kind: BudgetedStateKind) => void): void {
    this.#watchers.push(watcher);
  }

  usedBytes(kind: BudgetedStateKind): number {
    return this.#used.get(kind) ?? 0;
  }

  limitBytes(kind: BudgetedStateKind): number {
    const room = this.#roomBytes;
    const left = room * TOTAL_SHARE - (this.#totalBytes - this.usedBytes(kind));
    return Math.floor(
      Math.max(room * SHARE_MIN, Math.min(room * BUDGETED_STATE_KIND_FACTS[kind].share, left)),
    );
  }

  /** Returns texts for error messages: the memory budget's name with its size, and what to do when it is full. */
  describe(kind: BudgetedStateKind): { readonly name: string; readonly advice: string } {
    const { noun, advice } = BUDGETED_STATE_KIND_FACTS[kind];
    return {
      name: `memory budget for ${noun} (${(this.limitBytes(kind) / MIB).toFixed(1)} MiB)`,
      advice: `${advice}, or give the brokers a larger heap`,
    };
  }

  hasRoom(kind: BudgetedStateKind, bytes = 1): boolean {
    return this.usedBytes(kind) + bytes <= this.limitBytes(kind);
  }

  /**
   * Returns undefined if `bytes` more fit into the memory budget of `kind`. Otherwise logs a
   * warning and returns an error message, which the caller should send with a retriable error code.
   */
  whyNoRoom(kind: BudgetedStateKind, bytes = 1): string | undefined {
    if (this.hasRoom(kind, bytes)) return undefined;
    this.#refusals.set(kind, (this.#refusals.get(kind) ?? 0) + 1);
    for (const watcher of this.#watchers) watcher(kind);
    const { name, advice } = this.describe(kind);
    const message = `the broker's ${name} is full, so new ones must wait; ${advice}`;
    // Also log the reason, because many Kafka responses have no field for an error message.
    this.#logger?.warn(`refusing new ${BUDGETED_STATE_KIND_FACTS[kind].noun}`, { why: message });
    return message;
  }

  /** Returns an error message if the heap is so full that even existing groups or sessions must not grow. */
  whyNoRoomToGrow(kind: BudgetedStateKind): string | undefined {
    return this.#totalBytes < this.#roomBytes * GROWTH_SHARE ? undefined : this.whyNoRoom(kind);
  }
}

const isStateKind = (name: string): name is BudgetedStateKind => name in BUDGETED_STATE_KIND_FACTS;

export const BUDGETED_STATE_KINDS: readonly BudgetedStateKind[] =
  Object.keys(BUDGETED_STATE_KIND_FACTS).filter(isStateKind);
