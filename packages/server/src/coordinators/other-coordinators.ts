/** Passes calls on to the coordinators of other brokers, and serves those that they pass on. */
import { ApiError } from '@relevo/base/errors';
import type { BrokerId } from '@relevo/base/ids';
import { RpcError, route } from '@relevo/base/ports';
import type { Channel, Method, Route, Transport } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import type { GroupCalls, GroupSummary } from '@relevo/coordination/groups/group-calls';
import { CoordinatorsService as methods } from '@relevo/rpc/gen/cluster/coordinators';
import type { CoordinatorAnswer } from '@relevo/rpc/gen/cluster/coordinators';
import { callFromJson, callToJson } from './call-json.ts';
import type { GroupHost, PassedOnCall } from './group-host.ts';

const DEADLINE_MS = 10_000;
/** One broker that hangs must not hold up the list of all groups. */
const LIST_DEADLINE_MS = 3_000;

const PASSED_ON: Readonly<Record<PassedOnCall, true>> = {
  commitOffsets: true,
  deleteGroup: true,
  deleteOffsets: true,
  describeGroup: true,
  fetchOffsets: true,
  removeMember: true,
  shareHeartbeat: true,
  describeShareGroup: true,
  lockShareGroup: true,
  unlockShareGroup: true,
};
const isPassedOn = (kind: string): kind is PassedOnCall => Object.hasOwn(PASSED_ON, kind);

export interface OtherCoordinatorsDeps {
  /** Authenticates as a member of the cluster. */
  readonly transport: Transport;
  readonly image: () => ClusterImage;
}

export class OtherCoordinators {
  readonly #deps: OtherCoordinatorsDeps;
  readonly #channels = new Map<BrokerId, Channel>();

  constructor(deps: OtherCoordinatorsDeps) {
    this.#deps = deps;
  }

  /** Rejects with an ApiError. */
  async call<Kind extends PassedOnCall>(
    broker: BrokerId,
    kind: Kind,
    request: GroupCalls[Kind][0],
    deadlineMs: number = DEADLINE_MS,
  ): Promise<GroupCalls[Kind][1]> {
    const call = { kind, request: callToJson(request) };
    const answer = await this.#ask(broker, methods.callGroup, call, deadlineMs);
    return callFromJson(answer.response) as GroupCalls[Kind][1];
  }

  async list(broker: BrokerId): Promise<readonly GroupSummary[]> {
    const answer = await this.#ask(broker, methods.listGroups, {}, LIST_DEADLINE_MS);
    return callFromJson(answer.response) as readonly GroupSummary[];
  }

  /** For the other brokers. */
  routes(here: Pick<GroupHost, 'callHere' | 'listHere'>): Route[] {
    return [
      route(methods.callGroup, async ({ kind, request }) => {
        if (!isPassedOn(kind)) {
          const message = `this broker does not know the call "${kind}": it may run an older version`;
          throw new ApiError('UNSUPPORTED_VERSION', message);
        }
        // Only members of the cluster get here, and they send what `kind` asks for.
        const asked = callFromJson(request) as GroupCalls[typeof kind][0];
        return { response: callToJson(await here.callHere(kind, asked)) };
      }),
      route(methods.listGroups, async () => ({ response: callToJson(await here.listHere()) })),
    ];
  }

  close(): void {
    for (const channel of this.#channels.values()) channel.close();
    this.#channels.clear();
  }

  async #ask<Request>(
    broker: BrokerId,
    method: Method<Request, CoordinatorAnswer, 'unary'>,
    request: Request,
    deadlineMs: number,
  ): Promise<CoordinatorAnswer> {
    try {
      return await this.#channel(broker).call(method, request, { deadlineMs });
    } catch (error) {
      if (!(error instanceof RpcError)) throw error;
      if (error.code !== undefined) throw new ApiError(error.code, error.message);
      const message = `broker ${broker}, the coordinator, does not answer: try again shortly (${error.message})`;
      throw new ApiError('COORDINATOR_NOT_AVAILABLE', message, { cause: error });
    }
  }

  #channel(broker: BrokerId): Channel {
    const address = this.#deps.image().brokers.get(broker)?.peerAddress;
    if (address === undefined) {
      const message = `broker ${broker}, the coordinator, is not known here yet: try again shortly`;
      throw new ApiError('COORDINATOR_NOT_AVAILABLE', message);
    }
    const open = this.#channels.get(broker);
    if (open?.address === address) return open;
    open?.close();
    const channel = this.#deps.transport.dial(address);
    this.#channels.set(broker, channel);
    return channel;
  }
}
