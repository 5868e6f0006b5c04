/** Defines the setting that makes a new cluster refuse clients until it has been restored from a backup. */
import { booleanSettingSchema } from './setting-types.ts';
import type { SettingDefinitions } from './setting-types.ts';

export const restoreSettingDefinitions = {
  'backup.restore.wait': {
    schema: booleanSettingSchema.default(false),
    text:
      'An empty cluster serves no client until `relevo backup restore` has restored it. This has ' +
      'no effect on a cluster that has ever had a topic, or was restored.',
  },
} satisfies SettingDefinitions;
