/** Deletes a pipeline's stored progress, so that it starts over. The data that it has already written is kept. */
import type { Relevo } from '@relevo/client';
import { GROUP_SUFFIX, POSITIONS_SUFFIX, STATUS_SUFFIX } from '@relevo/domain/pipeline-status';
import { FatalError } from './errors.ts';
import type { Pipeline } from './pipeline/pipeline.ts';
import { unlessMissing } from './status.ts';

/**
 * Deletes a pipeline's stored progress, closes its connector, and lists what was deleted. Without
 * `execute`, it is a dry run. Rejects with a FatalError, for example if workers are still running.
 */
export async function resetPipeline(
  { admin }: Relevo,
  { id, kind, direction, connector, logger }: Pipeline,
  { execute = false }: { readonly execute?: boolean } = {},
): Promise<string[]> {
  const group = id + GROUP_SUFFIX;
  const topics = [...(direction === 'source' ? [id + POSITIONS_SUFFIX] : []), id + STATUS_SUFFIX];
  try {
    const described = await admin.describeGroup(group).catch(unlessMissing);
    if (described !== undefined && described.members.length > 0)
      throw new Error(`stop its workers first; "relevo group describe ${group}" shows them`);
    if (execute) {
      // Delete the group first, because that fails if a worker has just joined.
      await admin.deleteGroup(group).catch(unlessMissing);
      await connector.reset?.();
      for (const topic of topics) await admin.deleteTopic(topic).catch(unlessMissing);
    }
    return [
      `group ${group}`,
      ...(connector.reset === undefined ? [] : [`the positions of ${id} in ${kind}`]),
      ...topics.map((topic) => `topic ${topic}`),
    ];
  } catch (error) {
    throw new FatalError(`cannot reset "${id}": ${logger.describe(error)}`);
  } finally {
    await connector.close?.();
  }
}
