import type { VNode } from 'preact';
import { clusterRight } from '../../api/rights.ts';
import { Page, Tabs } from '../../components/layout.tsx';
import { RequireRight } from '../../components/states.tsx';
import { Backups } from './backups.tsx';
import { BrokerSettings } from './broker-settings.tsx';
import { Brokers } from './brokers.tsx';
import { Mirrors } from './mirrors.tsx';
import { ReplicaMovesView } from './moves.tsx';

export function OperationsPage({ tab }: { tab: string | undefined }): VNode {
  return (
    <Page title="Operations">
      <Tabs
        base="/operations"
        current={tab}
        paths={{ Reassignments: 'moves' }}
        tabs={{
          Brokers: (
            <RequireRight right={clusterRight('describe')}>
              <Brokers />
            </RequireRight>
          ),
          Reassignments: (
            <RequireRight right={clusterRight('describe')}>
              <ReplicaMovesView />
            </RequireRight>
          ),
          Backups: (
            <RequireRight right={clusterRight('describe')}>
              <Backups />
            </RequireRight>
          ),
          Mirrors: (
            <RequireRight right={clusterRight('describe')}>
              <Mirrors />
            </RequireRight>
          ),
          Settings: (
            <RequireRight right={clusterRight('describeConfigs')}>
              <BrokerSettings />
            </RequireRight>
          ),
        }}
      />
    </Page>
  );
}
