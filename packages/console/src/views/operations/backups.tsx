import type { HttpRouteOutput } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { callApi } from '../../api/call.ts';
import { clusterRight } from '../../api/rights.ts';
import { useQuery } from '../../api/use-query.ts';
import { DialogButton, Dialog } from '../../components/dialog.tsx';
import { Field, Select, type FormFields } from '../../components/fields.tsx';
import { Card, Stats } from '../../components/layout.tsx';
import { EmptyState, WhenLoaded, Notice } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { formatBytes, formatDuration, plural, sum, formatTime } from '../../lib/format.ts';

type Status = HttpRouteOutput<'describeArchive'>;
type Plan = HttpRouteOutput<'planTopicRestore'>;

/** Restore points are refreshed rarely, because each listing costs requests to the object store. */
const LIST_EVERY_MS = 60_000;

export function Backups(): VNode {
  const noStore = (
    <EmptyState title="This cluster has no store">
      Set <code>archive.store</code> on all nodes to get restore points and tiered storage.
    </EmptyState>
  );
  return (
    <WhenLoaded query={useQuery('describeArchive', {})}>
      {(status) => (status.store === '' ? noStore : <Archive {...status} />)}
    </WhenLoaded>
  );
}

function Archive({ store, problems, lastPointMs, pointIntervalMs, topics }: Status): VNode {
  return (
    <>
      {problems.map((problem) => (
        <Notice tone="bad">{problem}</Notice>
      ))}
      <Stats
        of={{
          'Last point':
            lastPointMs === 0
              ? 'none'
              : `${formatDuration(Math.max(0, Date.now() - lastPointMs))} ago`,
          Schedule:
            pointIntervalMs === 0 ? 'on request' : `every ${formatDuration(pointIntervalMs)}`,
          'Upload lag': formatBytes(sum(topics, (row) => row.uploadLagBytes)),
          Local: formatBytes(sum(topics, (row) => row.localBytes)),
          Remote: formatBytes(sum(topics, (row) => row.remoteBytes)),
        }}
      />
      <small>Restore points also hold the newest records, which do not count as remote yet.</small>
      <Card title="Topics" actions={<code>{store}</code>}>
        <Table
          id="topics"
          label="Archived topics"
          rows={topics}
          empty={<EmptyState title="No topics yet" />}
          columns={(column) => [
            column.link('Topic', (row) => row.topic),
            column.prose('State', stateOf),
            column.figure('Local', (row) => row.localBytes, formatBytes),
            column.figure('Remote', (row) => row.remoteBytes, formatBytes),
            column.figure('Upload lag', (row) => row.uploadLagBytes, formatBytes),
          ]}
        />
      </Card>
      <Card
        title="Restore points"
        actions={
          <DialogButton label="Create a point" kind="primary" rights={[clusterRight('alter')]}>
            <CreatePoint />
          </DialogButton>
        }
      >
        <WhenLoaded query={useQuery('listPoints', {}, LIST_EVERY_MS)}>
          {(listed) => <Points {...listed} />}
        </WhenLoaded>
      </Card>
    </>
  );
}

function stateOf({
  isTiered,
  restoringPartitions,
  retentionPausedUntilMs,
}: Status['topics'][number]): string {
  if (restoringPartitions > 0) return `loading ${plural(restoringPartitions, 'partition')}`;
  if (retentionPausedUntilMs > Date.now())
    return `retention paused until ${formatTime(retentionPausedUntilMs)}`;
  return isTiered ? 'tiered' : 'backup only';
}

function Points({ points, generation, problems }: HttpRouteOutput<'listPoints'>): VNode {
  return (
    <>
      {problems.map((problem) => (
        <Notice tone="warning">{problem}</Notice>
      ))}
      <Table
        id="points"
        label="Points"
        rows={points.toReversed()}
        empty={<EmptyState title="No restore points yet" />}
        columns={(column) => [
          column.text('Point', (row) => row.id),
          column.text('Cluster', (row) =>
            row.generation === generation ? 'this one' : `${row.clusterId} (${row.generation})`,
          ),
          column.text(
            'Made',
            (row) =>
              `${row.isRequested ? 'on request' : 'on schedule'}${row.stalePartitions.length > 0 ? ', partial' : ''}`,
          ),
          column.figure('Time', (row) => row.timeMs, formatTime),
          column.figure('Topics', (row) => row.topics),
          column.figure('Size', (row) => row.bytes, formatBytes),
          column.buttons((row) => (
            <DialogButton
              key={row.id}
              label="Restore a topic"
              rights={[]}
              obstacle={row.generation !== generation && 'This point is of another cluster.'}
            >
              <RestoreTopic point={row.id} />
            </DialogButton>
          )),
        ]}
      />
    </>
  );
}

function CreatePoint(): VNode {
  const run = (): Promise<string> =>
    callApi('createPoint', {}).then(({ point }) => `Created ${point.id}.`);
  return (
    <Dialog title="Create a restore point" verb="Create" run={run}>
      <p>It has the whole cluster as of now, and stays until it expires. Clients keep working.</p>
    </Dialog>
  );
}

function RestoreTopic({ point }: { point: string }): VNode {
  const [shown, setShown] = useState<{ topic: string; plan: Plan } | undefined>(undefined);
  const run = async (fields: FormFields): Promise<string | undefined> => {
    const topic = fields('topic');
    const as = fields('name') || topic;
    if (as === topic && shown === undefined) {
      const plan = await callApi('planTopicRestore', { point, topic });
      if (plan.readers.length > 0) {
        setShown({ topic, plan });
        return undefined;
      }
    }
    const groups = (['point', 'none'] as const).find((one) => one === fields('groups'));
    const restored = await callApi('restoreTopicAt', { point, topic, as, groups });
    return `Restoring ${restored.topic}.`;
  };
  const onEdit = (fields: FormFields): void => {
    if (fields('topic') !== shown?.topic || !['', shown.topic].includes(fields('name')))
      setShown(undefined);
  };
  return (
    <Dialog title="Restore a topic" verb="Restore" run={run} onEdit={onEdit}>
      <p>A new topic gets the records and settings as of {point}.</p>
      <Field label="Topic" name="topic" required />
      <Field label="New name" name="name" hint="Needed while the old name is taken." />
      {shown && <Readers {...shown.plan} />}
    </Dialog>
  );
}

function Readers({ readers, endOffsets }: Plan): VNode {
  return (
    <div class="preview stack" tabIndex={-1}>
      <p>The partitions end at {endOffsets.join(', ')}. The point has these offsets:</p>
      <ul>
        {readers.map(({ name, isQueue, offsets }) => (
          <li>
            {isQueue ? 'Queue' : 'Group'} <code>{name}</code>:{' '}
            {offsets.map((offset) => (offset < 0 ? 'none' : offset)).join(', ') || 'none'}
          </li>
        ))}
      </ul>
      <Select
        label="Groups and queues"
        name="groups"
        options={[
          ['', 'Choose where they go on'],
          ['point', 'At the point: they repeat what they have done since'],
          ['none', 'Anew: they skip or repeat records'],
        ]}
      />
    </div>
  );
}
