/** What brokers ask the coordinator of an MQTT session, and what it stores. */
import type { Principal } from '@relevo/base/ports';
import type { MqttClient, MqttClientList, MqttClientQuery } from '@relevo/domain/mqtt-clients';

/** Offsets, keyed by `TOPIC_ID/PARTITION`. */
export type MqttPartitionOffsets = Readonly<Record<string, number>>;

export interface MqttConnectionId {
  /** Identifies the broker process. It changes with each restart. */
  readonly host: string;
  /** A counter that grows with each connection to that broker process. */
  readonly serial: number;
}

/** The user who last connected to an MQTT session. */
export interface MqttSessionUser {
  readonly user: string;
  /** Distinguishes the user from a deleted one of the same name. Default: 0. */
  readonly userEpoch?: number;
  /** Whether the user had a password in this cluster when the client last connected. Default: false. */
  readonly hadPassword?: boolean;
}

export interface StoredMqttClient extends MqttClient, MqttSessionUser {
  /** The MQTT client's latest connection. Changes to the session from earlier connections are refused. */
  readonly connection: MqttConnectionId;
  readonly isResumed: boolean;
  /** Grows with each connection of the client, so that partition leaders can fence its older ones. Default: 0. */
  readonly epoch?: number;
}

export interface StoredSubscription {
  readonly filter: string;
  readonly qos: 0 | 1 | 2;
  readonly noLocal: boolean;
  readonly retainAsPublished: boolean;
  readonly identifier?: number | undefined;
  /** The offset at which the MQTT subscription starts in each partition. Removed once delivery has passed it. */
  readonly from: MqttPartitionOffsets;
}

export interface RetainedMessage {
  readonly partition: string;
  readonly offset: number;
  readonly timestampMs: number;
  readonly expiresMs: number | undefined;
  readonly bytes: Uint8Array;
}

/** The retained messages that a new subscription is still to get. */
export interface PendingRetainedMessagesQuery {
  readonly filter: string;
  /** The offsets at which the subscription began. Only retained messages from before them are returned. */
  readonly before: MqttPartitionOffsets;
  /** The cursor for paging: only names that sort after this one are returned. */
  readonly after: string;
}

/** An MQTT delivery that the client has not acknowledged. Only the message's position is stored, not its content. */
export interface StoredMqttInFlight {
  readonly packetId: number;
  readonly qos: 0 | 1 | 2;
  readonly retain: boolean;
  readonly identifiers: readonly number[];
  readonly partition: string;
  readonly offset: number;
  /** The MQTT topic name, if this delivery is a retained message that is sent for a new subscription. */
  readonly retainedName?: string | undefined;
  /** Whether the client has answered this QoS 2 delivery with PUBREC, so that only PUBREL and PUBCOMP remain. */
  readonly isReleased: boolean;
}

export interface MqttDeliveryProgress {
  /** The next offset to deliver to the MQTT client, for each partition. Deliveries in flight are stored separately. */
  readonly positions: MqttPartitionOffsets;
  /** The topics that the MQTT session was reading when it was saved. */
  readonly topics: readonly string[];
  /**
   * The subscriptions that have yet to get their retained messages. `before` has the offsets at
   * which a subscription began; it is omitted if it is the same as in the previous entry.
   */
  readonly retained: readonly (Omit<PendingRetainedMessagesQuery, 'before'> & {
    readonly before?: MqttPartitionOffsets;
  })[];
  readonly missedRecords: number;
  readonly flights: readonly StoredMqttInFlight[];
  readonly lastPacketId: number;
  /** The packet ids of the device's QoS 2 messages that wait for PUBREL. */
  readonly received: readonly number[];
}

export interface MqttSessionState {
  readonly subscriptions: readonly StoredSubscription[];
  readonly progress: MqttDeliveryProgress | undefined;
}

export interface MqttOutboxTargetPartition {
  readonly topic: string;
  readonly partition: number;
}

/** An MQTT will or QoS 2 message that the coordinator stores until it is written to its topic. */
export interface PendingWillOrQos2Message extends MqttOutboxTargetPartition {
  readonly clientId: string;
  /** The epoch of the client's MQTT connection. Partition leaders use it to fence older connections. Default: 0. */
  readonly epoch?: number;
  /** The size of the message as a record in a batch. */
  readonly recordBytes: number;
  readonly bytes: Uint8Array;
}

