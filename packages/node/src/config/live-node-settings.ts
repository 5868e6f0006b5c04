/**
 * The settings of a running node. A value in the cluster's metadata for this node wins over one for the cluster, which
 * wins over the configuration that the node was started with. `dynamic-settings.ts` lists the settings that can have such values.
 */
import { brokerId } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import type { Logger } from '@relevo/base/ports';
import { ALL_BROKERS } from '@relevo/controller/parts/broker-settings';
import type { BrokerSettingsState } from '@relevo/controller/parts/broker-settings';
import { DYNAMIC_SETTINGS, isDynamicSetting } from './dynamic-settings.ts';
import type { DynamicBrokerSettingScope } from './setting-types.ts';
import { capRetentionToErasureDeadline } from './erasure-limits.ts';
import { conflictingSettingErrors, parseSetting } from './node-config.ts';
import type { NodeConfig } from './node-config.ts';

type Listener = (config: NodeConfig, before: NodeConfig) => void;

export class LiveNodeSettings {
  /** The configuration that the node was started with, without dynamic changes. */
  readonly configured: NodeConfig;
  readonly #logger: Logger;
  readonly #listeners: Listener[] = [];
  #seen: BrokerSettingsState['brokerSettings'] | undefined;
  #stored: ResolvedSettings['stored'] = new Map();
  #current: NodeConfig;

  constructor(configured: NodeConfig, deps: { readonly logger: Logger }) {
    this.configured = configured;
    this.#current = capRetentionToErasureDeadline(configured);
    this.#logger = deps.logger;
  }

  /** The settings in effect now. A change replaces the object, so do not keep it. */
  get current(): NodeConfig {
    return this.#current;
  }

  /**
   * Returns whether the setting's current value was set dynamically for this broker or for the
   * cluster. Undefined if it is the value that the node started with.
   */
  sourceOf(name: string): DynamicBrokerSettingScope | undefined {
    return this.#stored.get(name)?.[0]?.source;
  }

  /**
   * Calls `listener` after each change of the settings, before any component sees the cluster image
   * with that change. The listener must not throw.
   */
  onChange(listener: Listener): void {
    this.#listeners.push(listener);
  }

  /** Calls `listener` with the new value after each change of one setting. See `onChange`. */
  watch<Key extends keyof NodeConfig>(key: Key, listener: (value: NodeConfig[Key]) => void): void {
    this.onChange((config, before) => {
      if (before[key] !== config[key]) listener(config[key]);
    });
  }

  /** Builds an options object from the settings, and updates that same object whenever the settings change. */
  view<Options extends object>(optionsOf: (config: NodeConfig) => Options): Options {
    const options = optionsOf(this.#current);
    this.onChange((config) => Object.assign(options, optionsOf(config)));
    return options;
  }

  imageChanged(image: BrokerSettingsState): void {
    if (image.brokerSettings === this.#seen) return;
    this.#seen = image.brokerSettings;
    const before = this.#current;
    const id = brokerId(this.configured['node.id']);
    const { config, stored, ignored } = resolveNodeSettings(this.configured, image, id);
    this.#stored = stored;
    this.#current = config;
    for (const reason of new Set(ignored.values())) {
      this.#logger.warn('ignoring a stored setting that this node cannot use', {
        reason,
        do: 'change it with "relevo config set", or remove it with "relevo config unset"',
      });
    }
    const changed = [...DYNAMIC_SETTINGS.keys()]
      .filter(isDynamicSetting)
      .filter((key) => before[key] !== config[key]);
    if (changed.length === 0) return;
    for (const listener of this.#listeners) listener(config, before);
    const values = changed.map((key) => [key, config[key] ?? null]);
    this.#logger.info('settings have changed', Object.fromEntries(values));
  }
}

export interface DynamicSettingValue {
  readonly source: DynamicBrokerSettingScope;
  readonly value: string;
}

export interface ResolvedSettings {
  readonly config: NodeConfig;
  /** Each setting's dynamic values, highest priority first: this broker's value, then the cluster-wide value. */
  readonly stored: ReadonlyMap<string, readonly DynamicSettingValue[]>;
  /** For each dynamic setting that this node ignores as invalid, the reason why. */
  readonly ignored: ReadonlyMap<string, string>;
}

/**
 * Returns the settings of node `id`: its configuration, overridden by the dynamic settings in the
 * metadata. Invalid dynamic values are ignored, because the node must still start if another
 * version has stored them, or if its configuration file has changed since they were checked.
 */
export function resolveNodeSettings(
  configured: NodeConfig,
  { brokerSettings }: BrokerSettingsState,
  id: BrokerId,
): ResolvedSettings {
  const values = new Map<string, unknown>();
  const stored = new Map<string, readonly DynamicSettingValue[]>();
  const ignored = new Map<string, string>();
  for (const owner of new Set([ALL_BROKERS, id])) {
    for (const [name, text] of brokerSettings.get(owner) ?? []) {
      const parsed =
        isDynamicSetting(name) && (owner === ALL_BROKERS || DYNAMIC_SETTINGS.get(name) === 'broker')
          ? parseSetting(name, text)
          : { mistake: `this version of Relevo cannot change ${name} in this way` };
      if ('mistake' in parsed) {
        ignored.set(name, parsed.mistake);
      } else {
        values.set(name, parsed.value);
        const source = owner === ALL_BROKERS ? 'cluster' : 'broker';
        stored.set(name, [{ source, value: text }, ...(stored.get(name) ?? [])]);
      }
    }
  }
  // Drop every dynamic setting that is named in an error message about contradicting settings.
  // Repeat until nothing more is dropped.
  for (;;) {
    const config: NodeConfig = { ...configured, ...Object.fromEntries(values) };
    const count = values.size;
    for (const mistake of count === 0 ? [] : conflictingSettingErrors(config)) {
      for (const name of mistake.split(/[^\w.]+/)) {
        if (!values.delete(name)) continue;
        stored.delete(name);
        ignored.set(name, mistake);
      }
    }
    if (values.size === count)
      return { config: capRetentionToErasureDeadline(config), stored, ignored };
  }
}
