/** Lets mirrors read and write this cluster's coordinator state, such as group offsets, and its queue settings. */
import { defined } from '@relevo/base/assert';
import type { AclCallerIdentity } from '@relevo/base/rights';
import { decideAlterGroupConfig } from '@relevo/controller/settings/group-commands';
import { shareSettingsOf } from '@relevo/controller/settings/group-config';
import type { ClusterImage } from '@relevo/controller/image';
import type { MirroredStateEntry } from '@relevo/coordination/carried/entries';
import type { CreateMirroringServicesDeps } from '@relevo/mirrors/create-mirrors';
import type {
  InternalTopics,
  InternalTopicLocalCoordinators,
} from '@relevo/node/coordinators/internal-topics';
import { retryWhile } from '@relevo/node/coordinators/retries';
import type { ControllerAdminClient } from '@relevo/node/lifecycle/admin-client';
import type { SharePartitionDeps } from '@relevo/queues/shares/share-deps';
import type { AccessControl } from '@relevo/services/core/access';
import type { RetryDeps } from '@relevo/services/core/failover-retries';
import {
  mirroredDeadLetterWriterPrincipal,
  deadLetterPrincipalMayWrite,
} from '@relevo/services/core/owners';
import { deadLetterTopicOfSettings } from '@relevo/queues/services/queue-checks';

const RETRY_TIMEOUT_MS = 5_000;

interface Deps extends RetryDeps {
  readonly image: () => ClusterImage;
  readonly access: AccessControl;
  readonly queues: SharePartitionDeps['coordinators'];
  readonly internalTopics: InternalTopics;
  readonly controller: ControllerAdminClient;
}

export function createLocalStateAccessForMirrors(
  deps: Deps,
): CreateMirroringServicesDeps['localState'] {
  const { image, clock, controller, access, queues } = deps;
  const { coordinators } = deps.internalTopics;
  const of = (topic: string): InternalTopicLocalCoordinators =>
    defined(coordinators.get(topic), `the coordinators of ${topic}`);
  const retry = <Result>(call: () => Promise<Result>): Promise<Result> => {
    const untilMs = clock.monotonicMs() + RETRY_TIMEOUT_MS;
    return retryWhile(deps, () => clock.monotonicMs() < untilMs, call);
  };
  return {
    retry,
    flush: async () => {
      await Promise.all([...coordinators.values()].map(({ host }) => retry(() => host.flush())));
    },
    create: async (topic) => {
      await retry(() => of(topic).create());
    },
    adopt: (topic, partition, adoption, check) => of(topic).host.adopt(partition, adoption, check),
    stores: (partition) => queues.callShard(partition, 'stores', null),
    topicsOfQueue: async (group) =>
      queues.topic === undefined
        ? []
        : (await retry(() => queues.call(group, 'describe', { group }))).map(
            ({ topicId }) => topicId,
          ),
    wouldWait(entry) {
      const [owner, topic] = [
        ownerOf(deps, entry),
        deadLetterTopicOfSettings(new Map(entry.settings)),
      ];
      return (
        topic !== '' && owner !== undefined && !deadLetterPrincipalMayWrite(access, owner, topic)
      );
    },
    async configure(entry, check) {
      const { group, settings } = entry;
      const set = new Map(settings);
      const unset = [...(image().groupSettings.get(group)?.keys() ?? [])].filter(
        (name) => !set.has(name),
      );
      const owner = ownerOf(deps, entry);
      const change = { group, set, unset, onlyIfUnset: false, owner };
      check();
      if (decideAlterGroupConfig(image(), change).records.length > 0)
        await controller.for({}).alterGroupConfig(change);
    },
  };
}

/** For a queue that a mirror has copied, returns the user with whose permissions its dead letters are written. */
function ownerOf(
  { image, access }: Deps,
  { group, settings, owner: user }: MirroredStateEntry<'settings'>,
): AclCallerIdentity | undefined {
  const known = image().deadLetterOwners.get(group);
  const isSame =
    user === ''
      ? shareSettingsOf(image(), group).deadLetterTopic ===
        deadLetterTopicOfSettings(new Map(settings))
      : known?.user === user;
  return isSame ? known : mirroredDeadLetterWriterPrincipal(access, group, user);
}
