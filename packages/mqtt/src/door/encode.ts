/** Encodes the MQTT packets that the broker sends to clients. */
import { Buffer } from 'node:buffer';
import { isMqttName } from '@relevo/domain/mqtt-names';
import type { MqttMessage } from '@relevo/node/peers/calls/mqtt';
import type { MqttDelivery } from '../services/device.ts';
import { MQTT_REASON_CODES, CONNACK_RETURN_CODES } from './reasons.ts';
import type { MqttReasonName } from './reasons.ts';
import {
  MQTT_DISALLOWED_CHARACTERS,
  MQTT_PACKET_FIRST_BYTE,
  MQTT_MESSAGE_PROPERTIES,
  MQTT_PROPERTIES,
  MQTT_USER_PROPERTY_ID,
} from './wire.ts';
import type { MqttPacketProperties, MqttPropertyName, MqttVersion } from './wire.ts';

const FIELD_BYTES_MAX = 0xffff;
/** Payloads up to this size are copied for each receiver. Larger ones are shared. */
const COPIED_BYTES_MAX = 2048;
const NOTHING = new Uint8Array(0);
const OF_CONNACK: readonly MqttPropertyName[] = [
  'sessionExpirySeconds',
  'assignedClientId',
  'receiveMaximum',
  'topicAliasMaximum',
  'maximumPacketSize',
];

export const PINGRESP: Uint8Array = Uint8Array.of(MQTT_PACKET_FIRST_BYTE.pingresp, 0);

/** A PUBLISH without its packet id, so that many receivers can share it. */
export interface SharedEncodedPublishPacket {
  readonly head: Uint8Array;
  /** The byte position in the encoded packet (`head`) for each receiver's packet id. */
  readonly idAt: number;
  /** A large payload, sent after the rest of the packet (`head`). A small one is part of `head`. */
  readonly tail: Uint8Array;
}

/** Caches each message's encoded PUBLISH packets, indexed by MQTT version and packet flags. */
const templates = new WeakMap<
  MqttMessage,
  (SharedEncodedPublishPacket & Pick<MqttDelivery, 'expirySeconds'>)[]
>();

/**
 * Encodes packets for one client, within the version and limits of its CONNECT. An empty result
 * means that there is nothing to send.
 */
export class PacketEncoder {
  readonly version: MqttVersion;
  readonly #bytesMax: number;
  readonly #wantsProblems: boolean;

  constructor(
    version: MqttVersion,
    { maximumPacketSize = 2 ** 28, wantsProblems = true }: MqttPacketProperties = {},
  ) {
    this.version = version;
    this.#bytesMax = maximumPacketSize;
    this.#wantsProblems = wantsProblems;
  }

  accept(isResumed: boolean, properties: MqttPacketProperties): Uint8Array {
    const told = this.#block(propertyParts(properties, OF_CONNACK));
    const isPresent = isResumed && this.version !== '3.1';
    return packet(MQTT_PACKET_FIRST_BYTE.connack, [
      [Number(isPresent), MQTT_REASON_CODES.success],
      ...told,
    ]);
  }

  /** Encodes a CONNACK that refuses the client. Empty if its version has no code for `reason`. */
  refuse(reason: MqttReasonName, why: string): Uint8Array {
    const code = (this.version === '5' ? MQTT_REASON_CODES : CONNACK_RETURN_CODES)[reason];
    return code === undefined
      ? NOTHING
      : this.#withReasonString(MQTT_PACKET_FIRST_BYTE.connack, [0, code], why);
  }

  disconnect(reason: MqttReasonName, why: string): Uint8Array {
    const code = MQTT_REASON_CODES[reason === 'unavailable' ? 'busy' : reason];
    return this.version === '5'
      ? this.#withReasonString(MQTT_PACKET_FIRST_BYTE.disconnect, [code], why)
      : NOTHING;
  }

