/** Calls for MQTT sessions, shared subscriptions and retained messages. */
import type { BrokerId } from '@relevo/base/ids';
import {
  MQTT_RETAINED_MESSAGES_TOPIC,
  MQTT_SESSIONS_TOPIC,
} from '@relevo/coordination/carried/entries';
import type { RetainedMessageCalls } from '@relevo/coordination/mqtt/retained-shard';
import type {
  MqttConnectionId,
  MqttSessionCalls,
  MqttSessionState,
} from '@relevo/coordination/mqtt/session-calls';
import type { Caller } from './common.ts';
import { CALLER_SCHEMA, PRINCIPAL_SCHEMA } from './common.ts';
import {
  array,
  boolean,
  bytes,
  nothing,
  number,
  object,
  oneOf,
  optional,
  record,
  string,
} from './schema.ts';
import type { BrokerCallDefinition, BrokerStreamDefinition } from './schema.ts';
import { defineCoordinatorShardCall } from './shard-call.ts';
import type { CoordinatorShardCall } from './shard-call.ts';

export interface StoredMqttMessage extends MqttMessage, MqttMessageLocation {
  /**
   * The MQTT client id of the publisher; undefined if the message came through another protocol.
   */
  readonly clientId: string | undefined;
  /** The estimated memory of the message, in bytes. */
  readonly size: number;
}

/** The topic, partition and offset at which an MQTT message is stored. */
export interface MqttMessageLocation {
  readonly topic: string;
  /** The topic id and the partition number, joined by a slash. */
  readonly partition: string;
  readonly offset: number;
  readonly timestampMs: number;
}

export interface SharedSubscriptionOpenRequest {
  /** The name of the shared subscription: `$share/GROUP/filter`. */
  readonly name: string;
  readonly caller: Caller;
  readonly broker: BrokerId;
  readonly receiveMaximum: number;
}

export type DeliveryTags = readonly number[];

/**
 * A batch of messages that an MQTT shared subscription sends to a member, each with a tag (a
 * number) by which the member acknowledges it. The first batch on a stream is empty.
 */
export type SharedSubscriptionBatch = readonly (readonly [
  tag: number,
  message: StoredMqttMessage,
])[];

export interface MqttMessage {
  /** The MQTT topic name. */
  readonly name: string;
  readonly payload: Uint8Array;
  readonly qos: Qos;
  readonly retain: boolean;
  /** Whether the payload is declared as UTF-8: MQTT's Payload Format Indicator. */
  readonly isUtf8?: boolean | undefined;
  readonly expirySeconds?: number | undefined;
  readonly contentType?: string | undefined;
  readonly responseTopic?: string | undefined;
  readonly correlationData?: Uint8Array | undefined;
  readonly userProperties?: readonly (readonly [name: string, value: string])[] | undefined;
}

export type Qos = 0 | 1 | 2;

const connection = object({ host: string, serial: number });
const ofClient = { clientId: string };
const ofConnection = { ...ofClient, connection };
const offsets = record(number);
const flight = object({
  packetId: number,
  qos: number,
  retain: boolean,
  identifiers: array(number),
  partition: string,
  offset: number,
  retainedName: optional(string),
  isReleased: boolean,
});
const progress = object({
  positions: offsets,
  topics: array(string),
  retained: array(object({ filter: string, after: string, before: optional(offsets) })),
  missedRecords: number,
  flights: array(flight),
  lastPacketId: number,
  received: array(number),
});
const subscriptions = array(
  object({
    filter: string,
    qos: number,
    noLocal: boolean,
    retainAsPublished: boolean,
    identifier: optional(number),
    from: offsets,
  }),
);
const session = { subscriptions, progress: optional(progress) };
const client = {
  ...ofClient,
  user: string,
  broker: number,
  address: string,
  version: string,
  expirySeconds: number,
  lastLeft: optional(object({ atMs: number, reason: string })),
};
const presence = { state: oneOf('connected', 'ended', 'offline'), connectedMs: number };
const connecting = {
  ...client,
  connection,
  epoch: optional(number),
  userEpoch: optional(number),
  hadPassword: optional(boolean),
};
const stored = { ...connecting, ...presence, isResumed: boolean };
const lane = { topic: string, partition: number };
const entry = { ...lane, ...ofClient, epoch: optional(number), recordBytes: number, bytes };
const will = object({
  ...entry,
  name: string,
  delaySeconds: number,
  principal: PRINCIPAL_SCHEMA,
  host: optional(string),
});

