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
  /** The subscription's start offset in each partition. It is dropped once the session has read beyond it. */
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
  /** The topics that the session reads. If one of their partitions is not in `positions`, it was created later. */
  readonly topics: readonly string[];
  /** The subscriptions that still await retained messages. A missing `before` equals that of the previous entry. */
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
  /** A fencing epoch. Once this is written, the client's connections with a lower epoch cannot write. Default: 0. */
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
  /** Checks that the user may use this client id. Returns the id's latest connection and, if known, its age. */
  admit: [
    Pick<MqttClient, 'clientId' | 'user'>,
    (StoredClient & { readonly ageMs?: number }) | null,
  ];
  /** Returns the clients whose will has this key, including wills in the outbox. See `will-index.ts`. */
  withWill: [{ readonly key: string }, readonly StoredClient[]];
  /** Attaches a new connection to the session, but only if `replaces` is still the session's latest connection. */
  connect: [
    {
      readonly client: Omit<StoredClient, 'state' | 'connectedMs' | 'isResumed'>;
      readonly replaces: ConnectionId | undefined;
      readonly cleanStart: boolean;
      readonly will: Will | undefined;
    },
    null | (SessionState & { readonly isResumed: boolean; readonly hasOutbox: boolean }),
  ];
  /** Saves a session atomically; `number` deduplicates retries. False if the connection no longer owns it. */
  save: [
    OfConnection & {
      readonly number: number;
      /** The session's subscriptions, or undefined if they have not changed. */
      readonly subscriptions: readonly StoredSubscription[] | undefined;
      readonly progress: Progress;
      readonly outbox: readonly OutboxEntry[];
      /**
       * The topics of the QoS 2 messages whose PUBREL this call saves. It is refused while one is
       * frozen for a cluster switchover: the other cluster would miss the PUBREL, and drop the next
       * message with that packet id as a duplicate.
       */
      readonly releasedTopics?: readonly string[] | undefined;
    },
    boolean,
  ];
  /** Waits until the client's pending will and QoS 2 messages are written to their topics. */
  flush: [{ readonly clientId: string }, null];
  leave: [
    OfConnection & {
      readonly reason: string;
      readonly sendsWill: boolean;
      readonly expirySeconds?: number | undefined;
    },
    null,
  ];
  /** A broker reports the serial numbers of all its open MQTT connections. Returns those that own no session. */
  heartbeat: [
    { readonly host: string; readonly serials: readonly number[]; readonly lastSerial: number },
    readonly number[],
  ];
  /** Confirms that the batch `written` is in the log, and returns the partition's next batch of pending messages. */
  nextBatch: [
    {
      readonly lane: Lane;
      readonly written: BatchProducer | undefined;
      readonly producer: BatchProducer;
      /** True if the last batch was refused for its producer id, so that its messages must go into a new batch. */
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
