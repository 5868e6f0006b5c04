/** Routes group requests for `kafka.proxy`, whose clients see this broker as every coordinator. */
import { ApiError } from '@relevo/base/errors';
import type { BrokerId } from '@relevo/base/ids';
import type { DeleteGroupsRequest } from '@relevo/kafka-protocol/gen/delete-groups-request';
import { deleteGroupsResponse } from '@relevo/kafka-protocol/gen/delete-groups-response';
import type { DeleteGroupsResponse } from '@relevo/kafka-protocol/gen/delete-groups-response';
import { describeLogDirsResponse } from '@relevo/kafka-protocol/gen/describe-log-dirs-response';
import type { DescribeLogDirsResponse } from '@relevo/kafka-protocol/gen/describe-log-dirs-response';
import { listGroupsResponse } from '@relevo/kafka-protocol/gen/list-groups-response';
import type { ListGroupsResponse } from '@relevo/kafka-protocol/gen/list-groups-response';
import { listTransactionsResponse } from '@relevo/kafka-protocol/gen/list-transactions-response';
import type { ListTransactionsResponse } from '@relevo/kafka-protocol/gen/list-transactions-response';
import type { Caller } from '@relevo/services/core/caller';
import type { AclGuardedOperation } from '@relevo/services/core/operations';
import { checkRequestEntryCount } from '@relevo/services/core/request-limits';
import type {
  RequestToProxy,
  ProxyTargetBrokerChooser,
} from '@relevo/services/core/proxy-target-broker-chooser';
import { kafkaCallerLogFields } from '../api.ts';
import type { KafkaApi, KafkaCall, SendKafkaResponse } from '../api.ts';
import { kafkaResponseErrorOf } from '../error-numbers.ts';
import { sendToBrokers } from './send-to-brokers.ts';
import type { SendToBrokersDeps } from './send-to-brokers.ts';
import { withKafkaApiHandler } from './request-sender.ts';
import type { KafkaRequestSender } from './request-sender.ts';

/** The APIs whose requests name a single group, by API key, with the operation to authorize. */
const OF_ONE_GROUP: Readonly<Record<number, AclGuardedOperation>> = {
  11: 'joinGroup',
  12: 'joinGroup',
  13: 'removeMember',
  14: 'joinGroup',
  28: 'commitOffsets',
  68: 'joinGroup',
};

/** The optional fields of a group request that need an ACL check in addition to the group id. */
interface Named {
  readonly transactionalId?: string;
  readonly subscribedTopicNames?: readonly string[] | null;
}

const UNREACHED: ConstructorParameters<typeof ApiError> = [
  'NOT_COORDINATOR',
  'the coordinator did not answer: look for it again',
];

/** The error for a request that is forwarded to all brokers, such as ListGroups, if all of them are fenced. */
const NOBODY = new ApiError(
  'COORDINATOR_NOT_AVAILABLE',
  'all brokers are fenced: try again when one has reached the controller',
);

