/** The settings of brokers, as the SDK shows and changes them. */
import { AdminService } from '@relevo/rpc/gen/client/admin';
import type { BrokerConnectionPool } from '@relevo/client-connection/broker-connection-pool';
import { RelevoError, toRelevoError } from '@relevo/client-connection/errors';
import { checkedBoolean, checkedArray, checkedString } from '@relevo/client-connection/options';
import { checkBrokerId, checkAdminCallOptions, checkTopicConfigOption } from './admin-options.ts';
import type { AdminCallOptions } from './admin-options.ts';
import type { DescribedCluster } from './admin-results.ts';

export interface BrokerSettingsQuery extends AdminCallOptions {
  /** The broker to describe. Default: the cluster-wide settings; values from files then come from any one broker. */
  readonly broker?: number | undefined;
  /** The names of the settings to describe. Default: all. */
  readonly names?: readonly string[];
}

export interface BrokerSettingsChange extends AdminCallOptions {
  /** Default: the whole cluster. A broker's own value wins over that of the cluster. */
  readonly broker?: number | undefined;
  /** Values as in a configuration file: `{ 'log.retention.ms': '3d' }`. */
  readonly set?: Readonly<Record<string, string | number | boolean>>;
  /** Settings to remove. Each falls back to the cluster-wide value, the configuration file or its default. */
  readonly unset?: readonly string[];
  /** Only validate, do not change anything. */
  readonly validateOnly?: boolean;
}

export interface BrokerSetting {
  readonly name: string;
  /** The value in effect, or an empty string if the setting has none. */
  readonly value: string;
  /** Where the value comes from: `broker`, `cluster`, `file` (also the environment and flags) or `default`. */
  readonly source: string;
  /** How the setting can be changed: `broker` (per broker or cluster-wide), `cluster` (cluster-wide) or `restart`. */
  readonly scope: string;
  readonly meaning: string;
  /** The value from each source that sets one, in order of precedence. The first is in effect. */
  readonly sources: readonly { readonly source: string; readonly value: string }[];
  /** The per-broker overrides of this setting. They are listed when the whole cluster is described. */
  readonly brokers: readonly { readonly broker: number; readonly value: string }[];
  /** If the broker ignores the value stored for this setting, this says why. Otherwise it is empty. */
  readonly note: string;
}

const ANSWER_MS = 10_000;

export function checkBrokerSettingsQuery(options: BrokerSettingsQuery): void {
  checkAdminCallOptions('call of describeBrokerSettings', options, { broker: true, names: true });
  if (options.broker !== undefined) checkBrokerId(options.broker);
  for (const name of checkedArray('names', options.names ?? [])) checkedString('a setting', name);
}

export function checkBrokerSettingsChange(options: BrokerSettingsChange): void {
  const names = { broker: true, set: true, unset: true, validateOnly: true } as const;
  checkAdminCallOptions('call of alterBrokerSettings', options, names);
  if (options.broker !== undefined) checkBrokerId(options.broker);
  checkTopicConfigOption('set', options.set);
  for (const name of checkedArray('unset', options.unset ?? [])) checkedString('a setting', name);
  checkedBoolean('validateOnly', options.validateOnly ?? false);
}

/** Asks a node directly for its settings, because only the node itself knows its configuration file. */
export async function fetchBrokerSettings(
  connections: BrokerConnectionPool,
  { brokers, voters, observers }: DescribedCluster,
  { broker, names = [], timeoutMs = ANSWER_MS }: BrokerSettingsQuery,
): Promise<readonly BrokerSetting[]> {
  const nodes = [...brokers, ...voters, ...observers];
  const address = nodes.find(({ id }) => id === broker)?.address;
  if (address === undefined) {
    const known = [...new Set(nodes.map(({ id }) => id))].sort((a, b) => a - b).join(', ');
    const message = `broker ${broker} is not registered (the nodes are ${known})`;
    throw new RelevoError('BROKER_ID_NOT_REGISTERED', message);
  }
  try {
    const request = { brokerId: broker, names };
    const { settings } = await connections
      .channel(address)
      .call(AdminService.describeBrokerSettings, request, { deadlineMs: timeoutMs });
    return settings;
  } catch (error) {
    throw toRelevoError(`asking broker ${broker} at ${address} for its settings`, error);
  }
}
