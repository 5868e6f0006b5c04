/** The topics that a pipeline needs. */
import { BATCH_BYTES_MAX } from '@relevo/base/limits';
import { RelevoError } from '@relevo/client';
import type { Admin, DescribedTopic, TopicConfig } from '@relevo/client';
import { existingTopicRefusal } from '@relevo/domain/existing-topic';
import {
  PIPELINE_POSITIONS_SUFFIX,
  PIPELINE_STATUS_TOPIC_SUFFIX,
} from '@relevo/domain/pipeline-status';
import { timelineIdsOf } from '@relevo/domain/timeline';
import { FatalError } from '../errors.ts';
import type { Pipeline } from '../pipeline/pipeline.ts';

export interface TopicIdsAndPartitionCount {
  /** The ids that the topic has had through failovers and restores. The last one is current. */
  readonly ids: readonly string[];
  readonly partitions: number;
}

export interface TopicShapeAndWriteLimits extends TopicIdsAndPartitionCount {
  readonly bytesMax: number;
  readonly needsKey: boolean;
}

/** Segments are small, because the topics are read in full at each start and the active segment is not compacted. */
const COMPACTED = { 'cleanup.policy': 'compact', 'segment.bytes': 1024 * 1024 };

export async function preparePipelineTopics(admin: Admin, pipeline: Pipeline): Promise<void> {
  const { id, direction, deadLetterTopic, logger } = pipeline;
  await ensureStateTopic(admin, id + PIPELINE_STATUS_TOPIC_SUFFIX);
  if (direction === 'source') await ensureStateTopic(admin, id + PIPELINE_POSITIONS_SUFFIX);
  if (deadLetterTopic !== undefined) await ensureTopic(admin, deadLetterTopic, 1);
  // A sink's missing topic is only a warning, because a source may create it later.
  for (const topic of direction === 'sink' ? pipeline.topics : [])
    await admin
      .describeTopic(topic)
      .catch((why: Error) => logger.warn('waiting for a topic', { why: why.message }));
}

/** Creates a topic for the pipeline's own state, or refuses an existing one whose retention would delete that state. */
async function ensureStateTopic(admin: Admin, topic: string): Promise<void> {
  const { config } = await describeOrCreate(admin, topic, 1, COMPACTED);
  const refusal = existingTopicRefusal(topic, new Map([['cleanup.policy', 'compact']]), config);
  if (refusal !== undefined) throw new FatalError(refusal);
}

export const topicIdsAndPartitionCountOf = (
  described: DescribedTopic,
): TopicIdsAndPartitionCount => ({
  ids: timelineIdsOf(described),
  partitions: described.partitions.length,
});

/** Creates the topic if it is missing. An existing topic keeps its settings, and needs no right to create. */
export async function ensureTopic(
  admin: Admin,
  topic: string,
  partitions: number | undefined,
  config: TopicConfig = { 'max.message.bytes': BATCH_BYTES_MAX },
): Promise<TopicShapeAndWriteLimits> {
  const described = await describeOrCreate(admin, topic, partitions, config);
  const settings = new Map(described.config.map(({ name, value }) => [name, value]));
  return {
    ...topicIdsAndPartitionCountOf(described),
    bytesMax: Math.min(Number(settings.get('max.message.bytes') ?? Infinity), BATCH_BYTES_MAX),
    needsKey: settings.get('cleanup.policy')?.includes('compact') === true,
  };
}

function describeOrCreate(
  admin: Admin,
  topic: string,
  partitions: number | undefined,
  config: TopicConfig,
): Promise<DescribedTopic> {
  return admin.describeTopic(topic).catch(async (error: unknown) => {
    if (!(error instanceof RelevoError) || error.code !== 'UNKNOWN_TOPIC_OR_PARTITION') throw error;
    await admin.createTopic({
      topic,
      config,
      ifNotExists: true,
      ...(partitions && { partitions }),
    });
    return admin.describeTopic(topic);
  });
}
