/**
 * Reads and changes the settings of share groups, on any broker. The group need not exist. The
 * calling services check rights.
 */
import type { AclCallerIdentity } from '@relevo/base/rights';
import { decideAlterGroupConfig } from '@relevo/controller/settings/group-commands';
import { describeGroupSettings, shareSettingsOf } from '@relevo/controller/settings/group-config';
import type {
  DescribedGroupSetting,
  ShareSettings,
} from '@relevo/controller/settings/group-config';
import type { ClusterImage } from '@relevo/controller/image';
import { checkGroupId } from '@relevo/coordination/groups/heartbeat-checks';
import { MULTI_TOPIC_KEY_ORDER_WARNING } from '@relevo/domain/queue-headers';
import { shareGroupDefaultsOf } from '@relevo/node/config/share-group-config';
import type { ShareGroupConfig } from '@relevo/node/config/share-group-config';
import type { ControllerAdminClient } from '@relevo/node/lifecycle/admin-client';
import type { MetadataFreshness } from '@relevo/node/lifecycle/metadata-freshness';
import type { ClusterAdminService } from '@relevo/services/core/admin';
import type { Caller } from '@relevo/services/core/caller';
import { REQUEST_SETTINGS_MAX, checkRequestEntryCount } from '@relevo/services/core/request-limits';
import { hasQueueDefaults, queueDefaults } from './queue-defaults.ts';

export interface QueueSettingsServiceDeps {
  readonly image: () => ClusterImage;
  readonly controller: Pick<ControllerAdminClient, 'for'>;
  readonly admin: Pick<ClusterAdminService, 'untilImage'>;
  readonly freshness: Pick<MetadataFreshness, 'untilCurrent'>;
}

interface QueueSettingsChange {
  readonly group: string;
  readonly set: ReadonlyMap<string, string>;
  /** Settings to reset to their defaults. `others`: all that are not in `set`. Default: none. */
  readonly unset?: readonly string[] | 'others';
  /** If true, `set` does not overwrite values that the group already has. Default: false. */
  readonly onlyIfUnset?: boolean;
  /** If this change sets the dead-letter topic, the user whose ACLs then apply to writing dead letters. */
  readonly owner?: AclCallerIdentity | undefined;
  /** Checks the change without making it. Default: false. */
  readonly validateOnly?: boolean;
}

export class QueueSettingsService {
  readonly #deps: QueueSettingsServiceDeps;
  readonly #defaults: ShareSettings;

  constructor(config: ShareGroupConfig, deps: QueueSettingsServiceDeps) {
    this.#defaults = shareGroupDefaultsOf(config);
    this.#deps = deps;
  }

  /** The defaults in which a queue differs from other share groups, by the names of their settings. */
  get defaults(): ReadonlyMap<string, string> {
    return queueDefaults(this.#defaults);
  }

  /** The effective settings, as far as this broker knows. */
  of(group: string): ShareSettings {
    return shareSettingsOf(this.#deps.image(), group, this.#defaults);
  }

  /** Returns what to tell a user of a queue that reads `topicCount` topics. */
  warnings(group: string, topicCount: number): string[] {
    return topicCount > 1 && this.of(group).ordering === 'key'
      ? [MULTI_TOPIC_KEY_ORDER_WARNING]
      : [];
  }

  async describe(group: string): Promise<readonly DescribedGroupSetting[]> {
    checkGroupId(group);
    await this.#deps.freshness.untilCurrent();
    return this.known(group);
  }

  /** Describes a group's settings as far as this broker knows, without asking the controller. */
  known(group: string): readonly DescribedGroupSetting[] {
    return describeGroupSettings(this.#deps.image(), group, this.#defaults);
  }

  /**
   * Changes a group's settings atomically, or rejects with INVALID_CONFIG. Resolves when this
   * broker has the change; others may lag behind. A change that has no effect is skipped, unless an
   * admin (`operator`) asks for it. Then it still goes to the controller, so that an earlier,
   * delayed request cannot overwrite it.
   */
  async change(wanted: QueueSettingsChange, operator?: Caller): Promise<void> {
    const { image, controller, admin, freshness } = this.#deps;
    const { group, set, unset = [], onlyIfUnset = false, owner } = wanted;
    await freshness.untilCurrent();
    const present = [...(image().groupSettings.get(group)?.keys() ?? [])];
    const reset = unset === 'others' ? present.filter((name) => !set.has(name)) : unset;
    checkRequestEntryCount('settings', set.size + reset.length, REQUEST_SETTINGS_MAX);
    // A queue's setting is reset to the default of queues, and not to Kafka's.
    const isQueue = unset !== 'others' && hasQueueDefaults(image(), group);
    const restored = new Map(
      [...this.defaults].filter(([name]) => isQueue && reset.includes(name) && !set.has(name)),
    );
    const change = {
      group,
      set: new Map([...set, ...restored]),
      unset: reset.filter((name) => !restored.has(name)),
      onlyIfUnset,
      owner,
    };
    const { records } = decideAlterGroupConfig(image(), change);
    if (wanted.validateOnly === true || (records.length === 0 && operator === undefined)) return;
    const changedAt = await controller.for(operator ?? {}).alterGroupConfig(change);
    await admin.untilImage(({ index }) => index >= changedAt);
  }
}
