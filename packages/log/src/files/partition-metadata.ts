/**
 * `partition.metadata`, in Kafka's format: `version: 0` and `topic_id: …`. It ties a directory to
 * one topic id: a topic that was deleted and created again has another id. If the directory name
 * does not contain the whole topic name (`partition-directory.ts`), a third line does: `topic: …`.
 */
import { TOPIC_NAME_PATTERN } from '@relevo/base/topic-name';
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { uuid } from '@relevo/base/ids';
import type { Uuid } from '@relevo/base/ids';
import type { Disk } from '@relevo/base/ports';
import { readFile, replaceFileDurablyBlocking, writeFile } from './checkpoint-file.ts';
import { PARTITION_METADATA_FILE } from './file-names.ts';

const FORMAT = new RegExp(
  `^version: 0\ntopic_id: ([A-Za-z0-9_-]{22})(?:\ntopic: (${TOPIC_NAME_PATTERN})\n|\n?)$`,
);

export interface PartitionMetadataFileContent {
  /** The topic id from `partition.metadata`. Undefined if that file is missing or damaged. */
  readonly topicId: Uuid | undefined;
  /**
   * The topic name. Undefined if the directory name contains it, or if the metadata is missing or
   * damaged.
   */
  readonly topic: string | undefined;
}

export function readPartitionMetadataFile(
  disk: Disk,
  directory: string,
): PartitionMetadataFileContent {
  const bytes = readFile(disk, `${directory}/${PARTITION_METADATA_FILE}`);
  const [, id, topic] = FORMAT.exec(utf8Decode(bytes ?? NOTHING)) ?? [];
  return { topicId: id === undefined ? undefined : uuid(id), topic };
}

/** The topic id of the directory. Undefined if the metadata is missing or damaged. */
export const readTopicIdOfDirectory = (disk: Disk, directory: string): Uuid | undefined =>
  readPartitionMetadataFile(disk, directory).topicId;

/**
 * Writes `partition.metadata` into a new directory. After a crash an incomplete file counts as
 * missing.
 */
export function writePartitionMetadataFile(
  disk: Disk,
  directory: string,
  topicId: Uuid,
  topic?: string,
): void {
  writeFile(
    disk,
    `${directory}/${PARTITION_METADATA_FILE}`,
    encodePartitionMetadataFile(topicId, topic),
  );
}

/** Replaces existing metadata. Durable on return. */
export function replacePartitionMetadataFile(
  disk: Disk,
  directory: string,
  metadata: { readonly topicId: Uuid; readonly topic: string },
): void {
  const { topicId, topic } = metadata;
  replaceFileDurablyBlocking(
    disk,
    `${directory}/${PARTITION_METADATA_FILE}`,
    encodePartitionMetadataFile(topicId, topic),
  );
}

/** Encodes `partition.metadata`. Pass `topic` only if the directory name does not contain it. */
export const encodePartitionMetadataFile = (topicId: Uuid, topic: string | undefined): Uint8Array =>
  utf8Encode(`version: 0\ntopic_id: ${topicId}${topic === undefined ? '' : `\ntopic: ${topic}\n`}`);

const NOTHING = new Uint8Array(0);
