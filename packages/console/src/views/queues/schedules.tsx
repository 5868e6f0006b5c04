import { timingText } from '@relevo/domain/schedules';
import type { VNode } from 'preact';
import { call } from '../../api/call.ts';
import { onTopic } from '../../api/rights.ts';
import { useQuery } from '../../api/use-query.ts';
import { Action, Dialog } from '../../components/dialog.tsx';
import { Card } from '../../components/layout.tsx';
import { Loaded } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { time } from '../../lib/format.ts';

export function Schedules(): VNode | null {
  const query = useQuery('listSchedules', {});
  if (query.error === undefined && !query.data?.schedules.length) return null;
  return (
    <Card title="Schedules">
      <Loaded query={query}>
        {({ schedules }) => (
          <Table
            id="schedules"
            label="Schedules"
            rows={schedules}
            columns={(column) => [
              column.text('Name', (row) => row.name),
              column.text('Topic', (row) => row.topic),
              column.text('When', timingText),
              column.figure('Next', (row) => row.nextMs, time),
              column.text('Owner', (row) => row.owner),
              { title: 'Problem', kind: 'prose', cell: (row) => row.problem ?? row.warning },
              column.buttons(({ topic, name }) => (
                <Remove key={`${topic} ${name}`} topic={topic} name={name} />
              )),
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}

function Remove({ topic, name }: { topic: string; name: string }): VNode {
  const run = async (): Promise<string> => {
    await call('removeSchedule', { topic, name });
    return `Removed ${name}.`;
  };
  return (
    <Action label="Remove" rights={[onTopic('write', topic), onTopic('delete', topic)]}>
      <Dialog title={`Remove the schedule ${name}`} verb="Remove" run={run}>
        <p>Its records stay in {topic}. An application that declares it again brings it back.</p>
      </Dialog>
    </Action>
  );
}
