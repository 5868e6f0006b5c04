/**
 * Turns incremental changes of a topic's or group's settings, such as appending to a list, into the
 * whole values that the controller accepts. This read-modify-write is not atomic, so two callers
 * that change the same list at the same moment may undo each other's change.
 */
import { ApiError } from '@relevo/base/errors';
import type { AlterTopicConfig } from '@relevo/controller/commands';
import { isListSetting } from '@relevo/controller/settings/topic-config';
import type { DescribedSetting } from '@relevo/controller/settings/topic-config';

export type CurrentSettingValues = readonly Pick<
  DescribedSetting,
  'name' | 'value' | 'isDefault'
>[];
export type ResolvedSettingChange = Pick<AlterTopicConfig, 'set' | 'unset'>;

export interface SettingChange {
  readonly name: string;
  /**
   * What to do with the setting. `append` and `subtract` add and remove items of a comma-separated
   * list.
   */
  readonly operation: 'set' | 'unset' | 'append' | 'subtract';
  /** The new value, or the items to append or subtract. The operation `unset` ignores it. */
  readonly value: string;
}

/**
 * Turns incremental changes into whole values to set and unset. Settings that are not named keep
 * their values. Throws an ApiError for an invalid change.
 */
export function resolveIncrementalSettings(
  config: CurrentSettingValues,
  changes: readonly SettingChange[],
): ResolvedSettingChange {
  if (new Set(changes.map(({ name }) => name)).size !== changes.length) {
    throw new ApiError(
      'INVALID_REQUEST',
      'the request has several changes of one setting: send one',
    );
  }
  const set = new Map<string, string>();
  const unset: string[] = [];
  for (const { name, operation, value } of changes) {
    if (operation === 'unset') {
      // As in Kafka, unsetting an unknown setting is ignored.
      if (config.some((one) => one.name === name)) unset.push(name);
    } else if (operation === 'set') {
      set.set(name, value);
    } else {
      if (!isListSetting(name)) {
        throw new ApiError('INVALID_CONFIG', `${name} is not a list: set the whole value instead`);
      }
      const present = itemsOf(config.find((one) => one.name === name)?.value ?? '');
      const given = itemsOf(value);
      const items =
        operation === 'append'
          ? [...new Set([...present, ...given])]
          : present.filter((item) => !given.includes(item));
      set.set(name, items.join(','));
    }
  }
  return { set, unset };
}

/** Returns the change after which a topic or group has the `wanted` settings and no others. */
export const resolveSettingsReplacement = (
  config: CurrentSettingValues,
  wanted: ReadonlyMap<string, string>,
): ResolvedSettingChange => ({
  set: wanted,
  unset: config
    .filter(({ name, isDefault }) => !isDefault && !wanted.has(name))
    .map(({ name }) => name),
});

const itemsOf = (list: string): string[] =>
  list
    .split(',')
    .map((item) => item.trim())
    .filter((item) => item !== '');
