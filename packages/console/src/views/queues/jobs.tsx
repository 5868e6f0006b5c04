import { partitionName } from '@relevo/base/ids';
import { LISTABLE_OR_DELETED_STATES, UNFINISHED_JOB_STATES } from '@relevo/domain/queue-headers';
import type { ApiRecord, HttpRouteInput, HttpRouteOutput } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { callApi } from '../../api/call.ts';
import { groupRight, topicRight } from '../../api/rights.ts';
import { useQuery } from '../../api/use-query.ts';
import type { Column, Columns } from '../../components/columns.tsx';
import { DialogButton, Dialog } from '../../components/dialog.tsx';
import { Field, Select, useSubmit } from '../../components/fields.tsx';
import { StateBadge } from '../../components/layout.tsx';
import { InlineBytes } from '../../components/record-detail.tsx';
import { EmptyState, WhenLoaded, Notice, RequireRight } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { formatCount, formatTime } from '../../lib/format.ts';
import {
  consoleUrlPathOf,
  recordPageUrlPath,
  setUrlParams,
  useUrlQueryParams,
} from '../../lib/router.ts';

type Job = HttpRouteOutput<'peekJobs'>['jobs'][number];
type JobStatus = Omit<Job, 'topic' | 'partition'>;

const JOBS_MAX = 1_000;
const GAPS_MAX = 3;
const CANCELLATIONS = {
  cancelled: 'It is cancelled, and will not run.',
  running: 'It is running: its worker is told to stop.',
  finished: 'It had already finished.',
};

