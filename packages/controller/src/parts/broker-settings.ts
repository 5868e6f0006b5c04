/** Stores dynamic broker settings as text. Their names and values are validated by `@relevo/node`. */
import { NO_BROKER, brokerId } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import { validateTextLength } from './limits.ts';
import { sortedByKey } from './part.ts';
import type {
  MetadataPartDraft,
  MetadataFieldDefinitions,
  MetadataRecordDefinitions,
} from './part.ts';

/** In place of a broker's id: the setting is for all nodes. */
export const ALL_BROKERS: BrokerId = NO_BROKER;

export interface BrokerSettingsState {
  /**
   * The settings that were changed at run time, as text, by broker or `ALL_BROKERS` and then by
   * name. A broker without settings has no entry.
   */
  readonly brokerSettings: ReadonlyMap<BrokerId, ReadonlyMap<string, string>>;
}

/** Sets or removes one setting of a node, or of all nodes. */
export interface BrokerSettingRecord {
  readonly kind: 'brokerSetting';
  /** The node that the setting is for, or `ALL_BROKERS`. */
  readonly brokerId: BrokerId;
  readonly name: string;
  /** The new value; undefined removes the setting. */
  readonly value: string | undefined;
}

export const BROKER_SETTING_FIELDS: MetadataFieldDefinitions<
  BrokerSettingsState,
  BrokerSettingRecord
> = {
  brokerSettings: {
    empty: new Map(),
    snapshot: ({ brokerSettings }) =>
      sortedByKey(brokerSettings).flatMap(([id, values]) =>
        sortedByKey(values).map(([name, value]) => ({
          kind: 'brokerSetting',
          brokerId: id,
          name,
          value,
        })),
      ),
  },
};

export const BROKER_SETTING_RECORDS: MetadataRecordDefinitions<
  BrokerSettingRecord,
  MetadataPartDraft<BrokerSettingsState>
> = {
  brokerSetting: {
    parse: (fields) => ({ kind: 'brokerSetting', ...fields, brokerId: brokerId(fields.brokerId) }),
    validate: ({ name, value }) =>
      validateTextLength('the name of the setting', name, 1) ??
      validateTextLength('the value of the setting', value ?? '', 0),
    replay({ brokerId: id, name, value }, { state, writable }) {
      const all = writable(state.brokerSettings);
      const values = new Map(all.get(id));
      if (value === undefined) values.delete(name);
      else values.set(name, value);
      if (values.size === 0) all.delete(id);
      else all.set(id, values);
      state.brokerSettings = all;
    },
  },
};
