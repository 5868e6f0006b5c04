import { pipelineIdsFromTopicNames, type PipelineStatus } from '@relevo/domain/pipeline-status';
import type { ComponentChildren, VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { useQuery } from '../../api/use-query.ts';
import type { Column } from '../../components/columns.tsx';
import { CommandSnippet } from '../../components/command.tsx';
import { Page, StateBadge } from '../../components/layout.tsx';
import { EmptyState, WhenLoaded } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { plural, formatTime } from '../../lib/format.ts';
import { consoleUrlPathOf } from '../../lib/router.ts';
import { SnapshotProgress, lagText, usePipeline } from './status.tsx';

type Show = (status: PipelineStatus) => ComponentChildren;

export function Pipelines(): VNode {
  const [known, setKnown] = useState(new Map<string, PipelineStatus | undefined>());
  const fact = (title: string, show: Show): Column<string> => ({
    title,
    cell: (id) => {
      const status = known.get(id);
      return status && show(status);
    },
  });
  return (
    <Page title="Pipelines">
      <WhenLoaded query={useQuery('listTopics', {})}>
        {({ topics }) => (
          <Table
            label="Pipelines"
            rows={pipelineIdsFromTopicNames(topics.map(({ name }) => name))}
            empty={
              <EmptyState title="No pipelines to show">
                A pipeline appears when <CommandSnippet>relevo connect run</CommandSnippet> first
                runs it.
              </EmptyState>
            }
            columns={(column) => [
              column.text(
                'Pipeline',
                (id) => id,
                (id) => (
                  <Name
                    id={id}
                    onStatus={(status) => setKnown((all) => new Map(all).set(id, status))}
                  />
                ),
              ),
              fact('Kind', ({ kind }) => kind),
              fact('State', ({ state }) => <StateBadge name={state} />),
              { ...fact('Workers', ({ workers }) => workers), kind: 'number' },
              { ...fact('Lag', lagText), kind: 'number' },
              fact('Position', ({ progress, tasks }) => {
                if (progress !== undefined) return <SnapshotProgress {...progress} />;
                return tasks.length > 1 ? plural(tasks.length, 'partition') : tasks[0]?.position;
              }),
              {
                ...fact(
                  'Last error',
                  ({ lastError: last }) => last && `${formatTime(last.atMs)}: ${last.message}`,
                ),
                kind: 'prose',
              },
            ]}
          />
        )}
      </WhenLoaded>
    </Page>
  );
}

/** A table cell that links to a pipeline. It also fetches the status, so only displayed rows cause requests. */
function Name({
  id,
  onStatus,
}: {
  id: string;
  onStatus: (status: PipelineStatus | undefined) => void;
}): VNode {
  const { data, error } = usePipeline(id);
  const status = error ? undefined : data;
  useEffect(() => onStatus(status), [id, JSON.stringify(status)]);
  return (
    <a class="name" href={consoleUrlPathOf('pipelines', id)}>
      {id}
    </a>
  );
}
