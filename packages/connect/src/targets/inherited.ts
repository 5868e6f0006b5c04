/** Tells whether a pipeline's state in the other system is this cluster's, or that of the cluster that it was copied from. */
import { RelevoError } from '@relevo/client';
import type { Admin } from '@relevo/client';
import { PIPELINE_GROUP_SUFFIX, PIPELINE_POSITIONS_SUFFIX } from '@relevo/domain/pipeline-status';
import type { Pipeline } from '../pipeline/pipeline.ts';
import { undefinedIfNotFound } from '../status.ts';

/**
 * Whether the positions are only a copy: a mirror still follows their topics, or the pipeline has
 * committed nothing since those were promoted or restored. The original may then still be running.
 */
export async function hasInheritedPositions(admin: Admin, pipeline: Pipeline): Promise<boolean> {
  const { id } = pipeline;
  const topics = pipeline.direction === 'sink' ? pipeline.topics : [id + PIPELINE_POSITIONS_SUFFIX];
  const described = await Promise.all(
    topics.map((topic) => admin.describeTopic(topic).catch(undefinedIfNotFound)),
  );
  const mirrors = await admin.mirrors.list().catch((error: unknown) => {
    if (error instanceof RelevoError && error.code.endsWith('AUTHORIZATION_FAILED')) return [];
    throw error;
  });
  const mirrored = mirrors
    .flatMap((mirror) => mirror.topics)
    .filter(({ state }) => state !== 'promoted' && state !== 'deleted');
  if (mirrored.some(({ name }) => topics.includes(name))) return true;
  const copies = described
    .filter((topic) => topic !== undefined)
    .filter(({ topicId, timeline }) => timeline.id !== topicId);
  const group = await admin.describeGroup(id + PIPELINE_GROUP_SUFFIX).catch(undefinedIfNotFound);
  // The metadata of a pipeline's offsets begins with the id of the timeline that it has run on.
  const hasRun = copies.some(
    ({ timeline }) =>
      timeline.ancestors.length > 0 &&
      group?.partitions.some(({ metadata }) => metadata.startsWith(timeline.id)),
  );
  return copies.length > 0 && !hasRun;
}
