/** What brokers ask the coordinator of an MQTT session, and what it stores. */
import type { Principal } from '@relevo/base/ports';
import type { MqttClient, MqttClientList, MqttClientQuery } from '@relevo/domain/mqtt-clients';

/** Offsets, keyed by `TOPIC_ID/PARTITION`. */
export type Offsets = Readonly<Record<string, number>>;

export interface ConnectionId {
  /** Identifies the broker process. It changes with each restart. */
  readonly host: string;
  /** A counter that grows with each connection to that broker process. */
  readonly serial: number;
}

/** The user of a session, as it was at the latest connect. */
export interface SessionOwner {
  readonly user: string;
  /** Distinguishes the user from a deleted one of the same name. Default: 0. */
  readonly userEpoch?: number;
  /** Whether the cluster stored a password for the user. Default: false. */
  readonly hadPassword?: boolean;
}

export interface StoredClient extends MqttClient, SessionOwner {
  /** The client's latest connection. Only that connection may change the session. */
  readonly connection: ConnectionId;
  readonly isResumed: boolean;
  /** Grows with each connection, so that the leaders of partitions can fence earlier ones. Default: 0. */
  readonly epoch?: number;
}

export interface StoredSubscription {
  readonly filter: string;
  readonly qos: 0 | 1 | 2;
  readonly noLocal: boolean;
  readonly retainAsPublished: boolean;
  readonly identifier?: number | undefined;
  /** The offsets at which the subscription starts. Those that the session has passed are left out. */
  readonly from: Offsets;
}

export interface RetainedMessage {
  readonly partition: string;
  readonly offset: number;
  readonly timestampMs: number;
  readonly expiresMs: number | undefined;
  readonly bytes: Uint8Array;
}

/** The retained messages that a new subscription is still to get. */
export interface RetainedQuery {
  readonly filter: string;
  /** Only messages below these offsets are returned. Later ones reach the subscriber as live messages. */
  readonly before: Offsets;
  /** The cursor for paging: only names that sort after this one are returned. */
  readonly after: string;
}

/** A delivery that is not acknowledged. The message itself is read again when it is needed. */
export interface StoredFlight {
  readonly packetId: number;
  readonly qos: 0 | 1 | 2;
  readonly retain: boolean;
  readonly identifiers: readonly number[];
  readonly partition: string;
  readonly offset: number;
  /** The name of the retained message, if the delivery comes from the retained store and not from the log. */
  readonly retainedName?: string | undefined;
  /** PUBREC has arrived. */
  readonly isReleased: boolean;
}

export interface Progress {
  /** In each partition, the first offset that is neither finished nor in flight. */
  readonly positions: Offsets;
  /** The topics that the session reads. A partition without a position was added after this was saved. */
  readonly topics: readonly string[];
  /** The unfinished queries for retained messages. An entry without `before` uses the previous entry's. */
  readonly retained: readonly (Omit<RetainedQuery, 'before'> & { readonly before?: Offsets })[];
  readonly missedRecords: number;
  readonly flights: readonly StoredFlight[];
  readonly lastPacketId: number;
  /** The packet ids of the device's QoS 2 messages that wait for PUBREL. */
  readonly received: readonly number[];
}

export interface SessionState {
  readonly subscriptions: readonly StoredSubscription[];
  readonly progress: Progress | undefined;
}

export interface Lane {
  readonly topic: string;
  readonly partition: number;
}

/** A message on its way into the log. */
export interface OutboxEntry extends Lane {
  readonly clientId: string;
  /** Writing the message fences the client's connections below this epoch. Default: 0. */
  readonly epoch?: number;
  /** The size of the message as a record in a batch. */
  readonly recordBytes: number;
  readonly bytes: Uint8Array;
}

export interface Will extends OutboxEntry {
  readonly name: string;
  readonly delaySeconds: number;
  /** The user whose ACLs are checked when the will is published. */
  readonly principal: Principal;
  readonly host?: string | undefined;
}

export interface BatchProducer {
  readonly id: number;
  readonly epoch: number;
}

export interface OfConnection {
  readonly clientId: string;
  readonly connection: ConnectionId;
}

export interface SessionCalls {
  /** Returns the latest connection with its age, or refuses the user. Older coordinators tell no age. */
  admit: [
    Pick<MqttClient, 'clientId' | 'user'>,
    (StoredClient & { readonly ageMs?: number }) | null,
  ];
  /** Returns the clients whose will has this key, including wills in the outbox. See `will-index.ts`. */
  withWill: [{ readonly key: string }, readonly StoredClient[]];
  /** Takes the session if `replaces` is still its latest connection, so a late copy of the call changes nothing. */
  connect: [
    {
      readonly client: Omit<StoredClient, 'state' | 'connectedMs' | 'isResumed'>;
      readonly replaces: ConnectionId | undefined;
      readonly cleanStart: boolean;
      readonly will: Will | undefined;
    },
    null | (SessionState & { readonly isResumed: boolean; readonly hasOutbox: boolean }),
  ];
  /** Saves session state atomically, once per `number`. Returns false if the connection has lost the session. */
  save: [
    OfConnection & {
      readonly number: number;
      /** The session's subscriptions, or undefined if they have not changed. */
      readonly subscriptions: readonly StoredSubscription[] | undefined;
      readonly progress: Progress;
      readonly outbox: readonly OutboxEntry[];
      /**
       * The topics of the packet ids that PUBREL has released. A frozen topic refuses that, because
       * the other cluster would keep the id, and drop the next message that has it.
       */
      readonly releasedTopics?: readonly string[] | undefined;
    },
    boolean,
  ];
  /** Waits until the outbox has no message of the client. */
  flush: [{ readonly clientId: string }, null];
  leave: [
    OfConnection & {
      readonly reason: string;
      readonly sendsWill: boolean;
      readonly expirySeconds?: number | undefined;
    },
    null,
  ];
  /** The host has these connections, and no others up to `lastSerial`. Returns those that have no session. */
  heartbeat: [
    { readonly host: string; readonly serials: readonly number[]; readonly lastSerial: number },
    readonly number[],
  ];
  /** Removes the batch that is `written`, and returns the one to write. A new batch gets `producer`. */
  nextBatch: [
    {
      readonly lane: Lane;
      readonly written: BatchProducer | undefined;
      readonly producer: BatchProducer;
      /** The log has refused the producer of `written`, so its entries need a new batch. */
      readonly isRefused?: boolean;
      readonly bytesMax: number;
    },
    { readonly producer: BatchProducer; readonly entries: readonly OutboxEntry[] } | null,
  ];
  read: [
    { readonly clientId: string },
    (SessionState & { readonly client: StoredClient; readonly will: string | undefined }) | null,
  ];
  /** Ends the session if this is still its latest connection. False: it has a newer one. */
  delete: [OfConnection, boolean];
  list: [MqttClientQuery, MqttClientList];
  /** Counts the offline sessions whose device was last connected to this broker. */
  countOffline: [{ readonly broker: number }, number];
  isSubscribed: [{ readonly filter: string }, boolean];
}