export function routeToCoordinator(
  api: KafkaApi,
  ask: KafkaRequestSender,
  deps: SendToBrokersDeps,
): KafkaApi | undefined {
  const { routing } = deps;
  const options = { api, ask, deps, unreached: UNREACHED };

  const refuse = <Response>(
    thrown: unknown,
    request: unknown,
    call: KafkaCall,
    respond: SendKafkaResponse<Response>,
  ): void => {
    const error = kafkaResponseErrorOf(thrown, deps.logger, kafkaCallerLogFields(api.key, call));
    const refusal = api.refuse?.(error, request, call);
    if (refusal === undefined) call.client.close();
    // The cast is safe: `api.refuse` returns this API's response type.
    respond(refusal as Response);
  };

  const perGroup = <Request extends object, Response>(
    operation: AclGuardedOperation,
    groupsOf: (request: Request) => readonly string[],
    only: (request: Request, groups: ReadonlySet<string>) => Request,
    join: (responses: readonly Response[]) => Response,
  ): KafkaApi =>
    withKafkaApiHandler<Request, Response>(api, (request, call, respond) => {
      const { transactionalId, subscribedTopicNames: topics }: Named = request;
      const routed = { caller: call.caller, operation, transactionalId, topics };
      locateAll(routing, routed, groupsOf(request)).then(
        (located) => {
          const requests = new Map(
            [...located].map(([broker, groups]) => [broker, only(request, groups)]),
          );
          if (requests.size === 0) {
            api.serve(request, call, respond as (response: unknown) => void);
            return;
          }
          sendToBrokers<Request, Response>(options, requests, call, (all) => {
            respond(all.length === 1 ? all[0] : join(all));
          });
        },
        (thrown: unknown) => refuse(thrown, request, call, respond),
      );
    });

  const toAll = <Response>(
    join: (responses: readonly Response[], caller: Caller) => Response,
    brokers: (caller: Caller) => readonly BrokerId[] = () => routing.brokers(),
  ): KafkaApi =>
    withKafkaApiHandler<unknown, Response>(api, (request, call, respond) => {
      const requests = new Map(brokers(call.caller).map((id) => [id, request]));
      sendToBrokers<unknown, Response>(options, requests, call, (all) => {
        if (all.length > 0) respond(join(all, call.caller));
        // There was no broker to ask. Send an error, because an empty listing would be wrong.
        else refuse(NOBODY, request, call, respond);
      });
    });

  const operation = OF_ONE_GROUP[api.key];
  if (operation !== undefined) {
    return perGroup<{ readonly groupId: string }, unknown>(
      operation,
      ({ groupId }) => [groupId],
      (request) => request,
      ([response]) => response,
    );
  }
  switch (api.key) {
    case 16:
      return toAll<ListGroupsResponse>((all, caller) =>
        listGroupsResponse({
          errorCode: errorOf(all),
          groups: all
            .flatMap(({ groups }) => groups)
            .filter(({ groupId }) => routing.isGroupListed(caller, groupId)),
        }),
      );
    case 35:
      return toAll<DescribeLogDirsResponse>(
        (all) =>
          describeLogDirsResponse({
            errorCode: errorOf(all),
            results: all.flatMap(({ results }) => results),
          }),
        (caller) => routing.brokersFor({ caller, operation: 'describeCluster' }),
      );
    case 42:
      return perGroup<DeleteGroupsRequest, DeleteGroupsResponse>(
        'deleteGroup',
        ({ groupsNames }) => groupsNames,
        (_, wanted) => ({ groupsNames: [...wanted] }),
        (all) => deleteGroupsResponse({ results: all.flatMap(({ results }) => results) }),
      );
    case 66:
      return toAll<ListTransactionsResponse>((all, caller) =>
        listTransactionsResponse({
          errorCode: errorOf(all),
          unknownStateFilters: all[0]?.unknownStateFilters ?? [],
          transactionStates: all
            .flatMap(({ transactionStates }) => transactionStates)
            .filter(({ transactionalId }) => routing.isTransactionListed(caller, transactionalId)),
        }),
      );
    default:
      return undefined;
  }
}

const errorOf = (responses: readonly { readonly errorCode: number }[]): number =>
  responses.find(({ errorCode }) => errorCode !== 0)?.errorCode ?? 0;

/** Maps each coordinator's broker id to its groups among `names`. Rejects if a coordinator is not known. */
async function locateAll(
  routing: ProxyTargetBrokerChooser,
  routed: RequestToProxy,
  names: readonly string[],
): Promise<ReadonlyMap<BrokerId, ReadonlySet<string>>> {
  checkRequestEntryCount('groups', names.length);
  const found = new Map<BrokerId, Set<string>>();
  for (const name of names) {
    const brokerId = await routing.coordinator(routed, name);
    found.getOrInsertComputed(brokerId, () => new Set()).add(name);
  }
  return found;
}
