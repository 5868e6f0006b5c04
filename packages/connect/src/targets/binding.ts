/**
 * Stores which targets a pipeline's positions belong to. A binding is a record in the pipeline's
 * status topic, which sources and sinks both have, which `reset` deletes, and in which earlier
 * releases ignore it.
 *
 * A change is a compare-and-set: a worker appends the next version, and reads the topic again. The
 * first record of the highest version counts. Each has its own key, so compaction keeps that order.
 */
import type { Producer, Relevo } from '@relevo/client';
import { PIPELINE_STATUS_TOPIC_SUFFIX } from '@relevo/domain/pipeline-status';
import { readTopic } from '../read-topic.ts';
import { undefinedIfNotFound } from '../status.ts';
import { bufferOf } from '../values.ts';
import type { SinkDatabaseIdentity, PipelineResource } from './targets.ts';

const KEY_PREFIX = 'targets/';

export interface PipelineTargetBinding {
  readonly version: number;
  /** A random id of this record. */
  readonly id: string;
  readonly targets: readonly PipelineResource[];
  readonly database?: PipelineDatabaseBinding | undefined;
}

export interface PipelineDatabaseBinding extends Pick<SinkDatabaseIdentity, 'id' | 'tableIds'> {
  /** Set from when the user accepts a new database until the sink has stored an offset there. */
  readonly awaitsOffsets: boolean;
}

/** Undefined if the pipeline has never run, or only with a release that stored no binding. */
export async function readPipelineBinding(
  relevo: Relevo,
  pipelineId: string,
  signal: AbortSignal,
): Promise<PipelineTargetBinding | undefined> {
  let current: PipelineTargetBinding | undefined;
  try {
    for await (const records of readTopic(
      relevo,
      pipelineId + PIPELINE_STATUS_TOPIC_SUFFIX,
      signal,
    ))
      for (const { key, value } of records) {
        const isBinding = bufferOf(key ?? '')
          .toString()
          .startsWith(KEY_PREFIX);
        if (!isBinding || value === null) continue;
        const binding: PipelineTargetBinding = JSON.parse(bufferOf(value).toString());
        if (binding.version > (current?.version ?? 0)) current = binding;
      }
  } catch (error) {
    undefinedIfNotFound(error);
  }
  return current;
}

/** Appends a binding. Another worker's may have come first, so read the binding again afterwards. */
export async function proposePipelineBinding(
  producer: Producer,
  pipelineId: string,
  binding: PipelineTargetBinding,
): Promise<void> {
  await producer.send({
    topic: pipelineId + PIPELINE_STATUS_TOPIC_SUFFIX,
    key: KEY_PREFIX + binding.id,
    value: JSON.stringify(binding),
  });
}
