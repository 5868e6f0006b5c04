/** The description of a node for clients. */
import { VERSION } from '@relevo/base/version';
import { resolveConfig } from '@relevo/node/config/node-config';
import { describeNode } from '#compiled/core/node-description';
import { expect, test } from 'vitest';

const config = resolveConfig({
  file: {
    'cluster.id': 'unit',
    'node.id': 2,
    'process.roles': 'broker',
    'log.dir': 'data',
    'cluster.secret.file': 'secret',
    'listener.grpc': 'inside://0.0.0.0:9093, outside://0.0.0.0:19093',
    'advertised.grpc': 'inside://broker-2:9093, outside://localhost:19092',
    'controller.quorum.voters': '1@broker-1:9093, 3@broker-3:9093',
  },
});

test('contains its settings, its clock and its metadata state', () => {
  const state = {
    clockMs: 1234,
    controllerId: 3,
    metadataIndex: 77,
    unready: undefined,
    voters: config['controller.quorum.voters'],
    membership: 'secret' as const,
    offline: [{ partition: 'orders-3', reason: 'the log is damaged' }],
    damaged: [{ partition: 'orders-4', reason: 'it is being repaired' }],
    repairedSegments: 2,
  };
  expect(describeNode(config, 'outside', state)).toEqual({
    nodeId: 2,
    rack: '',
    clusterId: 'unit',
    version: VERSION,
    roles: ['broker'],
    clockMs: 1234,
    listener: 'outside',
    advertised: [
      { listener: 'inside', address: 'broker-2:9093' },
      { listener: 'outside', address: 'localhost:19092' },
    ],
    controllerId: 3,
    metadataIndex: 77,
    voters: ['1@broker-1:9093', '3@broker-3:9093'],
    unready: '',
    interBrokerListener: 'inside',
    clusterListeners: ['inside'],
    securityTransition: 'none',
    insecureListeners: [],
    membership: 'secret',
    offlineReplicas: ['orders-3: the log is damaged'],
    damagedReplicas: ['orders-4: it is being repaired'],
    repairedSegments: 2,
  });
});

test('an unknown controller is -1', () => {
  const state = {
    clockMs: 0,
    controllerId: undefined,
    metadataIndex: 0,
    unready: 'starting',
    voters: [],
    membership: 'none' as const,
    offline: [],
    damaged: [],
    repairedSegments: 0,
  };
  expect(describeNode(config, 'inside', state)).toMatchObject({
    controllerId: -1,
    unready: 'starting',
  });
});
