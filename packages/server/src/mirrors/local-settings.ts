import type { CreateMirroringServicesDeps } from '@relevo/mirrors/create-mirrors';
import { isDynamicSetting } from '@relevo/node/config/dynamic-settings';
import { parseSetting } from '@relevo/node/config/node-config';
import type { LiveNodeSettings } from '@relevo/node/config/live-node-settings';
import { formatSettingValue } from '@relevo/node/config/setting-descriptions';

/** This broker's settings, for the report that compares them with those of a mirror's source. */
export const brokerSettingsForMirrorComparison = (
  settings: LiveNodeSettings,
): CreateMirroringServicesDeps['localSettings'] => ({
  textOf: (name) => formatSettingValue(settings.current[name]),
  accepts: (name, value) => 'value' in parseSetting(name, value),
  isChangeable: isDynamicSetting,
});
