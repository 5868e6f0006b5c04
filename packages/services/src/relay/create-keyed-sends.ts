/** Builds the service for sends with an idempotency key, and the coordinators that store the keys. */
import { brokerId } from '@relevo/base/ids';
import { HTTP_LEVEL } from '@relevo/controller/features';
import { KeyShard } from '@relevo/coordination/idempotency/key-shard';
import type { KeyCalls } from '@relevo/coordination/idempotency/key-shard';
import type { Component } from '@relevo/node/component';
import type { NodeConfig } from '@relevo/node/config/node-config';
import { Coordinators } from '@relevo/node/coordinators/coordinators';
import type { CoordinatorsDeps } from '@relevo/node/coordinators/coordinators';
import { KEY_SHARDS } from '@relevo/node/peers/calls/stateless';
import { KeyedSends } from './keyed-sends.ts';
import type { KeyedSendsDeps } from './keyed-sends.ts';
import { PlanSwaps } from './plan-swaps.ts';

export function createKeyedSends(
  config: NodeConfig,
  deps: CoordinatorsDeps & Omit<KeyedSendsDeps, 'keys' | 'swaps'>,
): { readonly keyedSends: KeyedSends; readonly component: Component } {
  const keys = keyCoordinators(config, deps);
  return {
    keyedSends: new KeyedSends({ ...deps, keys, swaps: new PlanSwaps({ ...deps, keys }) }),
    component: { name: 'idempotency keys', stop: () => keys.stop() },
  };
}

function keyCoordinators(config: NodeConfig, deps: CoordinatorsDeps): Coordinators<KeyCalls> {
  const replicationSetting = 'transaction.state.log.replication.factor';
  // Idempotency keys must not outlive producer ids. The retry of an unfinished request is
  // deduplicated only while the partitions still remember its producer id.
  const retentionMs = Math.min(
    config['http.idempotency.retention.ms'],
    config['producer.id.expiration.ms'],
  );
  return new Coordinators<KeyCalls>(deps, {
    call: KEY_SHARDS,
    brokerId: brokerId(config['node.id']),
    level: HTTP_LEVEL,
    partitions: 3,
    replicationFactor: config[replicationSetting],
    segmentBytes: config['transaction.state.log.segment.bytes'],
    // Keep tombstones for only 10 minutes. A replica that misses one keeps an expired idempotency
    // key, which is harmless: the key just expires again.
    topicConfig: { 'delete.retention.ms': '600000' },
    names: { feature: 'idempotency keys', key: 'idempotency key', replicationSetting },
    newShard: () => new KeyShard({ retentionMs, bytesMax: config['http.idempotency.max.bytes'] }),
  });
}
