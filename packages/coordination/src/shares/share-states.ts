/**
 * The stored share partitions of one coordinator. Each has up to four records with the same key fields:
 *
 *     ShareSnapshot   the states of its offset ranges, and its epochs
 *     ShareUpdate     ALL changes since that snapshot, because compaction keeps only the last update
 *     ShareWriter     which leader may write, the number of its last write, and the store id
 *     ShareClaimants  the workers whose claims the next leader waits for; mirrors do not copy it
 *
 * Delayed jobs and job results are separate records, keyed by the store id. An offset reset picks a new
 * store id, and the records of the old one are deleted gradually.
 */
import {
  decodeCoordinatorRecordKey,
  decodeCoordinatorRecordValue,
  coordinatorRecordType,
} from '@relevo/kafka-protocol/coordinator-record';
import type { RecordKind } from '@relevo/kafka-protocol/coordinator-record';
import {
  shareClaimantsRecord,
  shareDelayPageRecord,
  shareSnapshotRecord,
  shareUpdateRecord,
  shareWriterRecord,
} from '@relevo/kafka-protocol/gen/record-kinds';
import type { ShareSnapshotKey } from '@relevo/kafka-protocol/gen/share-snapshot-key';
import type { ShareSnapshotValue } from '@relevo/kafka-protocol/gen/share-snapshot-value';
import type { ShareUpdateValue } from '@relevo/kafka-protocol/gen/share-update-value';
import type { ShareWriterValue } from '@relevo/kafka-protocol/gen/share-writer-value';
import { encodeCoordinatorRecord } from '../record-of.ts';
import type { CoordinatorRecord } from '../shard.ts';
import { EncodedDelayedJobsPageStore, copyStoredDelayedJobsPage } from './page-table.ts';
import type {
  PossibleJobLockHolder,
  SharePartitionId,
  StoredDelayedJobsPage,
  StoredJobWindow,
} from './share-calls.ts';
import {
  shareStateBatchesOf,
  changedShareStateBatches,
  isAwaitingDeadLetter,
  jobWindowFromStateBatches,
} from './state-batches.ts';

/** The types of the `__share_group_state` records that hold a share partition's state. */
export const SHARE_STATE_RECORD_TYPES: readonly number[] = [
  shareSnapshotRecord,
  shareUpdateRecord,
  shareWriterRecord,
].map(({ type }) => type);

const EPOCH_COUNT = 2 ** 31;

interface Parts {
  readonly key: ShareSnapshotKey;
  snapshot?: ShareSnapshotValue | undefined;
  update?: ShareUpdateValue | undefined;
  writer?: ShareWriterValue | undefined;
  claimants?: readonly PossibleJobLockHolder[] | undefined;
}

export interface ShareState extends Readonly<Parts> {
  readonly snapshot: ShareSnapshotValue;
  readonly writer: ShareWriterValue;
}

const NO_BYTES = new Uint8Array(0);

export class ShareStates {
  readonly #groups = new Map<string, Map<string, Parts>>();
  readonly #pages = new Map<string, EncodedDelayedJobsPageStore>();
  readonly #delays = new Map<string, EncodedDelayedJobsPageStore>();
  #count = 0;
  /** The number of claimants in all share partitions. */
  claimantCount = 0;

  get count(): number {
    return this.#count;
  }

  find({ group, topicId, partition }: SharePartitionId): ShareState | undefined {
    const parts = this.#groups.get(group)?.get(`${topicId}:${partition}`);
    return parts !== undefined && isWhole(parts) ? parts : undefined;
  }

  hasGroup(group: string): boolean {
    return this.#groups.has(group);
  }

  ofGroup(group: string): ShareState[] {
    return [...(this.#groups.get(group)?.values() ?? [])].filter(isWhole);
  }

  all(): ShareState[] {
    return [...this.#groups.keys()].flatMap((group) => this.ofGroup(group));
  }

  /** Returns the store ids of each group. */
  storeIds(): string[][] {
    return Array.from(this.#groups.keys(), (group) =>
      this.ofGroup(group).map(({ writer }) => writer.storeId),
    );
  }

  pagesOf({
    writer,
  }: {
    readonly writer: { readonly storeId: string };
  }): EncodedDelayedJobsPageStore {
    return this.#pages.get(writer.storeId) ?? new EncodedDelayedJobsPageStore();
  }

  pageOf(
    state: { readonly writer: { readonly storeId: string } },
    page: number,
  ): StoredDelayedJobsPage {
    const delays = this.#delays.get(state.writer.storeId) ?? new EncodedDelayedJobsPageStore();
    return copyStoredDelayedJobsPage(page, this.pagesOf(state), delays);
  }

  /** Yields tombstones for stored delayed jobs that no share partition refers to any more, as after a reset. */
  *unusedPageTombstones(usedStores: ReadonlySet<string>): Generator<CoordinatorRecord> {
    for (const [storeId, pages] of this.#pages) {
      if (usedStores.has(storeId)) continue;
      for (const page of pages.numbers())
        yield encodeCoordinatorRecord(shareDelayPageRecord, { storeId, page });
    }
  }

  replay(record: CoordinatorRecord): void {
    const type = coordinatorRecordType(record.key);
    if (type === shareSnapshotRecord.type) {
      this.#set(record, {
        snapshot: decodeShareRecordValue(shareSnapshotRecord, record),
        update: undefined,
      });
    } else if (type === shareUpdateRecord.type) {
      this.#set(record, { update: decodeShareRecordValue(shareUpdateRecord, record) });
    } else if (type === shareWriterRecord.type) {
      this.#set(record, { writer: decodeShareRecordValue(shareWriterRecord, record) });
    } else if (type === shareClaimantsRecord.type) {
      this.#set(record, {
        claimants: decodeShareRecordValue(shareClaimantsRecord, record)?.claimants,
      });
    } else if (type === shareDelayPageRecord.type) this.#replayPage(record);
  }

  #set(record: CoordinatorRecord, change: Omit<Parts, 'key'>): void {
    const key = decodeCoordinatorRecordKey(shareSnapshotRecord, record.key);
    const name = `${key.topicId}:${key.partition}`;
    const group = this.#groups.get(key.groupId) ?? new Map<string, Parts>();
    const parts: Parts = group.get(name) ?? { key };
    this.claimantCount -= parts.claimants?.length ?? 0;
    Object.assign(parts, change);
    this.claimantCount += parts.claimants?.length ?? 0;
    this.#count -= group.size;
    if ((parts.snapshot ?? parts.update ?? parts.writer ?? parts.claimants) === undefined)
      group.delete(name);
    else group.set(name, parts);
    this.#count += group.size;
    if (group.size === 0) this.#groups.delete(key.groupId);
    else this.#groups.set(key.groupId, group);
  }

  #replayPage(record: CoordinatorRecord): void {
    const { storeId, page } = decodeCoordinatorRecordKey(shareDelayPageRecord, record.key);
    const value = decodeShareRecordValue(shareDelayPageRecord, record);
    const set = (
      tables: Map<string, EncodedDelayedJobsPageStore>,
      bytes: Uint8Array = NO_BYTES,
    ): void => {
      const table = tables.get(storeId) ?? new EncodedDelayedJobsPageStore();
      table.set(page, bytes);
      if (table.size === 0) tables.delete(storeId);
      else tables.set(storeId, table);
    };
    set(this.#pages, value?.jobs);
    set(this.#delays, value?.delays);
  }
}

