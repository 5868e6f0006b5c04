/**
 * Serves an established MQTT connection. It turns incoming packets into calls on the client's
 * session, sends the session's messages as packets, and enforces the byte quotas.
 */
import type { Buffer } from 'node:buffer';
import type { ApiError } from '@relevo/base/errors';
import type { TimerHandle, Timers } from '@relevo/base/ports';
import type { MqttConfig } from '@relevo/node/config/mqtt-config';
import type { Qos } from '@relevo/node/peers/calls/mqtt';
import type { Caller } from '@relevo/services/core/caller';
import type { ClientQuotas } from '@relevo/services/security/quotas';
import type {
  MqttDelivery,
  MqttClientConnectionHandle,
  MqttClientSessionHandle,
  DisconnectOptions,
  MqttSubscribeRequest,
} from '../services/device.ts';
import type { MqttSysTrafficCounters } from '../services/sys-topics.ts';
import { cappedSessionExpiry } from './admission.ts';
import { decodeMqttPacket } from './decode.ts';
import type { PublishPacket } from './decode.ts';
import type { MqttMetrics } from './door-metrics.ts';
import { PINGRESP } from './encode.ts';
import type { PacketEncoder } from './encode.ts';
import type { PacketWriter } from './packet-writer.ts';
import { MQTT_REASON_CODES, MqttRefusalError, mqttReasonForError } from './reasons.ts';
import type { MqttReasonName } from './reasons.ts';
import type { MqttRequestBudget, RequestLimitedConnection } from './request-budget.ts';
import { TopicAliases } from './topic-aliases.ts';
import { DUP_FLAG, MQTT_PACKET_FIRST_BYTE, isPublishPacket } from './wire.ts';

const OTHER_REQUESTS: readonly number[] = [
  MQTT_PACKET_FIRST_BYTE.pubrel,
  MQTT_PACKET_FIRST_BYTE.subscribe,
  MQTT_PACKET_FIRST_BYTE.unsubscribe,
];

type ByteQuota = 'producer_byte_rate' | 'consumer_byte_rate';

export interface MqttPacketHandlerDeps {
  readonly config: MqttConfig;
  readonly timers: Timers;
  readonly quotas: ClientQuotas;
  readonly budget: MqttRequestBudget;
  readonly counters: MqttMetrics;
  readonly traffic: MqttSysTrafficCounters;
}

export interface MqttPacketHandlerOptions {
  readonly connection: RequestLimitedConnection & {
    refuse(reason: MqttReasonName, why: string): void;
    leave(farewell: DisconnectOptions): void;
    catchUp(): void;
  };
  readonly caller: Caller;
  readonly session: MqttClientSessionHandle;
  readonly isPersistent: boolean;
  readonly isBridge: boolean;
  readonly encoder: PacketEncoder;
  readonly outbound: PacketWriter;
}

export class MqttPacketHandler implements MqttClientConnectionHandle {
  readonly #options: MqttPacketHandlerOptions;
  readonly #deps: MqttPacketHandlerDeps;
  readonly #throttles: Partial<Record<ByteQuota, TimerHandle | undefined>> = {};
  #aliases: TopicAliases | undefined;

  constructor(options: MqttPacketHandlerOptions, deps: MqttPacketHandlerDeps) {
    this.#options = options;
    this.#deps = deps;
    // Charging 0 bytes throttles this connection at once if its client has already exceeded a
    // quota.
    this.charge('producer_byte_rate', 0);
    this.charge('consumer_byte_rate', 0);
  }

