import type { HttpRouteOutput } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { callApi } from '../../api/call.ts';
import { clusterRight, topicRight } from '../../api/rights.ts';
import { useQuery } from '../../api/use-query.ts';
import { DialogButton, Dialog } from '../../components/dialog.tsx';
import { Page, Stats, Tabs } from '../../components/layout.tsx';
import { SettingsTable } from '../../components/settings-table.tsx';
import { WhenLoaded, RequireRight, Notice } from '../../components/states.tsx';
import { formatCount, formatDuration, formatTime } from '../../lib/format.ts';
import { replicationFactorOf, replicationOf, replicationText } from '../../lib/replicas.ts';
import { navigate, consoleUrlPathOf } from '../../lib/router.ts';
import { BrowseRecords } from './browse.tsx';
import { TopicConsumersView } from './consumers.tsx';
import { DeadLetters } from './dead-letters.tsx';
import { Partitions } from './partitions.tsx';
import { TopicSchemas } from './schemas.tsx';
import { RecordSearchView } from './search.tsx';
import { topicRecordCountText, topicSizeText, TopicHealth } from './topics.tsx';
import { WriteRecord } from './write-record.tsx';

export function TopicPage({ name, tab }: { name: string; tab: string | undefined }): VNode {
  const query = useQuery('describeTopic', { topic: name });
  const { partitions = [], internal = false, mirror, topicId, restorableForMs } = query.data ?? {};
  const obstacle = internal && 'The brokers manage this topic.';
  const readOnly =
    mirror !== undefined && `This topic is read-only while mirror "${mirror}" copies it.`;
  const read = topicRight('read', name);
  const actions = (
    <>
      <DialogButton
        label="Empty"
        kind="danger"
        rights={[topicRight('delete', name)]}
        obstacle={obstacle || readOnly}
      >
        <EmptyTopic key={topicId} topic={name} />
      </DialogButton>
      <DialogButton
        label="Delete"
        kind="danger"
        rights={[topicRight('delete', name), clusterRight('delete')]}
        obstacle={obstacle}
      >
        <DeleteTopic key={topicId} topic={name} restorableForMs={restorableForMs} />
      </DialogButton>
      <DialogButton
        label="Write a record"
        kind="primary"
        rights={[topicRight('write', name)]}
        obstacle={obstacle || readOnly}
      >
        <WriteRecord topic={name} />
      </DialogButton>
    </>
  );
  const health = (
    <TopicHealth
      {...replicationOf(partitions)}
      offline={partitions.filter(({ leader }) => leader < 0).length}
      underReplicated={partitions.filter((one) => one.isr.length < replicationFactorOf(one)).length}
    />
  );
  return (
    <Page
      title={name}
      above={[['Topics', '/topics']]}
      query={query}
      status={query.data && health}
      actions={query.data && actions}
    >
      <WhenLoaded query={query}>
        {(topic) => (
          <>
            {readOnly && (
              <Notice tone="info">
                {readOnly} <a href="/operations/mirrors">Show the mirror</a>
              </Notice>
            )}
            <Figures {...topic} />
            <Tabs
              base={consoleUrlPathOf('topics', name)}
              current={tab}
              tabs={{
                Records: (
                  <RequireRight right={read}>
                    <BrowseRecords topic={name} partitions={partitions} />
                  </RequireRight>
                ),
                Search: (
                  <RequireRight right={read}>
                    <RecordSearchView topic={name} />
                  </RequireRight>
                ),
                Schemas: <TopicSchemas topic={name} />,
                Partitions: <Partitions topic={name} partitions={partitions} />,
                Consumers: <TopicConsumersView topic={name} />,
                'Dead letters': (
                  <RequireRight right={read}>
                    <DeadLetters topic={name} />
                  </RequireRight>
                ),
                Settings: (
                  <SettingsTable
                    settings={topic.settings.map((one) => ({
                      ...one,
                      note: one.note || (one.meaning ?? ''),
                    }))}
                    right={topicRight('alterConfigs', name)}
                    alter={(changes) => callApi('alterTopicSettings', { topic: name, ...changes })}
                  />
                ),
              }}
            />
          </>
        )}
      </WhenLoaded>
    </Page>
  );
}

function Figures({ partitions, ...totals }: HttpRouteOutput<'describeTopic'>): VNode {
  return (
    <Stats
      of={{
        Records: topicRecordCountText(totals),
        Size: topicSizeText(totals),
        Partitions: formatCount(partitions.length),
        Replicas: replicationText(replicationOf(partitions)),
      }}
    />
  );
}

function EmptyTopic({ topic }: { topic: string }): VNode {
  const run = async (): Promise<string> => {
    await callApi('emptyTopic', { topic });
    navigate(consoleUrlPathOf('topics', topic));
    return `Emptied ${topic}.`;
  };
  return (
    <Dialog title="Empty the topic" verb="Empty" confirm={topic} run={run}>
      <p>
        All its records are deleted, also those that a group or queue has not read. The topic keeps
        its settings, and its offsets go on. This cannot be undone.
      </p>
    </Dialog>
  );
}

function DeleteTopic({
  topic,
  restorableForMs = 0,
}: {
  topic: string;
  restorableForMs: number | undefined;
}): VNode {
  const run = async (): Promise<string> => {
    await callApi('deleteTopic', { topic });
    navigate('/topics');
    return `Deleted ${topic}.`;
  };
  return (
    <Dialog title="Delete the topic" verb="Delete" confirm={topic} run={run}>
      <p>Clients lose it with all its records at once.</p>
      {restorableForMs > 0 ? (
        <p>
          It can be restored for {formatDuration(restorableForMs)}, until{' '}
          {formatTime(Date.now() + restorableForMs)}, under "Topics". It is erased earlier if disks
          run short, or if many more topics are deleted.
        </p>
      ) : (
        <Notice tone="warning">
          This cannot be undone: the cluster keeps no deleted topics (deleted.topic.retention.ms).
        </Notice>
      )}
    </Dialog>
  );
}
