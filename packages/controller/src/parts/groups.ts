/** The settings of groups. Members and offsets are not metadata: the coordinators keep them. */
import { flawOfText } from './limits.ts';
import { sortedByKey } from './part.ts';
import type { Draft, FieldDefinitions, RecordDefinitions } from './part.ts';

/** The coordinators have the same limit. */
const GROUP_ID_MAX = 1024;

export interface GroupsState {
  /** By group and name, as text; see `group-config.ts`. A group without settings has no entry. */
  readonly groupSettings: ReadonlyMap<string, ReadonlyMap<string, string>>;
}

export interface GroupSettingRecord {
  readonly kind: 'groupSetting';
  readonly groupId: string;
  readonly name: string;
  /** Undefined: reset to the default. */
  readonly value: string | undefined;
}

export const flawOfGroupId = (id: string): string | undefined =>
  flawOfText('the group id', id, 1, GROUP_ID_MAX);

export const GROUP_FIELDS: FieldDefinitions<GroupsState, GroupSettingRecord> = {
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

export const GROUP_RECORDS: RecordDefinitions<GroupSettingRecord, Draft<GroupsState>> = {
  groupSetting: {
    parse: (fields) => ({ kind: 'groupSetting', ...fields }),
    flaw: ({ groupId, name, value }) =>
      flawOfGroupId(groupId) ??
      flawOfText('the name of the setting', name, 1) ??
      flawOfText('the value of the setting', value ?? '', 0),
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
