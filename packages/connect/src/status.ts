/** What the cluster knows about a pipeline. */
import { RelevoError } from '@relevo/client';
import type { Relevo } from '@relevo/client';
import {
  PIPELINE_GROUP_SUFFIX,
  PIPELINE_STATUS_TOPIC_SUFFIX,
  pipelineStatus,
} from '@relevo/domain/pipeline-status';
import type { PipelineStatus } from '@relevo/domain/pipeline-status';
import { readTopic } from './read-topic.ts';

/** Returns a pipeline's status. A pipeline that has never run is `stopped`, without tasks. */
export async function describePipeline(relevo: Relevo, id: string): Promise<PipelineStatus> {
  const latest = new Map<string, string>();
  try {
    for await (const records of readTopic(
      relevo,
      id + PIPELINE_STATUS_TOPIC_SUFFIX,
      AbortSignal.timeout(60_000),
    ))
      for (const { key, value } of records) latest.set(String(key), String(value));
  } catch (error) {
    undefinedIfNotFound(error);
  }
  const group = await relevo.admin
    .describeGroup(id + PIPELINE_GROUP_SUFFIX)
    .catch(undefinedIfNotFound);
  return pipelineStatus(id, latest.values(), group);
}

export function undefinedIfNotFound(error: unknown): undefined {
  const code = error instanceof RelevoError && error.code;
  if (code !== 'UNKNOWN_TOPIC_OR_PARTITION' && code !== 'GROUP_ID_NOT_FOUND') throw error;
}
