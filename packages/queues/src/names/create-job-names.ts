/** Builds the services for the names of jobs, and lets the names that this broker coordinates expire. */
import type { Component } from '@relevo/node/component';
import type { NodeConfig } from '@relevo/node/config/node-config';
import type { NameWatchers } from '@relevo/services/relay/create-keyed-sends';
import { JobCalls } from './job-calls.ts';
import type { JobCallsDeps } from './job-calls.ts';
import { NameExpiry } from './name-expiry.ts';
import type { NameExpiryDeps } from './name-expiry.ts';
import { NameStore } from './name-store.ts';
import type { NameStoreDeps } from './name-store.ts';
import { NamedSends } from './named-sends.ts';
import type { NamedSendsDeps } from './named-sends.ts';
import { TopicQueues } from './topic-queues.ts';
import type { TopicQueuesDeps } from './topic-queues.ts';

type Deps = { readonly nameWatchers: NameWatchers } & NameStoreDeps &
  TopicQueuesDeps &
  Omit<NamedSendsDeps & JobCallsDeps & NameExpiryDeps, 'names' | 'topicQueues'>;

export function createJobNames(
  config: NodeConfig,
  given: Deps,
): { readonly namedSends: NamedSends; readonly jobCalls: JobCalls; readonly component: Component } {
  const deps = { ...given, names: new NameStore(given), topicQueues: new TopicQueues(given) };
  const expiry = new NameExpiry(config['share.job.names.retention.ms'], deps);
  deps.nameWatchers.add((stored) => void expiry.sweep(stored));
  return {
    namedSends: new NamedSends(deps),
    jobCalls: new JobCalls(deps),
    component: { name: 'names of jobs', routes: () => deps.topicQueues.routes() },
  };
}
