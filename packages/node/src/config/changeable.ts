/** The settings that can change while the cluster runs. All others need a restart. */
import { SETTING_ROWS } from './node-config.ts';
import type { NodeConfig } from './node-config.ts';
import type { Scope } from './setting-types.ts';

/**
 * The settings that can change without a restart. Code must read them from `NodeSettings`, not from
 * the configuration that the node started with.
 */
export const CHANGEABLE: ReadonlyMap<string, Scope> = new Map(
  Object.entries(SETTING_ROWS).flatMap(([name, { scope }]) =>
    scope === undefined ? [] : [[name, scope]],
  ),
);

export const isChangeable = (name: string): name is keyof NodeConfig => CHANGEABLE.has(name);
