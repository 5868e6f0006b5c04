/**
 * Changes the settings of a group. The group need not exist yet, so that it can be configured
 * before its first read.
 */
import { ApiError } from '@relevo/base/errors';
import { aclCallerIdentityKey } from '@relevo/base/rights';
import type { AlterGroupConfig, ControllerDecision, EmptyAnswer } from '../commands.ts';
import { DEAD_LETTER_SETTING, checkGroupSetting, checkGroupSettingName } from './group-config.ts';
import type { ClusterImage } from '../image.ts';
import { validateGroupId } from '../parts/groups.ts';
import type { GroupSettingsMetadataRecord, GroupSettingRecord } from '../parts/groups.ts';

/** The most groups that can have settings of their own. Every node keeps those in memory. */
export const GROUPS_WITH_SETTINGS_MAX = 10_000;
/** The limit on the total size of all groups' settings in the cluster metadata, in characters. */
const SETTINGS_SIZE_MAX = 4_000_000;

export function decideAlterGroupConfig(
  image: ClusterImage,
  change: Omit<AlterGroupConfig, 'kind'>,
): ControllerDecision<EmptyAnswer> {
  const { group, set, unset, onlyIfUnset } = change;
  const problem = validateGroupId(group);
  if (problem !== undefined) throw new ApiError('INVALID_GROUP_ID', problem);
  const present = image.groupSettings.get(group);
  const records: GroupSettingRecord[] = [];
  for (const [name, given] of set) {
    const value = checkGroupSetting(name, given);
    const was = present?.get(name);
    if (was === value || (onlyIfUnset && was !== undefined)) continue;
    records.push({ kind: 'groupSetting', groupId: group, name, value });
  }
  if (records.some(({ name }) => present?.has(name) !== true)) checkRoom(image, group);
  for (const name of new Set(unset)) {
    if (set.has(name)) {
      throw new ApiError('INVALID_REQUEST', `${name} is both set and reset: choose one`);
    }
    if (present?.has(name) !== true) checkGroupSettingName(name);
    else records.push({ kind: 'groupSetting', groupId: group, name, value: undefined });
  }
  return { records: [...records, ...ownerChange(image, change)], atomic: true, response: {} };
}

/**
 * Returns the metadata record, if one is needed, that updates the owner of a group's dead-letter
 * topic: the user whose write permission is checked for dead letters. Whoever sets the topic
 * becomes the owner, even if its name stays the same.
 */
function ownerChange(
  image: ClusterImage,
  { group, set, unset, onlyIfUnset, owner: caller }: Omit<AlterGroupConfig, 'kind'>,
): GroupSettingsMetadataRecord[] {
  const topic = unset.includes(DEAD_LETTER_SETTING) ? '' : set.get(DEAD_LETTER_SETTING);
  const isKept = onlyIfUnset && image.groupSettings.get(group)?.has(DEAD_LETTER_SETTING) === true;
  if (topic === undefined || isKept) return [];
  const owner = topic === '' ? undefined : caller;
  const [before, after] = [
    aclCallerIdentityKey(image.deadLetterOwners.get(group)),
    aclCallerIdentityKey(owner),
  ];
  if (after.length > before.length) checkRoom(image, group);
  return after === before ? [] : [{ kind: 'deadLetterOwner', groupId: group, owner }];
}

function checkRoom({ groupSettings, deadLetterOwners }: ClusterImage, group: string): void {
  let size = 0;
  for (const owner of deadLetterOwners.values()) size += aclCallerIdentityKey(owner).length;
  for (const [id, config] of groupSettings) {
    for (const [name, value] of config) size += id.length + name.length + value.length;
  }
  const hasPlace = groupSettings.has(group) || groupSettings.size < GROUPS_WITH_SETTINGS_MAX;
  if (hasPlace && size < SETTINGS_SIZE_MAX) return;
  throw new ApiError(
    'POLICY_VIOLATION',
    `the cluster has no room for more settings of group "${group}": ${groupSettings.size} groups have settings; delete the queues that you no longer use`,
  );
}
