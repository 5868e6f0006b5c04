/**
 * The state of a source cluster's coordinators, as a mirror carries it. Mirrors store these entries
 * as packed rows, so a field can be added but not changed. Topic ids are those of the source.
 */
import type {
  BatchProducer,
  Offsets,
  OutboxEntry,
  Progress,
  RetainedMessage,
  StoredClient,
  StoredSubscription,
} from '../mqtt/session-calls.ts';
import { unpackRow } from '../mqtt/table.ts';
import type { Steps } from '../shard.ts';
import type { DeadLetterBatch, StoredWindow } from '../shares/share-calls.ts';

export const SESSIONS_TOPIC = '__relevo_mqtt_sessions';
export const RETAINED_TOPIC = '__relevo_mqtt_retained';
export const KEYS_TOPIC = '__relevo_idempotency';
/** The text of the operator's note that lists queues with state in a topic that was promoted earlier. */
export const MOVED_QUEUES = 'these queues have moved with an earlier part';
/** The text of the note that lists producers whose pending offset commits a log truncation would cancel. */
export const CUT_PRODUCERS = 'these producers must be fenced first';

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
    window: StoredWindow;
    /** Identifies the queue's delayed jobs and notes. Missing if the source reported only a start offset. */
    store?: { storeId: string; topicPartitions: number; lastDelayPage: number };
    deadLetters?: DeadLetterBatch | undefined;
  };
  /** Pages of delayed jobs and notes have the value of their record as `bytes`. */
  page: { storeId: string; page: number; bytes: Uint8Array };
  note: { storeId: string; offset: number; kind: number; bytes: Uint8Array };
  settings: { group: string; settings: [string, string][]; owner: string };
  client: MqttRow & StoredClient;
  subscriptions: MqttRow & { subscriptions: readonly StoredSubscription[] };
  progress: MqttRow & { progress: Progress };
  outbox: MqttRow & OutboxEntry;
  batch: MqttRow & BatchProducer & { count: number };
  message: MqttRow & RetainedMessage;
  topic: MqttRow & { ends: Offsets };
  position: MqttRow & { offset: number };
}

/** Identifies a row of an MQTT state table by its row id and the partition of its coordinator. */
interface MqttRow {
  rowId: string;
  shard: number;
}

export type Entry<Type extends keyof Fields = keyof Fields> = {
  [One in Type]: { readonly type: One } & Readonly<Fields[One]>;
}[Type];

/** The cast is safe, because only packed entries are stored and sent. */
export const unpackEntry = (bytes: Uint8Array): Entry => unpackRow(bytes) as Entry;

export const ofType = <Type extends Entry['type']>(
  entries: readonly Entry[],
  ...types: Type[]
): Extract<Entry, { type: Type }>[] =>
  entries.filter((entry): entry is Extract<Entry, { type: Type }> =>
    types.some((type) => entry.type === type),
  );

/** Splits MQTT's key of a partition, `TOPIC_ID/PARTITION`. */
export function splitKey(key: string): [topicId: string, partition: number] {
  const slash = key.lastIndexOf('/');
  return [key.slice(0, slash), Number(key.slice(slash + 1))];
}

export interface AdoptedTopic {
  readonly topicId: string;
  readonly name: string;
  readonly storageName: string;
  readonly partitionCount: number;
  readonly isPromoted: boolean;
  startOf(partition: number): number;
  /** Returns the highest offset that adopted state may refer to in the partition. It can be Infinity. */
  endOf(partition: number): number;
}

/**
 * Gives a coordinator its share of the state that a mirror copied from the source cluster. Applying
 * it is idempotent, even if another attempt runs at the same time or stopped halfway.
 */
export interface Adoption {
  readonly phase: 'mirroring' | 'promoting' | 'rewinding' | 'rejoining';
  /** The topics that are in this phase, by their ids here. */
  readonly topics: ReadonlyMap<string, AdoptedTopic>;
  /** All topics of the mirror, by their ids at the source. */
  readonly copies: ReadonlyMap<string, AdoptedTopic>;
  readonly entries: readonly Entry[];
  /** If true, no offset is changed while that would cancel an offset of an open transaction. */
  readonly sparesTransactions: boolean;
  readonly wallMs: number;
  readonly selectsGroup: (group: string) => boolean;
  /** Tells the operator something. Subjects with the same text are listed together. */
  readonly note: (text: string, subject: string) => void;
}

/** Returns the local copy of a source topic, or undefined if this adoption does not cover it. */
export const targetOf = (
  { topics, copies }: Adoption,
  sourceId: string,
): AdoptedTopic | undefined => topics.get(copies.get(sourceId)?.topicId ?? '');

export const cutsLogs = ({ phase }: Adoption): boolean =>
  phase === 'rewinding' || phase === 'rejoining';

/** A coordinator that can take over state that a mirror has copied from another cluster. */
export interface Adopter {
  adopt(adoption: Adoption): Steps;
}

export const BEYOND_CUT =
  'these groups have read records at this site that are now removed, so check what they have made of them';
