import type { HttpRouteOutput } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { callApi } from '../../api/call.ts';
import { groupRight, topicRight } from '../../api/rights.ts';
import { useQuery } from '../../api/use-query.ts';
import { DialogButton, Dialog } from '../../components/dialog.tsx';
import { Page, Stats, Tabs } from '../../components/layout.tsx';
import { SettingsTable } from '../../components/settings-table.tsx';
import { EmptyState, WhenLoaded, RequireRight, Notice } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { formatCount, plural, formatTime } from '../../lib/format.ts';
import { navigate, consoleUrlPathOf } from '../../lib/router.ts';
import {
  MemberProblemText,
  MEMBER_REPORT_COLUMN,
  MemberReportNotices,
} from '../groups/reports.tsx';
import { DeadLetters } from '../topics/dead-letters.tsx';
import { Jobs } from './jobs.tsx';
import { DeadLetterBadge, lowerBoundText, QueueState } from './queues.tsx';

type Description = HttpRouteOutput<'describeQueue'>;

const DEAD_LETTER_TOPIC = 'errors.deadletterqueue.topic.name';

export function QueuePage({ name, tab }: { name: string; tab: string | undefined }): VNode {
  const query = useQuery('describeQueue', { queue: name }, 2_000);
  const { data } = query;
  const remove = data && (
    <DialogButton
      label="Delete"
      kind="danger"
      rights={[groupRight('delete', name)]}
      obstacle={data.workers.length > 0 && 'Stop its workers first.'}
    >
      <DeleteQueue queue={name} />
    </DialogButton>
  );
  return (
    <Page
      title={name}
      above={[['Queues', '/queues']]}
      query={query}
      status={
        data && (
          <>
            <QueueState {...data} />
            <DeadLetterBadge {...data} queue={name} />
          </>
        )
      }
      actions={remove}
    >
      <WhenLoaded query={query}>
        {(queue) => (
          <>
            {queue.backlog?.isComplete === false && (
              <Notice tone="warning">
                Some leaders did not answer, so their jobs are not counted.
              </Notice>
            )}
            <Stalls {...queue} />
            <MemberReportNotices members={queue.workers} />
            {queue.deadLetters?.reason && (
              <Notice tone="warning">
                Dead letters may be missing from the count: {queue.deadLetters.reason}.
              </Notice>
            )}
            {queue.settings.map(
              ({ name: setting, warning }) =>
                warning && (
                  <Notice key={setting} tone="warning">
                    {setting}: {warning}.
                  </Notice>
                ),
            )}
            <Counts name={name} {...queue} />
            <Tabs
              base={consoleUrlPathOf('queues', name)}
              current={tab}
              tabs={{
                Jobs: <Jobs queue={name} partitions={queue.partitions} />,
                'Dead letters': <Failed name={name} {...queue} />,
                Partitions: <Backlog {...queue} />,
                Workers: <Workers {...queue} />,
                Settings: (
                  <SettingsTable
                    settings={queue.settings}
                    right={groupRight('alterConfigs', name)}
                    alter={(changes) => callApi('alterQueueSettings', { queue: name, ...changes })}
                  />
                ),
              }}
            />
          </>
        )}
      </WhenLoaded>
    </Page>
  );
}

/** The jobs of all partitions by state. Each count leads to its jobs. */
function Counts({
  name,
  backlog,
  failed,
  deadLetters,
  workers,
}: Description & { name: string }): VNode {
  const link = (state: string, text: string): VNode => (
    <a href={`${consoleUrlPathOf('queues', name)}?state=${state}`}>{text}</a>
  );
  return (
    <Stats
      of={{
        Waiting: link('waiting', lowerBoundText(backlog?.waiting, backlog)),
        Held: link('held', lowerBoundText(backlog?.held, backlog)),
        Delayed: link('delayed', lowerBoundText(backlog?.delayed, backlog)),
        'Failed or deleted': link('failed', formatCount(failed)),
        ...(deadLetters && { 'Dead letters': lowerBoundText(deadLetters.count, deadLetters) }),
        Workers: formatCount(workers.length),
      }}
    />
  );
}

/** Names the job that holds up each stalled partition, and its key. */
function Stalls({ partitions }: Description): VNode {
  return (
    <>
      {partitions.map(
        ({ topic, partition, stall }) =>
          stall && (
            <Notice key={`${topic}-${partition}`} tone="warning">
              A partition hands out no jobs,{' '}
              <MemberProblemText {...stall} topic={topic} partition={partition} />
              <br />
              {stall.key !== undefined && (
                <>
                  Its key is <code>{stall.key}</code>.{' '}
                </>
              )}
              It has {plural(stall.waiting, 'job')} behind it
              {stall.deliverAtMs !== undefined &&
                `, and comes again at ${formatTime(stall.deliverAtMs)}`}
              {stall.holder !== undefined && `, and is held by ${stall.holder}`}.
            </Notice>
          ),
      )}
    </>
  );
}

const waitingIn = ({
  unfinished,
  held,
  delayed,
}: Description['partitions'][number]): number | undefined =>
  unfinished === undefined ? undefined : Math.max(0, unfinished - held - delayed);

function Failed({ name, settings }: Description & { name: string }): VNode {
  if (settings.length === 0)
    return (
      <EmptyState title="You may not see where the dead letters go">
        If you know the topic, open it under <a href="/topics">Topics</a>.
      </EmptyState>
    );
  const topic = settings.find((setting) => setting.name === DEAD_LETTER_TOPIC)?.value;
  if (!topic)
    return (
      <EmptyState title="This queue skips jobs that fail">
        To keep them, set{' '}
        <a href={`${consoleUrlPathOf('queues', name, 'settings')}?q=${DEAD_LETTER_TOPIC}`}>
          {DEAD_LETTER_TOPIC}
        </a>
        .
      </EmptyState>
    );
  return (
    <RequireRight right={topicRight('read', topic)}>
      <DeadLetters topic={topic} group={name} />
    </RequireRight>
  );
}

function Backlog({ partitions }: Description): VNode {
  return (
    <Table
      label="Partitions"
      rows={partitions}
      empty={
        <EmptyState title="No partitions">They appear when a worker asks for jobs.</EmptyState>
      }
      columns={(column) => [
        column.link('Topic', (row) => row.topic),
        column.text('Partition', (row) => row.partition),
        column.figure('Finished before offset', (row) => row.startOffset),
        column.figure('Waiting', waitingIn),
        column.figure('Held', (row) => row.held),
        column.figure('Delayed', (row) => row.delayed),
      ]}
    />
  );
}

function Workers({ workers }: Description): VNode {
  return (
    <Table
      label="Workers"
      rows={workers}
      empty={
        <EmptyState title="No worker is connected">Jobs wait until one takes them.</EmptyState>
      }
      columns={(column) => [
        column.text('Worker', (row) => row.memberId),
        column.text('Client', (row) => row.clientId),
        column.text('Host', (row) => row.host),
        column.prose('Topics', (row) => row.topics.join(', ')),
        MEMBER_REPORT_COLUMN,
      ]}
    />
  );
}

function DeleteQueue({ queue }: { queue: string }): VNode {
  const run = async (): Promise<string> => {
    await callApi('deleteQueue', { queue });
    navigate('/queues');
    return `Deleted ${queue}.`;
  };
  return (
    <Dialog title="Delete the queue" verb="Delete" confirm={queue} run={run}>
      <p>It forgets which jobs are done. The topics and their records stay.</p>
    </Dialog>
  );
}
