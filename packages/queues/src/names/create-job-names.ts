/** Builds the services for the names of jobs, and lets the names that this broker coordinates expire. */
import type { NodeComponent } from '@relevo/node/component';
import type { NodeConfig } from '@relevo/node/config/node-config';
import type { JobNameWatchers } from '@relevo/services/relay/create-idempotent-sends';
import { SingleJobService } from './job-calls.ts';
import type { SingleJobServiceDeps } from './job-calls.ts';
import { JobNameExpiry } from './job-name-expiry.ts';
import type { JobNameExpiryDeps } from './job-name-expiry.ts';
import { JobNameStore } from './job-name-store.ts';
import type { JobNameStoreDeps } from './job-name-store.ts';
import { NamedJobSends } from './named-job-sends.ts';
import type { NamedJobSendsDeps } from './named-job-sends.ts';
import { TopicQueues } from './topic-queues.ts';
import type { TopicQueuesDeps } from './topic-queues.ts';

type Deps = { readonly nameWatchers: JobNameWatchers } & JobNameStoreDeps &
  TopicQueuesDeps &
  Omit<NamedJobSendsDeps & SingleJobServiceDeps & JobNameExpiryDeps, 'names' | 'topicQueues'>;

export function createJobNames(
  config: NodeConfig,
  given: Deps,
): {
  readonly namedSends: NamedJobSends;
  readonly jobCalls: SingleJobService;
  readonly component: NodeComponent;
} {
  const deps = { ...given, names: new JobNameStore(given), topicQueues: new TopicQueues(given) };
  const expiry = new JobNameExpiry(config['share.job.names.retention.ms'], deps);
  deps.nameWatchers.add((stored) => void expiry.sweep(stored));
  return {
    namedSends: new NamedJobSends(deps),
    jobCalls: new SingleJobService(deps),
    component: { name: 'names of jobs', routes: () => deps.topicQueues.routes() },
  };
}
