import type { ApiRecord, HttpRouteInput } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { asError } from '../../api/call.ts';
import { tailTopicRecords } from '../../api/follow.ts';
import { useQuery } from '../../api/use-query.ts';
import { newestFirst, RecordList } from '../../components/record-list.tsx';
import { EmptyState, Notice } from '../../components/states.tsx';
import { SkippedRecordsNotice } from './record-tools.tsx';

const KEPT_MAX = 200;
/** New records are rendered in batches at this interval, so that a busy topic cannot freeze the page. */
const RENDER_EVERY_MS = 250;

export function LiveRecords({ input }: { input: HttpRouteInput<'followRecords'> }): VNode {
  const [records, setRecords] = useState<readonly ApiRecord[]>([]);
  const [frozen, setFrozen] = useState<readonly ApiRecord[] | undefined>(undefined);
  const [isConnected, onConnected] = useState(false);
  const [error, setError] = useState('');
  // Poll the topic's end, to tell the user if an open transaction is holding back new records.
  const end = useQuery('readRecords', { ...input, from: 'latest' });

  useEffect(() => {
    const stop = new AbortController();
    const arrived: string[] = [];
    const onRecord = (json: string): void => {
      if (arrived.push(json) > KEPT_MAX) arrived.shift();
    };
    const timer = setInterval(() => {
      const fresh = arrived.splice(0).map((json) => JSON.parse(json) as ApiRecord);
      if (fresh.length > 0) setRecords((old) => [...newestFirst(fresh), ...old].slice(0, KEPT_MAX));
    }, RENDER_EVERY_MS);
    tailTopicRecords(input, { signal: stop.signal, onRecord, onConnected }).catch((thrown) =>
      setError(asError(thrown).message),
    );
    return () => {
      stop.abort();
      clearInterval(timer);
    };
  }, []);

  if (error) return <Notice tone="bad">{error}</Notice>;
  const state = isConnected ? `Live: the last ${KEPT_MAX} records are kept` : 'Connecting…';
  return (
    <>
      <div class="strip">
        <span role="status" class={`key ${isConnected && !frozen ? 'good' : 'warning'}`}>
          {frozen ? 'Paused' : state}
        </span>
        <div class="actions">
          <button onClick={() => setFrozen(frozen ? undefined : records)}>
            {frozen ? 'Resume' : 'Pause'}
          </button>
        </div>
      </div>
      <SkippedRecordsNotice title="Not listed" parts={end.data?.skipped} />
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
