/** The messages that MQTT devices sent and received. Times are simulated milliseconds; Infinity means "not yet". */
import type { QoS } from 'mqtt-packet';
import type { WorkloadContext } from '../workload-context.ts';

export interface SimulatedMqttMessage {
  readonly name: string;
  /** Unique, or empty to delete a retained message. */
  readonly payload: string;
  readonly qos: QoS;
  readonly retain: boolean;
}

export interface SentMqttMessage extends SimulatedMqttMessage {
  readonly sentMs: number;
  /** When the PUBACK or PUBREC for this message arrived. */
  acknowledgedMs: number;
}

export interface SimulatedMqttSubscription {
  readonly filter: string;
  readonly qos: QoS;
  readonly askedMs: number;
  grantedMs: number;
  /** When the UNSUBACK for this subscription arrived. */
  endedMs: number;
}

export interface SimulatedMqttSession {
  readonly device: string;
  /** The session's subscriptions. Their topic filters do not overlap. */
  readonly subscriptions: SimulatedMqttSubscription[];
  /** The messages that the device received, without the QoS 2 retransmissions that it discards. */
  readonly received: SimulatedMqttMessage[];
  isOver: boolean;
}

export interface MqttPayloadOrigin {
  readonly device: string;
  /** The serial number of the connection among those of this device that a broker has accepted. */
  readonly connection: number;
}

/** Appends the sender's device and connection number to a payload, to tell a resent copy from the original. */
export const withMqttPayloadOrigin = (
  payload: string,
  { device, connection }: MqttPayloadOrigin,
): string => (payload === '' ? '' : `${payload}@${device}@${connection}`);

export function splitMqttPayloadOrigin(text: string): {
  payload: string;
  origin: MqttPayloadOrigin | undefined;
} {
  const [payload = '', device, connection] = text.split('@');
  return {
    payload,
    origin: device === undefined ? undefined : { device, connection: Number(connection) },
  };
}

export interface SimulatedMqttWill {
  readonly payload: string;
  /** Whether the broker may, must or must not publish this will message. */
  outcome: 'possible' | 'due' | 'forbidden';
  /** The connection whose CONNECT set this will. Undefined if the device never got a CONNACK for it. */
  origin?: MqttPayloadOrigin;
}

export interface MqttHistory {
  readonly sent: SentMqttMessage[];
  readonly sessions: SimulatedMqttSession[];
  readonly wills: SimulatedMqttWill[];
  /** The payloads that are stored in the log, in order, by MQTT topic. */
  readonly log: Map<string, string[]>;
}

export interface MqttWorkloadContext extends WorkloadContext {
  readonly history: MqttHistory;
}
