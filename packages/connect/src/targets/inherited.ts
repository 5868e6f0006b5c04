/** Tells whether a pipeline's state in the other system is this cluster's, or that of the cluster that it was copied from. */
import { RelevoError } from '@relevo/client';
import type { Admin, DescribedTopic } from '@relevo/client';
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
  const mirrored = (await mirroredTopics(admin)).filter(
    ({ state }) => state !== 'promoted' && state !== 'deleted',
  );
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

/**
 * Whether a topic with a forked history has come here through a mirror's promotion, which ends the
 * work of the old cluster. A restore does not. Only a cluster's restore keeps the id of the topic,
 * so a first move shows without the mirror, which may be deleted or hidden from this user.
 */
export async function wasMoved(admin: Admin, described: DescribedTopic): Promise<boolean> {
  const { topic, topicId, timeline } = described;
  if (timeline.ancestors.length === 1) return timeline.ancestors[0]?.id !== topicId;
  const mirrored = await mirroredTopics(admin);
  return mirrored.some(({ name, state }) => name === topic && state === 'promoted');
}

async function mirroredTopics(admin: Admin): Promise<{ name: string; state: string }[]> {
  const mirrors = await admin.mirrors.list().catch((error: unknown) => {
    if (error instanceof RelevoError && error.code.endsWith('AUTHORIZATION_FAILED')) return [];
    throw error;
  });
  return mirrors.flatMap((mirror) => mirror.topics);
}
