/** Describes the settings of this node, and changes those of any node or of the cluster through the active controller. */
import { ApiError } from '@relevo/base/errors';
import { brokerId } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import type { ClusterImage } from '@relevo/controller/image';
import { ALL_BROKERS } from '@relevo/controller/parts/broker-settings';
import type { LiveNodeSettings } from '@relevo/node/config/live-node-settings';
import { checkRelevoSettingRules, checkSettingName } from '@relevo/node/config/setting-checks';
import { describeSettings } from '@relevo/node/config/setting-descriptions';
import type { DescribedBrokerSetting } from '@relevo/node/config/setting-descriptions';
import type { ControllerAdminClient } from '@relevo/node/lifecycle/admin-client';
import type { MetadataFreshness } from '@relevo/node/lifecycle/metadata-freshness';
import type { AccessControl } from './access.ts';
import type { ClusterAdminService } from './admin.ts';
import type { Caller } from './caller.ts';
import {
  REQUEST_SETTINGS_MAX,
  checkRequestEntryCount,
  distinctRequestEntries,
} from './request-limits.ts';
import type { CurrentSettingValues, ResolvedSettingChange } from './setting-changes.ts';

export interface BrokerSettingsServiceDeps {
  readonly access: AccessControl;
  readonly settings: LiveNodeSettings;
  readonly image: () => ClusterImage;
  readonly controller: Pick<ControllerAdminClient, 'for'>;
  readonly admin: Pick<ClusterAdminService, 'untilImage'>;
  readonly freshness: Pick<MetadataFreshness, 'untilCurrent'>;
}

export class BrokerSettingsService {
  readonly #deps: BrokerSettingsServiceDeps;

  constructor(deps: BrokerSettingsServiceDeps) {
    this.#deps = deps;
  }

  /**
   * Describes the settings of this node if `broker` is its id, or of the cluster if `broker` is
   * undefined. An empty `names` means all settings.
   */
  async describe(
    caller: Caller,
    broker: number | undefined,
    names: readonly string[] = [],
  ): Promise<readonly DescribedBrokerSetting[]> {
    const { access, settings, image, freshness } = this.#deps;
    access.check(caller, 'describeSettings', 'cluster');
    const own = settings.configured['node.id'];
    if (broker !== undefined && broker !== own) {
      throw new ApiError(
        'INVALID_REQUEST',
        `this is broker ${own}, which does not know the settings of broker ${broker}: send the request to broker ${broker}`,
      );
    }
    const wanted = distinctRequestEntries('settings', names);
    for (const name of wanted) checkSettingName(name);
    await freshness.untilCurrent().catch((error: unknown) => {
      // If no controller answers, the node can still describe the settings that it runs with.
      if (!(error instanceof ApiError)) throw error;
    });
    const all = describeSettings(settings.configured, image(), ownerOf(broker));
    return all.filter(({ name }) => wanted.length === 0 || wanted.includes(name));
  }

  /**
   * Atomically changes a broker's settings, or the cluster-wide ones if `broker` is undefined.
   * `wanted` is the change, or a callback that computes it from the current dynamic settings.
   * Resolves when this node has applied the change; other nodes may lag behind.
   */
  async alter(
    caller: Caller,
    broker: number | undefined,
    wanted: ResolvedSettingChange | ((present: CurrentSettingValues) => ResolvedSettingChange),
    validateOnly: boolean,
  ): Promise<void> {
    const { access, image, controller, admin, freshness } = this.#deps;
    access.check(caller, 'alterSettings', 'cluster');
    const owner = ownerOf(broker);
    await freshness.untilCurrent();
    const stored = [...(image().brokerSettings.get(owner) ?? [])];
    const present = stored.map(([name, value]) => ({ name, value, isDefault: false }));
    const { set, unset } = typeof wanted === 'function' ? wanted(present) : wanted;
    checkRequestEntryCount('settings', set.size + unset.length, REQUEST_SETTINGS_MAX);
    if (caller.protocol !== 'kafka') checkRelevoSettingRules(set, image());
    if (set.has('acl.mode') || unset.includes('acl.mode')) {
      access.check(caller, 'alterRights', 'cluster');
    }
    const change = { brokerId: owner, set, unset, validateOnly };
    const changedAt = await access.audited(
      caller,
      'alterBrokerSettings',
      change,
      controller.for(caller).alterBrokerSettings(change),
    );
    await admin.untilImage(({ index }) => index >= changedAt);
  }
}

function ownerOf(broker: number | undefined): BrokerId {
  if (broker === undefined) return ALL_BROKERS;
  if (broker >= 0 && broker < 2 ** 31) return brokerId(broker);
  throw new ApiError('INVALID_REQUEST', `${broker} is not a broker id`);
}
