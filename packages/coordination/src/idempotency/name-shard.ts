/**
 * Stores a string for each name of a job. It shares the partitions and the calls of the idempotency
 * keys, but has its own budget. Names do not expire by age: the broker gets them in a periodic
 * notice, looks up their jobs, and deletes a name by swapping in the empty string.
 */
import { utf8Decode, utf8EncodeShared } from '@relevo/base/bytes';
import type { StateHeapBytesByKind } from '@relevo/base/state-budgets';
import { EMPTY_COORDINATOR_DECISION } from '../shard.ts';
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
import type { IdempotencyKeyCalls, IdempotencyKeyShard } from './key-shard.ts';

/** The keys of names start with this. Idempotency keys are in base64, and so have no colon. */
export const JOB_NAME_KEY_PREFIX = 'job:';
/** The estimated memory of one name, not counting its value. */
const ENTRY_BYTES = 250;
/** A final error, so that a refused name does not hold up the other records of its producer. */
const FULL = 'POLICY_VIOLATION';

/** A live view of one coordinator's names, by key. Each change of a name makes a new entry. */
export type StoredJobNames = ReadonlyMap<string, { readonly value: string }>;

export interface JobNameShardOptions {
  readonly bytesMax: number;
  readonly noticeEveryMs: number;
}

type Call = CoordinatorRequestOf<IdempotencyKeyCalls>;
type NameDecision = CoordinatorDecision<string, StoredJobNames>;

/** The coordinator of one partition of `__relevo_idempotency`. It passes all that is no name on to `keys`. */
export class JobNameShard implements CoordinatorStateShard<Call, string, StoredJobNames> {
  readonly #options: JobNameShardOptions;
  readonly #keys: IdempotencyKeyShard;
  readonly #names = new Map<string, { readonly value: string }>();
  #bytes = 0;
  #noticeMs = 0;

  constructor(options: JobNameShardOptions, keys: IdempotencyKeyShard) {
    this.#options = options;
    this.#keys = keys;
  }

  handle(call: Call, to: CallId): NameDecision {
    if (!isName(call)) return this.#keys.handle(call, to);
    const present = this.#names.get(call.request.key)?.value;
    if (call.kind === 'get' || present !== call.request.expected)
      return {
        ...EMPTY_COORDINATOR_DECISION,
        replies: [{ to, outcome: { response: present ?? '' } }],
      };
    if (present === undefined && this.#bytes >= this.#options.bytesMax) {
      const message =
        'there is no room for more names of jobs: let the queues catch up, or change share.job.names.max.bytes or share.job.names.retention.ms';
      return {
        ...EMPTY_COORDINATOR_DECISION,
        replies: [{ to, outcome: { refusal: { code: FULL, message } } }],
      };
    }
    const { key, value } = call.request;
    const records = [
      { key: utf8EncodeShared(key), value: value === '' ? null : utf8EncodeShared(value) },
    ];
    return { records, replies: [{ to, outcome: { response: value } }], notices: [] };
  }

  /** A deposed coordinator could name a job that has been replaced since. */
  needsFreshState(call: Call): boolean {
    return isName(call);
  }

  /** The state in memory may have names that were never stored. */
  needsAllWritten(call: Call): boolean {
    return isName(call);
  }

  sizes(): StateHeapBytesByKind {
    return { ...this.#keys.sizes(), job_names: this.#bytes };
  }

  createdState(call: Call): StateKindsCreatedByRequest | undefined {
    if (!isName(call)) return this.#keys.createdState(call);
    const isNew =
      call.kind === 'swap' &&
      call.request.expected === undefined &&
      !this.#names.has(call.request.key);
    return isNew ? { kinds: ['job_names'], code: FULL } : undefined;
  }

  replay(record: CoordinatorRecord, at: ReplayedRecordPosition): void {
    const key = utf8Decode(record.key);
    if (!key.startsWith(JOB_NAME_KEY_PREFIX)) return this.#keys.replay(record, at);
    const before = this.#names.get(key);
    if (before !== undefined) this.#bytes -= ENTRY_BYTES + before.value.length;
    if (record.value === null) return void this.#names.delete(key);
    const value = utf8Decode(record.value);
    this.#names.set(key, { value });
    this.#bytes += ENTRY_BYTES + value.length;
  }

  tick(now: CoordinatorTime): NameDecision {
    if (this.#names.size === 0 || now.monotonicMs < this.#noticeMs) return this.#keys.tick(now);
    this.#noticeMs = now.monotonicMs + this.#options.noticeEveryMs;
    return { ...EMPTY_COORDINATOR_DECISION, notices: [this.#names] };
  }

  nextDeadlineMs(): number | undefined {
    const ofKeys = this.#keys.nextDeadlineMs();
    return this.#names.size === 0 ? ofKeys : Math.min(this.#noticeMs, ofKeys ?? Infinity);
  }

  loaded(): NameDecision {
    return EMPTY_COORDINATOR_DECISION;
  }

  topicsChanged(): NameDecision {
    return EMPTY_COORDINATOR_DECISION;
  }

  /** Does nothing, because this coordinator answers every call at once. */
  abandonCall(): void {}
}

const isName = ({ request }: Call): boolean => request.key.startsWith(JOB_NAME_KEY_PREFIX);
