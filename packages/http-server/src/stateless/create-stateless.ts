/** The services for clients that keep no connection, and may ask another broker each time. */
import { brokerId } from '@relevo/base/ids';
import { HTTP_LEVEL } from '@relevo/controller/features';
import { KeyShard } from '@relevo/coordination/idempotency/key-shard';
import type { KeyCalls } from '@relevo/coordination/idempotency/key-shard';
import type { Component } from '@relevo/node/component';
import type { NodeConfig } from '@relevo/node/config/node-config';
import { Coordinators } from '@relevo/node/coordinators/coordinators';
import type { CoordinatorsDeps } from '@relevo/node/coordinators/coordinators';
import { KEY_SHARDS } from '@relevo/node/peers/calls/stateless';
import { GroupLeases } from './group-leases.ts';
import type { GroupLeasesDeps } from './group-leases.ts';
import { GroupTakes } from './group-takes.ts';
import type { GroupTakesDeps } from './group-takes.ts';
import { JobTakes } from './job-takes.ts';
import type { JobTakesDeps } from './job-takes.ts';
import { KeyedSends } from './keyed-sends.ts';
import type { KeyedSendsDeps } from './keyed-sends.ts';
import { Pages } from './pages.ts';
import type { PagesDeps } from './pages.ts';
import { Purges } from './purges.ts';
import type { PurgesDeps } from './purges.ts';
import { RecordCodec } from './record-codec.ts';
import type { RecordCodecDeps } from './record-codec.ts';

export interface StatelessServices {
  readonly recordCodec: RecordCodec;
  readonly pages: Pages;
  readonly purges: Purges;
  readonly keyedSends: KeyedSends;
  readonly groupTakes: GroupTakes;
  readonly jobTakes: JobTakes;
}

type Deps = CoordinatorsDeps &
  GroupLeasesDeps &
  GroupTakesDeps &
  JobTakesDeps &
  KeyedSendsDeps &
  PagesDeps &
  PurgesDeps &
  RecordCodecDeps;

export function createStateless(
  config: NodeConfig,
  deps: Omit<Deps, 'keys' | 'pages' | 'leases' | 'recordCodec'>,
): StatelessServices & { readonly component: Component } {
  const keys = keyCoordinators(config, deps);
  const recordCodec = new RecordCodec(deps);
  const pages = new Pages({ ...deps, recordCodec });
  const leases = new GroupLeases(deps);
  const jobTakes = new JobTakes({ ...deps, recordCodec });
  const stop = (): void => {
    jobTakes.stop();
    leases.stop();
    keys.stop();
  };
  return {
    recordCodec,
    pages,
    purges: new Purges({ ...deps, pages }),
    jobTakes,
    keyedSends: new KeyedSends({ ...deps, keys }),
    groupTakes: new GroupTakes({ ...deps, pages, leases }),
    component: { name: 'services without a connection', stop },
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
