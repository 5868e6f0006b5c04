/**
 * Keeps a copy of each batch that a broker writes to its disk, with the time of the write. The
 * checkers can then see batches that compaction or retention has since removed.
 */
import { utf8Decode } from '@relevo/base/bytes';
import { partitionName } from '@relevo/base/ids';
import { TRANSACTIONS_TOPIC } from '@relevo/domain/transactions-topic';
import {
  decodeCoordinatorRecordKey,
  decodeCoordinatorRecordValue,
  coordinatorRecordType,
} from '@relevo/kafka-protocol/coordinator-record';
import { transactionLogRecord } from '@relevo/kafka-protocol/gen/record-kinds';
import { parentDirectoryOf } from '@relevo/log/files/checkpoint-file';
import { scanJournalEntries } from '@relevo/log/journal/entries';
import { readBatchHeader } from '@relevo/record/batch-header';
import { decodeControlBatch } from '@relevo/record/control-batch';
import { crc32c } from '@relevo/record/crc32c';
import { decodeRecords } from '@relevo/record/records';
import type { RecordView } from '@relevo/record/records';
import { batchesOf } from '@relevo/record/validate';
import { filePathSegments } from '../world/disk-paths.ts';
import type { SimulationWorld } from '../world/simulation-world.ts';
import type {
  CheckedLogBatch,
  LoggedTransactionState,
  BatchWriteAndReplicationTimes,
} from './logged.ts';
import { tieredAndLocalBatches } from './replica-checker.ts';
import type { ReplicaOnDisk } from './replica-checker.ts';

/** Matches a segment's path and captures the partition name. A new directory may have a temporary suffix. */
const SEGMENT = /\/(?!__cluster_metadata)([\w.-]+-\d+)[^/]*\/\d+\.log$/;
const JOURNAL = /\/(journal|young-logs)\.\d+$/;
const STATES = [
  'Empty',
  'Ongoing',
  'PrepareCommit',
  'PrepareAbort',
  'CompleteCommit',
  'CompleteAbort',
];
const DEAD = {
  state: 'Dead',
  producerId: -1,
  producerEpoch: -1,
  partitions: [],
  version: 0,
  updatedMs: -1,
};

interface DecodedState extends LoggedTransactionState {
  /** The `transaction.version` that this transaction state was written with. */
  readonly version: number;
  /** When the state was last updated, by the coordinator's wall clock. */
  readonly updatedMs: number;
}

interface DecodedBatch extends CheckedLogBatch {
  readonly states: readonly DecodedState[];
  /** The coordinator epoch of a transaction marker, or -1 for other batches. */
  readonly coordinatorEpoch: number;
}

export interface ObservedBatchAppend extends DecodedBatch, BatchWriteAndReplicationTimes {
  readonly partition: string;
  readonly leader: number;
  readonly bytes: Uint8Array;
}

export class PartitionAppendRecorder {
  /** Called when a leader has written a batch. */
  readonly listeners: Set<(batch: ObservedBatchAppend) => void> = new Set();
  readonly #world: SimulationWorld;
  /** The recorded batches, by partition and then by leader epoch and offset. */
  readonly #batches = new Map<string, Map<string, ObservedBatchAppend>>();

  constructor(
    world: SimulationWorld,
    replicas: readonly ReplicaOnDisk[],
    isRecorded: (partition: string, broker: number) => boolean,
  ) {
    this.#world = world;
    for (const { broker, disk } of replicas) {
      watchLogWritesOnDisk(world, disk, (partition, bytes) => {
        if (isRecorded(partition, broker)) this.#recordWrittenBatches(broker, partition, bytes);
      });
    }
  }

