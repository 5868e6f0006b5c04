/**
 * How the state of a transactional id changes (KIP-98, KIP-360, KIP-890). "Idle" is Empty, CompleteCommit or CompleteAbort.
 *
 *     from       event                      to               epoch
 *     (none)     init                       Empty            0
 *     idle       init                       Empty            + 1
 *     idle       add partitions             Ongoing
 *     idle       abort, version 2           CompleteAbort    + 1
 *     idle       the id expires             (Dead)
 *     Ongoing    add partitions             Ongoing
 *     Ongoing    commit                     PrepareCommit    + 1 with version 2
 *     Ongoing    abort                      PrepareAbort     + 1 with version 2
 *     Ongoing    init, timeout, operator    PrepareAbort     + 1; the init then waits
 *     Ongoing    commit, unclean election   PrepareAbort     + 1, as by an operator
 *     Ongoing    a log is cut               PrepareAbort     all are used up
 *     Prepare…   all markers are written    Complete…
 *     Prepare…   init, add partitions       the call waits for Complete…
 *
 * A repeated init or end changes nothing, and gets the first answer. After `PRODUCER_EPOCH_MAX` the producer gets a new
 * producer id. Kafka has two more states, which it never stores: Dead is the tombstone here, and PrepareEpochFence is the
 * step from Ongoing to PrepareAbort.
 *
 * No transaction begins before the last one of its producer has all its markers, which keeps their order (G0).
 *
 * The functions are pure. They throw an ApiError to refuse a call.
 */
import { ApiError } from '@relevo/base/errors';
import { PRODUCER_EPOCH_MAX, isTransactionPrepared, transactionResultOf } from './transaction.ts';
import type {
  ProducerEpochBumpCause,
  FormerProducerIdentity,
  ProducerIdentity,
  TopicPartitions,
  CoordinatorTransactionMetadata,
} from './transaction.ts';
import type {
  AddTransactionPartitions,
  EndTransaction,
  InitProducer,
  ClaimedProducerIdentity,
} from './transaction-calls.ts';

/** Limits of one transaction. They keep its record below 300 KB. */
const TOPICS_MAX = 1_000;
const PARTITIONS_MAX = 10_000;

export interface TransactionTransition<Response> {
  /** The transaction's next state. It is the same object as before if nothing changes. */
  readonly next: CoordinatorTransactionMetadata;
  /** The response, or `wait` if the request must be handled again once the transaction's markers are written. */
  readonly answer: Response | 'wait';
}

export function decideInitProducerId(
  known: CoordinatorTransactionMetadata | undefined,
  request: InitProducer,
  wallMs: number,
): TransactionTransition<ProducerIdentity> {
  const { transactionalId, current, timeoutMs, spareProducerId } = request;
  const former = current && formerOf(current, 'producer');
  const empty = {
    state: 'Empty',
    topics: [],
    startedMs: -1,
    updatedMs: wallMs,
    timeoutMs,
    former,
  } as const;
  if (known === undefined) {
    const ids = { producerId: spareProducerId, previousProducerId: -1, nextProducerId: -1 };
    return answered({ ...empty, ...ids, producerEpoch: 0, version: 0 });
  }
  if (current !== undefined && !isCurrent(known, current)) {
    if (!isFormer(known, current)) throw fenced(known, { transactionalId, ...current });
    if (known.state === 'Empty') return answered(known);
  }
  if (isTransactionPrepared(known)) return { next: known, answer: 'wait' };
  if (known.state === 'Ongoing') {
    return {
      next: { ...abortOngoingTransaction(known, 'producer', wallMs), former },
      answer: 'wait',
    };
  }
  const bumped = { ...known, ...empty, producerEpoch: known.producerEpoch + 1 };
  return answered(withUsableEpoch(bumped, spareProducerId));
}

/** Adds partitions to a transaction. `topics` has the request's partitions by topic name. */
export function addPartitionsToTransaction(
  known: CoordinatorTransactionMetadata,
  request: AddTransactionPartitions,
  topics: readonly TopicPartitions[],
  wallMs: number,
): TransactionTransition<undefined> {
  const { transactionalId, verifyOnly, version } = request;
  if (!isCurrent(known, request)) throw notCurrent(known, request);
  if (isTransactionPrepared(known)) return { next: known, answer: 'wait' };
  const all = union([...known.topics, ...topics]);
  if (countOf(all) === countOf(known.topics)) return { next: known, answer: undefined };
  if (verifyOnly) {
    const message = `"${transactionalId}" writes to a partition that is not in its open transaction: abort, and add each partition before writing to it`;
    throw new ApiError('TRANSACTION_ABORTABLE', message);
  }
  if (all.length > TOPICS_MAX || countOf(all) > PARTITIONS_MAX) {
    const message = `the transaction of "${transactionalId}" would have more than ${TOPICS_MAX} topics or ${PARTITIONS_MAX} partitions: abort it, and use smaller ones`;
    throw new ApiError('INVALID_REQUEST', message);
  }
  const startedMs = known.state === 'Ongoing' ? known.startedMs : wallMs;
  return {
    next: { ...known, state: 'Ongoing', topics: all, startedMs, updatedMs: wallMs, version },
    answer: undefined,
  };
}

