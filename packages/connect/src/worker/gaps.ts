/** What a pipeline does about records that were deleted before it had them. */
import type { Gap, RelevoError, StartPosition } from '@relevo/client';
import { gapText, skipGapsCommand } from '@relevo/domain/group-stops';
import { PIPELINE_GROUP_SUFFIX } from '@relevo/domain/pipeline-status';
import { FatalError } from '../errors.ts';
import type { Pipeline, SinkPipeline } from '../pipeline/pipeline.ts';
import { isTableSink } from '../table-sink.ts';

/** A table is whole only with the whole log of its changes, so a deleted beginning is a gap for it. */
export const sinkStartOf = ({ from, connector }: SinkPipeline): StartPosition =>
  from ?? (isTableSink(connector) ? { offset: 0 } : 'earliest');

export function explainGap(pipeline: Pipeline, gap: Gap): string {
  const isFirstCopy =
    gap.from === 0 && pipeline.direction === 'sink' && isTableSink(pipeline.connector);
  if (!isFirstCopy) return goneText(pipeline, gapText(gap));
  return (
    `the table would lack rows, because ${gapText(gap)}. For a whole table, first let the source copy its tables again: ` +
    `stop it, reset it with "relevo connect reset SOURCE_FILE", and start it. Then, or to copy only what is left, run: ${skipGapsCommand(pipeline.id + PIPELINE_GROUP_SUFFIX)}`
  );
}

/** Adds advice to the error that has stopped a pipeline's reading. */
export function explained(error: RelevoError, pipeline: Pipeline): Error {
  if (error.code !== 'OFFSET_OUT_OF_RANGE') return error;
  return new FatalError(error.gap ? error.message : goneText(pipeline, error.message));
}

const goneText = ({ id }: Pipeline, what: string): string =>
  `records that it needs are gone (${what}). "relevo connect reset FILE" makes ${id} begin anew, and copy the records of all partitions again. ` +
  `If a failover has rewound the topic, go to the fork instead, with "relevo group reset-offsets ${id + PIPELINE_GROUP_SUFFIX} --topic TOPIC:PARTITION --to OFFSET"`;
