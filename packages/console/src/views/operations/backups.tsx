import type { Output } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { call } from '../../api/call.ts';
import { onCluster } from '../../api/rights.ts';
import { useQuery } from '../../api/use-query.ts';
import { Action, Dialog } from '../../components/dialog.tsx';
import { Field, type Fields } from '../../components/fields.tsx';
import { Card, Stats } from '../../components/layout.tsx';
import { Empty, Loaded, Notice } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { bytes, duration, plural, sum, time } from '../../lib/format.ts';

type Status = Output<'describeArchive'>;

/** Restore points are refreshed rarely, because each listing costs requests to the object store. */
const LIST_EVERY_MS = 60_000;

export function Backups(): VNode {
  const noStore = (
    <Empty title="This cluster has no store">
      Set <code>archive.store</code> on all nodes to get restore points and tiered storage.
    </Empty>
  );
  return (
    <Loaded query={useQuery('describeArchive', {})}>
      {(status) => (status.store === '' ? noStore : <Archive {...status} />)}
    </Loaded>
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
            lastPointMs === 0 ? 'none' : `${duration(Math.max(0, Date.now() - lastPointMs))} ago`,
          Schedule: pointIntervalMs === 0 ? 'on request' : `every ${duration(pointIntervalMs)}`,
          'Upload lag': bytes(sum(topics, (row) => row.uploadLagBytes)),
          Local: bytes(sum(topics, (row) => row.localBytes)),
          Remote: bytes(sum(topics, (row) => row.remoteBytes)),
        }}
      />
      <small>Restore points also hold the newest records, which do not count as remote yet.</small>
      <Card title="Topics" actions={<code>{store}</code>}>
        <Table
          id="topics"
          label="Archived topics"
          rows={topics}
          empty={<Empty title="No topics yet" />}
          columns={(column) => [
            column.link('Topic', (row) => row.topic),
            column.prose('State', stateOf),
            column.figure('Local', (row) => row.localBytes, bytes),
            column.figure('Remote', (row) => row.remoteBytes, bytes),
            column.figure('Upload lag', (row) => row.uploadLagBytes, bytes),
          ]}
        />
      </Card>
      <Card
        title="Restore points"
        actions={
          <Action label="Create a point" kind="primary" rights={[onCluster('alter')]}>
            <CreatePoint />
          </Action>
        }
      >
        <Loaded query={useQuery('listPoints', {}, LIST_EVERY_MS)}>
          {(listed) => <Points {...listed} />}
        </Loaded>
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
    return `retention paused until ${time(retentionPausedUntilMs)}`;
  return isTiered ? 'tiered' : 'backup only';
}

function Points({ points, generation, problems }: Output<'listPoints'>): VNode {
  return (
    <>
      {problems.map((problem) => (
        <Notice tone="warning">{problem}</Notice>
      ))}
      <Table
        id="points"
        label="Points"
        rows={points.toReversed()}
        empty={<Empty title="No restore points yet" />}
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
          column.figure('Time', (row) => row.timeMs, time),
          column.figure('Topics', (row) => row.topics),
          column.figure('Size', (row) => row.bytes, bytes),
          column.buttons((row) => (
            <Action
              key={row.id}
              label="Restore a topic"
              rights={[]}
              obstacle={row.generation !== generation && 'This point is of another cluster.'}
            >
              <RestoreTopic point={row.id} />
            </Action>
          )),
        ]}
      />
    </>
  );
}

function CreatePoint(): VNode {
  const run = (): Promise<string> =>
    call('createPoint', {}).then(({ point }) => `Created ${point.id}.`);
  return (
    <Dialog title="Create a restore point" verb="Create" run={run}>
      <p>It has the whole cluster as of now, and stays until it expires. Clients keep working.</p>
    </Dialog>
  );
}

function RestoreTopic({ point }: { point: string }): VNode {
  const run = async (fields: Fields): Promise<string> => {
    const topic = fields('topic');
    const restored = await call('restoreTopicAt', { point, topic, as: fields('name') || topic });
    return `Restoring ${restored.topic}.`;
  };
  return (
    <Dialog title="Restore a topic" verb="Restore" run={run}>
      <p>A new topic gets the records and settings as of {point}, without group offsets.</p>
      <Field label="Topic" name="topic" required />
      <Field label="New name" name="name" hint="Needed while the old name is taken." />
    </Dialog>
  );
}
