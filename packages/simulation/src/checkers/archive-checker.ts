/**
 * Checks tiered storage and backups in the object store. Each upload and restore point must match
 * the committed batches (invariants B1, B2). No object may be changed or deleted while a partition,
 * a restore point or a running restore still needs it (B3).
 */
import { Buffer } from 'node:buffer';
import { bytesEqual } from '@relevo/base/bytes';
import { partitionName } from '@relevo/base/ids';
import type { ClusterImage, LiveOrSoftDeletedTopic } from '@relevo/controller/image';
import { hasRemoteOnlyRecords, archivePointerOf } from '@relevo/controller/parts/archive';
import type { ArchivePointer, RestorePointChange } from '@relevo/controller/parts/archive';
import {
  manifestListsTruncatedRecords,
  mirrorTruncationsOf,
} from '@relevo/controller/mirrors/rewinds';
import {
  topicLabelOf,
  leaderEpochsBeforeLastRestore,
} from '@relevo/controller/metadata/topic-image';
import { TRANSACTIONS_TOPIC } from '@relevo/domain/transactions-topic';
import { baseOffsetAt, offsetAfterBatchAt, readBatchHeader } from '@relevo/record/batch-header';
import { decodeControlBatch } from '@relevo/record/control-batch';
import type { PartitionBackup } from '@relevo/rpc/gen/cluster/archive-objects';
import type {
  SimulatedObjectStore,
  SimulatedObjectStoreRequest,
} from '../world/simulated-store.ts';
import type { SimulationWorld } from '../world/simulation-world.ts';
import { ArchiveReferenceChecker, originalObjectKey, redactedArchiveCopies } from './bucket.ts';
import { firstRecordDifference, lastValuesByKey, readCommittedVisibleRecords } from './commits.ts';
import type { CommittedBatch, StringDecodedRecord } from './commits.ts';
import { decodeBatch } from './log-recorder.ts';
import type { PartitionChecker } from './partition-checker.ts';

interface Watched {
  readonly hosts: readonly string[];
  readonly image: ClusterImage;
  readonly monitor: {
    readonly partitions: PartitionChecker;
    readonly imageListeners: Set<(id: number, image: ClusterImage) => void>;
  };
}

export interface ExpectedPartitionBackup extends PartitionBackup {
  readonly topic: string;
  /** All batches that the partition committed below the backup's end offset. */
  readonly batches: readonly Uint8Array[];
}

export interface ExpectedRestorePoint {
  readonly id: string;
  /** True if the restore point lists stale partitions, whose backups are older than the point itself. */
  readonly isPartial: boolean;
  readonly partitions: readonly ExpectedPartitionBackup[];
  /** The ids of the producers whose transaction was decided as a commit, but not yet completed. */
  readonly decided: ReadonlySet<number>;
  /** All batches that were committed before this time are in the restore point. */
  readonly completeUntilMs: number;
}

/** For each partition, restore point or running restore, the keys of the stored objects that it needs. */
type Roots = Map<string, ReadonlySet<string>>;

export class ArchiveChecker {
  /** All restore points that the metadata has ever listed, by id. */
  readonly points: Map<string, ExpectedRestorePoint> = new Map();
  readonly store: SimulatedObjectStore;
  readonly #world: SimulationWorld;
  readonly #clusters = new Map<Watched, Roots>();
  readonly #pins: Roots = new Map();
  /** The topics that were erased from the backups, each as the id of the cluster's archive plus the topic id. */
  readonly #erased = new Set<string>();

