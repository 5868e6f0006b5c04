import type { VNode } from 'preact';
import { callApi } from '../../api/call.ts';
import { topicRight } from '../../api/rights.ts';
import { useQuery } from '../../api/use-query.ts';
import { DialogButton, Dialog } from '../../components/dialog.tsx';
import { Field, type FormFields } from '../../components/fields.tsx';
import { Card } from '../../components/layout.tsx';
import { Table } from '../../components/table.tsx';
import { formatTime } from '../../lib/format.ts';
import { navigate, consoleUrlPathOf } from '../../lib/router.ts';

export function DeletedTopics(): VNode | null {
  const topics = useQuery('listDeletedTopics', {}).data?.topics ?? [];
  if (topics.length === 0) return null;
  return (
    <Card title="Recently deleted">
      <Table
        label="Recently deleted"
        rows={topics}

        columns={(column) => [
          column.text('Name', (row) => row.topic),
          column.figure('Partitions', (row) => row.partitions),
          column.figure('Deleted', (row) => row.deletedMs, formatTime),
          column.figure('Kept until', (row) => row.expiresMs, formatTime),
          column.buttons(({ topic, topicId }) => (
            <DialogButton key={topicId} label="Restore" rights={[topicRight('read', topic)]}>
              <RestoreTopic topic={topic} topicId={topicId} />
            </DialogButton>
          )),
        ]}
      />
    </Card>
  );
}

function RestoreTopic({ topic, topicId }: { topic: string; topicId: string }): VNode {
  const run = async (fields: FormFields): Promise<string> => {
    const restored = await callApi('restoreTopic', { topic, topicId, as: fields('name') || topic });
    navigate(consoleUrlPathOf('topics', restored.topic));
    return `Restored ${restored.topic}.`;
  };
  return (
    <Dialog title="Restore the topic" verb="Restore" run={run}>
      <p>It comes back with its records, settings, group offsets and jobs.</p>
      <Field label="Name" name="name" placeholder={topic} hint="Optional. It must be free." />
    </Dialog>
  );
}
