/**
 * Encodes and decodes the controller's records, as entries of the metadata log and as snapshots.
 *
 * A record needs no code here if its protobuf message has the same name and the same fields. If they
 * differ, the compiler reports it at the call of `asMessage` or `asRecord`.
 */
import { assert } from '@relevo/base/assert';
import { concatBytes } from '@relevo/base/bytes';
import { errorMessageOf } from '@relevo/base/errors';
import { logIndex, term } from '@relevo/base/ids';
import type { BrokerId, LogIndex } from '@relevo/base/ids';
import type { Timers } from '@relevo/base/ports';
import { nextTurn } from '@relevo/base/sleep';
import type { ClusterImage } from '@relevo/controller/image';
import type { UnbrandedFields } from '@relevo/controller/parts/part';
import { metadataRecordDefinitionOf, validateMetadataRecord } from '@relevo/controller/records';
import type {
  MetadataRecord,
  MetadataRecordKind,
  MetadataRecordOfKind,
} from '@relevo/controller/records';
import { imageFromRecords, imageToRecords } from '@relevo/controller/metadata/snapshot';
import {
  MetadataBatchCodec,
  MetadataSnapshotCodec,
  metadataSnapshot,
  type MetadataRecord as WireRecord,
  type MetadataRecordRecord as WireBody,
  type MetadataSnapshot,
} from '@relevo/rpc/gen/cluster/metadata-records';
import { StartError } from '../start-error.ts';

export const encodeMetadataRecords = (records: readonly MetadataRecord[]): Uint8Array =>
  MetadataBatchCodec.encode({ records: records.map(validToWire) });

/** Decodes the records of a log entry. Internal entries of Raft have no data, and so no records. */
export const decodeMetadataRecords = (data: Uint8Array): readonly MetadataRecord[] =>
  data.length === 0 ? [] : MetadataBatchCodec.decode(data).records.map(validFromWire);

/**
 * Converts the cluster metadata to a protobuf snapshot. The ids of deleted topics go into a field
 * of their own, and not among the records, so that older nodes can ignore them.
 */
export const imageToSnapshot = (image: ClusterImage): MetadataSnapshot => ({
  index: image.index,
  term: image.term,
  records: imageToRecords(image).filter(isOfLog).map(metadataRecordToWire),
  deletedTopicIds: [...image.deletedTopics],
});

export const imageFromSnapshot = (snapshot: MetadataSnapshot): ClusterImage => {
  const deleted = valid(
    metadataRecordDefinitionOf('deletedTopics').parse({ topicIds: snapshot.deletedTopicIds }),
  );
  return imageFromRecords([...snapshot.records.map(validFromWire), deleted], {
    index: logIndex(snapshot.index),
    term: term(snapshot.term),
  });
};

type LogRecord = Exclude<MetadataRecord, MetadataRecordOfKind<'deletedTopics'>>;

const isOfLog = (record: MetadataRecord): record is LogRecord => record.kind !== 'deletedTopics';

/** Encodes an image as a snapshot. Equal images produce equal bytes. */
export const encodeMetadataSnapshot = (image: ClusterImage): Uint8Array =>
  MetadataSnapshotCodec.encode(imageToSnapshot(image));

const RECORDS_PER_TURN = 5000;

/** Like `encodeMetadataSnapshot`, but yields to the event loop during a large image, so that heartbeats are not delayed. */
export function encodeMetadataSnapshotYielding(
  image: ClusterImage,
  timers: Timers,
): Uint8Array | Promise<Uint8Array> {
  const snapshot = imageToSnapshot(image);
  return snapshot.records.length <= RECORDS_PER_TURN
    ? MetadataSnapshotCodec.encode(snapshot)
    : inTurns(snapshot, timers);
}

/** Encodes a snapshot in pieces, yielding to the event loop in between. Protobuf allows concatenating them. */
async function inTurns(
  { index, term, records, deletedTopicIds }: MetadataSnapshot,
  timers: Timers,
): Promise<Uint8Array> {
  const encode = (fields: Partial<MetadataSnapshot>): Uint8Array =>
    MetadataSnapshotCodec.encode(metadataSnapshot(fields));
  const pieces = [encode({ index, term })];
  for (let from = 0; from < records.length; from += RECORDS_PER_TURN) {
    await nextTurn(timers);
    pieces.push(encode({ records: records.slice(from, from + RECORDS_PER_TURN) }));
  }
  return concatBytes([...pieces, encode({ deletedTopicIds })]);
}

/** Caches the images that `validateMetadataSnapshot` has decoded, so that installing a snapshot need not decode again. */
const validated = new WeakMap<Uint8Array, ClusterImage>();

export function decodeMetadataSnapshot(bytes: Uint8Array): ClusterImage {
  const known = validated.get(bytes);
  validated.delete(bytes);
  return known ?? imageFromSnapshot(MetadataSnapshotCodec.decode(bytes));
}

/** Converts a record to its protobuf message. Asserts that a restarting node could read it back. */
function validToWire(record: MetadataRecord): WireRecord {
  const problem = validateMetadataRecord(record);
  assert(problem === undefined, 'only valid records are proposed', { kind: record.kind, problem });
  assert(isOfLog(record), 'records for snapshots are not proposed', { kind: record.kind });
  return metadataRecordToWire(record);
}

/** Converts a protobuf message to a metadata record. Throws a RangeError if the record is invalid. */
const validFromWire = (wire: WireRecord): MetadataRecord => valid(metadataRecordFromWire(wire));