  constructor(world: SimulationWorld, store: SimulatedObjectStore) {
    this.#world = world;
    this.store = store;
    store.listeners.add((request) => this.#checkStoreRequest(request));
  }

  /** Starts checking a cluster. Call it for the original cluster before any that is restored from its backups. */
  watch(cluster: Watched): void {
    let checked = cluster.image;
    this.#clusters.set(cluster, new Map());
    cluster.monitor.imageListeners.add(() => {
      if (cluster.image === checked) return;
      try {
        this.#imageChanged(cluster, checked);
        checked = cluster.image;
      } catch (error) {
        this.#world.fail(error);
      }
    });
  }

  /** Lists the keys of the cluster's objects that garbage collection should have deleted. */
  uncollectedObjects({ image }: Watched): string[] {
    const roundOf = (key: string): number => Number(key.split('-').at(-2));
    const heartbeat = this.store
      .keys(`${image.archive?.generation}/heartbeats/`)
      .sort((a, b) => roundOf(a) - roundOf(b))
      .at(-1);
    return this.store
      .keys(`${image.archive?.generation}/`)
      .filter(
        (key) =>
          !key.includes('/erased/') &&
          !key.includes('/history/') &&
          key !== heartbeat &&
          this.#rootOf(key) === undefined &&
          !image.points.has(key.split('/points/')[1] ?? ''),
      );
  }

  /** Lists the pins that failed restores left behind. A pin protects a restore point's objects from deletion. */
  leakedPins({ image: { archive } }: Watched): string[] {
    const walk = new ArchiveReferenceChecker(this.store);
    return this.store
      .keys(`pins/${archive?.generation}`)
      .filter((key) => walk.pin(key).point?.id !== archive?.restoredFrom);
  }

  #rootOf(key: string): string | undefined {
    for (const roots of [...this.#clusters.values(), this.#pins])
      for (const [name, keys] of roots) if (keys.has(originalObjectKey(key))) return name;
    return undefined;
  }

  #checkStoreRequest({ host, operation, key }: SimulatedObjectStoreRequest): void {
    if (operation === 'get' || operation === 'list') return;
    const own = [...this.#clusters.keys()].find(({ hosts }) => hosts.includes(host))?.image.archive
      ?.generation;
    const [folder, name, topicKey = ''] = key.split(/[/-]/);
    // A cluster may change only objects whose key has the id of its own archive (`generation`). In
    // `clusters/`, allow unknown ids too: a new cluster writes there before its metadata has the
    // id.
    const isOwn =
      folder === 'clusters'
        ? [...this.#clusters.keys()].every(
            ({ image }) => name === own || name !== image.archive?.generation,
          )
        : (folder === 'pins' ? name : folder) === own;
    if (!isOwn)
      throw new Error(`B3: ${host} of generation ${own} has made a ${operation} of ${key}`);
    if (folder === 'pins') {
      this.#pins.delete(key);
      if (operation === 'put') void Promise.resolve().then(() => this.#recordPin(key));
    } else if (name === 'erased' && operation === 'put') {
      this.#erased.add(`${own} ${Buffer.from(topicKey, 'hex').toString('base64url')}`);
      for (const cluster of this.#clusters.keys()) this.#imageChanged(cluster, cluster.image);
    } else if (operation === 'delete') {
      const root = this.#rootOf(key);
      const hasCopy = redactedArchiveCopies(this.store, originalObjectKey(key)).some(
        (copy) => copy !== key,
      );
      if (root !== undefined && !hasCopy)
        throw new Error(`B3: ${host} deletes ${key}, which ${root} needs`);
      this.#world.count('archive: objects deleted');
    }
  }

  /** Records which objects a new pin protects. A pin keeps a restore point's data while it is being restored. */
  #recordPin(key: string): void {
    const walk = new ArchiveReferenceChecker(this.store);
    const head = walk.pin(key);
    if (!this.store.objects.has(`${head.point?.generation}/points/${head.point?.id}`)) return;
    for (const backup of walk.partitions(head)) walk.blocks(backup);
    this.#pins.set(key, walk.keys);
  }

  #imageChanged(cluster: Watched, previous: ClusterImage): void {
    const { archive, storedTopics, pointers, points } = cluster.image;
    const before = this.#clusters.get(cluster);
    const roots: Roots = new Map();
    const add = (name: string, check: (walk: ArchiveReferenceChecker) => void): void => {
      const walk = new ArchiveReferenceChecker(this.store);
      if (before?.has(name) !== true) check(walk);
      roots.set(name, before?.get(name) ?? walk.keys);
    };
    for (const topic of storedTopics.values()) {
      for (const [partition, pointer] of pointers.get(topic.id) ?? []) {
        const was = archivePointerOf(previous, topic.id, partition);
        const known = mirrorTruncationsOf(previous.storedTopics.get(topic.id), partition).length;
        const cuts = mirrorTruncationsOf(topic, partition)
          .slice(known)
          .map(({ offset }) => offset);
        if (
          hasRemoteOnlyRecords(was) &&
          (pointer.startOffset < Math.min(was.startOffset, ...cuts) ||
            pointer.endOffset < Math.min(was.endOffset, ...cuts))
        )
          throw new Error(
            `B1: the pointer of ${partitionName(topicLabelOf(topic), partition)} goes back`,
          );
        add(`pointer ${pointer.version} of ${topic.id}/${partition}`, (walk) =>
          this.#checkPointer(cluster, walk, topic, partition, pointer),
        );
      }
    }
    for (const [id, point] of points) {
      if (!this.points.has(id)) this.#checkPoint(cluster, point);
      add(`point ${id} after ${this.#erased.size} erasures`, (walk) => {
        for (const backup of walk.partitions(walk.head(point.head)))
          if (!this.#erased.has(`${archive?.generation} ${backup.topicId}`)) walk.blocks(backup);
      });
    }
    this.#clusters.set(cluster, roots);
  }

  #checkPointer(
    cluster: Watched,
    walk: ArchiveReferenceChecker,
    topic: LiveOrSoftDeletedTopic,
    partition: number,
    pointer: ArchivePointer,
  ): void {
    const { partitions } = cluster.monitor;
    const at = { topicId: topic.id, topic: topic.storageName, partition, number: partition };
    const seed = walk.seed(pointer);
    if (seed !== undefined) {
      const [first = cluster] = this.#clusters.keys();
      // A restore may append records that fence old clients. Find them, as the original log lacks
      // them.
      const fences = walk.blocks(seed).find(({ extent }) => extent?.key === pointer.seed?.key);
      partitions.restored(
        at,
        below(
          first.monitor.partitions.commits(seed, seed.leaderEpoch),
          fences?.startOffset ?? seed.endOffset,
        ),
      );
    }
    if (pointer.manifest === undefined) return;
    const isCompacted = topic.config.get('cleanup.policy')?.includes('compact') === true;
    const what = `the upload of ${partitionName(topicLabelOf(topic), partition)}`;
    const stored = walk.batches(pointer);
    // Skip the comparison if an operator has truncated the log since the upload. The object store
    // keeps the truncated records until the next leader replaces the upload.
    if (manifestListsTruncatedRecords(pointer)) return;
    checkCopy(what, stored, below(partitions.commits(at), pointer.endOffset), {
      ...pointer,
      isCompacted,
      decided: committedLater(partitions.commits(at), pointer.endOffset),
    });
    this.#world.count('archive: pointers checked');
  }

  #checkPoint({ image, monitor }: Watched, { id, head }: RestorePointChange): void {
    const walk = new ArchiveReferenceChecker(this.store);
    const stale = walk.head(head).point?.stalePartitions ?? [];
    let newest = { atMs: -Infinity, name: '' };
    let lacking = { atMs: Infinity, name: '' };
    const note = (name: string, commits: readonly CommittedBatch[], count: number): void => {
      const [last, next] = [commits[count - 1], commits[count]];
      if (last !== undefined && last.atMs > newest.atMs) newest = { ...last, name };
      if (next !== undefined && next.atMs < lacking.atMs) lacking = { ...next, name };
    };
    const partitions = walk.partitions(walk.head(head)).map((backup): ExpectedPartitionBackup => {
      const commits = monitor.partitions.commits(backup, backup.leaderEpoch);
      const batches = below(commits, backup.endOffset);
      const name = partitionName(backup.topic, backup.partition);
      if (!stale.includes(name)) note(name, commits, batches.length);
      checkCopy(`${name} in point ${id}`, walk.batches(backup), batches, backup);
      return { ...backup, batches };
    });
    const origin = this.points.get(image.archive?.restoredFrom ?? '');
    for (const topic of image.topicsById.values()) {
      // Skip a topic that was restored on its own, because it may be newer than this restore point.
      const [epoch] = leaderEpochsBeforeLastRestore(topic) ?? [];
      const cameWithCluster = origin?.partitions.some(
        (each) => each.topicId === topic.id && each.partition === 0 && each.leaderEpoch === epoch,
      );
      if (epoch !== undefined && cameWithCluster !== true) continue;
      for (const partition of topic.partitions.keys()) {
        if (partitions.some((each) => each.topicId === topic.id && each.partition === partition))
          continue;
        note(
          partitionName(topic.name, partition),
          monitor.partitions.commits({ topicId: topic.id, partition }),
          0,
        );
      }
    }
    if (lacking.atMs < newest.atMs)
      throw new Error(
        `B2: point ${id} has what ${newest.name} committed at ${newest.atMs} ms, but not what ${lacking.name} did at ${lacking.atMs} ms`,
      );
    this.points.set(id, {
      id,
      isPartial: stale.length > 0,
      partitions,
      decided: decidedIn(partitions),
      completeUntilMs: lacking.atMs,
    });
    this.#world.count('archive: points checked');
  }
}

const below = (commits: readonly CommittedBatch[], end: number): Uint8Array[] =>
  commits.map(({ batch }) => batch).filter((batch) => baseOffsetAt(batch) < end);

/** Throws unless the uploaded batches equal the committed ones. With compaction, only each key's last value counts. */
function checkCopy(
  what: string,
  stored: readonly Uint8Array[],
  committed: readonly Uint8Array[],
  {
    startOffset,
    endOffset,
    isCompacted,
    decided,
  }: Pick<PartitionBackup, 'startOffset' | 'endOffset' | 'isCompacted'> & {
    readonly decided?: ReadonlySet<number>;
  },
): void {
  const last = committed.at(-1);
  if (endOffset > (last === undefined ? 0 : offsetAfterBatchAt(last)))
    throw new Error(`wrong-upload: ${what} ends at ${endOffset}, which is not committed`);
  if (startOffset >= endOffset) return;
  const expected = committed.filter((batch) => offsetAfterBatchAt(batch) > startOffset);
  if (isCompacted) {
    const valuesOf = (batches: readonly Uint8Array[]): StringDecodedRecord[] =>
      lastValuesByKey(readCommittedVisibleRecords(batches, decided));
    const found = firstRecordDifference(valuesOf(stored), valuesOf(expected));
    if (found !== undefined) throw new Error(`wrong-upload: ${what} ${found}`);
    return;
  }
  const wrong =
    expected.find((batch, at) => !bytesEqual(batch, stored[at] ?? new Uint8Array())) ??
    stored[expected.length];
  if (wrong !== undefined)
    throw new Error(`wrong-upload: ${what} differs from the log at offset ${baseOffsetAt(wrong)}`);
}

/**
 * Returns the ids of the producers whose first transaction marker at or after offset `end` is a
 * commit. Compaction may already treat their records below `end` as committed.
 */
function committedLater(commits: readonly CommittedBatch[], end: number): Set<number> {
  const producers = new Set<number>();
  for (const { batch } of commits.toReversed()) {
    const { baseOffset, isControl, producerId, recordCount } = readBatchHeader(batch);
    if (baseOffset >= end && isControl && recordCount > 0)
      producers[decodeControlBatch(batch).type === 'commit' ? 'add' : 'delete'](producerId);
  }
  return producers;
}

function decidedIn(partitions: readonly ExpectedPartitionBackup[]): Set<number> {
  const states = partitions
    .filter(({ topic }) => topic === TRANSACTIONS_TOPIC)
    .flatMap(({ topic, batches }) => batches.flatMap((batch) => decodeBatch(topic, batch).states));
  const latest = new Map(states.map((state) => [state.transactionalId, state]));
  return new Set(
    [...latest.values()].flatMap(({ state, producerId }) =>
      state === 'PrepareCommit' ? producerId : [],
    ),
  );
}
