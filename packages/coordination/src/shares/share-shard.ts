/**
 * The share coordinator for one partition of `__share_group_state`. It stores the state of share
 * partitions. For each, it accepts writes from only one leader, and in sequence (invariant S4).
 */
import { defined } from '@relevo/base/assert';
import { ApiError } from '@relevo/base/errors';
import { ZERO_UUID } from '@relevo/base/ids';
import type { StateMemoryBudgets, StateHeapBytesByKind } from '@relevo/base/state-budgets';
import { shareWriterRecord } from '@relevo/kafka-protocol/gen/record-kinds';
import { shareSnapshotValue } from '@relevo/kafka-protocol/gen/share-snapshot-value';
import type { MirroredStateImport, MirroredStateImporter } from '../carried/entries.ts';
import type { LowestCommittedOffset } from '../groups/group-calls.ts';
import type { CatalogTopic, TopicCatalog } from '../groups/topic-catalog.ts';
import { encodeCoordinatorRecord } from '../record-of.ts';
import { expiryReferenceTimeMs, EMPTY_COORDINATOR_DECISION } from '../shard.ts';
import type {
  CallId,
  CoordinatorRecord,
  CoordinatorDecision,
  StateKindsCreatedByRequest,
  CoordinatorTime,
  CoordinatorRequestOf,
  CoordinatorResponseOf,
  CoordinatorStateShard,
  AtomicCoordinatorRecordChunks,
} from '../shard.ts';
import { MIRROR_IMPORT_WRITER_ID, importQueues } from './imported-queues.ts';
import { JobResultAndProgressStore } from './job-result-and-progress-store.ts';
import { countOffsets, pageOfOffsets } from './offset-ranges.ts';
import { QueueRateLimitWaits } from './permit-waits.ts';
import { queueStarts } from './queue-starts.ts';
import { SHARE_PARTITIONS_PER_CALL_MAX } from './share-calls.ts';
import type {
  FailedJobCopyLinks,
  OpenShareStateRequest,
  SharePartitionStart,
  ShareCoordinatorCalls,
  SharePartitionId,
  ShareStateWriterIdentity,
  StoredJobWindow,
  WriteShareStateRequest,
} from './share-calls.ts';
import {
  ShareStates,
  jobClaimantsRecord,
  hasPendingDeadLetters,
  delayedJobsPageRecord,
  nextShareSnapshotRecord,
  shareStateStartOffset,
  storedJobWindowOf,
  shareStateTombstones,
  shareStateRecord,
} from './share-states.ts';
import type { ShareState } from './share-states.ts';

const SHARE_PARTITIONS_MAX = 100_000;
const STATE_BYTES = 1_000;
const CLAIMANT_BYTES = 150;
const PERMIT_WAIT_BYTES = 400;
const PAGES_PER_CALL_MAX = 2_000;
/** How often expired job results and errors are deleted. */
const SWEEP_EVERY_MS = 60_000;
const SWEEP_RECORDS_MAX = 1_000;

export interface ShareShardDeps {
  readonly topics: TopicCatalog;
  readonly newUuid: () => string;
  readonly stateBudgets?: StateMemoryBudgets;
  /** Whether the cluster is at `KEPT_WORK_LEVEL`. */
  readonly keepsOutcomes: () => boolean;
}

/** The result of a share coordinator call. It can announce new start offsets, which log retention needs. */
type ShareDecision = CoordinatorDecision<
  CoordinatorResponseOf<ShareCoordinatorCalls>,
  LowestCommittedOffset
>;

interface Answer<Kind extends keyof ShareCoordinatorCalls = keyof ShareCoordinatorCalls> {
  readonly response: ShareCoordinatorCalls[Kind][1];
  readonly records?: readonly CoordinatorRecord[];
  readonly notices?: readonly LowestCommittedOffset[];
}