const isWhole = (parts: Parts): parts is ShareState =>
  parts.snapshot !== undefined && parts.writer !== undefined;

export const shareStateStartOffset = ({ snapshot, update }: ShareState): number =>
  (update ?? snapshot).startOffset;

export const storedJobWindowOf = (state: ShareState): StoredJobWindow =>
  jobWindowFromStateBatches(
    shareStateStartOffset(state),
    state.snapshot.stateBatches,
    state.update?.stateBatches ?? [],
  );

export function hasPendingDeadLetters(state: ShareState): boolean {
  if (state.update?.stateBatches.some(isAwaitingDeadLetter) === true) return true;
  // The snapshot may list jobs as waiting for the dead-letter topic (`archiving`) that a later
  // update has finished. So also check the two combined.
  return (
    state.snapshot.stateBatches.some(isAwaitingDeadLetter) &&
    storedJobWindowOf(state).ranges.some((range) => range.state === 'archiving')
  );
}

export const decodeShareRecordValue = <Key, Value>(
  kind: RecordKind<Key, Value>,
  { value }: CoordinatorRecord,
): Value | undefined => (value === null ? undefined : decodeCoordinatorRecordValue(kind, value));

/** Returns the ShareSnapshot record that follows the snapshot `before`, with the same state and leader epochs. */
export function nextShareSnapshotRecord(
  key: ShareSnapshotKey,
  before: ShareSnapshotValue,
  window: StoredJobWindow,
  wallMs: number,
): CoordinatorRecord {
  return encodeCoordinatorRecord(shareSnapshotRecord, key, {
    ...before,
    snapshotEpoch: (before.snapshotEpoch + 1) % EPOCH_COUNT,
    startOffset: window.startOffset,
    writeTimestamp: wallMs,
    stateBatches: shareStateBatchesOf(window),
  });
}

/** Encodes a share partition's state as a ShareUpdate, or as a full ShareSnapshot if that is not much larger. */
export function shareStateRecord(
  { key, snapshot }: ShareState,
  window: StoredJobWindow,
  wallMs: number,
): CoordinatorRecord {
  const batches = shareStateBatchesOf(window);
  const stateBatches = changedShareStateBatches(snapshot.stateBatches, batches);
  const hasShrunk = window.endOffset <= (snapshot.stateBatches.at(-1)?.lastOffset ?? -1);
  if (hasShrunk || 2 * stateBatches.length > batches.length)
    return nextShareSnapshotRecord(key, snapshot, window, wallMs);
  return encodeCoordinatorRecord(shareUpdateRecord, key, {
    ...snapshot,
    startOffset: window.startOffset,
    stateBatches,
  });
}

export const delayedJobsPageRecord = (
  storeId: string,
  { page, jobs, delays }: StoredDelayedJobsPage,
): CoordinatorRecord =>
  encodeCoordinatorRecord(
    shareDelayPageRecord,
    { storeId, page },
    jobs.length === 0 ? undefined : { jobs, delays: delays ?? NO_BYTES },
  );

export const jobClaimantsRecord = (
  key: ShareSnapshotKey,
  claimants: readonly PossibleJobLockHolder[],
): CoordinatorRecord =>
  encodeCoordinatorRecord(
    shareClaimantsRecord,
    key,
    claimants.length === 0 ? undefined : { claimants },
  );

export const shareStateTombstones = ({ key, claimants }: ShareState): CoordinatorRecord[] => [
  ...(claimants ? [jobClaimantsRecord(key, [])] : []),
  encodeCoordinatorRecord(shareSnapshotRecord, key),
  encodeCoordinatorRecord(shareUpdateRecord, key),
  encodeCoordinatorRecord(shareWriterRecord, key),
];
