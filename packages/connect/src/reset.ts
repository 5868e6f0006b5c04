/** Deletes a pipeline's stored progress, so that it starts over. The data that it has already written is kept. */
import type { Relevo } from '@relevo/client';
import {
  PIPELINE_GROUP_SUFFIX,
  PIPELINE_POSITIONS_SUFFIX,
  PIPELINE_STATUS_TOPIC_SUFFIX,
} from '@relevo/domain/pipeline-status';
import { timelineIdsOf } from '@relevo/domain/timeline';
import { FatalError, isFatalConnectorError } from './errors.ts';
import type { Pipeline, SinkPipeline } from './pipeline/pipeline.ts';
import { readSourceConnectorPositions } from './read-positions.ts';
import { undefinedIfNotFound } from './status.ts';
import { hasInheritedPositions } from './targets/inherited.ts';
import { inspectSinkDatabase, readPipelineState } from './targets/review.ts';
import { pipelineDatabaseOf, builtInConnectorWithTargetsOf } from './targets/pipeline-targets.ts';
import type { PipelineResetPlan } from './targets/targets.ts';

const LOOK_UP_MS = 60_000;
const INHERITED =
  'its topics are a mirrored or restored copy, so what it has stored in the other system may belong to a pipeline of another cluster. If no pipeline needs that, add --drop-unrecorded';

/**
 * Deletes a pipeline's stored progress, closes its connector, and lists what was deleted. Without
 * `execute`, it is a dry run. Rejects with a FatalError, for example if workers are still running.
 * A replication slot or offsets that this cluster has no record of, or only a restored or mirrored
 * one, may belong to another cluster, so they are deleted only with `dropUnrecorded`.
 */
export async function resetPipeline(
  relevo: Relevo,
  pipeline: Pipeline,
  {
    execute = false,
    dropUnrecorded = false,
  }: { readonly execute?: boolean; readonly dropUnrecorded?: boolean } = {},
): Promise<string[]> {
  const { admin } = relevo;
  const { id, direction, connector, logger } = pipeline;
  const group = id + PIPELINE_GROUP_SUFFIX;
  const topics = [
    ...(direction === 'source' ? [id + PIPELINE_POSITIONS_SUFFIX] : []),
    id + PIPELINE_STATUS_TOPIC_SUFFIX,
  ];
  try {
    const described = await admin.describeGroup(group).catch(undefinedIfNotFound);
    if (described !== undefined && described.members.length > 0)
      throw new Error(`stop its workers first; "relevo group describe ${group}" shows them`);
    const plan = await planOf(relevo, pipeline, dropUnrecorded);
    if (execute) {
      // Delete the group first, because that fails if a worker has just joined.
      await admin.deleteGroup(group).catch(undefinedIfNotFound);
      await plan.execute();
      for (const topic of topics) await admin.deleteTopic(topic).catch(undefinedIfNotFound);
    }
    return [`group ${group}`, ...plan.deletes, ...topics.map((topic) => `topic ${topic}`)];
  } catch (error) {
    throw new FatalError(`cannot reset "${id}": ${logger.describe(error)}`);
  } finally {
    await connector.close?.();
  }
}

/** What to delete in the other system. */
async function planOf(
  relevo: Relevo,
  pipeline: Pipeline,
  dropUnrecorded: boolean,
): Promise<PipelineResetPlan> {
  const { id, kind, connector } = pipeline;
  const signal = AbortSignal.timeout(LOOK_UP_MS);
  const targeted = builtInConnectorWithTargetsOf(pipeline);
  if (connector.reset === undefined) return { deletes: [], execute: async () => undefined };
  const deletes = [`the positions of ${id} in ${kind}`];
  const isInherited = await hasInheritedPositions(relevo.admin, pipeline);
  if (targeted?.planReset !== undefined) {
    const positions = isInherited
      ? new Map()
      : await readSourceConnectorPositions(relevo, id, signal);
    const plan = await targeted.planReset(positions, { dropUnrecorded });
    return { ...plan, deletes: [...deletes, ...plan.deletes] };
  }
  if (!dropUnrecorded) {
    if (pipeline.direction === 'sink' && pipelineDatabaseOf(pipeline) !== undefined)
      await requireOwnOffsets(relevo, pipeline, isInherited, signal);
    else if (isInherited) throw new Error(INHERITED);
  }
  return { deletes, execute: async () => connector.reset?.() };
}

/** Throws if the sink's database has offsets under its name, but none that this cluster can account for. */
async function requireOwnOffsets(
  relevo: Relevo,
  pipeline: SinkPipeline,
  isInherited: boolean,
  signal: AbortSignal,
): Promise<void> {
  const found = await inspectSinkDatabase(pipeline, signal).catch((error: unknown) => {
    // A sink whose table is gone can be reset. A missing right fails the deletion too.
    if (!isFatalConnectorError(error)) throw error;
  });
  if (found?.topicIds.length === 0) return;
  if (isInherited) throw new Error(INHERITED);
  if (!found) return;
  const { binding } = await readPipelineState(relevo, pipeline, signal);
  if (binding?.database?.id === found.id) return;
  for (const topic of pipeline.topics) {
    const history = await relevo.admin.describeTopic(topic).catch(undefinedIfNotFound);
    if (history && timelineIdsOf(history).some((each) => found.topicIds.includes(each))) return;
  }
  throw new Error(
    'its offsets in the database are for topics that this cluster does not have, so they may belong to a pipeline of another cluster. Check the cluster and the database. If no pipeline needs them, add --drop-unrecorded',
  );
}
