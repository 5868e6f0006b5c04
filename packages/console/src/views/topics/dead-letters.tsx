import type { HttpRouteOutput } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { useQuery } from '../../api/use-query.ts';
import { Field, Select, useSubmit } from '../../components/fields.tsx';
import { Card } from '../../components/layout.tsx';
import { EmptyState, WhenLoaded, Notice } from '../../components/states.tsx';
import { PAGE_ROWS, Table } from '../../components/table.tsx';
import { formatCount, plural, formatTime } from '../../lib/format.ts';
import { recordPageUrlPath, setUrlParams, useUrlQueryParams } from '../../lib/router.ts';
import { jobDataColumns } from '../queues/jobs.tsx';
import { DeadLetterActions } from './dead-letter-actions.tsx';

type Summary = HttpRouteOutput<'listDeadLetters'>;

interface Scope {
  readonly topic: string;
  readonly group: string;
  readonly redriveId: string;
  readonly errorContains: string | undefined;
  readonly errorId: string | undefined;
}

const ERROR_LENGTH_MAX = 120;

const nameOf = (group: string): string => group || 'consumers without a group';
const choose = (params: Readonly<Record<string, string>>): void =>
  setUrlParams({ error: '', cursor: '', ...params }, true);

/** The dead letters in a topic: those of one queue or group, or of all. */
export function DeadLetters({ topic, group }: { topic: string; group?: string }): VNode {
  const param = useUrlQueryParams();
  const errorContains = param('contains') || undefined;
  // This query is not polled, because each answer scans the topic.
  const query = useQuery('listDeadLetters', { topic, group, errorContains }, 0);
  const { groups = [], errors = [] } = query.data ?? {};
  const owner = groups.find((one) => one.group === param('group')) ?? groups[0];
  const own = errors.filter((row) => row.group === owner?.group);
  const chosen = own.find((row) => row.errorId === param('error'));
  const scope = owner && { ...owner, topic, errorContains, errorId: chosen?.errorId };
  const { onSubmit } = useSubmit((fields) => choose({ contains: fields('text') }));
  return (
    <>
      <form class="toolbar" onSubmit={onSubmit}>
        {owner && groups.length > 1 && (
          <Select
            label="Queue or group"
            name="group"
            value={owner.group}
            onChange={(name) => choose({ group: name })}
            options={groups.map((one) => [
              one.group,
              `${nameOf(one.group)} (${formatCount(one.count)})`,
            ])}
          />
        )}
        <Field
          key={errorContains}
          label="Error contains"
          name="text"
          defaultValue={param('contains')}
        />
        <button>Filter</button>
      </form>
      <WhenLoaded query={query}>
        {({ notes, isComplete }) => (
          <>
            {notes.map((note) => (
              <Notice tone="warning">{note}</Notice>
            ))}
            {scope ? (
              <>
                <Errors {...scope} isComplete={isComplete} rows={chosen ? [chosen] : own} />
                <Letters {...scope} />
              </>
            ) : (
              <EmptyState
                title={
                  isComplete && !errorContains
                    ? 'No dead letters wait here'
                    : 'No dead letters were found'
                }
              >
                Records that a queue or a consumer gives up on and puts into {topic} appear here,
                until they are retried or discarded.
              </EmptyState>
            )}
          </>
        )}
      </WhenLoaded>
    </>
  );
}

function Errors(
  props: Scope & { count: number; isComplete: boolean; rows: Summary['errors'] },
): VNode {
  const { topic, group, redriveId, errorContains, errorId, rows } = props;
  const which = `of ${nameOf(group)}${errorContains ? ` whose error contains "${errorContains}"` : ''}`;
  const actions = errorId ? (
    <button onClick={() => choose({})}>Show all errors</button>
  ) : (
    <DeadLetterActions
      selection={{ topic, group, errorContains }}
      what={`All dead letters ${which}`}
      redriveId={redriveId}
      origins={[...new Set(rows.map((row) => row.topic))]}
      suffix=" all"
    />
  );
  return (
    <Card
      title={`${props.isComplete ? '' : 'Found '}${plural(props.count, 'dead letter')} ${which}`}
      actions={actions}
    >
      <Table
        id="errors"
        label="Errors"
        rows={rows}
        columns={(column) => [
          column.prose('Error', (row) => row.error),
          column.figure('Count', (row) => row.count),
          column.link('Topic', (row) => row.topic),
          column.figure('First', (row) => row.firstMs, formatTime),
          column.figure('Last', (row) => row.lastMs, formatTime),
          column.buttons((row) => (
            <>
              {!errorId && <button onClick={() => choose({ error: row.errorId })}>Show</button>}
              <DeadLetterActions
                selection={{ topic, group, errorId: row.errorId }}
                what={`All from ${row.topic} with the error "${row.error}"`}
                redriveId={redriveId}
                origins={[row.topic]}
              />
            </>
          )),
        ]}
      />
    </Card>
  );
}

function Letters({ topic, group, redriveId, errorContains, errorId }: Scope): VNode {
  const cursor = useUrlQueryParams()('cursor') || undefined;
  const filter = errorId ? { errorId } : { errorContains };
  const query = useQuery(
    'readDeadLetters',
    { topic, group, ...filter, cursor, limit: PAGE_ROWS, values: 'text', decode: true },
    0,
  );
  const next = query.data?.cursor;
  const paging = (
    <>
      {cursor && <button onClick={() => setUrlParams({ cursor: '' }, true)}>First page</button>}
      {next && <button onClick={() => setUrlParams({ cursor: next }, true)}>Next page</button>}
    </>
  );
  return (
    <Card title={errorId ? 'Jobs with this error' : 'Failed jobs'} actions={paging}>
      <WhenLoaded query={query}>
        {({ letters }) => (
          <Table
            id="letters"
            label="Dead letters"
            rows={letters}
            empty={<EmptyState title="None on this page" />}
            columns={(column) => [
              {
                title: 'Record',
                cell: (row) => (
                  <a href={recordPageUrlPath(row)}>
                    {row.partition}/{row.offset}
                  </a>
                ),
              },
              ...jobDataColumns((row: (typeof letters)[number]) => row),
              column.prose('Error', ({ error }) =>
                error.length > ERROR_LENGTH_MAX ? `${error.slice(0, ERROR_LENGTH_MAX)}…` : error,
              ),
              column.figure('Attempts', (row) => row.attempts || undefined),
              column.figure('Failed', (row) => row.timestamp, formatTime),
              column.buttons(({ partition, offset, origin }) => (
                <DeadLetterActions
                  selection={{ topic, group, letters: [{ partition, offset }] }}
                  what={`Record ${partition}/${offset} of ${topic}`}
                  redriveId={redriveId}
                  origins={[origin.topic]}
                />
              )),
            ]}
          />
        )}
      </WhenLoaded>
    </Card>
  );
}