export class ShareCoordinatorShard
  implements
    CoordinatorStateShard<
      CoordinatorRequestOf<ShareCoordinatorCalls>,
      CoordinatorResponseOf<ShareCoordinatorCalls>,
      LowestCommittedOffset
    >,
    MirroredStateImporter
{
  readonly #deps: ShareShardDeps;
  readonly #states = new ShareStates();
  readonly #notes: JobResultAndProgressStore;
  readonly #permitWaits = new QueueRateLimitWaits();
  #sweepMs = 0;

  constructor(options: { readonly noteBytesMax: number }, deps: ShareShardDeps) {
    this.#deps = deps;
    this.#notes = new JobResultAndProgressStore(options.noteBytesMax, {
      ...deps,
      queueStores: () => this.#states.storeIds(),
    });
  }

  handle(
    call: CoordinatorRequestOf<ShareCoordinatorCalls>,
    to: CallId,
    now: CoordinatorTime,
  ): ShareDecision {
    try {
      const { response, records = [], notices = [] } = this.#answer(call, now);
      return { records, notices, replies: [{ to, outcome: { response } }] };
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      const refusal = { code: error.code, message: error.message };
      return { ...EMPTY_COORDINATOR_DECISION, replies: [{ to, outcome: { refusal } }] };
    }
  }

  importState(adoption: MirroredStateImport): AtomicCoordinatorRecordChunks {
    return importQueues(adoption, { ...this.#deps, states: this.#states, notes: this.#notes });
  }

  abandonCall(): void {}

  tick(now: CoordinatorTime): ShareDecision {
    if (this.#notes.isOverfull)
      return { ...EMPTY_COORDINATOR_DECISION, records: this.#notes.shed() };
    if (now.monotonicMs >= this.#permitWaits.nextRewriteMs && now.monotonicMs < this.#sweepMs)
      return { ...EMPTY_COORDINATOR_DECISION, records: this.#permitWaits.rewrite(now.monotonicMs) };
    const records: CoordinatorRecord[] = [];
    for (const some of this.#unusedStateTombstones(now))
      if (records.push(...some) >= SWEEP_RECORDS_MAX) break;
    this.#sweepMs = now.monotonicMs + (records.length < SWEEP_RECORDS_MAX ? SWEEP_EVERY_MS : 0);
    return { ...EMPTY_COORDINATOR_DECISION, records };
  }

  nextDeadlineMs(): number {
    return this.#notes.isOverfull ? 0 : Math.min(this.#sweepMs, this.#permitWaits.nextRewriteMs);
  }

  topicsChanged(): ShareDecision {
    this.#sweepMs = 0;
    return EMPTY_COORDINATOR_DECISION;
  }

  sizes(): StateHeapBytesByKind {
    const { count, claimantCount } = this.#states;
    const queues =
      count * STATE_BYTES +
      claimantCount * CLAIMANT_BYTES +
      this.#permitWaits.count * PERMIT_WAIT_BYTES +
      this.#notes.cancellingBytes;
    return { queues, job_results: this.#notes.heapBytes };
  }

  createdState({
    kind,
    request,
  }: CoordinatorRequestOf<ShareCoordinatorCalls>): StateKindsCreatedByRequest | undefined {
    if (kind === 'admitCancellation') return { kinds: ['queues'], isGrowth: true };
    if (kind !== 'open' && kind !== 'reset') return undefined;
    if (kind === 'open' && (request.startOffset === undefined || this.#states.find(request)))
      return undefined;
    return { kinds: ['queues'], isGrowth: this.#states.hasGroup(request.group) };
  }

  replay(record: CoordinatorRecord): void {
    this.#states.replay(record);
    this.#notes.replay(record);
    this.#permitWaits.replay(record);
  }

  loaded(now: CoordinatorTime): ShareDecision {
    this.#permitWaits.loaded(now.monotonicMs);
    return EMPTY_COORDINATOR_DECISION;
  }

  #answer(
    { kind, request }: CoordinatorRequestOf<ShareCoordinatorCalls>,
    now: CoordinatorTime,
  ): Answer {
    switch (kind) {
      case 'open':
        return this.#open(request, now);
      case 'write':
        return this.#write(request, now);
      case 'pages': {
        const state = this.#stateOf(request);
        const pages = this.#states.pagesOf(state);
        const rest = [...pages.numbers()].filter((page) => page >= request.fromPage);
        const some = rest.sort((a, b) => a - b).slice(0, PAGES_PER_CALL_MAX);
        return { response: some.map((page) => this.#states.pageOf(state, page)) };
      }
      case 'check':
        this.#stateOf(request);
        return { response: null };
      case 'histories': {
        const storeId = this.#states.find(request)?.writer.storeId ?? ZERO_UUID;
        return {
          response: request.offsets.map((offset) =>
            this.#notes.historyOf(storeId, offset, now.wallMs),
          ),
        };
      }
      case 'admitCancellation':
        return { response: null };
      case 'linkCopies':
        return this.#link(request, now);
      case 'failed':
        return this.#listFinishedJobs(request, now);
      case 'permitWait':
        return { response: this.#permitWaits.remainingMs(request.group, now.monotonicMs) };
      case 'storePermitWait': {
        const records = this.#permitWaits.write(request.group, request.waitMs, now.monotonicMs);
        return { response: null, records };
      }
      case 'describe': {
        const states = this.#states.ofGroup(request.group);
        return { response: states.filter((state) => this.#hasTopic(state)).map(startOf) };
      }
      case 'reset':
        return this.#reset(request.group, request.starts, now);
      case 'delete': {
        const states = this.#states
          .ofGroup(request.group)
          .filter(({ key }) => request.topicIds?.includes(key.topicId) ?? true)
          .slice(0, SHARE_PARTITIONS_PER_CALL_MAX);
        this.#sweepMs = 0;
        const records = states.flatMap(shareStateTombstones);
        if (request.topicIds === undefined)
          records.push(...this.#permitWaits.write(request.group, 0, now.monotonicMs));
        return { response: states.map(startOf), records };
      }
      case 'withDeadLetters':
        return { response: this.#states.all().filter(hasPendingDeadLetters).map(idOf) };
      case 'stores':
        return {
          response: this.#states
            .all()
            .map((one) => ({ ...idOf(one), ...startOf(one), storeId: one.writer.storeId })),
        };
      case 'lowestOffsets':
        return { response: queueStarts(this.#states, this.#deps.topics, request.topics) };
    }
  }

  #open(request: OpenShareStateRequest, now: CoordinatorTime): Answer<'open'> {
    const { group, partition, leaderEpoch, writerId } = request;
    const topic = this.#topicOf(request).name;
    const known = this.#states.find(request);
    if (known !== undefined) checkLeaderEpoch(known, leaderEpoch);
    if (this.#worksAtSource(request)) {
      if (request.startOffset === undefined) return { response: {} };
      const message = `queue "${group}" also works at the source of topic "${topic}", so it gets no jobs here until the topic is promoted`;
      throw new ApiError('COORDINATOR_LOAD_IN_PROGRESS', message);
    }
    if (request.startOffset !== undefined) this.#checkNotHeld(request, 'take jobs');
    const window = known ? storedJobWindowOf(known) : this.#firstWindow(request);
    if (window === undefined) return { response: {} };
    const state = known ?? this.#newState(request, now);
    const { key, snapshot, writer } = state;
    const isRepeated = writer.writerId === writerId;
    const stateEpoch = snapshot.stateEpoch + (isRepeated ? 0 : 1);
    const pageCount = this.#states.pagesOf(state).size;
    // A reset or an import from a mirror's source replaces the writer id. No earlier lock may be claimed after that.
    const isReplaced = writer.writerId === ZERO_UUID || writer.writerId === MIRROR_IMPORT_WRITER_ID;
    const claimants = isReplaced ? undefined : state.claimants;
    const cancelled = this.#notes.cancellingIn(writer.storeId);
    const opened = {
      stateEpoch,
      window,
      pageCount,
      claimants,
      cancelled,
      deletedCount: countOffsets(this.#notes.deleted(writer.storeId, now.wallMs)),
      deadLetters: writer.deadLetters[0],
    };
    if (isRepeated) return { response: { state: opened } };
    const isFirst = snapshot.leaderEpoch < 0 && writer.writerId === ZERO_UUID;
    const lastOffset = Math.min(window.startOffset, request.logStartOffset ?? 0) - 1;
    const deleted =
      isFirst && lastOffset >= 0 ? [{ firstOffset: 0, lastOffset, isListed: false }] : [];
    return {
      response: { state: opened },
      records: [
        nextShareSnapshotRecord(key, { ...snapshot, stateEpoch, leaderEpoch }, window, now.wallMs),
        encodeCoordinatorRecord(shareWriterRecord, key, { ...writer, writerId, sequence: 0 }),
        ...(claimants === state.claimants ? [] : [jobClaimantsRecord(key, [])]),
        ...this.#notes.decide(writer.storeId, { events: [], deleted }, now.wallMs, 0),
        // A mirror's failover may have truncated the log and the window.
        ...this.#notes.cutOutcomes(writer.storeId, window.endOffset),
      ],
      notices: [{ group, topic, partition, offset: window.startOffset }],
    };
  }

  #link(
    { group, links, isCommitted }: FailedJobCopyLinks,
    now: CoordinatorTime,
  ): Answer<'linkCopies'> {
    const known = links.flatMap((link) => {
      const storeId = this.#states.find({ ...link, group })?.writer.storeId;
      return storeId === undefined ? [] : [{ ...link, storeId }];
    });
    return { response: null, records: this.#notes.link(known, isCommitted, now.wallMs) };
  }

  #listFinishedJobs(
    { group, topicIds, skip, limit, only, logStarts = [] }: ShareCoordinatorCalls['failed'][0],
    now: CoordinatorTime,
  ): Answer<'failed'> {
    const states = this.#states
      .ofGroup(group)
      .filter(
        ({ key }) =>
          topicIds.includes(key.topicId) && key.partition === (only?.partition ?? key.partition),
      );
    const stores = new Map(states.map(({ key, writer }) => [writer.storeId, key]));
    const byPartition = new Map(
      logStarts.map((one) => [`${one.topicId}:${one.partition}`, one.startOffset]),
    );
    const starts = new Map<string, number>();
    for (const [storeId, { topicId, partition }] of stores)
      starts.set(storeId, byPartition.get(`${topicId}:${partition}`) ?? 0);
    const finished = this.#notes.finished(only?.state ?? 'failed', starts, now.wallMs);
    const deleted = [...stores.keys()].flatMap((id) => this.#notes.deleted(id, now.wallMs));
    const all =
      only === undefined
        ? [...finished, ...deleted]
        : (only.isDeleted === true ? deleted : finished)
            .filter(({ lastOffset }) => lastOffset >= only.from)
            .map((one) => ({ ...one, firstOffset: Math.max(one.firstOffset, only.from) }))
            .sort((a, b) => a.firstOffset - b.firstOffset);
    const page = pageOfOffsets(all, { skip, limit, isDescending: only === undefined });
    const jobs = page.map(([{ storeId }, offset]) => {
      const { topicId, partition } = defined(stores.get(storeId), 'the store of a listed job');
      const job = this.#notes.historyOf(storeId, offset, now.wallMs);
      const { deliveryCount: attempts, error = '', isDeleted } = job;
      return { topicId, partition, offset, attempts, error: only ? '' : error, isDeleted };
    });
    return { response: { jobs, total: countOffsets(all) } };
  }

  #worksAtSource({ group, topicId }: SharePartitionId): boolean {
    if (this.#deps.topics.isReadOnly?.(topicId) !== true) return false;
    return this.#states
      .ofGroup(group)
      .some(
        ({ key, writer }) => key.topicId === topicId && writer.writerId === MIRROR_IMPORT_WRITER_ID,
      );
  }

  #checkNotHeld({ topicId }: SharePartitionId, action: string): void {
    const hold = this.#deps.topics.stateChangeRefusal?.(topicId, action);
    if (hold !== undefined) throw new ApiError(hold.code, hold.message);
  }

  /**
   * Returns a share partition's initial state. It starts at offset 0 if the partition was added to
   * a topic that the group was already reading.
   */
  #firstWindow({
    group,
    topicId,
    partition,
    startOffset,
  }: OpenShareStateRequest): StoredJobWindow | undefined {
    if (startOffset === undefined) return undefined;
    const wasAdded = this.#states
      .ofGroup(group)
      .some(({ key, writer }) => key.topicId === topicId && writer.topicPartitions <= partition);
    return emptyWindow(wasAdded ? 0 : startOffset);
  }

  #write(request: WriteShareStateRequest, { wallMs }: CoordinatorTime): Answer<'write'> {
    const state = this.#stateOf(request);
    const { key, writer } = state;
    const { sequence, window, resultRetentionMs } = request;
    if (sequence <= writer.sequence) return { response: null };
    this.#checkNotHeld(request, 'finish jobs');
    if (sequence > writer.sequence + 1) {
      const message = `the state of share group "${request.group}" lacks earlier writes: load it again`;
      throw new ApiError('FENCED_STATE_EPOCH', message);
    }
    const lastDelayPage = Math.max(writer.lastDelayPage, ...request.pages.map(({ page }) => page));
    const deadLetters = request.deadLetters === undefined ? [] : [request.deadLetters];
    const records = [
      shareStateRecord(state, window, wallMs),
      encodeCoordinatorRecord(shareWriterRecord, key, {
        ...writer,
        sequence,
        deadLetters,
        lastDelayPage,
      }),
      ...request.pages.map((page) => delayedJobsPageRecord(writer.storeId, page)),
      ...this.#notes.decide(writer.storeId, request, wallMs, resultRetentionMs),
    ];
    // A new leader has found the log truncated, so other jobs will get these offsets.
    const isCut = sequence === 1 && window.endOffset < storedJobWindowOf(state).endOffset;
    for (const record of isCut ? this.#notes.cut(writer.storeId, window.endOffset) : [])
      records.push(record);
    if (request.claimants) records.push(jobClaimantsRecord(key, request.claimants));
    return { response: null, records };
  }

  #reset(
    group: string,
    starts: readonly SharePartitionStart[],
    now: CoordinatorTime,
  ): Answer<'reset'> {
    const records: CoordinatorRecord[] = [];
    const notices: LowestCommittedOffset[] = [];
    for (const { topicId, partition, startOffset } of starts) {
      const id = { group, topicId, partition };
      this.#checkNotHeld(id, 'reset a queue');
      const fresh = this.#newState(id, now);
      const { key, snapshot, writer } = this.#states.find(id) ?? fresh;
      const next = { ...snapshot, stateEpoch: snapshot.stateEpoch + 1 };
      records.push(nextShareSnapshotRecord(key, next, emptyWindow(startOffset), now.wallMs));
      records.push(encodeCoordinatorRecord(shareWriterRecord, key, fresh.writer));
      records.push(...this.#notes.carryFailures(writer.storeId, fresh.writer.storeId, startOffset));
      notices.push({ group, topic: this.#topicOf(id).name, partition, offset: startOffset });
    }
    this.#sweepMs = 0;
    return { response: null, records, notices };
  }

  #newState(id: SharePartitionId, now: CoordinatorTime): ShareState {
    const { group: groupId, topicId, partition } = id;
    if (this.#states.count >= SHARE_PARTITIONS_MAX && this.#states.find(id) === undefined) {
      const message = `the coordinator of share group "${groupId}" already stores ${SHARE_PARTITIONS_MAX} partitions: delete share groups that are not used`;
      throw new ApiError('POLICY_VIOLATION', message);
    }
    return {
      key: { groupId, topicId, partition },
      snapshot: shareSnapshotValue({ leaderEpoch: -1, createTimestamp: now.wallMs }),
      writer: {
        storeId: this.#deps.newUuid(),
        topicPartitions: this.#topicOf(id).partitionCount,
        lastDelayPage: -1,
        writerId: ZERO_UUID,
        sequence: 0,
        deadLetters: [],
      },
    };
  }

  /** Returns the share partition's state. Throws if the calling leader was fenced. */
  #stateOf(caller: ShareStateWriterIdentity): ShareState {
    const state = this.#states.find(caller);
    if (state !== undefined) checkLeaderEpoch(state, caller.leaderEpoch);
    if (
      state?.snapshot.stateEpoch === caller.stateEpoch &&
      state.writer.writerId === caller.writerId
    )
      return state;
    const message = `the state of share group "${caller.group}" was reset, deleted or loaded again`;
    throw new ApiError('FENCED_STATE_EPOCH', message);
  }

  #topicOf({ topicId, partition }: SharePartitionId): CatalogTopic {
    const topic = this.#deps.topics.byId(topicId);
    if (topic !== undefined && partition >= 0 && partition < topic.partitionCount) return topic;
    const message = `partition ${partition} of topic "${topic?.name ?? topicId}" does not exist, or the share coordinator does not know it yet`;
    throw new ApiError('UNKNOWN_TOPIC_OR_PARTITION', message);
  }

  /** Whether the share partition's topic still exists. */
  #hasTopic({ key }: ShareState): boolean {
    return this.#deps.topics.byId(key.topicId) !== undefined;
  }

  /** Yields tombstones for state that is no longer used. Each list must be written atomically. */
  *#unusedStateTombstones(now: CoordinatorTime): Generator<readonly CoordinatorRecord[]> {
    const used = new Set<string>();
    for (const state of this.#states.all()) {
      const isHidden = this.#deps.topics.isHidden(state.key.topicId);
      if (this.#hasTopic(state) || isHidden) used.add(state.writer.storeId);
      else yield shareStateTombstones(state);
    }
    for (const record of this.#states.unusedPageTombstones(used)) yield [record];
    yield* this.#notes.unused(used, expiryReferenceTimeMs(now));
  }
}

function checkLeaderEpoch({ snapshot }: ShareState, leaderEpoch: number): void {
  if (leaderEpoch >= snapshot.leaderEpoch) return;
  const message = `the partition has a new leader with epoch ${snapshot.leaderEpoch}: refresh the metadata`;
  throw new ApiError('FENCED_LEADER_EPOCH', message);
}

const emptyWindow = (startOffset: number): StoredJobWindow => ({
  startOffset,
  endOffset: startOffset,
  ranges: [],
});

function idOf({ key: { groupId, topicId, partition } }: ShareState): SharePartitionId {
  return { group: groupId, topicId, partition };
}

function startOf(state: ShareState): SharePartitionStart {
  const { topicId, partition } = state.key;
  return { topicId, partition, startOffset: shareStateStartOffset(state) };
}
