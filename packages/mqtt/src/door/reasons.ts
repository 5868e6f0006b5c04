/** The reason codes of MQTT 5 (section 2.4), and the mapping from the broker's errors to them. */
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import type { ApiError } from '@relevo/base/errors';

export const MQTT_REASON_CODES = {
  success: 0x00,
  noSubscriptionExisted: 0x11,
  unspecified: 0x80,
  malformedPacket: 0x81,
  protocolError: 0x82,
  implementationSpecific: 0x83,
  unsupportedVersion: 0x84,
  clientIdInvalid: 0x85,
  badUserOrPassword: 0x86,
  notAuthorized: 0x87,
  unavailable: 0x88,
  busy: 0x89,
  shuttingDown: 0x8b,
  badAuthenticationMethod: 0x8c,
  keepAliveTimeout: 0x8d,
  takenOver: 0x8e,
  filterInvalid: 0x8f,
  nameInvalid: 0x90,
  aliasInvalid: 0x94,
  packetTooLarge: 0x95,
  quotaExceeded: 0x97,
  payloadInvalid: 0x99,
} as const;

export type MqttReasonName = keyof typeof MQTT_REASON_CODES;

/**
 * Temporary reasons, for which a CONNECT is refused by closing without a CONNACK. MQTT.js and
 * Mosquitto's clients would take a CONNACK as final, and never connect again.
 */
export const TRANSIENT_MQTT_REASONS: readonly MqttReasonName[] = [
  'unavailable',
  'busy',
  'shuttingDown',
];

/** An error that ends an MQTT connection. An MQTT 5 client is told the reason and the message. */
export class MqttRefusalError extends Error {
  override readonly name = 'Refusal';
  readonly reason: MqttReasonName;

  constructor(reason: MqttReasonName, message: string) {
    super(message);
    this.reason = reason;
  }
}

/** Maps a service's error to the MQTT 5 reason code that reports it, in any kind of response. */
export function mqttReasonForError({ code }: ApiError): MqttReasonName {
  if (
    ERROR_CODE_TABLE[code].status === 'PERMISSION_DENIED' ||
    code === 'SASL_AUTHENTICATION_FAILED'
  )
    return 'notAuthorized';
  if (code === 'INVALID_RECORD') return 'payloadInvalid';
  return code === 'POLICY_VIOLATION' ? 'quotaExceeded' : 'implementationSpecific';
}

/** The return codes of CONNACK in MQTT 3.1.1. For other reasons, the connection is closed without one. */
export const CONNACK_RETURN_CODES: Readonly<Partial<Record<MqttReasonName, number>>> = {
  success: 0,
  unsupportedVersion: 1,
  clientIdInvalid: 2,
  quotaExceeded: 3,
  implementationSpecific: 3,
  payloadInvalid: 3,
  badUserOrPassword: 4,
  notAuthorized: 5,
};
