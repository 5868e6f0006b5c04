/**
 * The protocols that brokers can serve to clients in addition to gRPC. The settings of a node,
 * `listener.any`, the addresses that a broker registers, and `relevo start` all use this table.
 */
import type { ListenerAddress } from '@relevo/controller/parts/brokers';
import { kafkaFields, kafkaMistakes, registeredKafkaAddresses } from './kafka-config.ts';
import type { KafkaConfig } from './kafka-config.ts';
import type { GrpcAddresses } from './listener-addresses.ts';
import { mqttFields, mqttMistakes } from './mqtt-config.ts';
import type { MqttConfig } from './mqtt-config.ts';
import type { Fields } from './setting-types.ts';

/** The settings of all protocols; join them with `&`. */
export type ProtocolsConfig = KafkaConfig & MqttConfig;

export const protocolFields: Fields<ProtocolsConfig> = { ...kafkaFields, ...mqttFields };

export const KAFKA: ClientProtocol = {
  name: 'Kafka',
  listenerKey: 'listener.kafka',
  localPortOffset: -1,
  mistakes: kafkaMistakes,
  registeredAddresses: registeredKafkaAddresses,
};

export const MQTT: ClientProtocol = {
  name: 'MQTT',
  listenerKey: 'listener.mqtt',
  isOptIn: true,
  mistakes: mqttMistakes,
  // Any broker serves any client, so none is sent elsewhere.
  registeredAddresses: () => [],
};

export const CLIENT_PROTOCOLS: readonly ClientProtocol[] = [KAFKA, MQTT];

export interface ClientProtocol {
  /** As shown to users. */
  readonly name: string;
  /** The setting with the addresses to listen on. It must accept `none`. */
  readonly listenerKey: Extract<keyof ProtocolsConfig, `listener.${string}`>;
  /** `listener.any` serves it only if its own listener is set. */
  readonly isOptIn?: boolean;
  /** Its port in `relevo start`, relative to the gRPC port: up to 8. HTTP has 1. Missing: it is off by default. */
  readonly localPortOffset?: number;
  /** Contradictions between its settings, one message each. */
  readonly mistakes: (config: ProtocolsConfig) => readonly string[];
  /** The addresses for clients. Their names need a prefix such as `kafka:`, to be unique. */
  readonly registeredAddresses: (
    config: ProtocolsConfig & GrpcAddresses,
  ) => readonly ListenerAddress[];
}
