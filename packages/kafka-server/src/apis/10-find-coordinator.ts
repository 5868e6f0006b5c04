/** FindCoordinator: the broker that members of a group, or a transactional producer, must talk to. */
import { ApiError, errorCodeFromWireNumber } from '@relevo/base/errors';
import type { Logger } from '@relevo/base/ports';
import type { GroupService } from '@relevo/groups/group-service';
import { FindCoordinatorApi } from '@relevo/kafka-protocol/gen/apis';
import type { FindCoordinatorRequest } from '@relevo/kafka-protocol/gen/find-coordinator-request';
import {
  coordinator,
  findCoordinatorResponse,
} from '@relevo/kafka-protocol/gen/find-coordinator-response';
import type {
  Coordinator,
  FindCoordinatorResponse,
} from '@relevo/kafka-protocol/gen/find-coordinator-response';
import { distinctRequestEntries } from '@relevo/services/core/request-limits';
import type { TransactionService } from '@relevo/transactions/services/transaction-service';
import { defineKafkaApi } from '../api.ts';
import type { AdvertisedBrokerEndpoint, KafkaApi, KafkaCall } from '../api.ts';
import type { KafkaBrokerAddressResolver } from '../endpoints.ts';
import { kafkaErrorCode, kafkaResponseErrorOf } from '../error-numbers.ts';
import type { KafkaResponseError } from '../error-numbers.ts';
import { toCodeThatClientsRetry } from '../retried-codes.ts';

/** From this version on, a request can have several keys. */
const WITH_KEYS = 4;
/** Values of `keyType`: the key is a group id or a transactional id. */
const GROUP = 0;
const TRANSACTION = 1;

export interface FindCoordinatorDeps {
  readonly logger: Logger;
  readonly groupService: Pick<GroupService, 'locate'>;
  readonly transactions: Pick<TransactionService, 'locate'>;
  readonly endpoints: KafkaBrokerAddressResolver;
}

export const kafkaFindCoordinatorApi = (deps: FindCoordinatorDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...FindCoordinatorApi,
    isUrgent: true,
    handle: async (request, call) => {
      const { keyType } = request;
      const { version } = call;
      const found = distinctRequestEntries('keys', keysOf(request, version)).map(async (key) => {
        try {
          return coordinator({ key, ...(await find(deps, keyType, key, call)) });
        } catch (thrown) {
          return nobody(key, kafkaResponseErrorOf(thrown, deps.logger));
        }
      });
      return responseOf(await Promise.all(found), version);
    },
    refuse: (error, request, { version }) =>
      responseOf(
        keysOf(request, version).map((key) => nobody(key, error)),
        version,
      ),
  });

const keysOf = (
  { key, coordinatorKeys }: FindCoordinatorRequest,
  version: number,
): readonly string[] => (version >= WITH_KEYS ? coordinatorKeys : [key]);

const responseOf = (
  coordinators: readonly Coordinator[],
  version: number,
): FindCoordinatorResponse => {
  if (version >= WITH_KEYS) return findCoordinatorResponse({ coordinators });
  return findCoordinatorResponse(coordinators[0]);
};

function nobody(key: string, error: KafkaResponseError): Coordinator {
  const errorCode = kafkaErrorCode(
    toCodeThatClientsRetry('findCoordinator', errorCodeFromWireNumber(error.errorCode)),
  );
  return coordinator({ ...error, errorCode, key, nodeId: -1, port: -1 });
}

async function find(
  { groupService, transactions, endpoints }: FindCoordinatorDeps,
  keyType: number,
  key: string,
  { caller, client }: KafkaCall,
): Promise<AdvertisedBrokerEndpoint> {
  if (keyType !== GROUP && keyType !== TRANSACTION) {
    const message = `keys of type ${keyType} have no coordinator: only groups and transactional ids have one`;
    throw new ApiError('INVALID_REQUEST', message);
  }
  const { brokerId } = await (keyType === GROUP ? groupService : transactions).locate(caller, key);
  const endpoint = endpoints.find(brokerId, client);
  if (endpoint !== undefined) return endpoint;
  const message = `broker ${brokerId} is the coordinator, but its address for Kafka clients is not known here: check its listener.kafka, or try again shortly`;
  throw new ApiError('COORDINATOR_NOT_AVAILABLE', message);
}