  get partitions(): readonly string[] {
    return [...this.#batches.keys()];
  }

  /** Forgets the batches of a permanently deleted partition, because a new topic may reuse its name. */
  forget(partition: string): void {
    this.#batches.delete(partition);
  }

  /** Returns all batches that any leader has written to the partition, even those truncated later. */
  appended(partition: string): ObservedBatchAppend[] {
    return [...(this.#batches.get(partition)?.values() ?? [])];
  }

  /** Returns a replica's batches as they were first written, including those that compaction has removed. */
  logOf(replica: ReplicaOnDisk, partition: string): ObservedBatchAppend[] {
    const headers = tieredAndLocalBatches(replica, partition).map(({ bytes }) =>
      readBatchHeader(bytes, 0),
    );
    const ends = new Map<number, number>(
      headers.map((each) => [each.partitionLeaderEpoch, each.nextOffset]),
    );
    return this.appended(partition).filter(
      ({ leaderEpoch, offset }) => offset < (ends.get(leaderEpoch) ?? 0),
    );
  }

  /** Returns the batches below the committed offset `end`, including those that retention has deleted. */
  committedBelow(partition: string, end: number): ObservedBatchAppend[] {
    const all = this.appended(partition).filter(
      ({ offset, replicatedMs }) => offset < end && replicatedMs < Infinity,
    );
    return all.filter(
      (batch) =>
        !all.some((later) => later.leaderEpoch > batch.leaderEpoch && later.offset <= batch.offset),
    );
  }

  #recordWrittenBatches(broker: number, partition: string, bytes: Uint8Array): void {
    const { nowMs } = this.#world;
    const batches = this.#batches.getOrInsertComputed(partition, () => new Map());
    for (const { at, sizeInBytes } of batchesOf(bytes)) {
      const { partitionLeaderEpoch, baseOffset } = readBatchHeader(bytes, at);
      const key = `${partitionLeaderEpoch}/${baseOffset}`;
      const known = batches.get(key);
      if (known === undefined) {
        const batch = decodeBatch(partition, bytes.subarray(at, at + sizeInBytes));
        const appended = {
          ...batch,
          partition,
          leader: broker,
          bytes: new Uint8Array(bytes.subarray(at, at + sizeInBytes)),
          writtenMs: nowMs,
          replicatedMs: Infinity,
        };
        batches.set(key, appended);
        this.#world.note('append', `broker-${broker}`, describe(appended));
        for (const listener of this.listeners) listener(appended);
      } else if (known.leader !== broker) known.replicatedMs = Math.min(known.replicatedMs, nowMs);
    }
  }
}

/** Calls `listener` with the batches that are written to any partition's log on this disk. */
export function watchLogWritesOnDisk(
  world: SimulationWorld,
  disk: ReplicaOnDisk['disk'],
  listener: (partition: string, batches: Uint8Array) => void,
): void {
  disk.writeListeners.add((path, bytes) => {
    const partition = SEGMENT.exec(path)?.[1];
    if (partition !== undefined) listener(partition, bytes);
    if (!JOURNAL.test(path)) return;
    scanJournalEntries(bytes, crc32c, {
      entry: ({ name }, { kind, records }) => {
        if (kind === 'journalBacked') listener(name, records);
      },
      bad: () => world.fail(new Error(`${path}: a write is not a whole entry`)),
    });
  });
}

/** Calls `listener` at each fsync after which some entries of the write-ahead journal are gone for good. */
export function watchJournalEntryReleases(disk: ReplicaOnDisk['disk'], listener: () => void): void {
  /** For each path with a pending removal of journal entries: a function that tells if the removal is durable. */
  const awaited = new Map<string, () => boolean>();
  disk.writeListeners.add((path, bytes) => {
    const file = JOURNAL.test(path) ? disk.lookup(path) : undefined;
    if (file?.kind !== 'file') return;
    const { size } = file.visible;
    scanJournalEntries(bytes, crc32c, {
      entry: (_, { kind }) => {
        if (kind === 'release') awaited.set(path, () => file.durable.size >= size);
      },
      bad: () => undefined,
    });
  });
  disk.operationListeners.add((operation, path) => {
    if (operation === 'remove' && JOURNAL.test(path))
      awaited.set(
        parentDirectoryOf(path),
        () => disk.image.durable(filePathSegments(path)) === undefined,
      );
    if (operation !== 'datasync' && operation !== 'syncDirectory') return;
    // Call the listener at each fsync until the removal of the journal entries is durable.
    if (awaited.get(path)?.() === false) listener();
    else awaited.delete(path);
  });
}

/** Decodes the batches that a replica stores now, without the markers that compaction has emptied. */
export function storedReplicaBatches(replica: ReplicaOnDisk, partition: string): CheckedLogBatch[] {
  const stored = tieredAndLocalBatches(replica, partition);
  const files = [...new Set(stored.map(({ file }) => file))];
  return stored.flatMap(({ bytes, file, baseOffset }) => {
    // A newly compacted file overlaps the old segments until they are deleted. Prefer the old
    // segments' batches, as a recovery would.
    const next = files[files.indexOf(file) + 1];
    if (next !== undefined && baseOffset >= Number.parseInt(next, 10)) return [];
    const { isControl, recordCount } = readBatchHeader(bytes, 0);
    return isControl && recordCount === 0 ? [] : [decodeBatch(partition, bytes)];
  });
}

export function decodeBatch(partition: string, bytes: Uint8Array): DecodedBatch {
  const header = readBatchHeader(bytes, 0);
  const control = header.isControl ? decodeControlBatch(bytes) : undefined;
  const marker = control !== undefined && 'coordinatorEpoch' in control ? control : undefined;
  const records = header.isControl ? [] : decodeRecords(bytes);
  const text = (field: Uint8Array | null): string =>
    field === null || partition.startsWith('__') ? '' : utf8Decode(field);
  return {
    offset: header.baseOffset,
    nextOffset: header.nextOffset,
    leaderEpoch: header.partitionLeaderEpoch,
    producerId: header.producerId,
    producerEpoch: header.producerEpoch,
    sequence: header.baseSequence,
    marker: marker?.type,
    coordinatorEpoch: marker?.coordinatorEpoch ?? -1,
    records: records.map(({ offset, key, value }) => ({
      offset,
      key: text(key),
      value: text(value),
    })),
    states: partition.startsWith(TRANSACTIONS_TOPIC) ? records.flatMap(decodeState) : [],
  };
}

function decodeState({ key, value }: RecordView): DecodedState[] {
  if (key === null || coordinatorRecordType(key) !== transactionLogRecord.type) return [];
  const { transactionalId } = decodeCoordinatorRecordKey(transactionLogRecord, key);
  if (value === null) return [{ transactionalId, ...DEAD }];
  const logged = decodeCoordinatorRecordValue(transactionLogRecord, value);
  const { producerId, producerEpoch, transactionStatus, transactionPartitions } = logged;
  const partitions = (transactionPartitions ?? []).flatMap(({ topic, partitionIds }) =>
    partitionIds.map((number) => partitionName(topic, number)),
  );
  const state = STATES[transactionStatus] ?? `state ${transactionStatus}`;
  const { clientTransactionVersion: version, transactionLastUpdateTimestampMs: updatedMs } = logged;
  return [{ transactionalId, state, producerId, producerEpoch, partitions, version, updatedMs }];
}

function describe({
  partition,
  offset,
  producerId,
  producerEpoch,
  marker,
  records,
  states,
}: ObservedBatchAppend): string {
  const changes = states.map(
    (each) =>
      `${each.transactionalId} ${each.producerId}/${each.producerEpoch} ${each.state} ${each.partitions.join()}`,
  );
  const contents = `${producerId}/${producerEpoch} ${marker ?? records.map(({ value }) => value).join(' ')}`;
  return `${partition}@${offset} ${states.length > 0 ? changes.join('; ') : contents}`;
}
