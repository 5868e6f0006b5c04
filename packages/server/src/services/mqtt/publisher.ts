/**
 * Writes the messages of one connection. A group of them is finished before the next one starts, so no message
 * overtakes one that fails and is sent again. The relay merges the groups of all connections into batches.
 *
 * QoS 2 of a persistent session goes through the coordinator's outbox, in one write with its packet id. That write
 * also keeps out a broker that has lost the session without knowing it.
 */
import { ApiError } from '@relevo/base/errors';
import { isMutated } from '@relevo/base/mutations';
import type { TopicImage } from '@relevo/controller/image';
import type { OutboxEntry } from '@relevo/coordination/mqtt/session-calls';
import { partitionForKey } from '@relevo/record/murmur2';
import { utf8Encode } from '@relevo/base/bytes';
import { retrying } from '../../shares/retries.ts';
import type { Caller } from '../caller.ts';
import { jobRecord } from '../relay/plain-jobs.ts';
import { SEND_TIMEOUT_DEFAULT_MS } from '../relay/plain-producer.ts';
import type { Relay } from '../relay/relay.ts';
import type { Message } from './device.ts';
import type { MappedLogs } from './mapped-logs.ts';
import type { Mapping } from './mapping.ts';
import { packRecord, recordOf } from './messages.ts';
import type { MqttRights } from './rights.ts';
import { callCoordinator } from './session-store.ts';
import type { SessionStore, SessionStoreDeps } from './session-store.ts';

export interface PublisherDeps extends SessionStoreDeps {
  readonly relay: Relay;
  readonly logs: MappedLogs;
  readonly mapping: Mapping;
  readonly rights: MqttRights;
}

export interface Publish {
  readonly kind: 'publish';
  readonly message: Message;
  readonly packetId: number;
  readonly done: (refusal?: ApiError) => void;
  refusal?: ApiError | undefined;
}

export interface Release {
  readonly kind: 'release';
  readonly packetId: number;
  readonly done: (wasKnown: boolean) => void;
  wasKnown?: boolean;
}

export class Publisher {
  /** The packet ids of QoS 2 that wait for PUBREL. */
  readonly received: Set<number>;
  readonly #caller: Caller;
  readonly #store: SessionStore | undefined;
  readonly #deps: PublisherDeps;

  /** Without a store, the session ends with the connection. */
  constructor(
    caller: Caller,
    store: SessionStore | undefined,
    received: readonly number[],
    deps: PublisherDeps,
  ) {
    this.#caller = caller;
    this.#store = store;
    this.received = new Set(isMutated('mqtt-packet-ids-forgotten') ? [] : received);
    this.#deps = deps;
  }

  /** A group must not mix both ways. */
  usesOutbox(request: Publish | Release): boolean {
    return this.#store !== undefined && (request.kind === 'release' || request.message.qos === 2);
  }

  /** Answers all of the group, or rejects and answers none. */
  async write(group: readonly (Publish | Release)[]): Promise<void> {
    const { mapping, rights, logs } = this.#deps;
    const direct = new Map<string, Publish[]>();
    for (const request of group) {
      if (request.kind === 'release') {
        request.wasKnown = this.received.delete(request.packetId);
        continue;
      }
      const { message, packetId } = request;
      if (message.qos === 2 && this.received.has(packetId)) continue;
      const name = mapping.topicOf(message.name);
      request.refusal = rights.publishRefusal(this.#caller, message.name, name);
      if (request.refusal !== undefined) continue;
      const topic = logs.opened(name) ?? (await logs.open(name));
      if (message.qos === 2) this.received.add(packetId);
      if (this.usesOutbox(request)) this.#addToOutbox(request, topic);
      else if (direct.get(name)?.push(request) === undefined) direct.set(name, [request]);
    }
    for (const [topic, requests] of direct) await this.#send(topic, requests);
    if (group.some((request) => this.usesOutbox(request))) await this.#flush(group);
    for (const request of group) {
      if (request.kind === 'release') request.done(request.wasKnown === true);
      else request.done(request.refusal);
    }
  }

  #addToOutbox(request: Publish, topic: TopicImage): void {
    try {
      this.#store?.outbox.push(
        outboxEntry(this.#deps, request.message, this.#caller.clientId, topic),
      );
    } catch (error) {
      this.#refuse(request, error);
    }
  }

  async #flush(group: readonly (Publish | Release)[]): Promise<void> {
    const { clientId } = this.#caller;
    await this.#store?.save();
    if (group.some(({ kind }) => kind === 'publish'))
      await callCoordinator(this.#deps, 'flush', { clientId }, clientId);
  }

  async #send(topic: string, requests: readonly Publish[]): Promise<void> {
    const { relay, clock } = this.#deps;
    const records = requests.map(({ message }) => recordOf(message, this.#caller.clientId));
    const endMs = clock.monotonicMs() + SEND_TIMEOUT_DEFAULT_MS;
    const isWaitingForRoom = ({ code }: ApiError): boolean =>
      code === 'THROTTLED' && clock.monotonicMs() < endMs;
    try {
      await retrying(this.#deps, isWaitingForRoom, () => relay.producer.send({ topic, records }));
    } catch (error) {
      const isOneTooLarge = error instanceof ApiError && error.code === 'MESSAGE_TOO_LARGE';
      for (const request of requests) {
        if (isOneTooLarge && requests.length > 1) await this.#send(topic, [request]);
        else this.#refuse(request, error);
      }
    }
  }

  /** Throws the error unless it is the fault of the message: a device does not repeat what was refused. */
  #refuse(request: Publish, error: unknown): void {
    if (
      !(error instanceof ApiError) ||
      !['MESSAGE_TOO_LARGE', 'INVALID_RECORD'].includes(error.code)
    )
      throw error;
    request.refusal = error;
    if (request.message.qos === 2) this.received.delete(request.packetId);
  }
}

/** Throws an ApiError if the topic would refuse the message: from the outbox, there is no way back. */
export function outboxEntry(
  { relay }: PublisherDeps,
  message: Message,
  clientId: string,
  topic: TopicImage,
): OutboxEntry {
  const { wallMs, batchBytes, partitions } = relay.producer.layoutOf(topic);
  const record = recordOf(message, clientId);
  const limit = { topic: topic.name, bytes: batchBytes, advice: 'see its max.message.bytes' };
  return {
    clientId,
    topic: topic.name,
    partition: partitionForKey(utf8Encode(message.name), partitions),
    recordBytes: jobRecord(record, 0, wallMs, limit).bytes,
    bytes: packRecord(message.name, record),
  };
}
