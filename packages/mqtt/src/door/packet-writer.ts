/**
 * The outgoing side of an MQTT connection. It batches packets into one socket write per event loop
 * turn, and applies back-pressure when the client reads slowly.
 */
import type { PartialRequestHolder } from '@relevo/base/partial-request-budget';
import type { Socket, Timers } from '@relevo/base/ports';
import type { MqttSysTrafficCounters } from '../services/sys-topics.ts';
import type { SharedEncodedPublishPacket } from './encode.ts';
import type { MqttSendBufferAccounting } from './unread-buffers.ts';
import { MqttSocketWriteBatch } from './write-batch.ts';

/**
 * At this size, queued packets are written at once instead of at the end of the event loop turn.
 */
const BATCH_BYTES_MAX = 64 * 1024;
const UNREAD_ANSWERS_MAX = 4096;

export interface PacketWriterDeps {
  readonly timers: Timers;
  readonly unread: MqttSendBufferAccounting;
  readonly traffic: MqttSysTrafficCounters;
}

export interface PacketWriterEvents extends PartialRequestHolder {
  onDelivered(bytes: number): void;
}

export class PacketWriter {
  readonly #socket: Socket;
  readonly #events: PacketWriterEvents;
  readonly #deps: PacketWriterDeps;
  #batch: MqttSocketWriteBatch | undefined;
  #state: 'flowing' | 'blocked' | 'ended' = 'flowing';
  #unreadAnswers = 0;

  constructor(socket: Socket, events: PacketWriterEvents, deps: PacketWriterDeps) {
    this.#socket = socket;
    this.#events = events;
    this.#deps = deps;
  }

  get hasRoom(): boolean {
    return this.#state === 'flowing';
  }

  /**
   * Whether the client keeps sending requests without reading the responses. Unread PUBLISH packets
   * do not count, because a slow subscriber's own packets must still be handled.
   */
  get hasTooManyUnreadResponses(): boolean {
    return this.#state === 'blocked' && this.#unreadAnswers >= UNREAD_ANSWERS_MAX;
  }

  answer(packet: Uint8Array): void {
    if (this.#state === 'blocked') this.#unreadAnswers++;
    const batch = this.#current();
    batch.add(packet);
    if (packet.length > 0) this.#deps.traffic['messages/sent']++;
    if (batch.bytes >= BATCH_BYTES_MAX) this.#flush();
  }

  publish(template: SharedEncodedPublishPacket, packetId: number): void {
    const batch = this.#current();
    batch.addPublish(template, packetId);
    this.#deps.traffic['messages/sent']++;
    if (batch.bytes >= BATCH_BYTES_MAX) this.#flush();
  }

  drained(): void {
    if (this.#state === 'blocked') this.#state = 'flowing';
    this.#unreadAnswers = 0;
    this.#deps.unread.remove(this.#events);
  }

  /** Closes the socket after what is queued. Later packets are dropped. */
  end(): void {
    if (this.#state === 'ended') return;
    this.#flush();
    this.#state = 'ended';
    this.#socket.end();
  }

  socketEnded(): void {
    this.#state = 'ended';
    this.drained();
  }

  #current(): MqttSocketWriteBatch {
    if (this.#batch === undefined) this.#deps.timers.soon(() => this.#flush());
    return (this.#batch ??= new MqttSocketWriteBatch());
  }

  #flush(): void {
    const batch = this.#batch;
    this.#batch = undefined;
    if (batch === undefined || batch.bytes === 0 || this.#state === 'ended') return;
    if (batch.deliveredBytes > 0) this.#events.onDelivered(batch.deliveredBytes);
    this.#deps.traffic['bytes/sent'] += batch.bytes;
    const parts = batch.finish();
    if (this.#socket.send(parts)) return;
    this.#state = 'blocked';
    this.#deps.unread.add(this.#events, parts);
  }
}
