/**
 * Share sessions (KIP-932): the partitions that a member of a share group fetches from this broker. When a session ends,
 * the records of its member are released.
 *
 *   request                 │ without a session        │ with one
 *   ────────────────────────┼──────────────────────────┼──────────────────────────────
 *   a fetch with epoch 0    │ opens one                │ ends it, and opens another
 *   the next epoch          │ SHARE_SESSION_NOT_FOUND  │ continues it
 *   epoch -1                │ SHARE_SESSION_NOT_FOUND  │ acknowledges, then ends it
 *   another epoch           │ SHARE_SESSION_NOT_FOUND  │ INVALID_SHARE_SESSION_EPOCH
 *   (the connection ends)   │                          │ ends it
 */
import { ApiError } from '@relevo/base/errors';
import type { Uuid } from '@relevo/base/ids';
import type { Timers } from '@relevo/base/ports';
import type { StateMemoryBudgets } from '@relevo/base/state-budgets';
import {
  checkGroupId,
  checkGroupIdentifierLength,
} from '@relevo/coordination/groups/heartbeat-checks';
import type { Acknowledgement } from '@relevo/coordination/shares/share-types';
import type { ClusterImage } from '@relevo/controller/image';
import type {
  ShareAcquireOutcome,
  ShareAcquireRefusal,
  ShareAcquireRequest,
  WithCaller,
  ShareMember,
} from '@relevo/node/peers/calls/queues';
import type { PartitionAddress, Refusal } from '@relevo/replicas/partition-io';
import type { AccessControl } from '@relevo/services/core/access';
import type { Caller } from '@relevo/services/core/caller';
import type { FetchMemoryBudget } from '@relevo/services/core/fetch-budget';
import { FETCH_BYTES_MAX, FETCH_WAIT_MAX_MS } from '@relevo/services/core/fetch-request-handler';
import type { MemoryReservation } from '@relevo/services/core/memory-pool';
import { REQUEST_ENTRIES_MAX, checkRequestEntryCount } from '@relevo/services/core/request-limits';
import type { TopicMetadataService } from '@relevo/services/core/topic-metadata-service';
import { acquireWithinMemoryBudget } from './budgeted-acquire.ts';
import type { QueueSettingsService } from './queue-settings-service.ts';
import { releaseUndeliveredShareRecords } from './share-source.ts';
import type { ShareRecordSource } from './share-source.ts';

export const INITIAL_SHARE_SESSION_EPOCH = 0;
const CLOSE_EPOCH = -1;
/** The highest epoch of a share session. After it, the epoch wraps around to 1. */
const EPOCH_MAX = 2 ** 31 - 1;
/** Limit for the partitions in all share sessions of this broker together. */
const PARTITIONS_MAX = 500_000;
/** The estimated heap size of one partition in a share session. */
const PARTITION_BYTES = 200;
/**
 * The longest wait of a ShareFetch with a strict record limit, if its topics also have partitions
 * on other brokers. In that mode, Kafka's share consumer fetches from one broker at a time, so a
 * long wait here would keep it from fetching from the others.
 */
const TURN_WAIT_MS = 50;

export interface ShareRequestPartition {
  readonly at: PartitionAddress;
  /** The partition's acknowledgements, in order of offset and without overlaps. */
  readonly acknowledgements: readonly Acknowledgement[];
  /** If set, why the partition's acknowledgements could not be decoded. */
  readonly invalid?: string | undefined;
}

export interface ShareRequest extends ShareMember {
  readonly epoch: number;
  /**
   * The partitions of the request, with their acknowledgements. A fetch adds them to the session.
   */
  readonly partitions: readonly ShareRequestPartition[];
}

export interface ShareFetch extends ShareRequest, Omit<ShareAcquireRequest, 'partitions'> {
  /**
   * Partitions to remove from the session. The member keeps the records that it holds there, and
   * may still acknowledge them.
   */
  readonly forgotten: readonly PartitionAddress[];
  /**
   * If set, why the request could not be decoded. Such a request still advances the session epoch.
   */
  readonly invalid: string | undefined;
  /** Any object that stands for the client's connection: see `disconnected`. */
  readonly connection: object;
  /** Whether the client connects only to this broker, which then fetches from the other leaders for it. */
  readonly isRelayed: boolean;
}

