/**
 * The numbers of MQTT's wire format.
 *
 *     packet     = type:4 flags:4 length:varint body
 *     properties = length:varint (id:8 value)*        only in MQTT 5
 *     text       = length:16 UTF-8
 *     varint     = up to four groups of seven bits, the lowest first
 */
import type { MqttConnectRequest } from '../services/device.ts';

export type MqttVersion = MqttConnectRequest['version'];

/** The first byte of each packet type: its type and flags. Only the flags of PUBLISH vary. */
export const MQTT_PACKET_FIRST_BYTE = {
  connect: 0x10,
  connack: 0x20,
  publish: 0x30,
  puback: 0x40,
  pubrec: 0x50,
  pubrel: 0x62,
  pubcomp: 0x70,
  subscribe: 0x82,
  suback: 0x90,
  unsubscribe: 0xa2,
  unsuback: 0xb0,
  pingreq: 0xc0,
  pingresp: 0xd0,
  disconnect: 0xe0,
} as const;

/** The flag of a repeated PUBLISH. MQTT 3.1 also sets it in PUBREL, SUBSCRIBE and UNSUBSCRIBE. */
export const DUP_FLAG = 0x08;

export const isPublishPacket = (firstByte: number): boolean =>
  (firstByte & 0xf0) === MQTT_PACKET_FIRST_BYTE.publish;

const REQUEST_NAMES = new Map(
  Object.entries(MQTT_PACKET_FIRST_BYTE).map(([name, byte]) => [
    byte >> 4,
    `MQTT ${name.toUpperCase()}`,
  ]),
);

/** Returns the name of a packet's type, for reports on which requests use the event loop's time. */
export const packetTypeName = (firstByte: number): string =>
  REQUEST_NAMES.get(firstByte >> 4) ?? 'MQTT';

export const MQTT_PROPERTIES = {
  isUtf8: [0x01, 'flag'],
  expirySeconds: [0x02, 'uint32'],
  contentType: [0x03, 'plainText'],
  responseTopic: [0x08, 'plainText'],
  correlationData: [0x09, 'binary'],
  subscriptionId: [0x0b, 'varint'],
  sessionExpirySeconds: [0x11, 'uint32'],
  assignedClientId: [0x12, 'text'],
  authenticationMethod: [0x15, 'text'],
  authenticationData: [0x16, 'binary'],
  wantsProblems: [0x17, 'flag'],
  willDelaySeconds: [0x18, 'uint32'],
  wantsResponseInformation: [0x19, 'flag'],
  serverReference: [0x1c, 'text'],
  reasonString: [0x1f, 'text'],
  receiveMaximum: [0x21, 'uint16'],
  topicAliasMaximum: [0x22, 'uint16'],
  topicAlias: [0x23, 'uint16'],
  maximumPacketSize: [0x27, 'uint32'],
} as const;
export const MQTT_USER_PROPERTY_ID = 0x26;

export type MqttPropertyName = keyof typeof MQTT_PROPERTIES;

interface Values {
  flag: boolean;
  uint16: number;
  uint32: number;
  varint: number;
  text: string;
  plainText: string;
  binary: Uint8Array;
}

export type MqttPacketProperties = {
  readonly [Name in MqttPropertyName]?: Values[(typeof MQTT_PROPERTIES)[Name][1]] | undefined;
} & { readonly userProperties?: readonly (readonly [string, string])[] | undefined };

/** The MQTT 5 properties that are passed on with a message from publisher to subscriber. */
export const MQTT_MESSAGE_PROPERTIES: readonly MqttPropertyName[] = [
  'isUtf8',
  'expirySeconds',
  'contentType',
  'responseTopic',
  'correlationData',
];

/**
 * Matches control characters and non-characters. A client may disconnect when it receives one, so a
 * single message could lock a subscriber out (MQTT 5, section 5.4.9).
 */
export const MQTT_DISALLOWED_CHARACTERS: RegExp = /[\p{Cc}\p{Noncharacter_Code_Point}]/gu;
