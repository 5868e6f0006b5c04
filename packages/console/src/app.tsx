import {
  PIPELINE_GROUP_SUFFIX,
  PIPELINE_STATUS_TOPIC_SUFFIX,
} from '@relevo/domain/pipeline-status';
import type { VNode } from 'preact';
import { useErrorBoundary, useLayoutEffect } from 'preact/hooks';
import { setBrokerUrls } from './api/brokers.ts';
import { asError } from './api/call.ts';
import { storedBearerToken, usesCertificate } from './api/credentials.ts';
import { OutageContext, outageOf } from './api/outage.ts';
import { clusterRight, groupRight, topicRight, SessionContext, useHasRight } from './api/rights.ts';
import { useQuery } from './api/use-query.ts';
import { Page } from './components/layout.tsx';
import { EmptyState, WhenLoaded, RequireRight } from './components/states.tsx';
import { pageAt } from './lib/pages.ts';
import { usePath } from './lib/router.ts';
import { ConsoleShell } from './shell.tsx';
import { ClusterPage } from './views/cluster/cluster.tsx';
import { GroupPage } from './views/groups/group.tsx';
import { GroupsPage } from './views/groups/groups.tsx';
import { Login } from './views/login.tsx';
import { MqttClient } from './views/mqtt/client.tsx';
import { MqttClients } from './views/mqtt/clients.tsx';
import { OperationsPage } from './views/operations/operations.tsx';
import { PipelinePage } from './views/pipelines/pipeline.tsx';
import { Pipelines } from './views/pipelines/pipelines.tsx';
import { QueuePage } from './views/queues/queue.tsx';
import { Queues } from './views/queues/queues.tsx';
import { SchemaSubjectPage } from './views/registry/subject.tsx';
import { SchemaSubjectsPage } from './views/registry/subjects.tsx';
import { SecurityPage } from './views/security/security.tsx';
import { StreamApplicationPage } from './views/streams/application.tsx';
import { StreamApplicationsPage } from './views/streams/applications.tsx';
import { RecordTrace } from './views/topics/record-trace.tsx';
import { TopicPage } from './views/topics/topic.tsx';
import { Topics } from './views/topics/topics.tsx';
import { Transactions } from './views/transactions/transactions.tsx';

const HEARTBEAT_MS = 2_000;

export function App(): VNode {
  const heartbeat = useQuery('describeSession', {}, HEARTBEAT_MS);
  const { session, logins = [] } = heartbeat.data ?? {};
  const path = usePath();
  useLayoutEffect(() => {
    if (session) setBrokerUrls(session.brokers.map(({ url }) => url));
    usesCertificate.set(
      session !== undefined && storedBearerToken.value === '' && logins.includes('certificate'),
    );
  }, [session]);

  if (session === undefined) {
    return (
      <main class="entrance">
        <WhenLoaded query={heartbeat}>{() => <Login logins={logins} />}</WhenLoaded>
      </main>
    );
  }
  return (
    // If another cluster answers at the same address, the key closes the dialog that was opened for the first.
    <SessionContext.Provider key={session.clusterId} value={session}>
      <OutageContext.Provider value={outageOf(heartbeat)}>
        <ConsoleShell session={session} isConnected={heartbeat.error === undefined}>
          <View
            key={path
              .slice(0, path[0] === 'operations' || path[0] === 'security' ? 1 : 2)
              .join('/')}
            path={path}
          />
        </ConsoleShell>
      </OutageContext.Provider>
    </SessionContext.Provider>
  );
}

function View({ path }: { path: readonly string[] }): VNode {
  const [, name = '', tab, partition, offset] = path;
  const [crash] = useErrorBoundary((error) => console.error(error));
  const seesCluster = useHasRight(clusterRight('describe'));
  if (crash)
    return (
      <EmptyState title="This view has failed">
        Reload the page. If it fails again, please report this: {asError(crash).message}
      </EmptyState>
    );
  switch (pageAt(path)) {
    case '/':
      return (
        <WhenLoaded query={seesCluster}>{(may) => (may ? <ClusterPage /> : <Topics />)}</WhenLoaded>
      );
    case '/topics':
      return <Topics />;
    case '/topics/:topic':
      return (
        <RequireRight right={topicRight('describe', name)}>
          <TopicPage name={name} tab={tab} />
        </RequireRight>
      );
    case '/topics/:topic/records/:partition/:offset':
      return (
        <RequireRight right={topicRight('read', name)}>
          <RecordTrace topic={name} partition={Number(partition)} offset={Number(offset)} />
        </RequireRight>
      );
    case '/registry':
      return <SchemaSubjectsPage />;
    case '/registry/:subject':
      return <SchemaSubjectPage name={name} />;
    case '/groups':
      return <GroupsPage />;
    case '/groups/:group':
      return (
        <RequireRight right={groupRight('describe', name)}>
          <GroupPage name={name} tab={tab} />
        </RequireRight>
      );
    case '/queues':
      return <Queues />;
    case '/queues/:queue':
      return (
        <RequireRight right={groupRight('describe', name)}>
          <QueuePage name={name} tab={tab} />
        </RequireRight>
      );
    case '/streams':
      return <StreamApplicationsPage />;
    case '/streams/:application':
      return (
        <RequireRight right={groupRight('describe', name)}>
          <StreamApplicationPage id={name} tab={tab} />
        </RequireRight>
      );
    case '/pipelines':
      return <Pipelines />;
    case '/pipelines/:pipeline':
      return (
        <RequireRight right={groupRight('describe', name + PIPELINE_GROUP_SUFFIX)}>
          <RequireRight right={topicRight('read', name + PIPELINE_STATUS_TOPIC_SUFFIX)}>
            <PipelinePage id={name} />
          </RequireRight>
        </RequireRight>
      );
    case '/transactions':
      return <Transactions />;
    case '/mqtt':
    case '/mqtt/:client':
      return (
        <RequireRight right={clusterRight('describe')}>
          {name === '' ? <MqttClients /> : <MqttClient id={name} />}
        </RequireRight>
      );
    case '/operations':
      return <OperationsPage tab={name} />;
    case '/security':
      return <SecurityPage tab={name} />;
    case undefined:
      return (
        <Page title="Not found">
          <EmptyState title="There is no such page">
            Check the address, or <a href="/">go to the start</a>.
          </EmptyState>
        </Page>
      );
  }
}
