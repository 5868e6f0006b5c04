import { PIPELINE_GROUP_SUFFIX, type PipelineStatus } from '@relevo/domain/pipeline-status';
import type { VNode } from 'preact';
import { isQueryNotFound } from '../../api/use-query.ts';
import { Page, StateBadge, Stats } from '../../components/layout.tsx';
import { EmptyState, WhenLoaded, Notice } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import {
  formatCount,
  formatDuration,
  sum,
  formatTime,
  UNKNOWN_VALUE_TEXT,
} from '../../lib/format.ts';
import { consoleUrlPathOf } from '../../lib/router.ts';
import { SnapshotProgress, lagText, pipelineProblemText, usePipeline } from './status.tsx';

export function PipelinePage({ id }: { id: string }): VNode {
  const query = usePipeline(id);
  return (
    <Page
      title={id}
      above={[['Pipelines', '/pipelines']]}
      query={query}
      status={query.data && <StateBadge name={query.data.state} />}
      actions={
        query.data && (
          <a href={consoleUrlPathOf('groups', id + PIPELINE_GROUP_SUFFIX)}>
            Workers and rebalances
          </a>
        )
      }
    >
      {isQueryNotFound(query) ? (
        <EmptyState title="There is no such pipeline">
          It has not run yet, or it was reset.
        </EmptyState>
      ) : (
        <WhenLoaded query={query}>{(status) => <Tasks {...status} />}</WhenLoaded>
      )}
    </Page>
  );
}

function Tasks({
  kind = UNKNOWN_VALUE_TEXT,
  state,
  workers,
  lag,
  problem,
  lastError,
  tasks,
}: PipelineStatus): VNode {
  return (
    <>
      {state === 'lost' && (
        <Notice tone="bad">Its worker has died or hangs, and no other has taken over.</Notice>
      )}
      {problem && <Notice tone="warning">It is held up: {pipelineProblemText(problem)}</Notice>}
      {lastError && (
        <Notice tone={state === 'failed' ? 'bad' : 'warning'}>
          Last error, {formatTime(lastError.atMs)}: {lastError.message}
        </Notice>
      )}
      <Stats
        of={{
          Kind: kind,
          Lag: lagText({ lag }),
          Workers: formatCount(workers),
          'Dead letters': formatCount(sum(tasks, (task) => task.deadLetters)),
        }}
      />
      <Table
        label="Tasks"
        rows={tasks}
        empty={
          <EmptyState title="No task has reported yet">
            A sink waits until its topics exist.
          </EmptyState>
        }
        columns={(column) => [
          column.text('Task', (row) => row.task),
          column.text(
            'State',
            (row) => row.state,
            (row) => <StateBadge name={row.state} />,
          ),
          column.text('Worker', (row) => row.worker),
          column.text(
            'Position',
            (row) => row.position,
            ({ position, progress }) =>
              progress ? (
                <>
                  {position}
                  <SnapshotProgress {...progress} />
                </>
              ) : (
                position
              ),
          ),
          { ...column.figure('Lag', (row) => row.lag?.amount), cell: lagText },
          column.figure('Unfinished for', (row) => row.oldestUnfinishedMs, formatDuration),
          column.text('Held up by', ({ problem: own }) => own && pipelineProblemText(own)),
          column.figure('Records', (row) => row.records),
          column.figure('Dead letters', (row) => row.deadLetters),
          column.figure('Reported', (row) => row.atMs, formatTime),
        ]}
      />
    </>
  );
}
