/**
 * The coordinator state that a mirror copies from its source cluster, such as group offsets, queues
 * and MQTT sessions. Entries have the source's topic ids. They are stored on disk, so fields can be
 * added but not changed.
 */
import type {
  MqttOutboxProducerIdentity,
  MqttPartitionOffsets,
  PendingWillOrQos2Message,
  MqttDeliveryProgress,
  RetainedMessage,
  StoredMqttClient,
  StoredSubscription,
} from '../mqtt/session-calls.ts';
import { unpackMqttStateRow } from '../mqtt/table.ts';
import type { StoredSchedule } from '../schedules/stored-schedule.ts';
import type { AtomicCoordinatorRecordChunks } from '../shard.ts';
import type { DeadLetterBatch, StoredJobWindow } from '../shares/share-calls.ts';

export const MQTT_SESSIONS_TOPIC = '__relevo_mqtt_sessions';
export const MQTT_RETAINED_MESSAGES_TOPIC = '__relevo_mqtt_retained';
export const IDEMPOTENCY_KEYS_TOPIC = '__relevo_idempotency';
/** Labels queues that read several mirrored topics, one of which has already failed over to this cluster. */
export const ALREADY_FAILED_OVER_QUEUES_LABEL = 'these queues have moved with an earlier part';
/** Labels producers to fence, because truncating a mirrored topic would discard their pending offset commits. */
export const UNFENCED_PRODUCERS_LABEL = 'these producers must be fenced first';

interface Fields {
  /** A warning for the operator about state of the source cluster that the mirror cannot copy. */
  gap: { text: string };
  offset: {
    group: string;
    topicId: string;
    partition: number;
    offset: number;
    metadata: string;
    isPermanent?: boolean;
  };
  queue: {
    group: string;
    topicId: string;
    partition: number;
    window: StoredJobWindow;
    /** Where the queue's delayed jobs and job results are stored. Missing if only its start offset was mirrored. */
    store?: { storeId: string; topicPartitions: number; lastDelayPage: number };
    deadLetters?: DeadLetterBatch | undefined;
  };
  /** Some of a queue's delayed jobs. `bytes` is the value of the record that stores them in `__share_group_state`. */
  page: { storeId: string; page: number; bytes: Uint8Array };
  note: { storeId: string; offset: number; kind: number; bytes: Uint8Array };
  settings: { group: string; settings: [string, string][]; owner: string };
  schedule: StoredSchedule;
  client: MqttRow & StoredMqttClient;
  subscriptions: MqttRow & { subscriptions: readonly StoredSubscription[] };
  progress: MqttRow & { progress: MqttDeliveryProgress };
  outbox: MqttRow & PendingWillOrQos2Message;
  batch: MqttRow & MqttOutboxProducerIdentity & { count: number };
  message: MqttRow & RetainedMessage;
  topic: MqttRow & { ends: MqttPartitionOffsets };
  position: MqttRow & { offset: number };
}

/** Identifies a row of stored MQTT state. `shard` is its partition in the coordinator's internal topic. */
interface MqttRow {
  rowId: string;
  shard: number;
}

export type MirroredStateEntry<Type extends keyof Fields = keyof Fields> = {
  [One in Type]: { readonly type: One } & Readonly<Fields[One]>;
}[Type];

/** Decodes an entry. The cast is safe, because mirrors store and send only encoded `MirroredStateEntry` values. */
export const unpackMirroredStateEntry = (bytes: Uint8Array): MirroredStateEntry =>
  unpackMqttStateRow(bytes) as MirroredStateEntry;

export const mirroredEntriesOfType = <Type extends MirroredStateEntry['type']>(
  entries: readonly MirroredStateEntry[],
  ...types: Type[]
): Extract<MirroredStateEntry, { type: Type }>[] =>
  entries.filter((entry): entry is Extract<MirroredStateEntry, { type: Type }> =>
    types.some((type) => entry.type === type),
  );

/** Splits MQTT's key of a partition, `TOPIC_ID/PARTITION`. */
export function splitMqttPartitionKey(key: string): [topicId: string, partition: number] {
  const slash = key.lastIndexOf('/');
  return [key.slice(0, slash), Number(key.slice(slash + 1))];
}

export interface MirroredTopicInStateImport {
  readonly topicId: string;
  readonly name: string;
  readonly storageName: string;
  readonly partitionCount: number;
  readonly isPromoted: boolean;
  startOf(partition: number): number;
  /** Returns the mirrored partition's end offset, or Infinity if unknown. Imported group offsets are capped at it. */
  endOf(partition: number): number;
}

/**
 * A request that a coordinator import state, such as group offsets, that a mirror has copied from
 * its source cluster. It is idempotent, even if another attempt is running or stopped halfway.
 */
export interface MirroredStateImport {
  /** In the phase `restoring`, the state comes from a restore point, and has this cluster's topic ids. */
  readonly phase: 'mirroring' | 'promoting' | 'rewinding' | 'rejoining' | 'restoring';
  /** The mirrored topics whose offsets, queues and sessions are imported, by their topic id in this cluster. */
  readonly topics: ReadonlyMap<string, MirroredTopicInStateImport>;
  /** All topics that the mirror has copied into this cluster, keyed by their topic id in the source cluster. */
  readonly copies: ReadonlyMap<string, MirroredTopicInStateImport>;
  readonly entries: readonly MirroredStateEntry[];
  /** If true, the import changes no group offsets if it would have to discard an open transaction's offset commit. */
  readonly sparesTransactions: boolean;
  readonly wallMs: number;
  readonly selectsGroup: (group: string) => boolean;
  /** Whether a topic exists in this cluster, and does not come from this mirror. */
  readonly isOwnTopic: (topicId: string) => boolean;
  /** Reports a warning about `subject`, such as a group. Subjects with the same `text` are listed together. */
  readonly note: (text: string, subject: string) => void;
}

/** Returns the local mirror of the source cluster's topic `sourceId`, if its state is being imported now. */
export const importedTopicBySourceId = (
  { topics, copies }: MirroredStateImport,
  sourceId: string,
): MirroredTopicInStateImport | undefined => topics.get(copies.get(sourceId)?.topicId ?? '');

export const stateImportTruncatesLogs = ({ phase }: MirroredStateImport): boolean =>
  phase === 'rewinding' || phase === 'rejoining';

/** A coordinator that can take over state that a mirror has copied from another cluster. */
export interface MirroredStateImporter {
  importState(adoption: MirroredStateImport): AtomicCoordinatorRecordChunks;
}

export const GROUPS_PAST_TRUNCATION_LABEL =
  'these groups have read records at this site that are now removed, so check what they have made of them';
