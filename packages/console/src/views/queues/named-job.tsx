import type { HttpRouteInput, HttpRouteOutput } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { callApi } from '../../api/call.ts';
import { groupRight, topicRight } from '../../api/rights.ts';
import { isQueryNotFound, useQuery } from '../../api/use-query.ts';
import { DialogButton, Dialog } from '../../components/dialog.tsx';
import { Field, Select, useSubmit } from '../../components/fields.tsx';
import { EmptyState, WhenLoaded, RequireRight } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { recordPageUrlPath, setUrlParams, useUrlQueryParams } from '../../lib/router.ts';
import { jobColumns, RetryJob } from './jobs.tsx';

const UNFINISHED = ['unknown', 'waiting', 'delayed', 'held'];
const CANCELLATIONS = {
  cancelled: 'It is cancelled, and will not run.',
  running: 'It is running: its worker is told to stop.',
  finished: 'It had already finished.',
};

/** Finds a job by its `jobId`, and follows its state. */
export function JobLookup({
  queue,
  partitions,
}: { queue: string } & Pick<HttpRouteOutput<'describeQueue'>, 'partitions'>): VNode {
  const param = useUrlQueryParams();
  const topics = [...new Set(partitions.map(({ topic }) => topic))];
  const [topic, jobId] = [topics.find((one) => one === param('topic')) ?? topics[0], param('name')];
  const { onSubmit } = useSubmit((fields) => setUrlParams({ name: fields('name') }));
  if (topic === undefined)
    return (
      <EmptyState title="No jobs yet">They appear when a worker first asks for them.</EmptyState>
    );
  return (
    <>
      <form class="toolbar" onSubmit={onSubmit}>
        <Select
          label="Topic"
          name="topic"
          value={topic}
          onChange={(chosen) => setUrlParams({ topic: chosen })}
          options={topics}
        />
        <Field key={jobId} label="Name (jobId)" name="name" defaultValue={jobId} required />
        <button>Find</button>
      </form>
      {jobId !== '' && (
        <RequireRight right={topicRight('read', topic)}>
          <Found queue={queue} topic={topic} jobId={jobId} />
        </RequireRight>
      )}
    </>
  );
}

function Found(name: { queue: string; topic: string; jobId: string }): VNode {
  const { queue, topic } = name;
  const query = useQuery('getJob', name, 1_000);
  if (isQueryNotFound(query))
    return (
      <EmptyState title="No job has this name">None was sent, or it finished long ago.</EmptyState>
    );
  return (
    <WhenLoaded query={query}>
      {(job) => (
        <Table
          label="Job"
          rows={[job]}
          empty={<></>}
          columns={(column) => [
            column.text('Partition', (row) => row.partition),
            column.text(
              'Offset',
              (row) => row.offset,
              (row) => <a href={recordPageUrlPath({ ...row, topic })}>{row.offset}</a>,
            ),
            ...jobColumns(column),
            column.buttons(({ partition, offset, state }) => {
              const shown = { queue, topic, partition, offset };
              if (state === 'failed') return <RetryJob {...shown} />;
              return <>{UNFINISHED.includes(state) && <Cancel {...shown} />}</>;
            }),
          ]}
        />
      )}
    </WhenLoaded>
  );
}

/** Cancels the job that is shown, even if another one has taken its name meanwhile. */
function Cancel(job: HttpRouteInput<'cancelJob'>): VNode {
  const run = async (): Promise<string> => CANCELLATIONS[(await callApi('cancelJob', job)).outcome];
  return (
    <DialogButton label="Cancel the job" kind="danger" rights={[groupRight('read', job.queue)]}>
      <Dialog title="Cancel the job" verb="Cancel the job" run={run}>
        <p>It will not run in this queue, and its name is free again.</p>
      </Dialog>
    </DialogButton>
  );
}
