/** Builds the services for the names of jobs, and lets the names that this broker coordinates expire. */
import type { NodeComponent } from '@relevo/node/component';
import type { NodeConfig } from '@relevo/node/config/node-config';
import type { StoredJobNameListeners } from '@relevo/services/relay/create-idempotent-sends';
import { SingleJobService } from './job-calls.ts';
import type { SingleJobServiceDeps } from './job-calls.ts';
import { JobNameExpiry } from './job-name-expiry.ts';
import type { JobNameExpiryDeps } from './job-name-expiry.ts';
import { JobNameStore } from './job-name-store.ts';
import type { JobNameStoreDeps } from './job-name-store.ts';
import { NamedJobWriter } from './named-job-writer.ts';
import type { NamedJobWriterDeps } from './named-job-writer.ts';
import { CrossQueueJobLookup } from './cross-queue-job-lookup.ts';
import type { CrossQueueJobLookupDeps } from './cross-queue-job-lookup.ts';

type Deps = { readonly nameWatchers: StoredJobNameListeners } & JobNameStoreDeps &
  CrossQueueJobLookupDeps &
  Omit<NamedJobWriterDeps & SingleJobServiceDeps & JobNameExpiryDeps, 'names' | 'topicQueues'>;

export function createNamedJobServices(
  config: NodeConfig,
  given: Deps,
): {
  readonly namedSends: NamedJobWriter;
  readonly jobCalls: SingleJobService;
  readonly component: NodeComponent;
} {
  const deps = {
    ...given,
    names: new JobNameStore(given),
    topicQueues: new CrossQueueJobLookup(given),
  };
  const expiry = new JobNameExpiry(config['share.job.names.retention.ms'], deps);
  deps.nameWatchers.add((stored) => void expiry.sweep(stored));
  return {
    namedSends: new NamedJobWriter(deps),
    jobCalls: new SingleJobService(deps),
    component: { name: 'names of jobs', routes: () => deps.topicQueues.routes() },
  };
}
