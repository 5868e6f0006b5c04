/**
 * InitProducerId: gives an idempotent or transactional producer its id and epoch.
 *
 * A producer may send its old id to get the next epoch (KIP-360). Without a transactional id it gets a new id instead, as
 * from Kafka: clients begin again at sequence 0 with whatever they get.
 */
import { InitProducerIdApi } from '@relevo/kafka-protocol/gen/apis';
import { initProducerIdResponse } from '@relevo/kafka-protocol/gen/init-producer-id-response';
import type { TransactionService } from '@relevo/transactions/services/transaction-service';
import type { KafkaApiHandlerDeps } from '../api-deps.ts';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { kafkaErrorCode } from '../error-numbers.ts';
import { transactionCoordinatorError, forwardingModeOf } from '../transaction-api.ts';

/** The highest version announced. Version 6 is for two-phase commits driven from outside Kafka. */
const VERSION_MAX = 5;
const KNOWN_FROM = { fenced: 4, abortable: 5 };

type Deps = KafkaApiHandlerDeps & { readonly transactions: TransactionService };

export const kafkaInitProducerIdApi = (deps: Deps): KafkaApi =>
  defineKafkaApi(deps, {
    ...InitProducerIdApi,
    announced: [0, VERSION_MAX],
    handle: async (request, call) => {
      const {
        transactionalId,
        transactionTimeoutMs: timeoutMs,
        producerId,
        producerEpoch,
      } = request;
      if (transactionalId === null) {
        const { id, epoch } = await deps.producerIds.init(call.caller);
        return initProducerIdResponse({ producerId: id, producerEpoch: epoch });
      }
      const isNew = producerId === -1 && producerEpoch === -1;
      const current = isNew ? undefined : { producerId, producerEpoch };
      return initProducerIdResponse(
        await deps.transactions.initProducer(
          call.caller,
          { transactionalId, timeoutMs, current },
          forwardingModeOf(call),
        ),
      );
    },
    refuse: (error, { transactionalId }, { version }) => {
      if (transactionalId !== null)
        return refused(transactionCoordinatorError(error, version, KNOWN_FROM));
      if (error.errorCode === kafkaErrorCode('CLUSTER_AUTHORIZATION_FAILED'))
        return refused(error.errorCode);
      // Make the client retry, as Kafka does. Other errors would make it give up, although producer
      // ids are unavailable only until there is a controller.
      return refused(kafkaErrorCode('COORDINATOR_LOAD_IN_PROGRESS'));
    },
  });

const refused = (errorCode: number): ReturnType<typeof initProducerIdResponse> =>
  initProducerIdResponse({ errorCode, producerId: -1, producerEpoch: -1 });
