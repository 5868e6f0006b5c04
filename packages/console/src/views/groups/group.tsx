import type { Output } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { call } from '../../api/call.ts';
import { onGroup } from '../../api/rights.ts';
import { useQuery } from '../../api/use-query.ts';
import { Action, Dialog } from '../../components/dialog.tsx';
import { Badge, Page, State, Stats, Tabs } from '../../components/layout.tsx';
import { Empty, Loaded } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { count, duration, time } from '../../lib/format.ts';
import { navigate, pathTo, recordPath } from '../../lib/router.ts';
import {
  causeIn,
  LAG_COLUMN,
  LAG_TIME_COLUMN,
  LagCharts,
  LagNotices,
  lagStats,
  stateOf,
} from './lag.tsx';
import { REPORT_COLUMN } from './reports.tsx';
import { ResetGroup } from './reset-group.tsx';

type Description = Output<'describeGroup'>;

export function Group({ name, tab }: { name: string; tab: string | undefined }): VNode {
  const query = useQuery('describeGroup', { group: name }, 2_000);
  const { data } = query;
  const hasMembers = (data?.members.length ?? 0) > 0;
  const topics = [...new Set(data?.partitions.map(({ topic }) => topic))];
  const actions = (
    <>
      <Action
        label="Delete"
        kind="danger"
        rights={[onGroup('delete', name)]}
        obstacle={hasMembers && 'Stop its members first.'}
      >
        <DeleteGroup group={name} />
      </Action>
      <Action label="Reset offsets" rights={[onGroup('read', name)]}>
        <ResetGroup group={name} topics={topics} hasMembers={hasMembers} />
      </Action>
    </>
  );
  return (
    <Page
      title={name}
      above={[['Groups', '/groups']]}
      query={query}
      status={data && <State name={stateOf({ ...data, cause: causeIn(data) })} />}
      actions={data && actions}
    >
      <Loaded query={query}>
        {(group) => (
          <>
            <Lag {...group} />
            <Tabs
              base={pathTo('groups', name)}
              current={tab}
              tabs={{
                Partitions: <Owners {...group} />,
                Members: <Members {...group} />,
                Rebalances: <Rebalances {...group} />,
              }}
            />
          </>
        )}
      </Loaded>
    </Page>
  );
}

function Lag(group: Description): VNode {
  const { members, coordinator } = group;
  return (
    <>
      <LagNotices {...group} />
      <Stats
        of={{
          ...lagStats(group),
          Members: count(members.length),
          Coordinator: `Broker ${coordinator}`,
        }}
      />
      <LagCharts {...group} />
    </>
  );
}

function Owners({ partitions }: Description): VNode {
  return (
    <Table
      label="Partitions"
      rows={partitions}
      empty={<Empty title="No partitions">They appear when a member subscribes or commits.</Empty>}
      columns={(column) => [
        column.link('Topic', (row) => row.topic),
        column.text(
          'Partition',
          (row) => row.partition,
          ({ stall, ...row }) => (
            <>
              {row.partition}{' '}
              {row.blockedBy && <Badge tone="bad">blocked at {row.blockedBy.firstOffset}</Badge>}
              {stall && (
                <a class="badge bad" href={recordPath({ ...row, ...stall })}>
                  stalled at {stall.offset} since {time(stall.sinceMs)}
                </a>
              )}
            </>
          ),
        ),
        column.figure('Committed', (row) => row.committedOffset),
        column.figure('End', (row) => row.endOffset),
        LAG_COLUMN,
        LAG_TIME_COLUMN,
        {
          title: 'Owner, and why',
          kind: 'prose',
          value: (row) => row.memberId,
          cell: (row) =>
            row.memberId ? (
              <>
                <code>{row.memberId}</code>
                <p>
                  <small>
                    Since {time(row.assignedMs)}: {row.reason}
                  </small>
                </p>
              </>
            ) : (
              <i>nobody</i>
            ),
        },
      ]}
    />
  );
}

function Members({ members, partitions }: Description): VNode {
  return (
    <Table
      label="Members"
      rows={members}
      empty={
        <Empty title="No members">A consumer that joins goes on from the committed offsets.</Empty>
      }
      columns={(column) => [
        column.text(
          'Member',
          (row) => row.memberId,
          (row) => (
            <>
              <code>{row.memberId}</code>{' '}
              {row.isDisconnected && <Badge tone="warning">disconnected</Badge>}
            </>
          ),
        ),
        column.text('Client', (row) => row.clientId),
        column.text('Instance', (row) => row.instanceId),
        column.text('Host', (row) => row.host),
        column.figure(
          'Partitions',
          (row) => partitions.filter(({ memberId }) => memberId === row.memberId).length,
        ),
        column.figure('Joined', (row) => row.joinedMs, time),
        column.figure('Silent for', (row) => row.silentMs, duration),
        REPORT_COLUMN,
      ]}
    />
  );
}

function Rebalances({ rebalances }: Description): VNode {
  return (
    <Table
      label="Rebalances"
      rows={rebalances.toSorted((a, b) => b.startedMs - a.startedMs)}
      empty={<Empty title="No rebalances">One happens when a member joins or leaves.</Empty>}
      columns={(column) => [
        column.text(
          'Began',
          (row) => row.startedMs,
          (row) => time(row.startedMs),
        ),
        column.prose('Reason', (row) => row.reason),
        column.figure('Partitions moved', (row) => row.movedPartitions),
        column.figure('Took', (row) => row.tookMs, duration),
      ]}
    />
  );
}

function DeleteGroup({ group }: { group: string }): VNode {
  const run = async (): Promise<string> => {
    await call('deleteGroup', { group });
    navigate('/groups');
    return `Deleted ${group}.`;
  };
  return (
    <Dialog title="Delete the group" verb="Delete" confirm={group} run={run}>
      <p>Its offsets are lost. The topics and their records stay.</p>
    </Dialog>
  );
}
