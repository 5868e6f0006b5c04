import { GROUP_SUFFIX, type PipelineStatus } from '@relevo/domain/pipeline-status';
import type { VNode } from 'preact';
import { isMissing } from '../../api/use-query.ts';
import { Page, State, Stats } from '../../components/layout.tsx';
import { Empty, Loaded, Notice } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { count, duration, sum, time, UNKNOWN } from '../../lib/format.ts';
import { pathTo } from '../../lib/router.ts';
import { SnapshotProgress, lagText, problemText, usePipeline } from './status.tsx';

export function Pipeline({ id }: { id: string }): VNode {
  const query = usePipeline(id);
  return (
    <Page
      title={id}
      above={[['Pipelines', '/pipelines']]}
      query={query}
      status={query.data && <State name={query.data.state} />}
      actions={
        query.data && <a href={pathTo('groups', id + GROUP_SUFFIX)}>Workers and rebalances</a>
      }
    >
      {isMissing(query) ? (
        <Empty title="There is no such pipeline">It has not run yet, or it was reset.</Empty>
      ) : (
        <Loaded query={query}>{(status) => <Tasks {...status} />}</Loaded>
      )}
    </Page>
  );
}

function Tasks({
  kind = UNKNOWN,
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
      {problem && <Notice tone="warning">It is held up: {problemText(problem)}</Notice>}
      {lastError && (
        <Notice tone={state === 'failed' ? 'bad' : 'warning'}>
          Last error, {time(lastError.atMs)}: {lastError.message}
        </Notice>
      )}
      <Stats
        of={{
          Kind: kind,
          Lag: lagText({ lag }),
          Workers: count(workers),
          'Dead letters': count(sum(tasks, (task) => task.deadLetters)),
        }}
      />
      <Table
        label="Tasks"
        rows={tasks}
        empty={<Empty title="No task has reported yet">A sink waits until its topics exist.</Empty>}
        columns={(column) => [
          column.text('Task', (row) => row.task),
          column.text(
            'State',
            (row) => row.state,
            (row) => <State name={row.state} />,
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
          column.figure('Unfinished for', (row) => row.oldestUnfinishedMs, duration),
          column.text('Held up by', ({ problem: own }) => own && problemText(own)),
          column.figure('Records', (row) => row.records),
          column.figure('Dead letters', (row) => row.deadLetters),
          column.figure('Reported', (row) => row.atMs, time),
        ]}
      />
    </>
  );
}
