/** The settings of groups. Members and offsets are not metadata: the coordinators keep them. */
import type { AclCallerIdentity } from '@relevo/base/rights';
import { validateTextLength } from './limits.ts';
import { sortedByKey } from './part.ts';
import type {
  MetadataPartDraft,
  MetadataFieldDefinitions,
  MetadataRecordDefinitions,
} from './part.ts';

/** The maximum length of a group id. The coordinators have the same limit. */
const GROUP_ID_MAX = 1024;

export interface GroupSettingsMetadataState {
  /**
   * The settings of groups as text, by group and then by name; see `group-config.ts`. A group
   * without settings has no entry.
   */
  readonly groupSettings: ReadonlyMap<string, ReadonlyMap<string, string>>;
  /**
   * For each group, the user who set its dead-letter topic. Dead letters are written with that
   * user's rights.
   */
  readonly deadLetterOwners: ReadonlyMap<string, AclCallerIdentity>;
}

export type GroupSettingsMetadataRecord = GroupSettingRecord | DeadLetterOwner;

interface DeadLetterOwner {
  readonly kind: 'deadLetterOwner';
  readonly groupId: string;
  /** The user who set the group's dead-letter topic; undefined if nobody is known. */
  readonly owner: AclCallerIdentity | undefined;
}

export interface GroupSettingRecord {
  readonly kind: 'groupSetting';
  readonly groupId: string;
  readonly name: string;
  /** The new value; undefined resets the setting to its default. */
  readonly value: string | undefined;
}

export const validateGroupId = (id: string): string | undefined =>
  validateTextLength('the group id', id, 1, GROUP_ID_MAX);

export const GROUP_SETTINGS_METADATA_FIELDS: MetadataFieldDefinitions<
  GroupSettingsMetadataState,
  GroupSettingsMetadataRecord
> = {
  deadLetterOwners: {
    empty: new Map(),
    snapshot: ({ deadLetterOwners }) =>
      sortedByKey(deadLetterOwners).map(([groupId, owner]) => ({
        kind: 'deadLetterOwner',
        groupId,
        owner,
      })),
  },
  groupSettings: {
    empty: new Map(),
    snapshot: ({ groupSettings }) =>
      sortedByKey(groupSettings).flatMap(([groupId, config]) =>
        sortedByKey(config).map(([name, value]) => ({
          kind: 'groupSetting',
          groupId,
          name,
          value,
        })),
      ),
  },
};

export const GROUP_SETTINGS_METADATA_RECORDS: MetadataRecordDefinitions<
  GroupSettingsMetadataRecord,
  MetadataPartDraft<GroupSettingsMetadataState>
> = {
  deadLetterOwner: {
    parse: (fields) => ({ kind: 'deadLetterOwner', ...fields }),
    validate: ({ groupId }) => validateGroupId(groupId),
    replay({ groupId, owner }, { state, writable }) {
      const owners = writable(state.deadLetterOwners);
      if (owner === undefined) owners.delete(groupId);
      else owners.set(groupId, owner);
      state.deadLetterOwners = owners;
    },
  },
  groupSetting: {
    parse: (fields) => ({ kind: 'groupSetting', ...fields }),
    validate: ({ groupId, name, value }) =>
      validateGroupId(groupId) ??
      validateTextLength('the name of the setting', name, 1) ??
      validateTextLength('the value of the setting', value ?? '', 0),
    replay({ groupId, name, value }, { state, writable }) {
      const all = writable(state.groupSettings);
      const config = new Map(all.get(groupId));
      if (value === undefined) config.delete(name);
      else config.set(name, value);
      if (config.size === 0) all.delete(groupId);
      else all.set(groupId, config);
      state.groupSettings = all;
    },
  },
};