export interface ShareFetchOutcome extends ShareAcquireOutcome {
  readonly acknowledged: readonly { at: PartitionAddress; refusal: Refusal | undefined }[];
}

export interface ShareSessionsDeps {
  readonly image: () => ClusterImage;
  readonly stateBudgets: StateMemoryBudgets;
  readonly timers: Timers;
  readonly access: AccessControl;
  readonly fetchBudget: FetchMemoryBudget;
  readonly topics: TopicMetadataService;
  readonly queueSettings: QueueSettingsService;
  readonly shares: ShareRecordSource;
  readonly sharesOfLeaders: ShareRecordSource;
}

interface Session {
  readonly key: string;
  readonly holder: WithCaller<ShareMember>;
  readonly connection: object;
  readonly source: ShareRecordSource;
  /** The partitions that the session fetches from, by `topicIdPartitionMapKey`. */
  readonly partitions: Map<string, PartitionAddress>;
  nextEpoch: number;
}

type Parts = ShareAcquireOutcome['partitions'];

export const topicIdPartitionMapKey = ({ topicId, partition }: PartitionAddress): string =>
  `${topicId}:${partition}`;

/**
 * The share sessions (KIP-932) of this broker. Each request is authorized anew. The calls reject
 * with an ApiError.
 */
export class ShareSessions {
  readonly #sessionsMax: number;
  readonly #deps: ShareSessionsDeps;
  readonly #sessions = new Map<string, Session>();
  readonly #byConnection = new WeakMap<object, Set<Session>>();
  #partitions = 0;
  #opened = 0;

  constructor(sessionsMax: number, deps: ShareSessionsDeps) {
    this.#sessionsMax = sessionsMax;
    this.#deps = deps;
  }

