/** The settings that can change while the cluster runs. All others need a restart. */
import { SETTING_DEFINITIONS } from './node-config.ts';
import type { NodeConfig } from './node-config.ts';
import type { DynamicBrokerSettingScope } from './setting-types.ts';

/**
 * The settings that can change without a restart. Code must read them from `LiveNodeSettings`, not from
 * the configuration that the node started with.
 */
export const DYNAMIC_SETTINGS: ReadonlyMap<string, DynamicBrokerSettingScope> = new Map(
  Object.entries(SETTING_DEFINITIONS).flatMap(([name, { scope }]) =>
    scope === undefined ? [] : [[name, scope]],
  ),
);

export const isDynamicSetting = (name: string): name is keyof NodeConfig =>
  DYNAMIC_SETTINGS.has(name);
