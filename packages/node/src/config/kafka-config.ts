/** The settings of the Kafka protocol. They have Kafka's names if Kafka has them. */
import type { AdvertisedListener } from '@relevo/controller/parts/brokers';
import { z } from 'zod';
import { isWildcardHost, namedAddressesSchema } from './listener-addresses.ts';
import type { GrpcListenerSettings } from './listener-addresses.ts';
import {
  MIB,
  booleanSettingSchema,
  integerRangeSettingSchema,
  millisecondsSettingSchema,
} from './setting-types.ts';
import type { SettingDefinitions, SettingValues } from './setting-types.ts';

const none = z.literal('none').transform((): AdvertisedListener[] => []);
const ADDRESSES = 'must be host:port, for example 127.0.0.1:9092, a list of name://host:port';

export const kafkaSettingDefinitions = {
  'listener.kafka': {
    schema: z.union([none, namedAddressesSchema], { error: `${ADDRESSES}, or none` }).default([]),
    text:
      'Where clients of the Kafka protocol connect: one address, or a named one for each network ' +
      'that they come from, or `none`.',
  },
  'advertised.kafka': {
    schema: z
      .union([z.literal('auto'), namedAddressesSchema], { error: `${ADDRESSES}, or auto` })
      .default('auto'),
    text:
      'The address that clients of each Kafka listener are told to connect to. `auto`: the address ' +
      'in `listener.kafka`, with the host of `advertised.grpc` if it is a wildcard. If that is not ' +
      'set either, clients are told the host at which they have reached the broker.',
  },
  'kafka.proxy': {
    schema: z.union([none, namedAddressesSchema], { error: `${ADDRESSES}, or none` }).default([]),
    text:
      'For brokers that clients cannot reach one by one, behind NAT or a port-forward: the address ' +
      'at which they reach this one. They see a cluster of one broker, which forwards their ' +
      'requests.',
  },
  'auto.create.topics.enable': {
    schema: booleanSettingSchema.default(true),
    text: 'Whether a topic is created when a client of the Kafka protocol writes to it or asks for it by name.',
    scope: 'cluster',
  },
  'connections.max.idle.ms': {
    schema: millisecondsSettingSchema(1000).default(600_000),
    text: 'Connections of the Kafka protocol without a request for this long are closed.',
    scope: 'broker',
  },
  'socket.request.max.bytes': {
    schema: integerRangeSettingSchema(64 * 1024, 2 ** 31 - 1).default(100 * MIB),
    text: 'The largest request of a producer with the Kafka protocol. Other requests have up to 16 MiB.',
  },
} satisfies SettingDefinitions;

export type KafkaConfig = SettingValues<typeof kafkaSettingDefinitions>;

/** Prefixes a Kafka listener's name for the broker's registration, so it cannot clash with a gRPC listener's. */
export const kafkaListenerName = (listener: string): string => `kafka:${listener}`;

/**
 * Whether a Kafka listener advertises the same host that the client connected to. It does if no
 * advertised address is configured, and it is either bound to a wildcard address or reached through
 * a load balancer.
 */
export const advertisesClientConnectHost =
  (config: KafkaConfig & GrpcListenerSettings) =>
  (registeredName: string, isProxied: boolean): boolean => {
    if (config['advertised.kafka'] !== 'auto') return false;
    if (isProxied) return true;
    const own = config['listener.kafka'].find(
      ({ listener }) => kafkaListenerName(listener) === registeredName,
    );
    if (own === undefined || !isWildcardHost(own.address)) return false;
    const told = sameNetwork(config['advertised.grpc'], own.listener);
    return config['listener.grpc'].some(({ address }) => address === told?.address);
  };

/** Returns the gRPC listener whose name is `listener`, or the first gRPC listener if there is none. */
const sameNetwork = (
  grpc: readonly AdvertisedListener[],
  listener: string,
): AdvertisedListener | undefined => grpc.find((one) => one.listener === listener) ?? grpc[0];

/** Returns the advertised address of each Kafka listener, for the broker's registration. */
export function registeredKafkaAddresses(
  config: KafkaConfig & GrpcListenerSettings,
): readonly AdvertisedListener[] {
  const told = config['advertised.kafka'];
  return config['listener.kafka'].map(({ listener, address }) => {
    const given = told === 'auto' ? undefined : told.find((one) => one.listener === listener);
    return {
      listener: kafkaListenerName(listener),
      address:
        given?.address ?? autoAdvertisedAddress(config['advertised.grpc'], listener, address),
    };
  });
}

/**
 * Returns the address to advertise for a listener that is bound to `address`. A wildcard host such
 * as 0.0.0.0 is replaced by the host that this broker advertises for gRPC.
 */
export function autoAdvertisedAddress(
  grpc: readonly AdvertisedListener[],
  listener: string,
  address: string,
): string {
  if (!isWildcardHost(address)) return address;
  const host = sameNetwork(grpc, listener)?.address.replace(/:\d+$/, '') ?? '127.0.0.1';
  return host + address.slice(address.lastIndexOf(':'));
}

export function kafkaConfigErrors(config: KafkaConfig): string[] {
  const names = config['listener.kafka'].map(({ listener }) => listener);
  const found: string[] = [];
  if (new Set(names).size !== names.length) {
    found.push('listener.kafka: duplicate listener name: write name://host:port for each listener');
  }
  const told = config['advertised.kafka'];
  const proxied = config['kafka.proxy'];
  found.push(
    ...addressMistakes('advertised.kafka', told === 'auto' ? [] : told, names),
    ...addressMistakes('kafka.proxy', proxied, names),
  );
  for (const { listener } of proxied) {
    if (told === 'auto' || !told.some((one) => one.listener === listener)) continue;
    found.push(
      `kafka.proxy and advertised.kafka both have an address for the listener "${listener}": clients are told only ` +
        'one, so remove the other',
    );
  }
  return found;
}

function addressMistakes(
  key: keyof KafkaConfig,
  addresses: readonly AdvertisedListener[],
  names: readonly string[],
): string[] {
  const found: string[] = [];
  for (const { listener, address } of addresses) {
    if (!names.includes(listener)) {
      const known = names.join(', ') || 'no listener';
      found.push(`${key}: listener.kafka has no "${listener}", only ${known}`);
    }
    if (isWildcardHost(address)) {
      found.push(
        `${key} (${address}): clients cannot connect to a wildcard address; use a name or address at which they ` +
          'can reach this node',
      );
    }
  }
  return found;
}
