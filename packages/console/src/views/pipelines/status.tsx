import {
  PIPELINE_GROUP_SUFFIX,
  PIPELINE_STATUS_REPEAT_MS,
  PIPELINE_STATUS_TOPIC_SUFFIX,
  pipelineStatus,
  type PipelineStatus,
} from '@relevo/domain/pipeline-status';
import { HTTP_RECORDS_PER_REQUEST_MAX } from '@relevo/http-api/limits';
import type { VNode } from 'preact';
import { groupRight, topicRight, useHasRight } from '../../api/rights.ts';
import { isQueryNotFound, useQuery, type ApiQueryState } from '../../api/use-query.ts';
import {
  formatBytes,
  formatCount,
  formatDuration,
  plural,
  UNKNOWN_VALUE_TEXT,
} from '../../lib/format.ts';

/**
 * How many recent status records to read per pipeline task. Busy tasks write one each second and
 * idle tasks far fewer, so reading less could miss an idle task's latest status.
 */
const REPORTS_PER_TASK = PIPELINE_STATUS_REPEAT_MS / 1_000 + 5;

export function usePipeline(id: string): ApiQueryState<PipelineStatus> {
  const [group, topic] = [id + PIPELINE_GROUP_SUFFIX, id + PIPELINE_STATUS_TOPIC_SUFFIX];
  const may = [
    useHasRight(groupRight('describe', group)),
    useHasRight(topicRight('read', topic)),
  ].every(({ data }) => data);
  const described = useQuery('describeGroup', may ? { group } : undefined);
  const isKnown = described.data !== undefined || isQueryNotFound(described);
  const limit = Math.min(
    REPORTS_PER_TASK * (described.data?.partitions.length || 10),
    HTTP_RECORDS_PER_REQUEST_MAX,
  );
  const { data, answeredMs, error } = useQuery(
    'readRecords',
    isKnown ? { topic, partitions: [0], from: `-${limit}`, limit, values: 'text' } : undefined,
  );
  const values = data?.records.map(({ value }) => String(value));
  const status = values && pipelineStatus(id, values, described.data);
  // A worker that waits for a partition without a leader still reports that it runs.
  const isCutOff = status?.state === 'running' && described.data?.unavailablePartitions;
  return {
    data: isCutOff ? { ...status, state: 'stalled' } : status,
    answeredMs,
    error: error ?? (isQueryNotFound(described) ? undefined : described.error),
  };
}

export function lagText({ lag }: Pick<PipelineStatus, 'lag'>): string {
  if (lag === undefined) return UNKNOWN_VALUE_TEXT;
  if (lag.unit === 'records') return (lag.isBound ? 'up to ' : '') + plural(lag.amount, 'record');
  return (lag.unit === 'ms' ? formatDuration : formatBytes)(lag.amount);
}

export const pipelineProblemText = ({
  message,
  cause,
  forMs,
}: NonNullable<PipelineStatus['problem']>): string =>
  `${message} (${cause}${forMs === undefined ? '' : `, for ${formatDuration(forMs)}`})`;

export function SnapshotProgress({ done, total }: NonNullable<PipelineStatus['progress']>): VNode {
  return (
    <div>
      <progress aria-label="Snapshot" value={done / (total || 1)} />{' '}
      <small>
        Snapshot: {formatCount(done)} of about {formatCount(Math.max(done, total))} rows
      </small>
    </div>
  );
}
