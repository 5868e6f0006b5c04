/** The group APIs of the Kafka door, on a coordinator without a network. */
import { ApiError } from '@relevo/base/errors';
import { SILENT_LOGGER } from '@relevo/base/ports';
import { GroupAdmin } from '@relevo/groups/group-admin';
import type { ClientGroupCall } from '@relevo/groups/group-rules';
import { GroupService } from '@relevo/groups/group-service';
import { AccessControl } from '@relevo/services/core/access';
import { kafkaCaller } from '#compiled/api';
import type { KafkaApi, KafkaCall } from '#compiled/api';
import { defineGroupApi } from '#compiled/group-api';
import type { GroupApi, GroupApiDeps } from '#compiled/group-api';
import { Coordinator } from '../../coordination/test/coordinator.ts';
import { withoutSecurity } from './without-security.ts';

export class GroupWorld {
  readonly coordinator: Coordinator = new Coordinator();
  readonly deps: GroupApiDeps & { readonly groupAdmin: GroupAdmin };
  /** Rights that the client lacks, such as `read topic orders`. */
  denied: readonly string[] = [];
  #members = 0;

  constructor() {
    const { coordinator } = this;
    coordinator.topics.set('orders', 6);
    const call = async (kind: ClientGroupCall, request: never) => {
      const { outcome } = coordinator.ask(kind, request);
      if (outcome === undefined) throw new Error(`${kind} got no answer`);
      if ('response' in outcome) return outcome.response;
      throw new ApiError(outcome.refusal.code, outcome.refusal.message);
    };
    const groups = {
      call,
      callHere: call,
      listHere: async () => coordinator.call('listGroups', undefined),
    };
    const access = new AccessControl({
      allows: (_, ...right) => !this.denied.includes(right.join(' ')),
    });
    coordinator.mayDescribe = (_, topic) => !this.denied.includes(`describe topic ${topic}`);
    const deps = { access, groups, catalog: coordinator.topics } as never;
    const groupService = new GroupService(deps);
    this.deps = {
      logger: SILENT_LOGGER,
      topics: access,
      workarounds: withoutSecurity().workarounds,
      newMemberId: () => `new-${++this.#members}`,
      groupService,
      groupAdmin: new GroupAdmin({ ...(deps as object), groupService } as never),
    };
  }

  api<Kind extends ClientGroupCall, Request, Response>(
    definition: GroupApi<Kind, Request, Response>,
  ): KafkaApi {
    return defineGroupApi(this.deps, definition);
  }
}

/** Sends a request through the codecs of its version. The caller knows the type of the response. */
export async function ask<Response>(
  api: KafkaApi,
  version: number,
  message: unknown,
): Promise<Response> {
  const { request, response } = api;
  const client = {
    listener: '',
    peer: '10.0.0.7:5000',
    local: '',
    isProxied: false,
    onlyBroker: undefined,
    close: () => undefined,
  };
  const call: KafkaCall = {
    caller: kafkaCaller(client, 'tool'),
    client,
    version,
    onGone: () => undefined,
  };
  const asked = request.decode(request.encode(message, version), version);
  const answer = await new Promise((resolve) => api.serve(asked, call, resolve));
  return response.decode(response.encode(answer, version), version) as Response;
}
