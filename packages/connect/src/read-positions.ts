/** Reads a source's committed positions, without joining its group. */
import type { Relevo } from '@relevo/client';
import { PIPELINE_POSITIONS_SUFFIX } from '@relevo/domain/pipeline-status';
import { readTopic } from './read-topic.ts';
import { undefinedIfNotFound } from './status.ts';
import { SourcePositions } from './worker/source-positions.ts';

export async function readSourceConnectorPositions(
  relevo: Relevo,
  pipelineId: string,
  signal: AbortSignal,
): Promise<Map<string, unknown>> {
  const positions = new SourcePositions();
  try {
    for await (const records of readTopic(relevo, pipelineId + PIPELINE_POSITIONS_SUFFIX, signal))
      for (const record of records) positions.apply(record);
  } catch (error) {
    undefinedIfNotFound(error);
  }
  return positions.all();
}
