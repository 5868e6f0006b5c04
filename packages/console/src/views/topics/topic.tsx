import type { Output } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { call } from '../../api/call.ts';
import { onCluster, onTopic } from '../../api/rights.ts';
import { useQuery } from '../../api/use-query.ts';
import { Action, Dialog } from '../../components/dialog.tsx';
import { Page, Stats, Tabs } from '../../components/layout.tsx';
import { SettingsTable } from '../../components/settings-table.tsx';
import { Loaded, Needs, Notice } from '../../components/states.tsx';
import { count } from '../../lib/format.ts';
import { factorOf } from '../../lib/replicas.ts';
import { navigate, pathTo } from '../../lib/router.ts';
import { Browse } from './browse.tsx';
import { Consumers } from './consumers.tsx';
import { DeadLetters } from './dead-letters.tsx';
import { Partitions } from './partitions.tsx';
import { TopicSchemas } from './schemas.tsx';
import { Search } from './search.tsx';
import { recordsText, sizeText, TopicHealth } from './topics.tsx';
import { WriteRecord } from './write-record.tsx';

export function Topic({ name, tab }: { name: string; tab: string | undefined }): VNode {
  const query = useQuery('describeTopic', { topic: name });
  const { partitions = [], internal = false, mirror } = query.data ?? {};
  const obstacle = internal && 'The brokers manage this topic.';
  const readOnly =
    mirror !== undefined && `This topic is read-only while mirror "${mirror}" copies it.`;
  const read = onTopic('read', name);
  const actions = (
    <>
      <Action
        label="Empty"
        kind="danger"
        rights={[onTopic('delete', name)]}
        obstacle={obstacle || readOnly}
      >
        <EmptyTopic topic={name} />
      </Action>
      <Action
        label="Delete"
        kind="danger"
        rights={[onTopic('delete', name), onCluster('delete')]}
        obstacle={obstacle}
      >
        <DeleteTopic topic={name} />
      </Action>
      <Action
        label="Write a record"
        kind="primary"
        rights={[onTopic('write', name)]}
        obstacle={obstacle || readOnly}
      >
        <WriteRecord topic={name} />
      </Action>
    </>
  );
  const health = (
    <TopicHealth
      offline={partitions.filter(({ leader }) => leader < 0).length}
      underReplicated={partitions.filter((one) => one.isr.length < factorOf(one)).length}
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
      <Loaded query={query}>
        {(topic) => (
          <>
            {readOnly && (
              <Notice tone="info">
                {readOnly} <a href="/operations/mirrors">Show the mirror</a>
              </Notice>
            )}
            <Figures {...topic} />
            <Tabs
              base={pathTo('topics', name)}
              current={tab}
              tabs={{
                Records: (
                  <Needs right={read}>
                    <Browse topic={name} partitions={partitions.length} />
                  </Needs>
                ),
                Search: (
                  <Needs right={read}>
                    <Search topic={name} />
                  </Needs>
                ),
                Schemas: <TopicSchemas topic={name} />,
                Partitions: <Partitions topic={name} partitions={partitions} />,
                Consumers: <Consumers topic={name} />,
                'Dead letters': (
                  <Needs right={read}>
                    <DeadLetters topic={name} />
                  </Needs>
                ),
                Settings: (
                  <SettingsTable
                    settings={topic.settings.map((one) => ({
                      ...one,
                      note: one.note || (one.meaning ?? ''),
                    }))}
                    right={onTopic('alterConfigs', name)}
                    alter={(changes) => call('alterTopicSettings', { topic: name, ...changes })}
                  />
                ),
              }}
            />
          </>
        )}
      </Loaded>
    </Page>
  );
}

function Figures({ partitions, ...totals }: Output<'describeTopic'>): VNode {
  return (
    <Stats
      of={{
        Records: recordsText(totals),
        Size: sizeText(totals),
        Partitions: count(partitions.length),
        Replicas: count(partitions[0] && factorOf(partitions[0])),
      }}
    />
  );
}

function EmptyTopic({ topic }: { topic: string }): VNode {
  const run = async (): Promise<string> => {
    await call('emptyTopic', { topic });
    navigate(pathTo('topics', topic));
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

function DeleteTopic({ topic }: { topic: string }): VNode {
  const run = async (): Promise<string> => {
    await call('deleteTopic', { topic });
    navigate('/topics');
    return `Deleted ${topic}.`;
  };
  return (
    <Dialog title="Delete the topic" verb="Delete" confirm={topic} run={run}>
      <p>
        Clients lose it with all its records at once. It can be restored only if the cluster keeps
        deleted topics (deleted.topic.retention.ms).
      </p>
    </Dialog>
  );
}
