import { pipelineIds, type PipelineStatus } from '@relevo/base/pipeline-status';
import type { ComponentChildren, VNode } from 'preact';
import { useQuery } from '../../api/use-query.ts';
import type { Column } from '../../components/columns.tsx';
import { Page, State } from '../../components/layout.tsx';
import { Empty, Loaded } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { plural, time, UNKNOWN } from '../../lib/format.ts';
import { FirstCopy, lagText, usePipeline } from './status.tsx';

type Show = (status: PipelineStatus) => ComponentChildren;

export function Pipelines(): VNode {
  return (
    <Page title="Pipelines">
      <Loaded query={useQuery('listTopics', {})}>
        {({ topics }) => (
          <Table
            label="Pipelines"
            rows={pipelineIds(topics.map(({ name }) => name))}
            empty={
              <Empty title="No pipelines to show">
                A pipeline appears when <code>relevo connect run</code> first runs it.
              </Empty>
            }
            columns={(column) => [
              column.link('Pipeline', (id) => id),
              fact('Kind', ({ kind }) => kind),
              fact('State', ({ state }) => <State name={state} />),
              { ...fact('Workers', ({ workers }) => workers), kind: 'number' },
              { ...fact('Lag', lagText), kind: 'number' },
              fact('Position', ({ progress, tasks }) => {
                if (progress !== undefined) return <FirstCopy {...progress} />;
                return tasks.length > 1 ? plural(tasks.length, 'partition') : tasks[0]?.position;
              }),
              {
                ...fact(
                  'Last error',
                  ({ lastError: last }) => last && `${time(last.atMs)}: ${last.message}`,
                ),
                kind: 'prose',
              },
            ]}
          />
        )}
      </Loaded>
    </Page>
  );
}

/** Only the rows on the screen ask for their status, and the cells of a row share the requests. */
const fact = (title: string, show: Show): Column<string> => ({
  title,
  cell: (id) => <Fact id={id} show={show} />,
});

function Fact({ id, show }: { id: string; show: Show }): VNode {
  const { data, error } = usePipeline(id);
  return <>{(data && !error ? show(data) : undefined) ?? UNKNOWN}</>;
}
