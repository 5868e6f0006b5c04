import { scheduleTimingText } from '@relevo/domain/schedules';
import type { VNode } from 'preact';
import { callApi } from '../../api/call.ts';
import { topicRight } from '../../api/rights.ts';
import { useQuery } from '../../api/use-query.ts';
import { DialogButton, Dialog } from '../../components/dialog.tsx';
import { Card } from '../../components/layout.tsx';
import { WhenLoaded } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { formatTime } from '../../lib/format.ts';

export function Schedules(): VNode | null {
  const query = useQuery('listSchedules', {});
  if (query.error === undefined && !query.data?.schedules.length) return null;
  return (
    <Card title="Schedules">
      <WhenLoaded query={query}>
        {({ schedules }) => (
          <Table
            id="schedules"
            label="Schedules"
            rows={schedules}
            columns={(column) => [
              column.text('Name', (row) => row.name),
              column.text('Topic', (row) => row.topic),
              column.text('When', scheduleTimingText),
              column.figure('Next', (row) => row.nextMs, formatTime),
              column.text('Owner', (row) => row.owner),
              { title: 'Problem', kind: 'prose', cell: (row) => row.problem ?? row.warning },
              column.buttons(({ topic, name }) => (
                <Remove key={`${topic} ${name}`} topic={topic} name={name} />
              )),
            ]}
          />
        )}
      </WhenLoaded>
    </Card>
  );
}

function Remove({ topic, name }: { topic: string; name: string }): VNode {
  const run = async (): Promise<string> => {
    await callApi('removeSchedule', { topic, name });
    return `Removed ${name}.`;
  };
  return (
    <DialogButton label="Remove" rights={[topicRight('write', topic), topicRight('delete', topic)]}>
      <Dialog title={`Remove the schedule ${name}`} verb="Remove" run={run}>
        <p>Its records stay in {topic}. An application that declares it again brings it back.</p>
      </Dialog>
    </DialogButton>
  );
}