export const endTransaction = (
  known: CoordinatorTransactionMetadata,
  request: EndTransaction,
  wallMs: number,
): TransactionTransition<ProducerIdentity> =>
  request.version === 1
    ? endInSameEpoch(known, request, wallMs)
    : endWithNewEpoch(known, request, wallMs);

/** Aborts an ongoing transaction, as after a timeout. It bumps the epoch, to fence the producer's late batches. */
export const abortOngoingTransaction = (
  known: CoordinatorTransactionMetadata,
  cause: ProducerEpochBumpCause,
  wallMs: number,
): CoordinatorTransactionMetadata => ({
  ...known,
  state: 'PrepareAbort',
  producerEpoch: known.producerEpoch + 1,
  former: formerOf(known, cause),
  updatedMs: wallMs,
});

/**
 * Permanently fences a producer that has lost records in a restore or cluster failover, and aborts
 * its open transaction. The epoch is set to the maximum, because the producer may hold a higher
 * epoch than the restored state shows. The next producer with this transactional id gets a new
 * producer id.
 */
export const fenceProducerPermanently = (
  known: Omit<CoordinatorTransactionMetadata, 'former'>,
  wallMs: number,
): CoordinatorTransactionMetadata => ({
  ...known,
  state: known.state === 'Ongoing' ? 'PrepareAbort' : known.state,
  producerEpoch: PRODUCER_EPOCH_MAX + 1,
  nextProducerId: -1,
  former: undefined,
  updatedMs: wallMs,
});

/** Returns the state of a prepared transaction after all its markers are written. */
export function completePreparedTransaction(
  known: CoordinatorTransactionMetadata,
  wallMs: number,
): CoordinatorTransactionMetadata {
  const state = known.state === 'PrepareCommit' ? 'CompleteCommit' : 'CompleteAbort';
  const next: CoordinatorTransactionMetadata = {
    ...known,
    state,
    topics: [],
    nextProducerId: -1,
    updatedMs: wallMs,
  };
  return known.nextProducerId === -1 ? next : withUsableEpoch(next, known.nextProducerId);
}

const PREPARED = { commit: 'PrepareCommit', abort: 'PrepareAbort' } as const;

function endInSameEpoch(
  known: CoordinatorTransactionMetadata,
  request: EndTransaction,
  wallMs: number,
): TransactionTransition<ProducerIdentity> {
  if (!isCurrent(known, request)) throw notCurrent(known, request);
  if (transactionResultOf(known) === request.result) return answered(known);
  if (known.state !== 'Ongoing') throw cannotEnd(known, request);
  const state = PREPARED[request.result];
  return answered({ ...known, state, former: undefined, version: 1, updatedMs: wallMs });
}

/** Ends a transaction and bumps the epoch, so that a late duplicate cannot end the next one (invariant T3). */
function endWithNewEpoch(
  known: CoordinatorTransactionMetadata,
  request: EndTransaction,
  wallMs: number,
): TransactionTransition<ProducerIdentity> {
  const { result, spareProducerId } = request;
  if (isFormer(known, request)) return endAgain(known, request);
  if (!isCurrent(known, request)) throw notCurrent(known, request);
  if (isTransactionPrepared(known)) return { next: known, answer: 'wait' };
  const prepared: CoordinatorTransactionMetadata = {
    ...known,
    state: PREPARED[result],
    producerEpoch: known.producerEpoch + 1,
    nextProducerId: known.producerEpoch === PRODUCER_EPOCH_MAX ? spareProducerId : -1,
    former: formerOf(known, 'producer'),
    version: 2,
    updatedMs: wallMs,
  };
  if (known.state === 'Ongoing') return answered(prepared);
  if (result === 'commit') throw cannotEnd(known, request);
  // Even an abort without partitions bumps the epoch, so a delayed batch cannot join the next
  // transaction.
  return answered(completePreparedTransaction({ ...prepared, startedMs: wallMs }, wallMs));
}

/** Answers a request to end a transaction that has already ended. */
function endAgain(
  known: CoordinatorTransactionMetadata,
  request: EndTransaction,
): TransactionTransition<ProducerIdentity> {
  if (transactionResultOf(known) !== request.result) {
    throw known.former?.cause === 'producer'
      ? cannotEnd(known, request)
      : notCurrent(known, request);
  }
  if (identityOf(known).producerEpoch <= PRODUCER_EPOCH_MAX) return answered(known);
  // An abort, for example after a timeout, has used up the producer's last epoch. Issue a new
  // producer id once the abort markers are written.
  if (isTransactionPrepared(known)) return { next: known, answer: 'wait' };
  return answered(withUsableEpoch(known, request.spareProducerId));
}

