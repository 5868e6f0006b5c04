/** The calls of transactional producers, for any client protocol. */
import { ApiError, messageOf } from '@relevo/base/errors';
import { PRODUCER_EPOCH_MAX } from '@relevo/coordination/transactions/transaction';
import type { ProducerIdentity } from '@relevo/coordination/transactions/transaction';
import { checkTransactionalId } from '@relevo/coordination/transactions/transaction-calls';
import type {
  AddPartitions,
  EndTransaction,
  InitProducer,
  MarkerOrder,
  TransactionCalls,
} from '@relevo/coordination/transactions/transaction-calls';
import type { Coordinators, LocatedCoordinator } from '../../coordinators/coordinators.ts';
import type { PartitionAddress } from '../../partitions/partition-io.ts';
import type { ProducerIds } from '../producer-ids.ts';
import type { TransactionHost, TransactionalWrite } from './transaction-host.ts';

export type TransactionCoordinators = Coordinators<TransactionCalls, MarkerOrder>;

export interface TransactionsDeps {
  readonly coordinators: TransactionCoordinators;
  readonly producerIds: Pick<ProducerIds, 'take'>;
}

/** `any`: pass the call on if another broker is the coordinator. `here`: refuse it with NOT_COORDINATOR then. */
export type Reach = 'any' | 'here';

/** Partitions that go to the coordinator in one call. */
interface Gathered {
  readonly partitions: PartitionAddress[];
  readonly added: Promise<void>;
}

/** All calls reject with an ApiError, and may be repeated if it is retriable. */
export class Transactions implements TransactionHost {
  readonly #deps: TransactionsDeps;
  /** By producer. An entry lives until the code that made it has returned. */
  readonly #gathered = new Map<string, Gathered>();

  constructor(deps: TransactionsDeps) {
    this.#deps = deps;
  }

  /** Creates `__transaction_state` on first use. */
  async locate(transactionalId: string): Promise<LocatedCoordinator> {
    checkTransactionalId(transactionalId);
    return this.#deps.coordinators.locate(transactionalId);
  }

  async initProducer(
    request: Omit<InitProducer, 'spareProducerId'>,
    reach: Reach,
  ): Promise<ProducerIdentity> {
    const spareProducerId = await this.#newProducerId();
    return this.#call('initProducer', { ...request, spareProducerId }, reach);
  }

  async addPartitions(request: AddPartitions, reach: Reach): Promise<void> {
    await this.#call('addPartitions', request, reach);
  }

  /** The partitions of one produce request share a call, and so one record of the coordinator. */
  addOrVerify({
    transactionalId,
    producerId,
    producerEpoch,
    at,
    adds,
  }: TransactionalWrite): Promise<void> {
    const key = `${producerId} ${producerEpoch} ${adds} ${transactionalId}`;
    let gathered = this.#gathered.get(key);
    if (gathered === undefined) {
      const partitions: PartitionAddress[] = [];
      const added = Promise.resolve().then(() => {
        this.#gathered.delete(key);
        return this.addPartitions(
          {
            transactionalId,
            producerId,
            producerEpoch,
            partitions,
            verifyOnly: !adds,
            version: adds ? 2 : 1,
          },
          'any',
        );
      });
      gathered = { partitions, added };
      this.#gathered.set(key, gathered);
    }
    gathered.partitions.push({ topicId: at.topicId, partition: at.partition });
    return gathered.added;
  }

  /** Resolves when the decision is committed, with the identity for the next transaction. */
  async end(
    request: Omit<EndTransaction, 'spareProducerId'>,
    reach: Reach,
  ): Promise<ProducerIdentity> {
    const needsNewId = request.version === 2 && request.producerEpoch === PRODUCER_EPOCH_MAX;
    const spareProducerId = needsNewId ? await this.#newProducerId() : -1;
    return this.#call('endTransaction', { ...request, spareProducerId }, reach);
  }

  /** Whatever the controller says, the producer should try again. */
  async #newProducerId(): Promise<number> {
    try {
      return (await this.#deps.producerIds.take()).id;
    } catch (error) {
      const message = `this broker has no producer ids at the moment (${messageOf(error)}): try again shortly`;
      throw new ApiError('COORDINATOR_LOAD_IN_PROGRESS', message, { cause: error });
    }
  }

  #call<Kind extends 'initProducer' | 'addPartitions' | 'endTransaction'>(
    kind: Kind,
    request: TransactionCalls[Kind][0],
    reach: Reach,
  ): Promise<TransactionCalls[Kind][1]> {
    checkTransactionalId(request.transactionalId);
    const { coordinators } = this.#deps;
    return reach === 'here'
      ? coordinators.callHere(request.transactionalId, kind, request)
      : coordinators.call(request.transactionalId, kind, request);
  }
}