  /**
   * Acknowledges records and acquires more, at the same time. `onGone` takes a function to call if the client is gone before
   * the response: the records are then given back without counting an attempt.
   */
  async fetch(
    caller: Caller,
    request: ShareFetch,
    onGone: (stop: () => void) => void,
  ): Promise<ShareFetchOutcome> {
    const { group, epoch, partitions, forgotten } = request;
    this.#deps.access.check(caller, 'takeJobs', 'group', group);
    const resumed = epoch === INITIAL_SHARE_SESSION_EPOCH ? undefined : this.#resume(request);
    checkPartitions(partitions);
    const acknowledging = partitions.filter(
      ({ acknowledgements, invalid }) => acknowledgements.length > 0 || invalid !== undefined,
    );
    const invalid =
      acknowledging.length > 0 && resumed === undefined
        ? 'a new share session holds no records: send no acknowledgements with epoch 0'
        : request.invalid;
    if (invalid !== undefined) throw new ApiError('INVALID_REQUEST', invalid);
    const session = resumed ?? this.#open(caller, request);
    this.#update(session, partitions, forgotten);
    const acknowledged = this.#acknowledge(caller, session, {
      ...request,
      partitions: acknowledging,
    });
    const fetches = epoch !== CLOSE_EPOCH && request.maxRecords > 0;
    const reservation = this.#deps.fetchBudget.responses.reservation();
    const [outcome, parts] = await Promise.all([
      acknowledged,
      fetches ? this.#acquire(caller, session, request, onGone, reservation) : [],
    ]);
    // Release the records' memory reservation only after the response is queued on the connection,
    // which then accounts for those bytes.
    if (reservation.bytes > 0) this.#deps.timers.soon(() => reservation.release());
    // Return no records if the share session has ended meanwhile: ending it has released the
    // records that this fetch acquired.
    return { ...outcome, partitions: this.#isOpen(session) ? parts : [] };
  }

  async acknowledge(caller: Caller, request: ShareRequest): Promise<ShareFetchOutcome> {
    this.#deps.access.check(caller, 'takeJobs', 'group', request.group);
    const session = this.#resume(request);
    checkPartitions(request.partitions);
    return this.#acknowledge(caller, session, request);
  }

  disconnected(connection: object): void {
    for (const session of this.#byConnection.get(connection) ?? []) this.#close(session);
  }

  /** Applies a request's acknowledgements synchronously, and resolves when they are replicated or refused. */
  async #acknowledge(
    caller: Caller,
    session: Session,
    { group, epoch, partitions }: ShareRequest,
  ): Promise<ShareFetchOutcome> {
    const { topics, queueSettings } = this.#deps;
    const all = partitions.map(
      ({ at, acknowledgements, invalid }) =>
        new Promise<ShareFetchOutcome['acknowledged'][number]>((resolve) => {
          const done = (refusal: Refusal | undefined): void => resolve({ at, refusal });
          const refusal = topics.refusal(caller, 'takeJobs', at);
          if (refusal !== undefined) done(refusal);
          else if (invalid !== undefined) done({ code: 'INVALID_REQUEST', message: invalid });
          else if (acknowledgements.length === 0) done(undefined);
          else session.source.acknowledge({ ...session.holder, at, acknowledgements }, done);
        }),
    );
    if (epoch === CLOSE_EPOCH) this.#close(session);
    const lockDurationMs = queueSettings.of(group).recordLockDurationMs;
    return { acknowledged: await Promise.all(all), partitions: [], lockDurationMs };
  }

  async #acquire(
    caller: Caller,
    session: Session,
    request: ShareFetch,
    onGone: (stop: () => void) => void,
    reservation: MemoryReservation,
  ): Promise<Parts> {
    const { source, holder } = session;
    const { maxRecords, isStrict } = request;
    const allowed: PartitionAddress[] = [];
    const refused: ShareAcquireRefusal[] = [];
    for (const at of session.partitions.values()) {
      const refusal = this.#deps.topics.refusal(caller, 'takeJobs', at);
      if (refusal === undefined) allowed.push(at);
      else refused.push({ ...refusal, at });
    }
    if (allowed.length === 0) return refused;
    const longestMs = isStrict && this.#readsElsewhere(session) ? TURN_WAIT_MS : FETCH_WAIT_MAX_MS;
    const maxWaitMs = refused.length > 0 ? 0 : Math.min(Math.max(request.maxWaitMs, 0), longestMs);
    const maxBytes = Math.min(Math.max(request.maxBytes, 1), FETCH_BYTES_MAX);
    const wanted = { ...holder, partitions: [allowed], maxRecords, maxBytes, isStrict, maxWaitMs };
    return new Promise((resolve) => {
      let unsent: Parts = [];
      let isGone = false;
      const pool = this.#deps.fetchBudget.responses;
      const cancel = acquireWithinMemoryBudget(
        { source, pool, reservation },
        wanted,
        ({ partitions }) => {
          if (isGone || !this.#isOpen(session))
            releaseUndeliveredShareRecords(source, holder, partitions);
          else unsent = partitions;
          resolve([...unsent, ...refused]);
        },
      );
      onGone(() => {
        isGone = true;
        if (this.#isOpen(session)) releaseUndeliveredShareRecords(source, holder, unsent);
        cancel();
      });
    });
  }

  /**
   * Whether the session's topics have partitions outside the session, which the client presumably
   * fetches from other brokers.
   */
  #readsElsewhere({ partitions }: Session): boolean {
    const { topicsById } = this.#deps.image();
    const topicIds = new Set([...partitions.values()].map(({ topicId }) => topicId as Uuid));
    let all = 0;
    for (const topicId of topicIds) all += topicsById.get(topicId)?.partitions.length ?? 0;
    return all > partitions.size;
  }

  #open(caller: Caller, request: ShareFetch): Session {
    const { group, member, connection, isRelayed } = request;
    const key = keyOf(request);
    const old = this.#sessions.get(key);
    if (old !== undefined) this.#close(old);
    if (this.#sessions.size >= this.#sessionsMax) {
      const message = `this broker already has ${this.#sessions.size} share sessions: close a consumer, or raise group.share.max.share.sessions`;
      throw new ApiError('SHARE_SESSION_LIMIT_REACHED', message);
    }
    const refusal = old ? undefined : this.#deps.stateBudgets.whyNoRoom('share_sessions');
    if (refusal !== undefined) throw new ApiError('SHARE_SESSION_LIMIT_REACHED', refusal);
    // If this broker proxies the session to other leaders, make the member name unique per session.
    // Otherwise a delayed request to release the old session's records could release the new one's.
    const suffix = isRelayed ? `@${caller.address}/${++this.#opened}` : '';
    const holder = { caller, group, member: member + suffix };
    const source = isRelayed ? this.#deps.sharesOfLeaders : this.#deps.shares;
    const session = { key, holder, connection, source, partitions: new Map(), nextEpoch: 1 };
    this.#sessions.set(key, session);
    this.#byConnection.set(
      connection,
      (this.#byConnection.get(connection) ?? new Set()).add(session),
    );
    return session;
  }

  /**
   * Finds the request's session, and checks and advances its epoch. Clients advance the epoch even
   * if the request fails for another reason.
   */
  #resume(request: ShareRequest): Session {
    const { group, member, epoch } = request;
    const session = this.#sessions.get(keyOf(request));
    const hint = 'open a session with a ShareFetch of epoch 0';
    if (epoch === INITIAL_SHARE_SESSION_EPOCH) {
      throw new ApiError(
        'INVALID_SHARE_SESSION_EPOCH',
        `this request cannot have epoch 0: ${hint}`,
      );
    }
    if (session === undefined) {
      const message = `member ${member} of group "${group}" has no share session on this broker: ${hint}`;
      throw new ApiError('SHARE_SESSION_NOT_FOUND', message);
    }
    if (epoch === CLOSE_EPOCH) return session;
    if (epoch !== session.nextEpoch) {
      const message = `the share session of member ${member} expects epoch ${session.nextEpoch}, not ${epoch}: ${hint}`;
      throw new ApiError('INVALID_SHARE_SESSION_EPOCH', message);
    }
    session.nextEpoch = epoch === EPOCH_MAX ? 1 : epoch + 1;
    return session;
  }

  #update(
    session: Session,
    added: readonly ShareRequestPartition[],
    forgotten: readonly PartitionAddress[],
  ): void {
    const { partitions } = session;
    const before = partitions.size;
    for (const { at } of added) partitions.set(topicIdPartitionMapKey(at), at);
    for (const at of forgotten) partitions.delete(topicIdPartitionMapKey(at));
    this.#partitions += partitions.size - before;
    this.#deps.stateBudgets.add('share_sessions', PARTITION_BYTES * (partitions.size - before));
    if (partitions.size <= REQUEST_ENTRIES_MAX && this.#partitions <= PARTITIONS_MAX) return;
    this.#close(session);
    const message = `a share session may have ${REQUEST_ENTRIES_MAX} partitions, and all sessions of a broker ${PARTITIONS_MAX}: subscribe to fewer topics`;
    throw new ApiError('SHARE_SESSION_LIMIT_REACHED', message);
  }

  #isOpen(session: Session): boolean {
    return this.#sessions.get(session.key) === session;
  }

  #close(session: Session): void {
    if (!this.#isOpen(session)) return;
    this.#sessions.delete(session.key);
    this.#byConnection.get(session.connection)?.delete(session);
    this.#partitions -= session.partitions.size;
    this.#deps.stateBudgets.add('share_sessions', -PARTITION_BYTES * session.partitions.size);
    session.source.releaseAll(session.holder);
  }
}

/**
 * Returns the key of a member's session. Throws an ApiError for an invalid group id or member id.
 */
function keyOf({ group, member }: ShareMember): string {
  checkGroupId(group);
  if (member === '') throw new ApiError('INVALID_REQUEST', 'the member id is empty');
  checkGroupIdentifierLength(member, 'member id');
  return `${group.length}:${group}${member}`;
}

function checkPartitions(all: readonly ShareRequestPartition[]): void {
  checkRequestEntryCount('partitions', all.length);
  if (new Set(all.map(({ at }) => topicIdPartitionMapKey(at))).size === all.length) return;
  throw new ApiError('INVALID_REQUEST', 'the request has a partition more than once: send it once');
}