  /** Whether quotas and request limits allow handling this packet now. If not, the connection is resumed later. */
  admits(firstByte: number): boolean {
    const isMessage = isPublishPacket(firstByte);
    if (isMessage && this.#throttles.producer_byte_rate !== undefined) return false;
    const isRequest = isMessage || OTHER_REQUESTS.includes(firstByte & ~DUP_FLAG);
    return !isRequest || this.#deps.budget.admits(this.#options.connection);
  }

  /** Decodes and handles one packet. Throws a Refusal if the connection must be closed. */
  handle(bytes: Buffer): void {
    const { session, encoder, outbound } = this.#options;
    const packet = decodeMqttPacket(bytes, encoder.version);
    switch (packet.kind) {
      case 'publish':
        return this.#publish(packet, bytes.length);
      case 'puback':
      case 'pubrec':
      case 'pubcomp':
        return session.acknowledge(packet.kind, packet.packetId, packet.isRefusal);
      case 'pubrel':
        // PUBCOMP reports success even for an unknown packet id, which only means that an earlier
        // PUBCOMP was lost. MQTT.js would treat a reason code as a failure.
        return session.release(
          packet.packetId,
          this.#trackRequest<void>(bytes.length, () =>
            encoder.acknowledge('pubcomp', packet.packetId),
          ),
        );
      case 'subscribe':
        return session.subscribe(
          this.#options.isBridge ? packet.requests.map(ofBridge) : packet.requests,
          this.#trackRequest(bytes.length, (granted) => this.#suback(packet.packetId, granted)),
        );
      case 'unsubscribe':
        return session.unsubscribe(
          packet.filters,
          this.#trackRequest(bytes.length, (existed) => {
            const codes = existed.map(
              (did) => MQTT_REASON_CODES[did ? 'success' : 'noSubscriptionExisted'],
            );
            return encoder.answerFilters('unsuback', packet.packetId, codes);
          }),
        );
      case 'pingreq':
        return outbound.answer(PINGRESP);
      case 'disconnect':
        return this.#disconnect(packet.code, packet.expirySeconds);
    }
  }

  get hasRoom(): boolean {
    return this.#options.outbound.hasRoom && this.#throttles.consumer_byte_rate === undefined;
  }

  deliver(delivery: MqttDelivery): boolean {
    const template = this.#options.encoder.publish(delivery);
    if (template === undefined) {
      this.#deps.counters.oversized.add(1);
      return false;
    }
    this.#deps.counters.sent.add(1);
    this.#deps.traffic['publish/messages/sent']++;
    this.#options.outbound.publish(template, delivery.packetId);
    return true;
  }

  release(packetId: number): void {
    this.#options.outbound.answer(this.#options.encoder.acknowledge('pubrel', packetId));
  }

  catchUp(): void {
    this.#options.connection.catchUp();
  }

  end(cause: 'takenOver' | 'unavailable', reason: string): void {
    this.#options.connection.refuse(cause, reason);
    this.#deps.budget.forget(this.#options.connection);
  }

  charge(quota: ByteQuota, bytes: number): void {
    const delayMs = this.#deps.quotas.charge(this.#options.caller, quota, bytes);
    if (delayMs === 0) return;
    this.#throttles[quota]?.cancel();
    this.#throttles[quota] = this.#deps.timers.after(delayMs, () => {
      this.#throttles[quota] = undefined;
      this.resume();
    });
  }

  /** Resumes deliveries and incoming packets, after the socket drains or a quota delay ends. */
  resume(): void {
    if (this.hasRoom) this.#options.session.drained();
    this.#options.connection.wake();
  }

  close(farewell: DisconnectOptions): void {
    for (const timer of Object.values(this.#throttles)) timer?.cancel();
    this.#options.session.close(farewell);
  }

  #publish({ packetId, message: sent, alias }: PublishPacket, packetBytes: number): void {
    const { session, encoder, connection } = this.#options;
    const message =
      alias === undefined ? sent : (this.#aliases ??= new TopicAliases()).resolve(alias, sent);
    const bytes = packetBytes + message.name.length - sent.name.length;
    const { qos } = message;
    this.#deps.counters.received.add(1);
    this.#deps.traffic['publish/messages/received']++;
    this.charge('producer_byte_rate', bytes);
    const answer = (refusal?: ApiError): Uint8Array | undefined => {
      const kind = qos === 1 ? 'puback' : 'pubrec';
      if (refusal === undefined) return qos === 0 ? undefined : encoder.acknowledge(kind, packetId);
      if (qos > 0 && encoder.version === '5')
        return encoder.acknowledge(kind, packetId, this.#countRefusal(refusal), refusal.message);
      // Close the connection: with QoS 0 or before MQTT 5, no packet can report a refused PUBLISH,
      // and silence would look like success.
      connection.refuse(mqttReasonForError(refusal), `a message was refused: ${refusal.message}`);
      return undefined;
    };
    session.publish(message, packetId, this.#trackRequest(bytes, answer));
  }

  #suback(packetId: number, granted: readonly (Qos | ApiError)[]): Uint8Array {
    const codes = granted.map((one) =>
      typeof one === 'number' ? one : MQTT_REASON_CODES[this.#countRefusal(one)],
    );
    const why = granted.find((one) => typeof one !== 'number')?.message;
    return this.#options.encoder.answerFilters('suback', packetId, codes, why);
  }

  #disconnect(code: number, asked: number | undefined): void {
    if ((asked ?? 0) > 0 && !this.#options.isPersistent)
      throw new MqttRefusalError(
        'protocolError',
        'DISCONNECT cannot set a session expiry if that of CONNECT was 0',
      );
    const sendsWill = code !== MQTT_REASON_CODES.success;
    this.#options.connection.leave({
      reason: sendsWill ? `disconnected with reason code 0x${code.toString(16)}` : 'disconnected',
      sendsWill,
      expirySeconds:
        asked === undefined ? undefined : cappedSessionExpiry(asked, this.#deps.config),
    });
  }

  /**
   * Counts a request towards the limits on unanswered requests (`MqttRequestBudget`). The returned
   * function sends the response, and stops counting the request.
   */
  #trackRequest<Result>(
    bytes: number,
    answerOf: (result: Result) => Uint8Array | undefined,
  ): (result: Result) => void {
    const { connection, outbound } = this.#options;
    this.#deps.budget.take(connection, bytes);
    return (result) => {
      const answer = answerOf(result);
      if (answer !== undefined) outbound.answer(answer);
      this.#deps.budget.give(connection, bytes);
    };
  }

  #countRefusal(refusal: ApiError): MqttReasonName {
    const reason = mqttReasonForError(refusal);
    this.#deps.counters.errors(reason).add(1);
    return reason;
  }
}

/**
 * Sets the subscription options for a client that is another MQTT broker (a bridge). A bridge must
 * not get its own messages back, and needs each message's original retain flag.
 */
const ofBridge = (request: MqttSubscribeRequest): MqttSubscribeRequest => ({
  ...request,
  noLocal: true,
  retainAsPublished: true,
});
