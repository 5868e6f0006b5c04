import { QueueAdminService } from '@relevo/rpc/gen/client/queue-admin';
import { pollUntilDone } from '@relevo/client-connection/waiting';
import type { CoordinatorLinkDeps } from '../group/coordinator-link.ts';
import { JOB_READ_TIMEOUT_MS } from './job-records.ts';
import type { QueueWorkerSettings } from './queue-options.ts';

/**
 * Polls until the queue has a start offset in every partition, so that no job sent afterwards is
 * skipped. Leaders set the start offsets when a worker connects, but do not notify the worker.
 */
export function waitForQueueStartOffsets(
  { group, topics }: QueueWorkerSettings,
  { ports, metadata }: CoordinatorLinkDeps,
  signal: AbortSignal,
): Promise<void> {
  const call = { what: `starting queue "${group}"`, timeoutMs: JOB_READ_TIMEOUT_MS, signal };
  return pollUntilDone(ports, { signal }, async () => {
    const { partitions } = await metadata.anyBroker.call(
      QueueAdminService.describeQueue,
      { group },
      call,
    );
    for (const name of topics) {
      const { partitionCount } = await metadata.waitForTopic(name, call);
      const started = partitions.filter(({ topic }) => topic === name);
      if (started.length < partitionCount) return `without start offsets in "${name}"`;
    }
    return undefined;
  });
}
