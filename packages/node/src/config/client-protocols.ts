/** Lists the protocols that brokers serve to clients in addition to gRPC, with their listener settings. */
import type { AdvertisedListener } from '@relevo/controller/parts/brokers';
import {
  kafkaSettingDefinitions,
  kafkaConfigErrors,
  registeredKafkaAddresses,
} from './kafka-config.ts';
import type { KafkaConfig } from './kafka-config.ts';
import type { GrpcListenerSettings } from './listener-addresses.ts';
import { mqttSettingDefinitions, mqttConfigErrors } from './mqtt-config.ts';
import type { MqttConfig } from './mqtt-config.ts';

/** The settings of all client protocols other than gRPC. */
export type ProtocolsConfig = KafkaConfig & MqttConfig;

export const protocolSettingDefinitions = { ...kafkaSettingDefinitions, ...mqttSettingDefinitions };

export const KAFKA_PROTOCOL: ClientProtocolDefinition = {
  name: 'Kafka',
  listenerKey: 'listener.kafka',
  localPortOffset: -1,
  mistakes: kafkaConfigErrors,
  registeredAddresses: registeredKafkaAddresses,
};

export const MQTT_PROTOCOL: ClientProtocolDefinition = {
  name: 'MQTT',
  listenerKey: 'listener.mqtt',
  isOptIn: true,
  mistakes: mqttConfigErrors,
  // MQTT addresses are not advertised, because any broker can serve any MQTT client.
  registeredAddresses: () => [],
};

export const CLIENT_PROTOCOLS: readonly ClientProtocolDefinition[] = [
  KAFKA_PROTOCOL,
  MQTT_PROTOCOL,
];

export interface ClientProtocolDefinition {
  /** The protocol's name, as shown to users. */
  readonly name: string;
  /** The setting with the addresses to listen on. It must accept `none`. */
  readonly listenerKey: Extract<keyof ProtocolsConfig, `listener.${string}`>;
  /**
   * If true, `listener.any` serves the protocol only if the protocol's own listener setting is set.
   */
  readonly isOptIn?: boolean;
  /**
   * The protocol's port in a local cluster (`relevo start`), relative to the gRPC port. It must be
   * at most 8, and not 1, which is the offset of HTTP. If undefined, the protocol is off by
   * default.
   */
  readonly localPortOffset?: number;
  /** Returns the contradictions between the protocol's settings, one message each. */
  readonly mistakes: (config: ProtocolsConfig) => readonly string[];
  /**
   * Returns the addresses that the broker registers for clients of the protocol. Their listener
   * names need a prefix such as `kafka:`, to be unique.
   */
  readonly registeredAddresses: (
    config: ProtocolsConfig & GrpcListenerSettings,
  ) => readonly AdvertisedListener[];
}
