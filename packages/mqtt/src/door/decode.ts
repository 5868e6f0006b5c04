/**
 * Decodes MQTT packets from clients. A packet that by itself violates the standard throws a
 * `MqttRefusalError`, which closes the connection.
 */
import type { Buffer } from 'node:buffer';
import { MQTT_LEVELS_MAX, isMqttName, parseMqttSubscription } from '@relevo/domain/mqtt-names';
import type { MqttMessage, Qos } from '@relevo/node/peers/calls/mqtt';
import type { MqttConnectRequest, MqttSubscribeRequest } from '../services/device.ts';
import { MQTT_SESSION_SUBSCRIPTIONS_MAX } from '../services/subscriptions.ts';
import { MqttFieldReader, malformedPacketError } from './field-reader.ts';
import { MQTT_REASON_CODES, MqttRefusalError } from './reasons.ts';
import {
  DUP_FLAG,
  MQTT_PACKET_FIRST_BYTE,
  MQTT_MESSAGE_PROPERTIES,
  isPublishPacket,
} from './wire.ts';
import type { MqttPacketProperties, MqttPropertyName, MqttVersion } from './wire.ts';

export interface ConnectPacket extends Pick<MqttConnectRequest, 'version' | 'cleanStart' | 'will'> {
  readonly isBridge: boolean;
  readonly keepAliveSeconds: number;
  readonly clientId: string;
  readonly user: string | undefined;
  readonly password: Uint8Array | undefined;
  readonly properties: MqttPacketProperties;
}

export interface PublishPacket {
  readonly kind: 'publish';
  readonly packetId: number;
  /** The published message. Its topic name may be empty if `alias` is set. */
  readonly message: MqttMessage;
  readonly alias: number | undefined;
}

type Acknowledgement = 'puback' | 'pubrec' | 'pubrel' | 'pubcomp';

export type DecodedMqttPacket =
  | PublishPacket
  | { readonly kind: Acknowledgement; readonly packetId: number; readonly isRefusal: boolean }
  | {
      readonly kind: 'subscribe';
      readonly packetId: number;
      readonly requests: readonly MqttSubscribeRequest[];
    }
  | { readonly kind: 'unsubscribe'; readonly packetId: number; readonly filters: readonly string[] }
  | { readonly kind: 'pingreq' }
  | {
      readonly kind: 'disconnect';
      readonly code: number;
      readonly expirySeconds: number | undefined;
    };

const OF_CONNECT: readonly MqttPropertyName[] = [
  'sessionExpirySeconds',
  'receiveMaximum',
  'maximumPacketSize',
  'topicAliasMaximum',
  'wantsResponseInformation',
  'wantsProblems',
  'authenticationMethod',
  'authenticationData',
];
const OF_PUBLISH: readonly MqttPropertyName[] = [...MQTT_MESSAGE_PROPERTIES, 'topicAlias'];
const OF_WILL: readonly MqttPropertyName[] = [...MQTT_MESSAGE_PROPERTIES, 'willDelaySeconds'];
const OF_DISCONNECT: readonly MqttPropertyName[] = [
  'sessionExpirySeconds',
  'reasonString',
  'serverReference',
];
const CONNECT_FLAGS = {
  reserved: 0x01,
  cleanStart: 0x02,
  will: 0x04,
  willQos: 0x18,
  willRetain: 0x20,
  password: 0x40,
  user: 0x80,
};
const QUOTED_MAX = 100;
/** The bit that a Mosquitto bridge sets in the protocol level of CONNECT (`try_private`). */
const BRIDGE_FLAG = 0x80;
/**
 * Limit for the topic filters in one packet. It exceeds a session's subscription limit, so that a
 * client that subscribes to a few too many gets error codes in SUBACK instead of being
 * disconnected.
 */
const FILTERS_MAX = 2 * MQTT_SESSION_SUBSCRIPTIONS_MAX;

/**
 * Decodes a CONNECT packet. `onVersion` is called as soon as the MQTT version is known, because the
 * version decides how errors in the rest of the packet are reported.
 */
