/**
 * Writes the messages that one MQTT connection publishes. Only one write is in progress at a time,
 * so no message overtakes a retried one. In a persistent session, a QoS 2 message is first stored
 * at the session's coordinator, atomically with its packet id. The coordinator refuses it if
 * another connection has taken over the session.
 */
import { utf8Encode } from '@relevo/base/bytes';
import { ApiError } from '@relevo/base/errors';
import type { LiveTopic } from '@relevo/controller/image';
import { checkTopicStateAllows } from '@relevo/controller/topics/topic-state';
import type { PendingWillOrQos2Message } from '@relevo/coordination/mqtt/session-calls';
import type { MqttMessage } from '@relevo/node/peers/calls/mqtt';
import { BATCH_OVERHEAD } from '@relevo/record/batch-header';
import type { Caller } from '@relevo/services/core/caller';
import { measureRecord } from '@relevo/services/relay/partition-writes';
import type { ProduceConsumeProxy } from '@relevo/services/relay/produce-consume-proxy';
import type {
  PublishingConnection,
  PublishBatcher,
  RoutedMqttPublishRecord,
} from './publish-batcher.ts';
import type { MqttBackingTopicStore } from './mqtt-backing-topic-store.ts';
import type { MqttTopicMapping } from './topic-mapping.ts';
import { packMqttRecord, mqttMessageToRecord } from './messages.ts';
import type { RecordWithMqttTopic } from './messages.ts';
import type { MqttAuthorizer } from './rights.ts';
import { callMqttSessionCoordinator } from './session-store.ts';
import type { MqttSessionStore, SessionStoreDeps } from './session-store.ts';

const NO_LIMIT = { topic: '', bytes: Infinity, advice: '' };

export interface SessionPublisherDeps extends SessionStoreDeps {
  readonly relay: ProduceConsumeProxy;
  readonly writes: PublishBatcher;
  readonly logs: MqttBackingTopicStore;
  readonly mapping: MqttTopicMapping;
  readonly rights: MqttAuthorizer;
}

export interface PublishRequest {
  readonly kind: 'publish';
  readonly message: MqttMessage;
  readonly packetId: number;
  readonly done: (refusal?: ApiError) => void;
  refusal?: ApiError | undefined;
}

export interface PubrelRequest {
  readonly kind: 'release';
  readonly packetId: number;
  readonly done: () => void;
}

export class MqttSessionPublisher {
  /** The packet ids of the QoS 2 messages that the client has published, but not yet released with PUBREL. */
  readonly received: Set<number>;
  /** The topic of each QoS 2 message that arrived on this connection and awaits PUBREL, by packet id. */
  readonly #topics = new Map<number, string>();
  readonly #author: PublishingConnection;
  readonly #caller: Caller;
  readonly #clientId: Uint8Array;
  readonly #store: MqttSessionStore | undefined;
  readonly #deps: SessionPublisherDeps;

  /** `store` is undefined for a session that ends with its connection. */
  constructor(
    author: PublishingConnection & { readonly caller: Caller },
    store: MqttSessionStore | undefined,
    received: readonly number[],
    deps: SessionPublisherDeps,
  ) {
    this.#author = author;
    this.#caller = author.caller;
    this.#clientId = utf8Encode(author.clientId);
    this.#store = store;
    this.received = new Set(received);
    this.#deps = deps;
  }

  /**
   * Whether the request is first stored at the session's coordinator (QoS 2 of a persistent
   * session), instead of going straight to the log. One call of `write` must not mix both kinds.
   */
  usesOutbox(request: PublishRequest | PubrelRequest): boolean {
    return this.#store !== undefined && (request.kind === 'release' || request.message.qos === 2);
  }

