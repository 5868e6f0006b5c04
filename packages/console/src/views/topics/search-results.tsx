import type { HttpRouteInput, HttpRouteOutput } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { useLayoutEffect, useState } from 'preact/hooks';
import { asError, callApi } from '../../api/call.ts';
import { Badge } from '../../components/layout.tsx';
import { RecordList } from '../../components/record-list.tsx';
import { EmptyState, Notice } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { formatBytes, plural, sum } from '../../lib/format.ts';
import { ExportRecords, hasNotableSkippedRecords, SkippedRecordsNotice } from './record-tools.tsx';

type Found = HttpRouteOutput<'searchRecords'>;

/** A search pauses after this many matches or requests, until the user continues it. */
const STEP_MATCHES = 100;
const STEP_REQUESTS = 30;

export function SearchResults({ input }: { input: HttpRouteInput<'searchRecords'> }): VNode {
  const { found, error, isRunning, setRunning } = useSearch(input);
  const { records = [], covered = [], skipped = [], scannedBytes = 0, celErrors = 0 } = found ?? {};
  const isComplete = found !== undefined && found.cursor === undefined;
  const share = found ? coveredShare(found) : 0;
  const decodeErrors = found?.decodeErrors ?? 0;
  const isPartial = hasNotableSkippedRecords(skipped) || celErrors > 0 || decodeErrors > 0;
  return (
    <>
      {error && <Notice tone="bad">{error}</Notice>}
      {celErrors > 0 && (
        <Notice tone="warning">
          The {input.field ? 'filter' : 'expression'} failed for {plural(celErrors, 'record')},
          which do not match: {found?.celError}
        </Notice>
      )}
      {decodeErrors > 0 && (
        <Notice tone="warning">
          {plural(decodeErrors, 'record')} could not be decoded, so the filters saw only stored
          bytes: {found?.decodeError}
        </Notice>
      )}
      <div class="card">
        <div class="strip">
          <b role="status" aria-busy={isRunning}>
            {plural(records.length, 'record')} found{!isComplete && ' so far'}
          </b>
          <progress aria-label="Covered" value={share} />
          <small>
            {Math.floor(share * 100)}% covered · {formatBytes(scannedBytes)} read
          </small>
          <div class="actions">
            <ExportRecords records={records} />
            {isComplete ? (
              <Badge tone={isPartial ? 'warning' : 'good'}>
                {isPartial ? 'ended with gaps' : 'complete'}
              </Badge>
            ) : (
              <button onClick={() => setRunning(!isRunning)}>
                {isRunning ? 'Stop' : 'Continue'}
              </button>
            )}
          </div>
        </div>
        <SkippedRecordsNotice title="Not searched" parts={skipped} />
        <details class="coverage">
          <summary>Covered offsets</summary>
          <Table
            id="covered"
            label="Covered offsets"
            rows={covered}
            columns={(column) => [
              column.text('Partition', (row) => row.partition),
              column.figure('From', (row) => row.from),
              column.figure('Up to', (row) => row.to),
              column.figure('Left', (row) => row.end - row.to),
              column.prose('Problem', (row) => row.error),
            ]}
          />
        </details>
        {records.length > 0 && <RecordList records={records} />}
        {records.length === 0 && isComplete && (
          <EmptyState
            title={
              isPartial ? 'No match among the records that could be checked' : 'No record matches'
            }
          >
            Loosen a filter, or start earlier.
            {input.text?.includes('=') &&
              ' "Text" is looked for as it is written. To compare a value, use "Field" or "Header".'}
          </EmptyState>
        )}
      </div>
    </>
  );
}

/** Returns the fraction of offsets that were searched. A partition of unknown size counts as an average one. */
function coveredShare({ covered, skipped }: Found): number {
  const starts = new Map(covered.map(({ partition, from }) => [partition, from]));
  const offsets = (reason: string): number =>
    sum(
      skipped.filter((part) => part.reason === reason),
      ({ partition, from = 0, to = 0 }) => to - Math.max(from, starts.get(partition) ?? 0),
    );
  const all = sum(covered, ({ from, end }) => end - from) + offsets('openTransaction');
  const searched = sum(covered, ({ from, to }) => to - from) - offsets('deleted');
  const unknown = skipped.filter(({ to }) => to === undefined).length;
  return (all === 0 ? 1 : searched / all) * (1 - unknown / (covered.length + unknown || 1));
}

interface Progress {
  /** The merged results of all search requests so far. */
  readonly found: Found | undefined;
  readonly error: string;
  readonly isRunning: boolean;
  readonly setRunning: (isRunning: boolean) => void;
}

function useSearch(input: HttpRouteInput<'searchRecords'>): Progress {
  const [found, setFound] = useState<Found | undefined>(undefined);
  const [error, setError] = useState('');
  const [isRunning, setRunning] = useState(true);
  useLayoutEffect(() => {
    if (!isRunning) return undefined;
    const stop = new AbortController();
    const step = async (): Promise<void> => {
      let all = found;
      for (
        let limit = STEP_MATCHES, requests = 0;
        limit > 0 && requests < STEP_REQUESTS;
        requests++
      ) {
        const next = await callApi(
          'searchRecords',
          { ...input, limit, cursor: all?.cursor },
          { signal: stop.signal },
        );
        all = all ? added(all, next) : next;
        limit -= next.records.length;
        setFound(all);
        if (next.cursor === undefined) return;
      }
    };
    setError('');
    void step()
      .catch((thrown) => stop.signal.aborted || setError(asError(thrown).message))
      .then(() => stop.signal.aborted || setRunning(false));
    return () => stop.abort();
  }, [isRunning]);
  return { found, error, isRunning, setRunning };
}

const added = (before: Found, next: Found): Found => ({
  ...next,
  records: [...before.records, ...next.records],
  scannedRecords: before.scannedRecords + next.scannedRecords,
  scannedBytes: before.scannedBytes + next.scannedBytes,
  celErrors: before.celErrors + next.celErrors,
  celError: before.celError ?? next.celError,
  decodeErrors: (before.decodeErrors ?? 0) + (next.decodeErrors ?? 0),
  decodeError: before.decodeError ?? next.decodeError,
});
