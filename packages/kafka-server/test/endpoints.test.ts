/** Which addresses of brokers a client is told, with `advertised.kafka: auto`. */
import type { BrokerId } from '@relevo/base/ids';
import { EMPTY_IMAGE } from '@relevo/controller/image';
import type { BrokerImage, ClusterImage } from '@relevo/controller/image';
import {
  advertisesClientConnectHost,
  registeredKafkaAddresses,
} from '@relevo/node/config/kafka-config';
import { resolveConfig } from '@relevo/node/config/node-config';
import type { NodeConfig } from '@relevo/node/config/node-config';
import type { KafkaClientState } from '#compiled/api';
import { KafkaBrokerAddressResolver } from '#compiled/endpoints';
import { expect, test } from 'vitest';
import { knownTopics } from '../../services/test/known-topics.ts';

type Settings = Readonly<Record<string, string>>;

const configOf = (id: number, settings: Settings): NodeConfig =>
  resolveConfig({
    file: {
      'cluster.id': 'test',
      'node.id': id,
      'process.roles': 'broker',
      'log.dir': 'data',
      'cluster.secret.file': 'secret',
      'controller.quorum.voters': '9@10.0.0.9:9093',
      ...settings,
    },
  });

/** What broker 1 tells a client that has reached it at `local`. */
function told(
  brokers: readonly Settings[],
  local: string,
  { listener = 'default', isProxied = false } = {},
): readonly string[] {
  const configs = brokers.map((settings, index) => configOf(index + 1, settings));
  const images = configs.map((config): [BrokerId, BrokerImage] => {
    const id = config['node.id'] as BrokerId;
    const listeners = registeredKafkaAddresses(config);
    // The endpoints use only these fields.
    return [id, { id, rack: '', fenced: false, listeners } as unknown as BrokerImage];
  });
  const image: ClusterImage = { ...EMPTY_IMAGE, brokers: new Map(images) };
  const [first = configOf(1, {})] = configs;
  const endpoints = new KafkaBrokerAddressResolver({
    topics: knownTopics(() => image),
    brokerId: 1 as BrokerId,
    usesDialedHost: advertisesClientConnectHost(first),
  });
  const client: KafkaClientState = {
    listener: `kafka:${listener}`,
    peer: '10.0.0.7:1',
    local,
    isProxied,
    onlyBroker: undefined,
    close: () => undefined,
  };
  return endpoints.all(client).map(({ host, port }) => `${host} ${port}`);
}

test('a broker that listens at one address tells it', () => {
  const brokers = [9092, 9102].map((port) => ({ 'listener.kafka': `127.0.0.1:${port}` }));
  expect(told(brokers, '127.0.0.1:9092')).toEqual(['127.0.0.1 9092', '127.0.0.1 9102']);
});

test('brokers of one host that listen everywhere are where the client has reached one of them', () => {
  const brokers = [9092, 9102].map((port) => ({ 'listener.kafka': `0.0.0.0:${port}` }));
  expect(told(brokers, '192.0.2.1:9092')).toEqual(['192.0.2.1 9092', '192.0.2.1 9102']);
  const both = [9092, 9102].map((port) => ({ 'listener.kafka': `[::]:${port}` }));
  expect(told(both, '[2001:db8::1]:9092')).toEqual(['2001:db8::1 9092', '2001:db8::1 9102']);
  // A link-local address is no use to others.
  expect(told(both, '[fe80::1%eth0]:9092')).toEqual(['127.0.0.1 9092', '127.0.0.1 9102']);
});

test('in containers, the names for gRPC clients are also those for Kafka clients, in each network', () => {
  const brokers = [1, 2].map((id) => ({
    'listener.grpc': 'inside://0.0.0.0:9093,outside://0.0.0.0:19093',
    'advertised.grpc': `inside://broker-${id}:9093,outside://host-${id}:19093`,
    'listener.kafka': 'inside://0.0.0.0:9092,outside://0.0.0.0:29092',
  }));
  const at = (listener: string): readonly string[] =>
    told(brokers, '172.18.0.2:9092', { listener });
  expect(at('inside')).toEqual(['broker-1 9092', 'broker-2 9092']);
  expect(at('outside')).toEqual(['host-1 29092', 'host-2 29092']);
  const published = brokers.map((settings, index) => ({
    ...settings,
    'advertised.kafka': `outside://localhost:2909${index + 1}`,
  }));
  const outside = told(published, '172.18.0.2:9092', { listener: 'outside' });
  expect(outside).toEqual(['localhost 29091', 'localhost 29092']);
});

test('behind a load balancer, a client is told the address that it has reached', () => {
  const brokers = [{ 'listener.kafka': '10.0.0.1:9092' }, { 'listener.kafka': '10.0.0.2:9092' }];
  const at = told(brokers, '203.0.113.5:443', { isProxied: true });
  expect(at).toEqual(['203.0.113.5 443', '10.0.0.2 9092']);
});

test.each([
  [{ 'kafka.proxy': 'localhost:9092' }, 'kafka.proxy: listener.kafka has no "default"'],
  [
    { 'listener.kafka': '0.0.0.0:9092', 'kafka.proxy': '0.0.0.0:9092' },
    'kafka.proxy (0.0.0.0:9092): clients cannot connect to a wildcard address',
  ],
  [
    { 'listener.kafka': 'h:1', 'kafka.proxy': 'x:1', 'advertised.kafka': 'y:1' },
    'kafka.proxy and advertised.kafka both have an address for the listener "default"',
  ],
])('%j is refused', (settings, message) => {
  expect(() => configOf(1, settings)).toThrow(message);
});

test('listener.any is the address of all protocols', () => {
  const config = configOf(1, { 'listener.any': '10.0.0.1:443', 'listener.http': '10.0.0.1:80' });
  const address = [{ listener: 'default', address: '10.0.0.1:443' }];
  expect(config).toMatchObject({
    'listener.grpc': address,
    'advertised.grpc': address,
    'listener.kafka': address,
    'listener.http': '10.0.0.1:443',
  });
  expect(() => configOf(1, { 'listener.any': 'x' })).toThrow(
    /listener.any \("x"\): must be host:port/,
  );
});
