import type { VNode } from 'preact';
import { useContext } from 'preact/hooks';
import { callApi } from '../../api/call.ts';
import { clusterRight, SessionContext } from '../../api/rights.ts';
import { useQuery } from '../../api/use-query.ts';
import { optionalNumber, Select } from '../../components/fields.tsx';
import { SettingsTable } from '../../components/settings-table.tsx';
import { WhenLoaded } from '../../components/states.tsx';
import { setUrlParams, useUrlQueryParams } from '../../lib/router.ts';

export function BrokerSettings(): VNode {
  const chosen = useUrlQueryParams()('broker');
  const broker = optionalNumber(chosen);
  const brokers = useContext(SessionContext)?.brokers ?? [];
  const fixed: Record<string, string> = {
    restart: 'Set at start',
    ...(broker !== undefined && { cluster: 'For all brokers' }),
  };
  return (
    <>
      <div class="toolbar">
        <Select
          label="Settings of"
          name="broker"
          value={chosen}
          onChange={(id) => setUrlParams({ broker: id })}
          options={[
            ['', 'The whole cluster'],
            ...brokers.map(({ id }) => [String(id), `Broker ${id}`] as const),
          ]}
        />
      </div>
      <WhenLoaded query={useQuery('describeSettings', { broker }, 10_000)}>
        {({ settings }) => (
          <SettingsTable
            right={clusterRight('alterConfigs')}
            alter={(changes) => callApi('alterSettings', { broker, ...changes })}
            settings={settings.map((row) => ({
              ...row,
              isDefault: row.source === 'default',
              note: `${row.meaning} ${row.note}`,
              fixed: fixed[row.scope],
            }))}
          />
        )}
      </WhenLoaded>
    </>
  );
}
