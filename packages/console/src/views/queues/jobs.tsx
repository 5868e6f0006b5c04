import { LISTABLE_OR_DELETED_STATES } from '@relevo/domain/queue-headers';
import type { ApiRecord, HttpRouteInput, HttpRouteOutput } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { callApi } from '../../api/call.ts';
import { groupRight, topicRight } from '../../api/rights.ts';
import { useQuery } from '../../api/use-query.ts';
import type { Column, Columns } from '../../components/columns.tsx';
import { DialogButton, Dialog } from '../../components/dialog.tsx';
import { Select } from '../../components/fields.tsx';
import { StateBadge } from '../../components/layout.tsx';
import { InlineBytes } from '../../components/record-detail.tsx';
import { EmptyState, WhenLoaded, RequireRight } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { formatCount, formatTime } from '../../lib/format.ts';
import {
  consoleUrlPathOf,
  recordPageUrlPath,
  setUrlParams,
  useUrlQueryParams,
} from '../../lib/router.ts';

type Job = HttpRouteOutput<'peekJobs'>['jobs'][number];

const JOBS_MAX = 1_000;

export const jobColumns = <Row extends Job>(column: Columns<Row>): Column<Row>[] => [
  column.text(
    'State',
    (row) => row.state,
    (row) => <StateBadge name={row.isCancelled ? 'cancelled' : row.state} />,
  ),
  column.figure('Attempts', (row) => row.attempts || undefined),
  column.figure('Due', (row) => row.deliverAtMs, formatTime),
  column.figure('Finished', (row) => row.finishedAtMs, formatTime),
  column.text('Worker', (row) => row.holder || undefined),
  column.prose('Last report', (row) => row.result || row.progress || row.error || undefined),
];

type Data = Pick<ApiRecord, 'key' | 'keyEncoding' | 'value' | 'valueEncoding' | 'valueError'>;

export function jobDataColumns<Row>(dataOf: (row: Row) => Data | undefined): Column<Row>[] {
  const cellOf =
    (field: 'key' | 'value', lengthMax: number) =>
    (row: Row): VNode => {
      const data = dataOf(row);
      if (data === undefined) return <i>not read</i>;
      return (
        <InlineBytes
          value={data[field]}
          encoding={data[`${field}Encoding`]}
          error={field === 'value' ? data.valueError : undefined}
          lengthMax={lengthMax}
          isKey={field === 'key'}
        />
      );
    };
  return [
    { title: 'Key', cell: cellOf('key', 40) },
    { title: 'Data', cell: cellOf('value', 160), kind: 'prose' },
  ];
}

/** Lists the jobs of one partition by state. By default it picks a partition with unfinished ones. */
export function Jobs({
  queue,
  partitions,
}: { queue: string } & Pick<HttpRouteOutput<'describeQueue'>, 'partitions'>): VNode {
  const param = useUrlQueryParams();
  const idOf = ({ topic, partition }: (typeof partitions)[number]): string =>
    `${topic}/${partition}`;
  const chosen =
    partitions.find((row) => idOf(row) === param('partition')) ??
    partitions.find(({ unfinished }) => unfinished) ??
    partitions[0];
  if (chosen === undefined)
    return (
      <EmptyState title="No jobs yet">They appear when a worker first asks for them.</EmptyState>
    );
  return (
    <>
      <div class="toolbar">
        <Select
          label="Partition"
          name="partition"
          value={idOf(chosen)}
          onChange={(partition) => setUrlParams({ partition })}
          options={partitions.map((row) => [
            idOf(row),
            `${idOf(row)} (${formatCount(row.unfinished)})`,
          ])}
        />
        <Select
          label="State"
          name="state"
          value={param('state')}
          onChange={(state) => setUrlParams({ state })}
          options={[['', 'All unfinished'], ...LISTABLE_OR_DELETED_STATES]}
        />
      </div>
      <RequireRight right={topicRight('read', chosen.topic)}>
        <JobTable queue={queue} topic={chosen.topic} partition={chosen.partition} />
      </RequireRight>
    </>
  );
}

export function RetryJob(job: HttpRouteInput<'retryJob'>): VNode {
  const run = async (): Promise<string> => {
    const { offset, isRepeat } = await callApi('retryJob', job);
    return `${isRepeat ? 'It was already retried' : 'It runs again'} at offset ${offset}.`;
  };
  return (
    <DialogButton
      label="Retry"
      rights={[groupRight('read', job.queue), topicRight('write', job.topic)]}
    >
      <Dialog title="Retry a failed job" verb="Retry" run={run}>
        <p>A retry writes a new record to the partition. Other readers of the topic see it too.</p>
      </Dialog>
    </DialogButton>
  );
}

function JobTable(at: { queue: string; topic: string; partition: number }): VNode {
  const param = useUrlQueryParams();
  const state = LISTABLE_OR_DELETED_STATES.find((one) => one === param('state'));
  return (
    <WhenLoaded
      query={useQuery('peekJobs', { ...at, state, limit: JOBS_MAX, preview: true, decode: true })}
    >
      {({ jobs }) => (
        <>
          <Table
            id="jobs"
            label="Jobs"
            rows={jobs}
            empty={
              <EmptyState title={`No ${state ?? 'unfinished'} jobs here`}>
                To find any job by its key or data,{' '}
                <a href={consoleUrlPathOf('topics', at.topic, 'search')}>search the topic</a>.
              </EmptyState>
            }
            columns={(column) => [
              column.text(
                'Offset',
                (row) => row.offset,
                ({ offset }) => <a href={recordPageUrlPath({ ...at, offset })}>{offset}</a>,
              ),
              ...jobDataColumns((row: Job) => row.preview),
              column.figure('Added', (row) => row.preview?.timestamp, formatTime),
              ...jobColumns(column),
              ...(state === 'failed'
                ? [column.buttons(({ offset }) => <RetryJob {...at} offset={offset} />)]
                : []),
            ]}
          />
          {jobs.length === JOBS_MAX && (
            <small>
              Only the first {formatCount(JOBS_MAX)} {state ?? 'unfinished'} jobs were read.
            </small>
          )}
        </>
      )}
    </WhenLoaded>
  );
}
