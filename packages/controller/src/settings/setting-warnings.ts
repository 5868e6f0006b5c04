/** Tells whoever sets a topic setting that it changes nothing, or less than it seems to. */
import type { AlterTopicConfig } from '../commands.ts';
import { SETTINGS_WITHOUT_EFFECT } from './settings-without-effect.ts';
import { hasRetention, isCompacted, topicSettings } from './topic-config.ts';
import type { TopicSettings } from './topic-config.ts';

const FOR_COMPACTION: readonly string[] = [
  'delete.retention.ms',
  'max.compaction.lag.ms',
  'min.cleanable.dirty.ratio',
  'min.compaction.lag.ms',
];

/**
 * Returns warnings for newly set topic settings that have no effect, or only part of the expected
 * effect. `before` has the topic's overrides before the change.
 */
export function ineffectiveTopicSettingWarnings(
  before: ReadonlyMap<string, string>,
  { set, unset }: Pick<AlterTopicConfig, 'set' | 'unset'>,
  defaults: TopicSettings,
  hasStore = false,
): string[] {
  const after = new Map(before);
  for (const name of unset) after.delete(name);
  // The values are raw user input, such as " TRUE". Normalize them so that they can be parsed.
  for (const [name, value] of set) after.set(name, value.replace(/\s/g, '').toLowerCase());
  const settings = topicSettings(after, defaults);
  return [...set].flatMap(([name, value]) => {
    if (name === 'min.insync.racks' && settings.minInsyncRacks > defaults.minInsyncRacks)
      return `${name} of a topic does not cover the state of groups, transactions and queues. Set it for the cluster too.`;
    const why =
      SETTINGS_WITHOUT_EFFECT.get(name)?.why ?? unmetNeed(name, value, settings, hasStore);
    return why === undefined ? [] : `${name} is accepted, but has no effect. ${why}`;
  });
}

function unmetNeed(
  name: string,
  value: string,
  settings: TopicSettings,
  hasStore: boolean,
): string | undefined {
  if (/^(local|remote)\./.test(name) && !hasStore) return 'It needs an `archive.store`.';
  // Do not warn that a negative value has no effect: it means "no limit" anyway.
  if (Number(value) < 0) return undefined;
  if (name.startsWith('retention.') && !hasRetention(settings))
    return 'It needs a `cleanup.policy` with `delete`.';
  if (name.startsWith('local.') && !settings.remoteStorageEnable)
    return 'It needs `remote.storage.enable=true`.';
  if (FOR_COMPACTION.includes(name) && !isCompacted(settings))
    return 'It needs a `cleanup.policy` with `compact`.';
  return undefined;
}
