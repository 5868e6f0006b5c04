import { join } from 'node:path';
import { localZoneSettings } from '@relevo/node/config/local-zones';
import { resolveConfig } from '@relevo/node/config/node-config';
import type { NodeConfig } from '@relevo/node/config/node-config';
import { resolveObjectStoreLocation } from '@relevo/node/config/paths';
import { testClusterSecuritySettings } from './cluster-security.ts';
import type { TestClusterDataDirectory } from './data-directory.ts';
import type { BrokerSettings, ValidatedTestClusterOptions } from './options.ts';

const VOTERS_MAX = 3;

/** Settings that the cluster chooses itself, and what to use instead. */
const FIXED: Readonly<Record<string, string>> = {
  'cluster.id': 'each cluster has its own',
  'node.id': 'the brokers are numbered from 1',
  'process.roles': 'the first three brokers are also controllers',
  'log.dir': 'use the option directory',
  'listener.grpc': 'the brokers listen on free ports of 127.0.0.1, see cluster.bootstrap',
  'listener.http': 'the brokers listen on free ports of 127.0.0.1, see cluster.httpUrls',
  'advertised.http': 'the brokers listen on free ports of 127.0.0.1, see cluster.httpUrls',
  'listener.any': 'each protocol has its own port',
  'listener.kafka': 'the brokers listen on free ports of 127.0.0.1, see cluster.kafkaBootstrap',
  'listener.mqtt': 'use the option mqtt, and see cluster.mqttUrls',
  'advertised.kafka': 'the brokers listen on free ports of 127.0.0.1, see cluster.kafkaBootstrap',
  'advertised.grpc': 'the brokers listen on free ports of 127.0.0.1, see cluster.bootstrap',
  'inter.broker.listener.name': 'these brokers have one listener',
  'cluster.listener.names': 'these brokers have one listener',
  'controller.quorum.voters': 'the first three brokers are also controllers',
  'controller.quorum.bootstrap.servers': 'added brokers find the others by themselves',
  'cluster.secret.file': 'these brokers have no secret, except with the option secure',
  'cluster.auth.required': 'these brokers have no secret, except with the option secure',
  'log.level': 'use the option logLevel',
  'log.pretty': 'use the option logger',
};

/**
 * Test code shares the event loop with the brokers and may block it for seconds, as a breakpoint
 * does. Nobody must lose a leadership because of that. A killed broker is noticed without these
 * timeouts, because its connections break.
 */
const LONG_TIMEOUTS: BrokerSettings = {
  'broker.session.timeout.ms': 10_000,
  'controller.quorum.election.timeout.ms': 5000,
  'controlled.shutdown.timeout.ms': 2000,
};

/** Where the broker with this port listens. */
export const testBrokerAddress = (port: number): string => `127.0.0.1:${port}`;

/** Builds each broker's configuration. Throws a TypeError or ConfigError that lists the mistakes in `settings`. */
export function buildTestBrokerConfigs(
  {
    clusterId,
    path,
    ports,
    kafkaPorts,
    httpPorts,
    mqttPorts,
    founders: count,
  }: Omit<TestClusterDataDirectory, 'release' | 'with' | 'removed'>,
  { settings, secure, mqtt, zones }: ValidatedTestClusterOptions,
): readonly NodeConfig[] {
  const addresses = ports.map(testBrokerAddress);
  const kafkaAddresses = kafkaPorts.map(testBrokerAddress);
  const httpAddresses = httpPorts.map(testBrokerAddress);
  for (const [name, instead] of Object.entries(FIXED)) {
    if (Object.hasOwn(settings, name)) {
      throw new TypeError(`settings: ${name} cannot be set for startCluster: ${instead}`);
    }
  }
  const security = secure ? testClusterSecuritySettings(path) : {};
  const taken = Object.keys(security).find((name) => Object.hasOwn(settings, name));
  if (taken !== undefined) {
    throw new TypeError(
      `settings: ${taken} cannot be set with secure: the cluster sets it itself, see cluster.credentials`,
    );
  }
  if (zones !== undefined && Object.hasOwn(settings, 'broker.rack')) {
    throw new TypeError('settings: broker.rack cannot be set with zones: see cluster.zones');
  }
  const voters = addresses.slice(0, count < VOTERS_MAX ? 1 : VOTERS_MAX);
  const configs = addresses.map((address, index) =>
    resolveConfig({
      fileName: 'the option settings of startCluster',
      file: {
        'default.replication.factor': Math.min(count, 3),
        'min.insync.replicas': count >= 3 ? 2 : 1,
        'log.disk.reserve.bytes': 0,
        // Deleted topics are not kept, because test suites create and delete many.
        'deleted.topic.retention.ms': 0,
        'group.initial.rebalance.delay.ms': 0,
        'http.api': true,
        ...LONG_TIMEOUTS,
        ...(zones !== undefined && localZoneSettings(index + 1, zones)),
        ...settings,
        ...security,
        'cluster.id': clusterId,
        'node.id': index + 1,
        'process.roles': 'broker,controller',
        'log.dir': join(path, `broker-${index + 1}`),
        'listener.grpc': address,
        'listener.http': httpAddresses[index],
        'listener.kafka': kafkaAddresses[index],
        'listener.mqtt': mqtt ? mqttPorts.map(testBrokerAddress)[index] : 'none',
        // An added broker bootstraps from all earlier ones, as the first voters may be
        // decommissioned.
        ...(index < count
          ? {
              'controller.quorum.voters': voters.map((voter, at) => `${at + 1}@${voter}`).join(','),
            }
          : { 'controller.quorum.bootstrap.servers': addresses.slice(0, index).join(',') }),
      },
    }),
  );
  const context = { environment: process.env, warn: () => undefined };
  return configs.map((config) => ({
    ...config,
    'archive.store': resolveObjectStoreLocation(config['archive.store'], context),
  }));
}
