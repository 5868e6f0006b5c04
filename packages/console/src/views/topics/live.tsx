import type { ApiRecord, HttpRouteInput } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { asError } from '../../api/call.ts';
import { tailTopicRecords } from '../../api/follow.ts';
import { useQuery } from '../../api/use-query.ts';
import { newestFirst, RecordList } from '../../components/record-list.tsx';
import { EmptyState, Notice } from '../../components/states.tsx';
import type { ListedPartitionReplicas } from '../../lib/replicas.ts';
import { SkippedRecordsNotice } from './record-tools.tsx';

const KEPT_MAX = 200;
/** New records are rendered in batches at this interval, so that a busy topic cannot freeze the page. */
const RENDER_EVERY_MS = 250;

export function LiveRecords({
  input: wanted,
  placement,
}: {
  input: HttpRouteInput<'followRecords'>;
  /** The chosen partitions. */
  placement: readonly ListedPartitionReplicas[];
}): VNode {
  // A stream cannot begin in a partition without a leader. So it follows the others, and begins
  // again when they change.
  const led = placement.filter(({ leader }) => leader >= 0).map(({ partition }) => partition);
  const offline = placement
    .filter(({ leader }) => leader < 0)
    .map(({ partition }) => ({
      partition,
      reason: 'unavailable' as const,
      detail: 'it has no leader, and is followed as soon as it has one',
    }));
  const input =
    led.length === 0
      ? undefined
      : { ...wanted, partitions: offline.length > 0 ? led : wanted.partitions };
  const lastOffsets = useRef(new Map<number, number>());
  const [records, setRecords] = useState<readonly ApiRecord[]>([]);
  const [frozen, setFrozen] = useState<readonly ApiRecord[] | undefined>(undefined);
  const [trouble, onTrouble] = useState<string | undefined>('');
  const [error, setError] = useState('');
  // Poll the topic's end, to tell the user if an open transaction is holding back new records.
  const end = useQuery('readRecords', input && { ...input, from: 'latest' });

  useEffect(() => {
    onTrouble('');
    if (input === undefined) return undefined;
    const shown = new Map(lastOffsets.current);
    const stop = new AbortController();
    const arrived: string[] = [];
    const onRecord = (json: string): void => {
      if (arrived.push(json) > KEPT_MAX) arrived.shift();
    };
    const timer = setInterval(() => {
      const fresh = arrived
        .splice(0)
        .map((json) => JSON.parse(json) as ApiRecord)
        .filter(({ partition, offset }) => offset > (shown.get(partition) ?? -1));
      for (const { partition, offset } of fresh) lastOffsets.current.set(partition, offset);
      if (fresh.length > 0) setRecords((old) => [...newestFirst(fresh), ...old].slice(0, KEPT_MAX));
    }, RENDER_EVERY_MS);
    tailTopicRecords(input, { signal: stop.signal, onRecord, onTrouble }).catch((thrown) =>
      setError(asError(thrown).message),
    );
    return () => {
      stop.abort();
      clearInterval(timer);
    };
  }, [led.join()]);

  if (error) return <Notice tone="bad">{error}</Notice>;
  const isConnected = trouble === undefined;
  const state = isConnected
    ? `Live: the last ${KEPT_MAX} records are kept`
    : `Connecting… ${trouble}`;
  const isWell = isConnected && !frozen && offline.length === 0;
  return (
    <>
      <div class="strip">
        <span role="status" class={`key ${isWell ? 'good' : 'warning'}`}>
          {frozen ? 'Paused' : state}
        </span>
        <div class="actions">
          <button onClick={() => setFrozen(frozen ? undefined : records)}>
            {frozen ? 'Resume' : 'Pause'}
          </button>
        </div>
      </div>
      <SkippedRecordsNotice title="Not listed" parts={[...offline, ...(end.data?.skipped ?? [])]} />
      {records.length === 0 ? (
        <EmptyState title="Waiting for records">
          They appear as soon as they are written.
        </EmptyState>
      ) : (
        <RecordList records={frozen ?? records} />
      )}
    </>
  );
}
