/** Builds the service for sends with an idempotency key, and the coordinators that store the keys. */
import { brokerId } from '@relevo/base/ids';
import { IdempotencyKeyShard } from '@relevo/coordination/idempotency/key-shard';
import type { IdempotencyKeyCalls } from '@relevo/coordination/idempotency/key-shard';
import { JobNameShard } from '@relevo/coordination/idempotency/name-shard';
import type { StoredJobNames } from '@relevo/coordination/idempotency/name-shard';
import type { NodeComponent } from '@relevo/node/component';
import type { NodeConfig } from '@relevo/node/config/node-config';
import { InternalTopicCoordinatorRouter } from '@relevo/node/coordinators/internal-topic-coordinator-router';
import type { CoordinatorRouterDeps } from '@relevo/node/coordinators/internal-topic-coordinator-router';
import { IDEMPOTENCY_KEY_COORDINATOR_CALL } from '@relevo/node/peers/calls/stateless';
import { IdempotentSends } from './idempotent-sends.ts';
import type { IdempotentSendsDeps } from './idempotent-sends.ts';
import { IdempotentSendPlanWriter } from './idempotent-send-plan-writer.ts';

/** How often the names of jobs are looked at within their retention time. */
const NAME_CHECKS = 4;

/** The coordinators of idempotency keys also store the names of jobs. Each watcher gets those on this broker now and then. */
export type StoredJobNameListeners = Set<(names: StoredJobNames) => void>;

export function createIdempotentSends(
  config: NodeConfig,
  deps: CoordinatorRouterDeps & Omit<IdempotentSendsDeps, 'keys' | 'swaps'>,
): {
  readonly keyedSends: IdempotentSends;
  readonly nameWatchers: StoredJobNameListeners;
  readonly component: NodeComponent;
} {
  const watchers: StoredJobNameListeners = new Set();
  const keys = keyCoordinators(config, deps, watchers);
  return {
    keyedSends: new IdempotentSends({
      ...deps,
      keys,
      swaps: new IdempotentSendPlanWriter({ ...deps, keys }),
    }),
    nameWatchers: watchers,
    component: { name: 'idempotency keys', stop: () => keys.stop() },
  };
}

function keyCoordinators(
  config: NodeConfig,
  deps: CoordinatorRouterDeps,
  watchers: StoredJobNameListeners,
): InternalTopicCoordinatorRouter<IdempotencyKeyCalls, StoredJobNames> {
  const replicationSetting = 'transaction.state.log.replication.factor';
  // Idempotency keys must not outlive producer ids. The retry of an unfinished request is
  // deduplicated only while the partitions still remember its producer id.
  const retentionMs = Math.min(
    config['http.idempotency.retention.ms'],
    config['producer.id.expiration.ms'],
  );
  const ofKeys = { retentionMs, bytesMax: config['http.idempotency.max.bytes'] };
  const ofNames = {
    bytesMax: config['share.job.names.max.bytes'],
    noticeEveryMs: config['share.job.names.retention.ms'] / NAME_CHECKS,
  };
  return new InternalTopicCoordinatorRouter<IdempotencyKeyCalls, StoredJobNames>(deps, {
    call: IDEMPOTENCY_KEY_COORDINATOR_CALL,
    brokerId: brokerId(config['node.id']),
    partitions: 3,
    replicationFactor: config[replicationSetting],
    segmentBytes: config['transaction.state.log.segment.bytes'],
    // Keep tombstones for only 10 minutes. A replica that misses one keeps an expired idempotency
    // key, which is harmless: the key just expires again.
    topicConfig: { 'delete.retention.ms': '600000' },
    names: { feature: 'idempotency keys', key: 'idempotency key', replicationSetting },
    newShard: () => new JobNameShard(ofNames, new IdempotencyKeyShard(ofKeys)),
    notify: (names) => watchers.forEach((watcher) => watcher(names)),
  });
}
