/** Gives mirrors access to the coordinators of this broker, and to the settings of queues. */
import { defined } from '@relevo/base/assert';
import { decideAlterGroupConfig } from '@relevo/controller/group-commands';
import type { ClusterImage } from '@relevo/controller/image';
import type { CreateMirrorsDeps } from '@relevo/mirrors/create-mirrors';
import type { InternalTopics, TopicCoordinators } from '@relevo/node/coordinators/internal-topics';
import { retrying } from '@relevo/node/coordinators/retries';
import type { ControllerAdminClient } from '@relevo/node/lifecycle/admin-client';
import type { RetryDeps } from '@relevo/services/core/failover-retries';

const RETRY_TIMEOUT_MS = 5_000;

interface Deps extends RetryDeps {
  readonly image: () => ClusterImage;
  readonly internalTopics: InternalTopics;
  readonly controller: ControllerAdminClient;
}

export function localState(deps: Deps): CreateMirrorsDeps['localState'] {
  const { image, clock, controller } = deps;
  const { coordinators } = deps.internalTopics;
  const of = (topic: string): TopicCoordinators =>
    defined(coordinators.get(topic), `the coordinators of ${topic}`);
  const retry = <Result>(call: () => Promise<Result>): Promise<Result> => {
    const untilMs = clock.monotonicMs() + RETRY_TIMEOUT_MS;
    return retrying(deps, () => clock.monotonicMs() < untilMs, call);
  };
  return {
    retry,
    flush: async () =>
      void (await Promise.all(
        [...coordinators.values()].map(({ host }) => retry(() => host.flush())),
      )),
    create: async (topic) => void (await retry(() => of(topic).create())),
    adopt: (topic, partition, adoption, check) => of(topic).host.adopt(partition, adoption, check),
    async configure({ group, settings, owner: user }, check) {
      const set = new Map(settings);
      const unset = [...(image().groupSettings.get(group)?.keys() ?? [])].filter(
        (name) => !set.has(name),
      );
      // The source cannot vouch for roles here, so a new owner has only the rights of its name.
      const known = image().deadLetterOwners.get(group);
      const owner =
        user === '' || known?.user === user ? known : { user, roles: [], isAdmin: false, host: '' };
      const change = { group, set, unset, onlyIfUnset: false, owner };
      check();
      if (decideAlterGroupConfig(image(), change).records.length > 0)
        await controller.for({}).alterGroupConfig(change);
    },
  };
}
