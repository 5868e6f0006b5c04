import {
  GROUP_SUFFIX,
  STATUS_REPEAT_MS,
  STATUS_SUFFIX,
  pipelineStatus,
  type PipelineStatus,
} from '@relevo/domain/pipeline-status';
import { RECORDS_MAX } from '@relevo/http-api/limits';
import type { VNode } from 'preact';
import { onGroup, onTopic, useMay } from '../../api/rights.ts';
import { isMissing, useQuery, type Query } from '../../api/use-query.ts';
import { bytes, count, duration, plural, UNKNOWN } from '../../lib/format.ts';

/**
 * How many recent status records to read per pipeline task. Busy tasks write one each second and
 * idle tasks far fewer, so reading less could miss an idle task's latest status.
 */
const REPORTS_PER_TASK = STATUS_REPEAT_MS / 1_000 + 5;

export function usePipeline(id: string): Query<PipelineStatus> {
  const [group, topic] = [id + GROUP_SUFFIX, id + STATUS_SUFFIX];
  const may = [useMay(onGroup('describe', group)), useMay(onTopic('read', topic))].every(
    ({ data }) => data,
  );
  const described = useQuery('describeGroup', may ? { group } : undefined);
  const isKnown = described.data !== undefined || isMissing(described);
  const limit = Math.min(REPORTS_PER_TASK * (described.data?.partitions.length || 10), RECORDS_MAX);
  const { data, answeredMs, error } = useQuery(
    'readRecords',
    isKnown ? { topic, partitions: [0], from: `-${limit}`, limit, values: 'text' } : undefined,
  );
  const values = data?.records.map(({ value }) => String(value));
  return {
    data: values && pipelineStatus(id, values, described.data),
    answeredMs,
    error: error ?? (isMissing(described) ? undefined : described.error),
  };
}

export function lagText({ lag }: Pick<PipelineStatus, 'lag'>): string {
  if (lag === undefined) return UNKNOWN;
  if (lag.unit === 'records') return (lag.isBound ? 'up to ' : '') + plural(lag.amount, 'record');
  return (lag.unit === 'ms' ? duration : bytes)(lag.amount);
}

export const problemText = ({
  message,
  cause,
  forMs,
}: NonNullable<PipelineStatus['problem']>): string =>
  `${message} (${cause}${forMs === undefined ? '' : `, for ${duration(forMs)}`})`;

export function SnapshotProgress({ done, total }: NonNullable<PipelineStatus['progress']>): VNode {
  return (
    <div>
      <progress aria-label="Snapshot" value={done / (total || 1)} />{' '}
      <small>
        Snapshot: {count(done)} of about {count(Math.max(done, total))} rows
      </small>
    </div>
  );
}