export function decodeMqttConnect(
  packet: Buffer,
  onVersion: (version: MqttVersion) => void,
): ConnectPacket {
  const reader = bodyOf(packet);
  const [name, level] = [reader.text(), reader.uint8()];
  const version = versionOf(name, level & ~BRIDGE_FLAG);
  onVersion(version);
  const flags = reader.uint8();
  const has = (flag: keyof typeof CONNECT_FLAGS): boolean => (flags & CONNECT_FLAGS[flag]) !== 0;
  if (has('reserved')) throw malformedPacketError('the reserved flag of CONNECT is set');
  if (!has('will') && (has('willQos') || has('willRetain')))
    throw malformedPacketError('CONNECT has the flags of a will, but no will');
  if (version === '3.1.1' && has('password') && !has('user'))
    throw malformedPacketError('a password needs a user name');
  const keepAliveSeconds = reader.uint16();
  const properties = readProperties(reader, version, OF_CONNECT);
  if (properties.receiveMaximum === 0 || properties.maximumPacketSize === 0)
    throw forbidden('Receive Maximum and Maximum Packet Size must not be 0');
  if (properties.authenticationData !== undefined && properties.authenticationMethod === undefined)
    throw forbidden('Authentication Data needs an Authentication Method');
  // In MQTT 3.1, the packet may end before a user or password that its flags announce.
  const follows = (flag: 'user' | 'password'): boolean =>
    has(flag) && (version !== '3.1' || reader.hasMore);
  return complete(reader, {
    version,
    isBridge: level >= BRIDGE_FLAG && version !== '5',
    cleanStart: has('cleanStart'),
    keepAliveSeconds,
    properties,
    clientId: reader.text(),
    will: has('will')
      ? readWill(reader, version, twoBits(flags >> 3, 'QoS'), has('willRetain'))
      : undefined,
    user: follows('user') ? reader.text() : undefined,
    password: follows('password') ? reader.binary() : undefined,
  });
}

/** Decodes any packet that follows CONNECT. A payload is a view of `packet`, not a copy. */
export function decodeMqttPacket(packet: Buffer, version: MqttVersion): DecodedMqttPacket {
  const reader = bodyOf(packet);
  return complete(reader, readBody(reader, version, packet.readUInt8(0)));
}

function readBody(
  reader: MqttFieldReader,
  version: MqttVersion,
  firstByte: number,
): DecodedMqttPacket {
  if (isPublishPacket(firstByte)) return readPublish(reader, version, firstByte);
  switch (version === '3.1' ? firstByte & ~DUP_FLAG : firstByte) {
    case MQTT_PACKET_FIRST_BYTE.puback:
      return readAcknowledgement(reader, version, 'puback');
    case MQTT_PACKET_FIRST_BYTE.pubrec:
      return readAcknowledgement(reader, version, 'pubrec');
    case MQTT_PACKET_FIRST_BYTE.pubrel:
      return readAcknowledgement(reader, version, 'pubrel');
    case MQTT_PACKET_FIRST_BYTE.pubcomp:
      return readAcknowledgement(reader, version, 'pubcomp');
    case MQTT_PACKET_FIRST_BYTE.subscribe:
      return readSubscribe(reader, version);
    case MQTT_PACKET_FIRST_BYTE.unsubscribe: {
      const packetId = readPacketId(reader);
      readProperties(reader, version, []);
      return { kind: 'unsubscribe', packetId, filters: readFilters(reader, (filter) => filter) };
    }
    case MQTT_PACKET_FIRST_BYTE.pingreq:
      return { kind: 'pingreq' };
    case MQTT_PACKET_FIRST_BYTE.disconnect: {
      const code = readCode(reader, version);
      const properties = reader.hasMore ? readProperties(reader, version, OF_DISCONNECT) : {};
      return { kind: 'disconnect', code, expirySeconds: properties.sessionExpirySeconds };
    }
    case MQTT_PACKET_FIRST_BYTE.connect:
      throw forbidden('a connection may send only one CONNECT');
    default:
      throw malformedPacketError(
        `no packet that a client may send starts with 0x${firstByte.toString(16)}`,
      );
  }
}

function versionOf(name: string, level: number): MqttVersion {
  if (name === 'MQIsdp' && level === 3) return '3.1';
  if (name === 'MQTT' && level === 4) return '3.1.1';
  if (name === 'MQTT' && level === 5) return '5';
  if (name !== 'MQTT' && name !== 'MQIsdp')
    throw malformedPacketError('the protocol name is not MQTT');
  throw new MqttRefusalError(
    'unsupportedVersion',
    `protocol level ${level} of ${name} is not supported: set the client to MQTT 3.1, 3.1.1 or 5`,
  );
}

function readWill(
  reader: MqttFieldReader,
  version: MqttVersion,
  qos: Qos,
  retain: boolean,
): ConnectPacket['will'] {
  const properties = readProperties(reader, version, OF_WILL);
  const name = reader.plainText();
  const message = messageOf({ name, payload: reader.binary(), qos, retain }, properties);
  return { message, delaySeconds: properties.willDelaySeconds ?? 0 };
}