export interface Will extends PendingWillOrQos2Message {
  readonly name: string;
  readonly delaySeconds: number;
  /** The user whose ACLs are checked when the will is published. */
  readonly principal: Principal;
  readonly host?: string | undefined;
}

export interface MqttOutboxProducerIdentity {
  readonly id: number;
  readonly epoch: number;
}

export interface MqttConnectionRef {
  readonly clientId: string;
  readonly connection: MqttConnectionId;
}

export interface MqttSessionCalls {
  /** Checks that the user may use this MQTT client id. Returns the latest connection that used the id, if any. */
  admit: [
    Pick<MqttClient, 'clientId' | 'user'>,
    (StoredMqttClient & { readonly ageMs?: number }) | null,
  ];
  /** Returns the MQTT clients that have a certain will message, identified by its `mqttWillComparisonKey`. */
  withWill: [{ readonly key: string }, readonly StoredMqttClient[]];
  /** Attaches a new connection to an MQTT session. Returns null if `replaces` is not its latest connection. */
  connect: [
    {
      readonly client: Omit<StoredMqttClient, 'state' | 'connectedMs' | 'isResumed'>;
      readonly replaces: MqttConnectionId | undefined;
      readonly cleanStart: boolean;
      readonly will: Will | undefined;
    },
    null | (MqttSessionState & { readonly isResumed: boolean; readonly hasOutbox: boolean }),
  ];
  /** Saves an MQTT session atomically and idempotently. Returns false if this connection no longer owns it. */
  save: [
    MqttConnectionRef & {
      readonly number: number;
      /** The session's subscriptions, or undefined if they have not changed. */
      readonly subscriptions: readonly StoredSubscription[] | undefined;
      readonly progress: MqttDeliveryProgress;
      readonly outbox: readonly PendingWillOrQos2Message[];
      /**
       * The topics of the QoS 2 messages whose PUBREL this call saves. The call is refused while
       * one of these topics is being switched over to another cluster. That cluster would not learn
       * of the PUBREL, and would drop the next message with the same packet id as a duplicate.
       */
      readonly releasedTopics?: readonly string[] | undefined;
    },
    boolean,
  ];
  /** Waits until the client's pending will and QoS 2 messages are written to their topics. */
  flush: [{ readonly clientId: string }, null];
  leave: [
    MqttConnectionRef & {
      readonly reason: string;
      readonly sendsWill: boolean;
      readonly expirySeconds?: number | undefined;
    },
    null,
  ];
  /** Reports the ids of a broker's open MQTT connections. Returns the ids of those that hold no session. */
  heartbeat: [
    { readonly host: string; readonly serials: readonly number[]; readonly lastSerial: number },
    readonly number[],
  ];
  /** Returns the next batch of wills and QoS 2 messages to write, and removes the batch that `written` identifies. */
  nextBatch: [
    {
      readonly lane: MqttOutboxTargetPartition;
      readonly written: MqttOutboxProducerIdentity | undefined;
      readonly producer: MqttOutboxProducerIdentity;
      /** True if the partition refused the previous batch's producer id, so that the batch must be built again. */
      readonly isRefused?: boolean;
      readonly bytesMax: number;
    },
    {
      readonly producer: MqttOutboxProducerIdentity;
      readonly entries: readonly PendingWillOrQos2Message[];
    } | null,
  ];
  read: [
    { readonly clientId: string },
    (
      | (MqttSessionState & {
          readonly client: StoredMqttClient;
          readonly will: string | undefined;
        })
      | null
    ),
  ];
  /**
   * Ends an MQTT session. Returns false, and does nothing, if the client has reconnected since the
   * given connection.
   */
  delete: [MqttConnectionRef, boolean];
  list: [MqttClientQuery, MqttClientList];
  /** Counts the offline sessions whose device was last connected to this broker. */
  countOffline: [{ readonly broker: number }, number];
  isSubscribed: [{ readonly filter: string }, boolean];
}
