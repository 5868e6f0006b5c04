/** The setting with which a new cluster waits to be restored. */
import { boolean } from './setting-types.ts';
import type { Fields } from './setting-types.ts';

export const restoreFields: Fields<RestoreConfig> = {
  'backup.restore.wait': boolean.default(false),
};

export interface RestoreConfig {
  /**
   * An empty cluster serves no client until `relevo backup restore` has restored it. This has no
   * effect on a cluster that has ever had a topic, or was restored. Default: false.
   */
  readonly 'backup.restore.wait': boolean;
}
