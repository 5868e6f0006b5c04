/**
 * Stores a string for each idempotency key, which expires if it is not changed within the retention
 * time. When full, it refuses new keys, because evicting an old key would allow a duplicate write.
 */
import { utf8Decode, utf8Encode, utf8EncodeShared } from '@relevo/base/bytes';
import { FutureTimestampAgeTracker, isFutureDate } from '@relevo/base/future-dates';
import type { StateHeapBytesByKind } from '@relevo/base/state-budgets';
import { expiryReferenceTimeMs, EMPTY_COORDINATOR_DECISION } from '../shard.ts';
import type {
  CallId,
  CoordinatorRecord,
  CoordinatorDecision,
  StateKindsCreatedByRequest,
  CoordinatorTime,
  ReplayedRecordPosition,
  CoordinatorRequestOf,
  CoordinatorStateShard,
} from '../shard.ts';

const SWEEP_MS = 1_000;
const EXPIRIES_PER_SWEEP = 5_000;
/** The estimated memory of one stored idempotency key, not counting its value. */
const ENTRY_BYTES = 200;

export interface IdempotencyKeyCalls {
  /** Compare-and-swap: stores `value` if the key is new or its value is `expected`. Returns the resulting value. */
  swap: [
    { readonly key: string; readonly expected?: string | undefined; readonly value: string },
    string,
  ];
  /** Returns the key's value, or an empty string if it is unknown. */
  get: [{ readonly key: string }, string];
}

export interface IdempotencyKeyShardOptions {
  readonly retentionMs: number;
  readonly bytesMax: number;
}

type KeyDecision = CoordinatorDecision<string, never>;

export class IdempotencyKeyShard implements CoordinatorStateShard<
  CoordinatorRequestOf<IdempotencyKeyCalls>,
  string,
  never
> {
  readonly #options: IdempotencyKeyShardOptions;
  /** The value of each key, with the least recently changed key first. */
  readonly #entries = new Map<string, { readonly value: string; readonly changedMs: number }>();
  readonly #futureDates = new FutureTimestampAgeTracker<string>();
  #bytes = 0;
  #sweepMs = 0;

  constructor(options: IdempotencyKeyShardOptions) {
    this.#options = options;
  }

  handle(call: CoordinatorRequestOf<IdempotencyKeyCalls>, to: CallId): KeyDecision {
    const present = this.#entries.get(call.request.key)?.value;
    if (call.kind === 'get' || (present !== undefined && present !== call.request.expected)) {
      return {
        ...EMPTY_COORDINATOR_DECISION,
        replies: [{ to, outcome: { response: present ?? '' } }],
      };
    }
    const { key, expected, value } = call.request;
    if (expected === undefined && this.#bytes >= this.#options.bytesMax) {
      const message =
        'there is no room for more idempotency keys and record ids: try again later, or change http.idempotency.max.bytes or http.idempotency.retention.ms';
      return {
        ...EMPTY_COORDINATOR_DECISION,
        replies: [{ to, outcome: { refusal: { code: 'THROTTLED', message } } }],
      };
    }
    const records = [{ key: utf8EncodeShared(key), value: utf8EncodeShared(value) }];
    return { records, replies: [{ to, outcome: { response: value } }], notices: [] };
  }

  sizes(): StateHeapBytesByKind {
    return { idempotency_keys: this.#bytes };
  }

  createdState({
    kind,
    request,
  }: CoordinatorRequestOf<IdempotencyKeyCalls>): StateKindsCreatedByRequest | undefined {
    const isNew =
      kind === 'swap' && request.expected === undefined && !this.#entries.has(request.key);
    return isNew ? { kinds: ['idempotency_keys'], code: 'THROTTLED' } : undefined;
  }

  replay(record: CoordinatorRecord, { timestampMs: changedMs }: ReplayedRecordPosition): void {
    const key = utf8Decode(record.key);
    const before = this.#entries.get(key);
    if (before !== undefined) this.#bytes -= ENTRY_BYTES + before.value.length;
    this.#entries.delete(key);
    if (record.value === null) return;
    const value = utf8Decode(record.value);
    this.#entries.set(key, { value, changedMs });
    this.#bytes += ENTRY_BYTES + value.length;
  }

  tick(now: CoordinatorTime): KeyDecision {
    const expiryMs = expiryReferenceTimeMs(now);
    const { retentionMs } = this.#options;
    this.#futureDates.keepOnly(this.#entries);
    const records: CoordinatorRecord[] = [];
    for (const [key, { changedMs }] of this.#entries) {
      if (records.length === EXPIRIES_PER_SWEEP) break;
      const ageMs = Math.max(
        expiryMs - changedMs,
        this.#futureDates.elapsedSinceSeenMs(key, changedMs, now),
      );
      if (ageMs >= retentionMs) records.push({ key: utf8Encode(key), value: null });
      // The keys that follow are younger, unless this one's date is wrong.
      else if (!isFutureDate(changedMs, now.wallMs)) break;
    }
    this.#sweepMs = now.monotonicMs + SWEEP_MS;
    return { ...EMPTY_COORDINATOR_DECISION, records };
  }

  nextDeadlineMs(): number | undefined {
    return this.#entries.size === 0 ? undefined : this.#sweepMs;
  }

  loaded(): KeyDecision {
    return EMPTY_COORDINATOR_DECISION;
  }

  topicsChanged(): KeyDecision {
    return EMPTY_COORDINATOR_DECISION;
  }

  /** Does nothing: this coordinator answers every call at once, so it has no waiting calls to drop. */
  abandonCall(): void {}
}