function valid(record: MetadataRecord): MetadataRecord {
  const problem = validateMetadataRecord(record);
  if (problem !== undefined) throw new RangeError(`invalid ${record.kind} record: ${problem}`);
  return record;
}

/** What is wrong with the data of a log entry; undefined if `decodeMetadataRecords` accepts it. */
export const validateMetadataEntryData = (data: Uint8Array): string | undefined =>
  problemOf(() => decodeMetadataRecords(data));

/** Checks that `bytes` is a valid metadata snapshot taken at log index `index`. Returns the problem, if any. */
export const validateMetadataSnapshot = (bytes: Uint8Array, index: LogIndex): string | undefined =>
  problemOf(() => {
    const image = decodeMetadataSnapshot(bytes);
    if (image.index !== index) throw new RangeError(`its index is ${image.index}, not ${index}`);
    validated.set(bytes, image);
  });

function problemOf(read: () => unknown): string | undefined {
  try {
    read();
    return undefined;
  } catch (error) {
    return errorMessageOf(error);
  }
}

export function metadataRecordToWire(record: LogRecord): WireRecord {
  return { record: bodyOf(record) };
}

function bodyOf(record: LogRecord): WireBody {
  switch (record.kind) {
    case 'topicCreation':
      return { case: 'topicCreation', value: { storageName: undefined, ...record } };
    case 'archiveChange':
      return { case: 'archiveChange', value: { restoringFrom: undefined, ...record } };
    case 'accessRule':
      return { case: 'accessRule', value: { mirror: undefined, ...record } };
    case 'partitionsCreation': {
      const { topicId, first, replicas, placedByHand } = record;
      const replicationFactor = replicas[0]?.length ?? 0;
      const isEven = replicas.every(({ length }) => length === replicationFactor);
      assert(isEven, 'partitions created together have the same replication factor', {
        topicId,
        first,
      });
      return {
        case: 'partitionsCreation',
        value: { topicId, first, replicationFactor, replicas: replicas.flat(), placedByHand },
      };
    }
    case 'partitionChange': {
      // Copy field by field, because an object spread is slow, and a failover encodes one record
      // per partition.
      const value = {
        topicId: record.topicId,
        partition: record.partition,
        leader: record.leader,
        isr: listOf(record.isr),
        elr: listOf(record.elr),
        offline: listOf(record.offline),
        unclean: record.unclean,
        epochStep: record.epochStep ?? 0,
        assignment: record.assignment && { ...UNMARKED, ...record.assignment },
      };
      return { case: 'partitionChange', value };
    }
    default:
      return asMessage(record);
  }
}

const UNMARKED = { move: undefined, placedByHand: undefined };

const listOf = (ids: readonly BrokerId[] | undefined): { ids: readonly BrokerId[] } | undefined =>
  ids === undefined ? undefined : { ids };

/**
 * Splits the list into pieces of `each` replicas. Throws a RangeError if it cannot be split evenly.
 */
function piecesOf(ids: readonly number[], each: number): readonly number[][] {
  if (each < 1 || ids.length === 0 || ids.length % each !== 0) {
    throw new RangeError(
      `${ids.length} replicas cannot be split into partitions with ${each} each`,
    );
  }
  return Array.from({ length: ids.length / each }, (_, at) =>
    ids.slice(at * each, (at + 1) * each),
  );
}

/** Converts a protobuf message to a metadata record. Throws for an unknown kind of record, or an invalid id. */
export function metadataRecordFromWire({ record }: WireRecord): LogRecord {
  switch (record?.case) {
    case 'partitionsCreation': {
      const { replicationFactor, replicas, ...rest } = record.value;
      return metadataRecordDefinitionOf(record.case).parse({
        ...rest,
        replicas: piecesOf(replicas, replicationFactor),
      });
    }
    case 'partitionChange': {
      const { topicId, partition, leader, isr, elr, offline, unclean, epochStep } = record.value;
      return metadataRecordDefinitionOf(record.case).parse({
        topicId,
        partition,
        leader,
        unclean,
        isr: isr?.ids,
        elr: elr?.ids,
        offline: offline?.ids,
        assignment: record.value.assignment,
        epochStep: epochStep > 0 ? epochStep : undefined,
      });
    }
    case undefined:
      throw new StartError(
        'configuration',
        'the metadata log contains a record that only newer versions of Relevo understand: start the version that the other nodes run',
      );
    default:
      return asRecord<typeof record.case>(record);
  }
}

/**
 * A metadata record as a protobuf oneof: `case` is the record's kind, and `value` has its fields.
 */
type MessageOf<Kind extends MetadataRecordKind> = {
  [One in Kind]: { readonly case: One; readonly value: UnbrandedFields<MetadataRecordOfKind<One>> };
}[Kind];

/**
 * Wraps a record as its protobuf message. The cast is needed because the compiler cannot see that
 * `case` and `value` come from the same member of the union.
 */
const asMessage = <Kind extends MetadataRecordKind>(record: {
  readonly kind: Kind;
}): MessageOf<Kind> => ({ case: record.kind, value: record as unknown }) as MessageOf<Kind>;

const asRecord = <Kind extends MetadataRecordKind>(
  message: MessageOf<Kind>,
): MetadataRecordOfKind<Kind> =>
  metadataRecordDefinitionOf<Kind>(message.case).parse(message.value);