function readPublish(reader: MqttFieldReader, version: MqttVersion, flags: number): PublishPacket {
  const qos = twoBits(flags >> 1, 'QoS');
  if (qos === 0 && (flags & DUP_FLAG) !== 0) throw malformedPacketError('DUP is set with QoS 0');
  const name = reader.plainText();
  const packetId = qos === 0 ? 0 : readPacketId(reader);
  const properties = readProperties(reader, version, OF_PUBLISH);
  const message = messageOf(
    { name, payload: reader.remainingBytes(), qos, retain: (flags & 1) !== 0 },
    properties,
  );
  return { kind: 'publish', packetId, message, alias: properties.topicAlias };
}

function messageOf(plain: MqttMessage, properties: MqttPacketProperties): MqttMessage {
  const { topicAlias, willDelaySeconds: _, ...own } = properties;
  if (plain.name !== '' || topicAlias === undefined) checkName(plain.name);
  if (own.responseTopic !== undefined) checkName(own.responseTopic);
  return Object.assign(plain, own);
}

function checkName(name: string): void {
  if (isMqttName(name)) return;
  throw new MqttRefusalError(
    'nameInvalid',
    `${quoted(name)} is no topic name: it must not be empty, have + or #, or more than ${MQTT_LEVELS_MAX} levels`,
  );
}

function readAcknowledgement(
  reader: MqttFieldReader,
  version: MqttVersion,
  kind: Acknowledgement,
): DecodedMqttPacket {
  const packetId = readPacketId(reader);
  const isRefusal = readCode(reader, version) >= MQTT_REASON_CODES.unspecified;
  if (reader.hasMore) readProperties(reader, version, ['reasonString']);
  return { kind, packetId, isRefusal };
}

function readSubscribe(reader: MqttFieldReader, version: MqttVersion): DecodedMqttPacket {
  const packetId = readPacketId(reader);
  const identifier = readProperties(reader, version, ['subscriptionId']).subscriptionId;
  if (identifier === 0) throw forbidden('a Subscription Identifier must not be 0');
  const requests = readFilters(reader, (filter, isShared): MqttSubscribeRequest => {
    const options = reader.uint8();
    if (options > (version === '5' ? 0x3f : 0x03))
      throw malformedPacketError('a reserved option of SUBSCRIBE is set');
    const noLocal = (options & 0x04) !== 0;
    if (noLocal && isShared) throw forbidden('a shared subscription cannot have No Local');
    return {
      filter,
      qos: twoBits(options, 'QoS'),
      noLocal,
      retainAsPublished: (options & 0x08) !== 0,
      retainHandling: twoBits(options >> 4, 'Retain Handling'),
      identifier,
    };
  });
  return { kind: 'subscribe', packetId, requests };
}

function readFilters<Item>(
  reader: MqttFieldReader,
  itemOf: (filter: string, isShared: boolean) => Item,
): Item[] {
  if (!reader.hasMore) throw forbidden('the packet needs at least one filter');
  const items: Item[] = [];
  while (reader.hasMore) {
    const filter = reader.text();
    const parsed = parseMqttSubscription(filter);
    if (parsed === undefined) {
      throw new MqttRefusalError(
        'filterInvalid',
        `${quoted(filter)} is no filter: + must be a whole level, # the last of at most ${MQTT_LEVELS_MAX}, and a shared one is $share/GROUP/filter`,
      );
    }
    if (items.push(itemOf(filter, parsed.group !== undefined)) > FILTERS_MAX)
      throw new MqttRefusalError('quotaExceeded', `a packet may have ${FILTERS_MAX} filters`);
  }
  return items;
}

function readPacketId(reader: MqttFieldReader): number {
  const packetId = reader.uint16();
  if (packetId === 0) throw forbidden('a packet id must not be 0');
  return packetId;
}

const readCode = (reader: MqttFieldReader, version: MqttVersion): number =>
  version === '5' && reader.hasMore ? reader.uint8() : MQTT_REASON_CODES.success;

const readProperties = (
  reader: MqttFieldReader,
  version: MqttVersion,
  allowed: readonly MqttPropertyName[],
): MqttPacketProperties => (version === '5' ? reader.properties(allowed) : {});

function twoBits(bits: number, field: string): 0 | 1 | 2 {
  const value = bits & 3;
  if (value === 0 || value === 1 || value === 2) return value;
  throw malformedPacketError(`${field} is 3`);
}

function bodyOf(packet: Buffer): MqttFieldReader {
  const reader = new MqttFieldReader(packet);
  reader.uint8();
  reader.varint();
  return reader;
}

function complete<Decoded>(reader: MqttFieldReader, decoded: Decoded): Decoded {
  if (reader.hasMore) throw malformedPacketError('it has bytes after its last field');
  return decoded;
}

const forbidden = (what: string): MqttRefusalError => new MqttRefusalError('protocolError', what);
const quoted = (text: string): string => JSON.stringify(text.slice(0, QUOTED_MAX));