export const jobColumns = <Row extends JobStatus>(column: Columns<Row>): Column<Row>[] => [
  column.text(
    'State',
    (row) => row.state,
    ({ state, isCancelled, deliverAtMs, finishedAtMs, holder }) => (
      <>
        <StateBadge name={isCancelled ? 'cancelled' : state} />
        <div class="muted">
          {deliverAtMs !== undefined && `until ${formatTime(deliverAtMs)}`}
          {finishedAtMs !== undefined && `at ${formatTime(finishedAtMs)}`}
          {holder && `by ${holder}`}
        </div>
      </>
    ),
  ),
  column.figure('Attempts', (row) => row.attempts || undefined),
  column.prose(
    'Last report',
    ({ result, error, progress }) =>
      result || [error, progress].filter(Boolean).join(' · ') || undefined,
  ),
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

/** Lists the jobs of the whole queue by state, or finds one by its name in all topics. */
export function Jobs({
  queue,
  partitions,
}: { queue: string } & Pick<HttpRouteOutput<'describeQueue'>, 'partitions'>): VNode {
  const param = useUrlQueryParams();
  const idOf = ({ topic, partition }: Pick<Job, 'topic' | 'partition'>): string =>
    `${topic}/${partition}`;
  const jobId = param('name');
  const chosen = partitions.find((row) => idOf(row) === param('partition'));
  const state = LISTABLE_OR_DELETED_STATES.find((one) => one === param('state'));
  const { onSubmit } = useSubmit((fields) =>
    setUrlParams({ name: fields('name'), state: '', partition: '' }),
  );
  if (partitions.length === 0)
    return (
      <EmptyState title="No jobs yet">They appear when a worker first asks for them.</EmptyState>
    );
  const filter = jobId ? { jobId } : { state, topic: chosen?.topic, partition: chosen?.partition };
  const table = <JobTable queue={queue} {...filter} />;
  return (
    <>
      <form class="toolbar" onSubmit={onSubmit}>
        <Select
          label="State"
          name="state"
          value={param('state')}
          onChange={(one) => setUrlParams({ state: one, name: '' })}
          options={[['', jobId ? 'Any' : 'All unfinished'], ...LISTABLE_OR_DELETED_STATES]}
        />
        <Select
          label="Partition"
          name="partition"
          value={chosen ? idOf(chosen) : ''}
          onChange={(partition) => setUrlParams({ partition, name: '' })}
          options={[['', 'All'], ...partitions.map(idOf)]}
        />
        <Field key={jobId} label="Name (jobId)" name="name" defaultValue={jobId} />
        <button>Find</button>
      </form>
      <RequireRight right={groupRight('read', queue)}>
        {chosen ? (
          <RequireRight right={topicRight('read', chosen.topic)}>{table}</RequireRight>
        ) : (
          table
        )}
      </RequireRight>
    </>
  );
}

function JobTable(filter: HttpRouteInput<'peekJobs'>): VNode {
  const { queue, jobId, state = 'unfinished' } = filter;
  const addedMs = ({ preview }: Job): number => preview?.timestamp ?? Number.MAX_VALUE;
  return (
    <WhenLoaded
      query={useQuery('peekJobs', { ...filter, limit: JOBS_MAX, preview: true, decode: true })}
    >
      {({ jobs, gaps }) => (
        <div class="jobs stack">
          {gaps && (
            <Notice tone="warning">
              This list may be incomplete. {gaps.slice(0, GAPS_MAX).join('; ')}
              {gaps.length > GAPS_MAX && `; and ${formatCount(gaps.length - GAPS_MAX)} more`}.
            </Notice>
          )}
          <Table
            id="jobs"
            label="Jobs"
            rows={jobs.toSorted((a, b) => addedMs(a) - addedMs(b))}
            empty={
              gaps ? (
                <EmptyState title="No such job in what could be read" />
              ) : jobId ? (
                <EmptyState title="No job has this name">
                  None was sent to the queue's topics, or it finished long ago.
                </EmptyState>
              ) : (
                <EmptyState title={`No ${state} jobs${filter.topic ? ' in this partition' : ''}`}>
                  To find any job by its key or data, search its{' '}
                  <a href={consoleUrlPathOf('queues', queue, 'partitions')}>topic</a>.
                </EmptyState>
              )
            }
            columns={(column) => [
              column.text(
                'Job',
                (row) => row.preview?.jobId ?? placeOf(row),
                (row) => (
                  <>
                    {row.preview?.jobId && <div>{row.preview.jobId}</div>}
                    <a href={recordPageUrlPath(row)}>{placeOf(row)}</a>
                  </>
                ),
              ),
              ...jobDataColumns((row: Job) => row.preview),
              column.figure('Added', (row) => row.preview?.timestamp, formatTime),
              ...jobColumns(column),
              column.buttons((job) => <JobAction queue={queue} job={job} />),
            ]}
          />
          {jobs.length === JOBS_MAX && (
            <small>
              Only {formatCount(JOBS_MAX)} {state} jobs were read: the first of each partition.
            </small>
          )}
        </div>
      )}
    </WhenLoaded>
  );
}

const placeOf = ({ topic, partition, offset }: Job): string =>
  `${partitionName(topic, partition)} at ${offset}`;

/** Retries or cancels the job that is shown, even if another one has taken its name meanwhile. */
function JobAction({ queue, job }: { queue: string; job: Job }): VNode | null {
  const { topic, partition, offset, state, preview } = job;
  const at = { queue, topic, partition, offset };
  const name = <b>{preview?.jobId ? `${preview.jobId} (${placeOf(job)})` : placeOf(job)}</b>;
  const retry = async (): Promise<string> => {
    const copy = await callApi('retryJob', at);
    return `${copy.isRepeat ? 'It was already retried' : 'It runs again'} at offset ${copy.offset}.`;
  };
  const cancel = async (): Promise<string> =>
    CANCELLATIONS[(await callApi('cancelJob', at)).outcome];
  if (state === 'failed')
    return (
      <DialogButton label="Retry" rights={[topicRight('write', topic)]}>
        <Dialog title="Retry a failed job" verb="Retry" run={retry}>
          <p>
            This writes {name} to its partition again. Other readers of the topic see the new record
            too.
          </p>
        </Dialog>
      </DialogButton>
    );
  if (!['unknown', ...UNFINISHED_JOB_STATES].includes(state)) return null;
  return (
    <DialogButton label="Cancel" kind="danger" rights={[groupRight('read', queue)]}>
      <Dialog title="Cancel the job" verb="Cancel the job" run={cancel}>
        <p>
          The job {name} will not run in this queue. If it runs now, its worker is told to stop.
        </p>
      </Dialog>
    </DialogButton>
  );
}
