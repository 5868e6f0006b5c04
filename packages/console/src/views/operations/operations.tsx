import type { VNode } from 'preact';
import { onCluster } from '../../api/rights.ts';
import { Page, Tabs } from '../../components/layout.tsx';
import { Needs } from '../../components/states.tsx';
import { Backups } from './backups.tsx';
import { BrokerSettings } from './broker-settings.tsx';
import { Brokers } from './brokers.tsx';
import { Mirrors } from './mirrors.tsx';
import { Moves } from './moves.tsx';

export function Operations({ tab }: { tab: string | undefined }): VNode {
  return (
    <Page title="Operations">
      <Tabs
        base="/operations"
        current={tab}
        paths={{ Reassignments: 'moves' }}
        tabs={{
          Brokers: (
            <Needs right={onCluster('describe')}>
              <Brokers />
            </Needs>
          ),
          Reassignments: (
            <Needs right={onCluster('describe')}>
              <Moves />
            </Needs>
          ),
          Backups: (
            <Needs right={onCluster('describe')}>
              <Backups />
            </Needs>
          ),
          Mirrors: (
            <Needs right={onCluster('describe')}>
              <Mirrors />
            </Needs>
          ),
          Settings: (
            <Needs right={onCluster('describeConfigs')}>
              <BrokerSettings />
            </Needs>
          ),
        }}
      />
    </Page>
  );
}