// -------------------------------------------------------------------------------------- identities

/** Returns the producer id and epoch that the producer uses for its next batch. */
const identityOf = ({
  producerId,
  producerEpoch,
  nextProducerId,
}: CoordinatorTransactionMetadata): ProducerIdentity =>
  nextProducerId === -1
    ? { producerId, producerEpoch }
    : { producerId: nextProducerId, producerEpoch: 0 };

const answered = (
  next: CoordinatorTransactionMetadata,
): TransactionTransition<ProducerIdentity> => ({
  next,
  answer: identityOf(next),
});

const formerOf = (
  { producerId, producerEpoch }: ProducerIdentity,
  cause: ProducerEpochBumpCause,
): FormerProducerIdentity => ({ producerId, producerEpoch, cause });

const isSame = (a: ProducerIdentity, b: ProducerIdentity): boolean =>
  a.producerId === b.producerId && a.producerEpoch === b.producerEpoch;

const isCurrent = (known: CoordinatorTransactionMetadata, claim: ProducerIdentity): boolean =>
  claim.producerEpoch <= PRODUCER_EPOCH_MAX && isSame(identityOf(known), claim);

/** Whether `claim` is the producer's id and epoch from before the last bump, and no transaction has begun since. */
const isFormer = (
  { state, former }: CoordinatorTransactionMetadata,
  claim: ProducerIdentity,
): boolean => state !== 'Ongoing' && former !== undefined && isSame(former, claim);

const withUsableEpoch = (
  known: CoordinatorTransactionMetadata,
  spareProducerId: number,
): CoordinatorTransactionMetadata =>
  known.producerEpoch <= PRODUCER_EPOCH_MAX
    ? known
    : {
        ...known,
        previousProducerId: known.producerId,
        producerId: spareProducerId,
        producerEpoch: 0,
      };

// -------------------------------------------------------------------------------------- partitions

function union(topics: readonly TopicPartitions[]): readonly TopicPartitions[] {
  const byName = new Map<string, Set<number>>();
  for (const { topic, partitions } of topics) {
    const numbers = byName.get(topic) ?? new Set();
    for (const partition of partitions) numbers.add(partition);
    byName.set(topic, numbers);
  }
  return Array.from(byName, ([topic, numbers]) => ({ topic, partitions: [...numbers] }));
}

const countOf = (topics: readonly TopicPartitions[]): number =>
  topics.reduce((sum, { partitions }) => sum + partitions.length, 0);

// ---------------------------------------------------------------------------------------- refusals

function notCurrent(
  known: CoordinatorTransactionMetadata,
  request: AddTransactionPartitions | EndTransaction,
): ApiError {
  const { transactionalId, producerId, producerEpoch, version } = request;
  const cause = isFormer(known, request) ? known.former?.cause : undefined;
  if (cause === 'producer') {
    const message = `epoch ${producerEpoch} of "${transactionalId}" has ended: use the epoch from the coordinator's last answer`;
    return new ApiError('INVALID_PRODUCER_EPOCH', message);
  }
  if (cause !== undefined) {
    const why =
      cause === 'timeout'
        ? `after its timeout of ${known.timeoutMs} ms`
        : 'by an operator, or after an unclean election';
    const what = `the transaction of "${transactionalId}" was aborted ${why}`;
    // With transaction.version 1, EndTxn cannot return the bumped epoch, so the producer must
    // re-initialize.
    return version === 1
      ? new ApiError('INVALID_PRODUCER_EPOCH', `${what}: initialize the producer again`)
      : new ApiError(
          'TRANSACTION_ABORTABLE',
          `${what}: start a new one (clients other than the Relevo SDK must abort this one first)`,
        );
  }
  const ids = [known.producerId, known.previousProducerId, known.nextProducerId];
  if (producerId >= 0 && ids.includes(producerId)) return fenced(known, request);
  const message = `producer id ${producerId} does not belong to the transactional id "${transactionalId}": use the one that it was initialized with`;
  return new ApiError('INVALID_PRODUCER_ID_MAPPING', message);
}

const fenced = (
  known: CoordinatorTransactionMetadata,
  { transactionalId, producerEpoch }: ClaimedProducerIdentity,
): ApiError =>
  new ApiError(
    'PRODUCER_FENCED',
    known.producerEpoch > PRODUCER_EPOCH_MAX
      ? `the cluster was restored, a mirror has rewound a topic of the transaction, or another producer has taken over the transactional id "${transactionalId}": close this producer, and start a new one`
      : `another producer has taken over the transactional id "${transactionalId}" (it has epoch ${known.producerEpoch}, this one ${producerEpoch}): close this producer, and give each running instance its own id`,
  );

const cannotEnd = (
  { state }: CoordinatorTransactionMetadata,
  { transactionalId, result }: EndTransaction,
): ApiError =>
  new ApiError(
    'INVALID_TXN_STATE',
    `"${transactionalId}" has no open transaction to ${result} (its state is ${state}): write a record to start one`,
  );
