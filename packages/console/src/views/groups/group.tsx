import type { HttpRouteOutput } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { callApi } from '../../api/call.ts';
import { groupRight } from '../../api/rights.ts';
import { useQuery } from '../../api/use-query.ts';
import { DialogButton, Dialog } from '../../components/dialog.tsx';
import { Badge, Page, StateBadge, Stats, Tabs } from '../../components/layout.tsx';
import { EmptyState, WhenLoaded } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { formatCount, formatDuration, formatTime } from '../../lib/format.ts';
import { navigate, consoleUrlPathOf, recordPageUrlPath } from '../../lib/router.ts';
import {
  memberProblemCause,
  LAG_COLUMN,
  LAG_TIME_COLUMN,
  LagCharts,
  LagNotices,
  lagStats,
  groupStatusLabel,
} from './lag.tsx';
import { MEMBER_REPORT_COLUMN } from './reports.tsx';
import { ResetGroupDialog } from './reset-group.tsx';

type Description = HttpRouteOutput<'describeGroup'>;

export function GroupPage({ name, tab }: { name: string; tab: string | undefined }): VNode {
  const query = useQuery('describeGroup', { group: name }, 2_000);
  const { data } = query;
  const hasMembers = (data?.members.length ?? 0) > 0;
  const topics = [...new Set(data?.partitions.map(({ topic }) => topic))];
  const actions = (
    <>
      <DialogButton
        label="Delete"
        kind="danger"
        rights={[groupRight('delete', name)]}
        obstacle={hasMembers && 'Stop its members first.'}
      >
        <DeleteGroup group={name} />
      </DialogButton>
      <DialogButton label="Reset offsets" rights={[groupRight('read', name)]}>
        <ResetGroupDialog group={name} topics={topics} hasMembers={hasMembers} />
      </DialogButton>
    </>
  );
  return (
    <Page
      title={name}
      above={[['Groups', '/groups']]}
      query={query}
      status={
        data && <StateBadge name={groupStatusLabel({ ...data, cause: memberProblemCause(data) })} />
      }
      actions={data && actions}
    >
      <WhenLoaded query={query}>
        {(group) => (
          <>
            <Lag {...group} />
            <Tabs
              base={consoleUrlPathOf('groups', name)}
              current={tab}
              tabs={{
                Partitions: <Owners {...group} />,
                Members: <Members {...group} />,
                Rebalances: <Rebalances {...group} />,
              }}
            />
          </>
        )}
      </WhenLoaded>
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
          Members: formatCount(members.length),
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
      empty={
        <EmptyState title="No partitions">
          They appear when a member subscribes or commits.
        </EmptyState>
      }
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
                <a class="badge bad" href={recordPageUrlPath({ ...row, ...stall })}>
                  stalled at {stall.offset} since {formatTime(stall.sinceMs)}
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
                    Since {formatTime(row.assignedMs)}: {row.reason}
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
        <EmptyState title="No members">
          A consumer that joins goes on from the committed offsets.
        </EmptyState>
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
        column.figure('Joined', (row) => row.joinedMs, formatTime),
        column.figure('Silent for', (row) => row.silentMs, formatDuration),
        MEMBER_REPORT_COLUMN,
      ]}
    />
  );
}

function Rebalances({ rebalances }: Description): VNode {
  return (
    <Table
      label="Rebalances"
      rows={rebalances.toSorted((a, b) => b.startedMs - a.startedMs)}
      empty={
        <EmptyState title="No rebalances">One happens when a member joins or leaves.</EmptyState>
      }
      columns={(column) => [
        column.text(
          'Began',
          (row) => row.startedMs,
          (row) => formatTime(row.startedMs),
        ),
        column.prose('Reason', (row) => row.reason),
        column.figure('Partitions moved', (row) => row.movedPartitions),
        column.figure('Took', (row) => row.tookMs, formatDuration),
      ]}
    />
  );
}

function DeleteGroup({ group }: { group: string }): VNode {
  const run = async (): Promise<string> => {
    await callApi('deleteGroup', { group });
    navigate('/groups');
    return `Deleted ${group}.`;
  };
  return (
    <Dialog title="Delete the group" verb="Delete" confirm={group} run={run}>
      <p>Its offsets are lost. The topics and their records stay.</p>
    </Dialog>
  );
}