  /** Handles PUBLISH and PUBREL packets, then calls `done` on each. If the promise rejects, no `done` is called. */
  async write(group: readonly (PublishRequest | PubrelRequest)[]): Promise<void> {
    const { mapping, rights, logs, writes, relay } = this.#deps;
    const direct: RoutedMqttPublishRecord[] = [];
    for (const request of group) {
      if (request.kind === 'release') {
        this.#release(request);
        continue;
      }
      const { message, packetId } = request;
      if (message.qos === 2 && this.received.has(packetId)) continue;
      const topic = mapping.topicOf(message.name);
      const record = mqttMessageToRecord(message, this.#clientId);
      const placed =
        rights.publishRefusal(this.#caller, message.name, topic) ??
        choosePartitionForMqttRecord(
          this.#deps,
          record,
          logs.opened(topic) ?? (await logs.open(topic)),
        );
      if (placed instanceof ApiError) {
        request.refusal = placed;
        continue;
      }
      if (relay.payloadChecks.isOn(placed.topic)) {
        request.refusal = await schemaViolationError(
          this.#deps,
          this.#caller,
          message,
          placed.topic,
        );
        if (request.refusal !== undefined) continue;
      }
      if (message.qos === 2) {
        // This throws while the topic is being switched over to another cluster. The client is then
        // disconnected, and resends the message there.
        checkTopicStateAllows(this.#deps.image(), placed.topic.id, 'publish', 'publish');
        this.received.add(packetId);
        this.#topics.set(packetId, topic);
      }
      if (this.usesOutbox(request))
        this.#store?.outbox.push(mqttExactlyOnceOutboxEntry(placed, record, this.#author));
      else direct.push(placed);
    }
    await writes.write(this.#author, direct);
    if (group.some((request) => this.usesOutbox(request))) await this.#flush(group);
    for (const request of group) {
      if (request.kind === 'release') request.done();
      else request.done(request.refusal);
    }
  }

  #release({ packetId }: PubrelRequest): void {
    if (!this.received.delete(packetId)) return;
    const known = this.#topics.get(packetId);
    this.#store?.releasedTopics.push(
      ...(known === undefined ? this.#deps.mapping.topics : [known]),
    );
    this.#topics.delete(packetId);
  }

  async #flush(group: readonly (PublishRequest | PubrelRequest)[]): Promise<void> {
    const { clientId } = this.#caller;
    await this.#store?.save();
    if (group.some(({ kind }) => kind === 'publish'))
      await callMqttSessionCoordinator(this.#deps, 'flush', { clientId }, clientId);
  }
}

/**
 * Chooses a record's partition, or returns an error if the record is too large for the topic. If
 * the size were checked only at the append, other clients' records in the same batch would fail
 * too.
 */
export function choosePartitionForMqttRecord(
  { relay, mapping }: SessionPublisherDeps,
  record: RecordWithMqttTopic,
  topic: LiveTopic,
): RoutedMqttPublishRecord | ApiError {
  const { wallMs, batchBytes, partitions } = relay.producer.layoutOf(topic);
  const measured = measureRecord(record, 0, wallMs, NO_LIMIT);
  const { bytes } = measured;
  if (BATCH_OVERHEAD + bytes <= batchBytes)
    return {
      topic,
      partition: mapping.partitionOf(record.name, partitions, record.key),
      record: measured,
      batchBytes,
    };
  const message = `the message needs ${BATCH_OVERHEAD + bytes} bytes, but topic "${topic.name}" accepts ${batchBytes}: raise its max.message.bytes`;
  return new ApiError('MESSAGE_TOO_LARGE', message);
}

/**
 * Checks a message against the schemas of its topic, and returns the error if it is refused. An
 * empty retained message is a deletion, and passes like a tombstone.
 */
export async function schemaViolationError(
  { relay }: SessionPublisherDeps,
  caller: Caller,
  message: MqttMessage,
  topic: LiveTopic,
): Promise<ApiError | undefined> {
  if (message.retain && message.payload.length === 0) return undefined;
  const record = mqttMessageToRecord(message, utf8Encode(caller.clientId));
  const refusal = await relay.payloadChecks.refusalOf(caller, topic, [record]);
  // Throw a retriable error: that closes the connection, so the device sends the message again. If
  // the error were sent as a refusal, the device would treat it as final.
  if (refusal?.retriable === true) throw refusal;
  return refusal;
}

export const mqttExactlyOnceOutboxEntry = (
  placed: RoutedMqttPublishRecord,
  record: RecordWithMqttTopic,
  { clientId, epoch }: Pick<PublishingConnection, 'clientId' | 'epoch'>,
): PendingWillOrQos2Message => ({
  clientId,
  ...(epoch > 0 && { epoch }),
  topic: placed.topic.name,
  partition: placed.partition,
  recordBytes: placed.record.bytes,
  bytes: packMqttRecord(record.name, record),
});
