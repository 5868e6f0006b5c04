import type { HttpRouteInput, HttpRouteOutput } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { currentBroker } from '../../api/brokers.ts';
import { refreshQueries, useQuery } from '../../api/use-query.ts';
import { UrlParamToggle, useSubmit } from '../../components/fields.tsx';
import { RecordList } from '../../components/record-list.tsx';
import { EmptyState, WhenLoaded } from '../../components/states.tsx';
import { plural } from '../../lib/format.ts';
import type { ListedPartitionReplicas } from '../../lib/replicas.ts';
import { setUrlParams, useUrlQueryParams } from '../../lib/router.ts';
import { LiveRecords } from './live.tsx';
import { RecordRangeFields, recordRangeOf, recordRangeUrlParams } from './range.tsx';
import { ExportRecords, KeyFormat, SkippedRecordsNotice } from './record-tools.tsx';
import { SearchResults } from './search-results.tsx';

const PAGE_RECORDS = 100;
/** A list of up to this many records keeps itself current. A longer one holds still, so that it can be read. */
const WATCHED_RECORDS_MAX = 20;
const WATCH_EVERY_MS = 2_000;

export function BrowseRecords({
  topic,
  partitions: all,
}: {
  topic: string;
  partitions: readonly ListedPartitionReplicas[];
}): VNode {
  const param = useUrlQueryParams();
  const { from, until, partitions } = recordRangeOf(param);
  const isLive = param('live') !== '';
  const chosen = partitions?.length || all.length;
  // At least two offsets per partition are read, because the last may be a transaction marker.
  const tail = Math.max(2, Math.ceil(PAGE_RECORDS / chosen));
  const input = { topic, partitions, values: 'text', decode: param('stored') === '' } as const;
  const page = { ...input, limit: PAGE_RECORDS, cursor: param('cursor') || undefined };
  const range = JSON.stringify([from, until, partitions]);
  const { onSubmit } = useSubmit((fields) => {
    setUrlParams({ ...recordRangeUrlParams(fields), live: '', cursor: '' });
    refreshQueries();
  });
  return (
    <>
      <div class="card">
        <form class="toolbar" onSubmit={onSubmit}>
          <RecordRangeFields key={range} usual="Newest" />
          <KeyFormat />
          <UrlParamToggle label="Do not decode" param="stored" />
          <button>Show</button>
          <div class="actions">
            <button
              type="button"
              aria-pressed={isLive}
              onClick={() =>
                setUrlParams({ live: isLive ? '' : 'on', from: '', until: '', cursor: '' })
              }
            >
              Follow live
            </button>
          </div>
        </form>
        {isLive && (
          <LiveRecords
            key={`${range} ${tail} ${input.decode}`}
            input={{ ...input, from: `-${tail}` }}
            placement={all.filter(
              ({ partition }) => !partitions?.length || partitions.includes(partition),
            )}
          />
        )}
        {!isLive && !from && <Newest input={{ ...page, until }} />}
        {!isLive && from && !until && <Oldest input={{ ...page, from }} />}
      </div>
      {/* Timestamps need not rise, so only a search finds all records of a period. */}
      {!isLive && from && until && (
        <SearchResults key={`${range} ${input.decode}`} input={{ ...input, from, until }} />
      )}
    </>
  );
}

function Newest({ input }: { input: HttpRouteInput<'readNewestRecords'> }): VNode {
  const query = useQuery(
    'readNewestRecords',
    input,
    WATCH_EVERY_MS,
    ({ records, cursor }) =>
      Boolean(input.cursor ?? cursor) || records.length > WATCHED_RECORDS_MAX,
  );
  return (
    <WhenLoaded query={query}>
      {(page) => (
        <RecordPage {...page} topic={input.topic} order="newest first" more="Older records" />
      )}
    </WhenLoaded>
  );
}

function Oldest({ input }: { input: HttpRouteInput<'readRecords'> }): VNode {
  const query = useQuery(
    'readRecords',
    input,
    WATCH_EVERY_MS,
    ({ records, atEnd }) => !atEnd || records.length > WATCHED_RECORDS_MAX,
  );
  return (
    <WhenLoaded query={query}>
      {({ records, skipped = [], cursor, atEnd }) => (
        <RecordPage
          records={records}
          skipped={skipped}
          cursor={atEnd ? undefined : cursor}
          topic={input.topic}
          order="in order within each partition, without aborted transactions"
          more="Next page"
        />
      )}
    </WhenLoaded>
  );
}

interface PageProps extends HttpRouteOutput<'readNewestRecords'> {
  readonly topic: string;
  readonly order: string;
  readonly more: string;
}

function RecordPage({ topic, records, skipped, cursor, order, more }: PageProps): VNode {
  if (records.length === 0 && skipped.length === 0 && cursor === undefined) {
    return (
      <EmptyState title="No records here">
        Start somewhere else, write a record, or send one from a terminal:
        <pre>{`curl ${currentBroker().url}/v1/topics/${topic}/records \\\n  --json '{"records":[{"key":"k","value":{"n":1}}]}'`}</pre>
      </EmptyState>
    );
  }
  const next = new URLSearchParams(location.search);
  next.set('cursor', cursor ?? '');
  return (
    <>
      <SkippedRecordsNotice title="Not listed" parts={skipped} />
      <RecordList records={records} />
      <footer>
        {plural(records.length, 'record')}, {order}
        <div class="actions">
          <ExportRecords records={records} />
          {cursor !== undefined && <a href={`?${next.toString()}`}>{more}</a>}
        </div>
      </footer>
    </>
  );
}