  acknowledge(
    kind: 'puback' | 'pubrec' | 'pubrel' | 'pubcomp',
    packetId: number,
    reason: MqttReasonName = 'success',
    why?: string,
  ): Uint8Array {
    if (reason === 'success' || this.version !== '5')
      return Uint8Array.of(MQTT_PACKET_FIRST_BYTE[kind], 2, packetId >> 8, packetId);
    return this.#withReasonString(
      MQTT_PACKET_FIRST_BYTE[kind],
      [...uint16(packetId), MQTT_REASON_CODES[reason]],
      this.#wantsProblems ? why : undefined,
    );
  }

  /** Encodes a SUBACK or UNSUBACK. `codes` has one MQTT 5 reason code for each topic filter. */
  answerFilters(
    kind: 'suback' | 'unsuback',
    packetId: number,
    codes: readonly number[],
    why?: string,
  ): Uint8Array {
    const old =
      kind === 'suback' ? codes.map((code) => Math.min(code, MQTT_REASON_CODES.unspecified)) : [];
    return this.#withReasonString(
      MQTT_PACKET_FIRST_BYTE[kind],
      uint16(packetId),
      this.#wantsProblems ? why : undefined,
      this.version === '5' ? codes : old,
    );
  }

  /** Encodes a PUBLISH, or returns undefined if it is too large for this client. */
  publish(delivery: MqttDelivery): SharedEncodedPublishPacket | undefined {
    const { message, qos, retain, isDuplicate, expirySeconds, identifiers } = delivery;
    const flags = (isDuplicate ? 8 : 0) | (qos << 1) | (retain ? 1 : 0);
    const variant = 2 * flags + (this.version === '5' ? 1 : 0);
    const isCommon = identifiers.length === 0;
    const known = (isCommon ? templates.get(message) : undefined) ?? [];
    let template = known[variant];
    if (template === undefined || template.expirySeconds !== expirySeconds) {
      const name = sized(message.name);
      if (name === undefined) return undefined;
      const { payload } = message;
      const [copied, tail] =
        payload.length > COPIED_BYTES_MAX ? [NOTHING, payload] : [payload, NOTHING];
      const rest = [qos === 0 ? [] : uint16(0), ...this.#block(deliveryParts(delivery)), copied];
      const head = packet(MQTT_PACKET_FIRST_BYTE.publish | flags, [...name, ...rest], tail.length);
      template = known[variant] = { head, idAt: head.length - lengthOf(rest), tail, expirySeconds };
      if (isCommon) templates.set(message, known);
    }
    return template.head.length + template.tail.length > this.#bytesMax ? undefined : template;
  }

  /** Encodes a packet with a reason string, which is left out if it makes the packet too large. */
  #withReasonString(
    firstByte: number,
    before: Part,
    reasonString: string | undefined,
    after: Part = [],
  ): Uint8Array {
    const bytes = packet(firstByte, [
      before,
      ...this.#block(propertyParts({ reasonString }, ['reasonString'])),
      after,
    ]);
    if (bytes.length <= this.#bytesMax) return bytes;
    return reasonString === undefined
      ? NOTHING
      : this.#withReasonString(firstByte, before, undefined, after);
  }

  #block(properties: readonly Part[]): Part[] {
    return this.version === '5' ? [varint(lengthOf(properties)), ...properties] : [];
  }
}

type Part = ArrayLike<number>;

/**
 * Encodes the properties of a PUBLISH. Records written through other protocols can have any
 * headers; those that MQTT cannot carry are left out.
 */
function deliveryParts({ message, expirySeconds, identifiers }: MqttDelivery): Part[] {
  const { isUtf8, contentType, correlationData, userProperties = [] } = message;
  const responseTopic = isMqttName(message.responseTopic ?? '') ? message.responseTopic : undefined;
  const parts = propertyParts(
    { isUtf8, expirySeconds, contentType, responseTopic, correlationData },
    MQTT_MESSAGE_PROPERTIES,
  );
  for (const subscriptionId of identifiers)
    parts.push(...propertyParts({ subscriptionId }, ['subscriptionId']));
  for (const pair of userProperties) {
    const [name, value] = pair.map(sized);
    if (name !== undefined && value !== undefined)
      parts.push([MQTT_USER_PROPERTY_ID], ...name, ...value);
  }
  return parts;
}

function propertyParts(
  properties: MqttPacketProperties,
  names: readonly MqttPropertyName[],
): Part[] {
  const parts: Part[] = [];
  for (const name of names) {
    const value = properties[name];
    if (value === undefined) continue;
    const [id, type] = MQTT_PROPERTIES[name];
    const isSized = typeof value === 'string' || typeof value === 'object';
    const field = isSized ? sized(value) : [integer(type, Number(value))];
    if (field !== undefined) parts.push([id], ...field);
  }
  return parts;
}

function integer(type: string, value: number): number[] {
  if (type === 'uint32') return [...uint16(value >>> 16), ...uint16(value)];
  return type === 'uint16' ? uint16(value) : varint(value);
}

/** Encodes a string or bytes with a 16-bit length prefix. Undefined if the value is too long. */
function sized(value: string | Uint8Array): Part[] | undefined {
  const bytes =
    typeof value === 'string'
      ? Buffer.from(value.replaceAll(MQTT_DISALLOWED_CHARACTERS, '\ufffd'))
      : value;
  return bytes.length > FIELD_BYTES_MAX ? undefined : [uint16(bytes.length), bytes];
}

function packet(firstByte: number, body: readonly Part[], tailBytes = 0): Uint8Array {
  const parts = [[firstByte], varint(lengthOf(body) + tailBytes), ...body];
  const bytes = Buffer.allocUnsafe(lengthOf(parts));
  let at = 0;
  for (const part of parts) {
    bytes.set(part, at);
    at += part.length;
  }
  return bytes;
}

const lengthOf = (parts: readonly Part[]): number =>
  parts.reduce((sum, { length }) => sum + length, 0);
const uint16 = (value: number): number[] => [(value >> 8) & 0xff, value & 0xff];
const varint = (value: number): number[] =>
  value < 0x80 ? [value] : [(value & 0x7f) | 0x80, ...varint(value >> 7)];
