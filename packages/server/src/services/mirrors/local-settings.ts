import type { CreateMirrorsDeps } from '@relevo/mirrors/create-mirrors';
import { isChangeable } from '../../config/changeable.ts';
import { parseSetting } from '../../config/node-config.ts';
import type { NodeSettings } from '../../config/node-settings.ts';
import { textOf } from '../../config/setting-descriptions.ts';

/** This broker's settings, for the report that compares them with those of a mirror's source. */
export const localSettings = (settings: NodeSettings): CreateMirrorsDeps['localSettings'] => ({
  textOf: (name) => textOf(settings.current[name]),
  accepts: (name, value) => 'value' in parseSetting(name, value),
  isChangeable,
});