export const MQTT_SESSION_COORDINATOR_CALL: CoordinatorShardCall<MqttSessionCalls> =
  defineCoordinatorShardCall(MQTT_SESSIONS_TOPIC, {
    admit: [
      object({ ...ofClient, user: string }),
      optional(object({ ...stored, ageMs: optional(number) })),
    ],
    withWill: [object({ key: string }), array(object(stored))],
    connect: [
      object({
        client: object(connecting),
        replaces: optional(connection),
        cleanStart: boolean,
        will: optional(will),
      }),
      optional(object({ ...session, isResumed: boolean, hasOutbox: boolean })),
    ],
    save: [
      object({
        ...ofConnection,
        number,
        subscriptions: optional(subscriptions),
        progress,
        outbox: array(object(entry)),
        releasedTopics: optional(array(string)),
      }),
      boolean,
    ],
    flush: [object(ofClient), nothing],
    leave: [
      object({
        ...ofConnection,
        reason: string,
        sendsWill: boolean,
        expirySeconds: optional(number),
      }),
      nothing,
    ],
    heartbeat: [
      object({ host: string, serials: array(number), lastSerial: number }),
      array(number),
    ],
    nextBatch: 'local',
    read: [
      object(ofClient),
      optional(object({ ...session, client: object(stored), will: optional(string) })),
    ],
    delete: [object(ofConnection), boolean],
    list: [
      object({ search: string, after: string, limit: number }),
      object({
        clients: array(object({ ...client, ...presence })),
        total: number,
        connected: number,
      }),
    ],
    countOffline: [object({ broker: number }), number],
    isSubscribed: [object({ filter: string }), boolean],
  });

const logged = { partition: string, offset: number, timestampMs: number };
const page = {
  messages: array(object({ ...logged, expiresMs: optional(number), bytes })),
  after: optional(string),
};

export const MQTT_RETAINED_COORDINATOR_CALL: CoordinatorShardCall<RetainedMessageCalls> =
  defineCoordinatorShardCall(MQTT_RETAINED_MESSAGES_TOPIC, {
    follow: [object({ topicId: string, ends: optional(offsets) }), optional(offsets)],
    unfollow: 'local',
    index: 'local',
    find: [
      object({ filter: string, before: offsets, after: string, more: optional(array(string)) }),
      object({ ...page, more: optional(array(object(page))) }),
    ],
    count: [nothing, number],
  });

export const MQTT_EVICT_CONNECTION_CALL: BrokerCallDefinition<MqttConnectionId, void> = {
  name: 'mqtt.evict',
  request: connection,
  response: nothing,
};

export const MQTT_PROBE_CONNECTION_CALL: BrokerCallDefinition<
  MqttConnectionId,
  'open' | 'unsure' | 'closed'
> = {
  name: 'mqtt.probe',
  request: connection,
  response: oneOf('open', 'unsure', 'closed'),
};

export const MQTT_INSPECT_SESSION_CALL: BrokerCallDefinition<
  MqttConnectionId,
  MqttSessionState | undefined
> = {
  name: 'mqtt.inspect',
  request: connection,
  response: optional(object(session)),
};

const message = object({
  ...logged,
  topic: string,
  clientId: optional(string),
  size: number,
  name: string,
  payload: bytes,
  qos: number,
  retain: boolean,
  isUtf8: optional(boolean),
  expirySeconds: optional(number),
  contentType: optional(string),
  responseTopic: optional(string),
  correlationData: optional(bytes),
  userProperties: optional(array(object([string, string]))),
});

export const MQTT_SHARED_SUBSCRIPTION_STREAM: BrokerStreamDefinition<
  SharedSubscriptionOpenRequest,
  DeliveryTags,
  SharedSubscriptionBatch
> = {
  name: 'mqtt.share',
  head: object({ name: string, caller: CALLER_SCHEMA, broker: number, receiveMaximum: number }),
  request: array(number),
  response: array(object([number, message])),
};
