/** Helpers for calling group coordinators, and for Kafka APIs that need just one such call. */
import { ApiError } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import type { Logger } from '@relevo/base/ports';
import type {
  GroupClientIdentity,
  GroupCoordinatorCallTypes,
  ClaimedMembership,
} from '@relevo/coordination/groups/group-calls';
import type { TopicCatalog } from '@relevo/coordination/groups/topic-catalog';
import type { ClientGroupCall } from '@relevo/groups/group-rules';
import { clientIdentityOf } from '@relevo/groups/group-service';
import type { GroupService } from '@relevo/groups/group-service';
import type { ApiMessages } from '@relevo/kafka-protocol/gen/apis';
import type { TopicMetadataService } from '@relevo/services/core/topic-metadata-service';
import { defineKafkaApi } from './api.ts';
import type { KafkaApi, KafkaCall } from './api.ts';
import type { KafkaResponseError } from './error-numbers.ts';
import { toCodeThatClientsRetry } from './retried-codes.ts';
import type { ClientWorkarounds } from './workarounds.ts';

/** What a group API needs besides the request's body. */
export interface GroupRequestContext {
  readonly version: number;
  readonly caller: GroupClientIdentity;
  /** Looks up topics by id or name. It has all topics, even those that the caller may not see. */
  readonly topics: TopicCatalog;
  readonly newMemberId: () => string;
}

/**
 * Defines a Kafka API that is served by a single call to the group coordinator: how to convert the
 * request to that call, and its result to the response. The conversions have no side effects.
 */
export interface GroupApi<Kind extends ClientGroupCall, Request, Response> extends ApiMessages<
  Request,
  Response
> {
  readonly kind: Kind;
  readonly observe?: (request: Request, workarounds: ClientWorkarounds) => void;
  /** Converts the Kafka request to the coordinator's call. May throw an ApiError. */
  readonly callOf: (
    request: Request,
    context: GroupRequestContext,
  ) => GroupCoordinatorCallTypes[Kind][0];
  readonly answer: (
    answer: GroupCoordinatorCallTypes[Kind][1],
    request: Request,
    context: GroupRequestContext,
  ) => Response;
  readonly refuse: (error: KafkaResponseError, request: Request, version: number) => Response;
}

export interface GroupApiDeps {
  readonly logger: Logger;
  readonly groupService: GroupService;
  readonly workarounds: ClientWorkarounds;
  readonly topics: Pick<TopicMetadataService, 'hasRight'>;
  readonly newMemberId: () => string;
}

export function defineGroupApi<Kind extends ClientGroupCall, Request, Response>(
  deps: GroupApiDeps,
  { kind, observe, callOf, answer, refuse, ...messages }: GroupApi<Kind, Request, Response>,
): KafkaApi {
  const { groupService, newMemberId } = deps;
  return defineKafkaApi<Request, Response>(deps, {
    ...messages,
    handle: async (request, call) => {
      observe?.(request, deps.workarounds);
      const { version, caller } = call;
      const topics = groupService.catalog;
      const context = { version, caller: clientIdentityOf(caller), topics, newMemberId };
      // Stop waiting for the coordinator if the client disconnects: a JoinGroup can take minutes.
      const onStart = (forget: () => void): void => call.onGone(forget);
      const asked = groupServiceFor(deps, call).callHere(caller, kind, callOf(request, context), {
        onStart,
      });
      return answer(await withCoordinatorErrorCodes(asked), request, context);
    },
    refuse: (error, request, { version }) => refuse(error, request, version),
  });
}

/**
 * The group service for a client. For clients of `kafka.proxy`, which see this broker as the
 * coordinator of every group, it forwards calls to the real coordinator.
 */
export const groupServiceFor = (
  { groupService }: GroupApiDeps,
  { client }: KafkaCall,
): GroupService => (client.onlyBroker === undefined ? groupService : groupService.forwarding);

/** Maps error codes that Kafka clients do not expect from a group coordinator to the codes sent instead. */
const INSTEAD: Partial<Record<ErrorCode, ErrorCode>> = {
  SHUTTING_DOWN: 'NOT_COORDINATOR',
  // A retry cannot help here, so send an error after which Kafka clients give up.
  MESSAGE_TOO_LARGE: 'UNKNOWN_SERVER_ERROR',
};

/** Awaits a coordinator call, and replaces error codes that Kafka's coordinators never return. */
export async function withCoordinatorErrorCodes<Answer>(call: Promise<Answer>): Promise<Answer> {
  try {
    return await call;
  } catch (error) {
    if (!(error instanceof ApiError)) throw error;
    const { code, message } = error;
    throw new ApiError(INSTEAD[code] ?? toCodeThatClientsRetry('group', code), message, {
      cause: error,
    });
  }
}

/** Formats a client's IP address as Kafka does, with a leading slash: `/10.0.0.1`. */
export const formatClientHost = ({ host }: GroupClientIdentity): string =>
  host.startsWith('/') ? host : `/${host}`;

interface Claiming {
  readonly groupId: string;
  readonly memberId: string;
  readonly groupInstanceId: string | null;
}

export const memberIdentityOf = (
  { groupId: group, memberId, groupInstanceId }: Claiming,
  memberEpoch: number,
): ClaimedMembership => ({
  group,
  memberId,
  memberEpoch,
  instanceId: groupInstanceId ?? undefined,
});
