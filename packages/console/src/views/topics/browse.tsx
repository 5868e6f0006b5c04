import type { Input } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { currentLine } from '../../api/brokers.ts';
import { refresh, useQuery } from '../../api/use-query.ts';
import { useSubmit } from '../../components/fields.tsx';
import { newestFirst, RecordList } from '../../components/record-list.tsx';
import { Empty, Loaded } from '../../components/states.tsx';
import { plural } from '../../lib/format.ts';
import { setParams, useParams } from '../../lib/router.ts';
import { Live } from './live.tsx';
import { RangeFields, rangeOf, rangeParams } from './range.tsx';

const PAGE_RECORDS = 100;

export function Browse({ topic, partitions: total }: { topic: string; partitions: number }): VNode {
  const param = useParams();
  const { from, partitions } = rangeOf(param);
  const isLive = param('live') !== '';
  const chosen = partitions?.length || total;
  // The last offset may be the marker of a transaction.
  const tail = Math.max(2, Math.ceil(PAGE_RECORDS / chosen));
  const input = { topic, partitions, from: `-${tail}`, values: 'text' } as const;
  const { onSubmit } = useSubmit((fields) => {
    setParams({ ...rangeParams(fields), live: '', cursor: '' });
    refresh();
  });
  return (
    <div class="card">
      <form class="toolbar" onSubmit={onSubmit}>
        <RangeFields key={`${from} ${param('partitions')}`} usual="Newest" />
        <button>Show</button>
        <div class="actions">
          <button
            type="button"
            aria-pressed={isLive}
            onClick={() => setParams({ live: isLive ? '' : 'on', from: '', cursor: '' })}
          >
            Follow live
          </button>
        </div>
      </form>
      {isLive && <Live key={JSON.stringify(input)} input={input} />}
      {!isLive &&
        (from ? (
          <Stored input={{ ...input, from, limit: PAGE_RECORDS }} />
        ) : (
          <Stored input={{ ...input, limit: tail * chosen }} tail={tail} />
        ))}
    </div>
  );
}

/** `tail`: how many of the last offsets of each partition are asked for. */
function Stored({ input, tail }: { input: Input<'readRecords'>; tail?: number }): VNode {
  const query = useQuery(
    'readRecords',
    { ...input, cursor: useParams()('cursor') || undefined },
    0,
  );
  const pageAt = (cursor: string): string => {
    const params = new URLSearchParams(location.search);
    params.set('cursor', cursor);
    return `?${params.toString()}`;
  };
  return (
    <Loaded query={query}>
      {({ records, cursor, atEnd }) =>
        records.length === 0 && atEnd ? (
          <Empty title="No records here">
            Start somewhere else, write a record, or send one from a terminal:
            <pre>{`curl ${currentLine().url}/v1/topics/${input.topic}/records \\\n  --json '{"records":[{"key":"k","value":{"n":1}}]}'`}</pre>
          </Empty>
        ) : (
          <>
            <RecordList records={tail ? newestFirst(records) : records} />
            <footer>
              {plural(records.length, 'record')}
              {tail
                ? ` from the last ${plural(tail, 'offset')} of each partition, newest first`
                : ', in order within each partition'}
              {!atEnd && (
                <a class="actions" href={pageAt(cursor)}>
                  Next page
                </a>
              )}
            </footer>
          </>
        )
      }
    </Loaded>
  );
}
