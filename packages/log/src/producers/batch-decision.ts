/**
 * Checks a batch's producer id, epoch and sequence numbers, so that each batch is appended once and
 * in order (invariants I0 to I2). A batch is `new`, a `repeat` (duplicate), `refused` or `resumed`.
 * `resumed` means that its sequence cannot be checked. The leader may append it after making sure
 * that no earlier batch of the producer will still arrive. The first matching row applies.
 *
 *     the batch                                                   decision
 *     ────────────────────────────────────────────────────────────────────────────────────────────
 *     has no producer id                                          new
 *     has an id that was never issued (not checked for Kafka)     refused  unissuedId
 *     has no sequence: a marker, or a coordinator's batch         new
 *     has an older epoch than its producer                        refused  oldEpoch
 *     continues a Kafka transaction (version 2) unknown here      refused  transactionNotAtZero
 *     is from a Kafka client whose state has expired              resumed
 *
 *     If the log remembers batches of this epoch from before the topic was restored, and none since:
 *       has the next sequence                                     resumed
 *       is from a Kafka client, and not transactional             resumed
 *       has a sequence that was used                              refused  repeatAcrossRestore
 *       has any other sequence                                    refused  gapAcrossRestore
 *     If it remembers some from before, and some since:
 *       reuses a sequence, but not of a batch since the restore   refused  repeatAcrossRestore
 *
 *     was admitted by the leader, after it was `resumed`          new
 *     is the first of its producer or epoch, with sequence 0      new
 *     is the first of its producer, with another sequence         refused  unknownProducer
 *     is the first of its epoch, with another sequence            refused  epochNotAtZero
 *     has the next sequence                                       new
 *     has the sequences of one of the last five batches           repeat
 *     has only sequences that were used                           refused  oldRepeat
 *     has any other sequence                                      refused  gap
 *
 * An id that was never issued could later be issued to another producer. That producer's first batch
 * would look like a duplicate, and be acknowledged without being stored. Kafka clients are exempt,
 * because they keep their id even if the cluster is replaced. New ids have random bits, so a clash
 * with such an id is unlikely.
 *
 * When a deleted topic is restored, or a mirror is promoted, the log has old sequence numbers. The
 * producer may have started again at 0 meanwhile, so a matching sequence does not prove a duplicate.
 * Such a batch is refused: the SDK then starts a new epoch, and a transaction aborts (KIP-360). Some
 * Kafka clients cannot recover from a refusal, so non-transactional Kafka batches are accepted.
 */
import { NO_PRODUCER_ID } from '@relevo/base/ids';
import { isSequenceBefore, sequenceAfter } from '@relevo/record/batch-header';
import { hasProducerSequence } from './producer-entry.ts';
import type {
  ProducerBatchMetadata,
  ProducerBatchHeader,
  ProducerStateEntry,
} from './producer-entry.ts';

/** The kind of client that sent a batch. Clients react differently when a log has lost their producer state. */
export type ProducingClientProtocolKind =
  /** Relevo's SDK. If its batch is refused because its producer state has expired, it starts a new epoch. */
  | 'sdk'
  /** A Kafka client. It keeps counting its sequence numbers even if the log has forgotten the producer. */
  | 'kafka'
  /** A Kafka client with `transaction.version` 1, whose epoch and sequence continue across transactions. */
  | 'kafkaTransactionsV1'
  /**
   * A broker that produces on behalf of HTTP or MQTT clients. It never reuses a sequence number, so
   * it needs no special duplicate check after a topic is restored.
   */
  | 'relay';

/** What the cluster and the log know about the producer of a batch. */
export interface KnownProducerFacts {
  readonly kind: ProducingClientProtocolKind;
  readonly isIdIssued: boolean;
  /**
   * The log's state for the producer. Undefined if the producer has never written to the log, or
   * has expired.
   */
  readonly entry: ProducerStateEntry | undefined;
  /** Whether the leader has exempted this batch from the check of its sequence number. */
  readonly isAdmitted: boolean;
}

/**
 * What is needed to tell whether a batch in the log was written before or after the topic was last
 * restored.
 */
export interface TopicRestoreBoundary {
  /** The partition's last leader epoch before the topic was restored. */
  readonly lastEpoch: number;
  readonly log: {
    readonly logStartOffset: number;
    readonly localLogStartOffset: number;
    /** Returns the leader epoch of the record at `offset`, or -1 if it is below the local log start offset. */
    epochAt(offset: number): number;
  };
  /**
   * The first offset that was written after the topic was restored. Finding it needs the object
   * store, so the caller sets it only after `classifyProducerBatch` has returned `needsRestoreOffset`.
   */
  readonly offset?: number;
}

export type BatchSequenceRefusalReason =
  | 'unissuedId'
  | 'oldEpoch'
  | 'repeatAcrossRestore'
  | 'gapAcrossRestore'
  | 'unknownProducer'
  | 'epochNotAtZero'
  | 'transactionNotAtZero'
  | 'oldRepeat'
  | 'gap';

export type BatchSequenceDecision =
  | { readonly kind: 'new' }
  /**
   * The batch is new, but its sequence number cannot be checked, for example because the producer's
   * state has expired. An earlier batch of that producer may still be retried. The leader must rule
   * that out before appending this one, or the two would be out of order.
   */
  | { readonly kind: 'resumed' }
  | { readonly kind: 'repeat'; readonly original: ProducerBatchMetadata }
  | { readonly kind: 'refused'; readonly reason: BatchSequenceRefusalReason }
  /**
   * No decision yet: it depends on whether an earlier batch was written before the topic was
   * restored. The caller must look up `TopicRestoreBoundary.offset` in the object store, and call again.
   */
  | { readonly kind: 'needsRestoreOffset' };

const NEW: BatchSequenceDecision = { kind: 'new' };
const RESUMED: BatchSequenceDecision = { kind: 'resumed' };
const refused = (reason: BatchSequenceRefusalReason): BatchSequenceDecision => ({
  kind: 'refused',
  reason,
});

/**
 * Decides whether a batch is new, a repeat or refused, by the table at the head of this file. Leave
 * out `restore` if the log was never restored.
 */
export function classifyProducerBatch(
  batch: ProducerBatchHeader,
  producer: KnownProducerFacts,
  restore?: TopicRestoreBoundary,
): BatchSequenceDecision {
  const { kind, isIdIssued, entry, isAdmitted } = producer;
  if (batch.producerId === NO_PRODUCER_ID) return NEW;
  const isIdValid = isIdIssued || (isKafkaClient(kind) && batch.producerId >= 0);
  if (!isIdValid) return refused('unissuedId');
  if (batch.isControl || !hasProducerSequence(batch)) return NEW;
  if (entry !== undefined && batch.producerEpoch < entry.epoch) return refused('oldEpoch');
  if (isForgotten(batch, producer)) {
    // The sequence is above 0, but the log has no state for the producer. Normally that means that
    // the state has expired. With `transaction.version` 2, however, every transaction starts at
    // sequence 0, and state never expires during one. So the transaction's first batch is missing.
    return kind === 'kafka' && batch.isTransactional ? refused('transactionNotAtZero') : RESUMED;
  }
  const usual = isAdmitted ? NEW : decideBySequence(batch, entry);
  if (restore === undefined || kind === 'relay' || entry?.epoch !== batch.producerEpoch)
    return usual;
  return decideAfterRestore(batch, kind, entry.batches, restore, usual);
}

const isKafkaClient = (kind: ProducingClientProtocolKind): boolean =>
  kind === 'kafka' || kind === 'kafkaTransactionsV1';

/** Whether the producer has used the batch's sequences before, so that nothing will be appended. */
export const isRepeatedProducerBatch = (decision: BatchSequenceDecision): boolean =>
  decision.kind === 'refused'
    ? decision.reason === 'oldRepeat' || decision.reason === 'repeatAcrossRestore'
    : decision.kind === 'repeat';

function isForgotten(batch: ProducerBatchHeader, { kind, entry }: KnownProducerFacts): boolean {
  if (!isKafkaClient(kind) || batch.baseSequence <= 0) return false;
  if (entry === undefined) return true;
  // The producer's state may have expired even though there is an entry for it: a transaction
  // marker that arrives after the expiry creates a new entry, without any sequence numbers.
  const hasOnlyMarker = entry.epoch === batch.producerEpoch && entry.batches.length === 0;
  return kind === 'kafkaTransactionsV1' && hasOnlyMarker;
}

function decideBySequence(
  batch: ProducerBatchHeader,
  entry: ProducerStateEntry | undefined,
): BatchSequenceDecision {
  const { producerEpoch, baseSequence, lastSequence } = batch;
  if (entry === undefined) return baseSequence === 0 ? NEW : refused('unknownProducer');
  const last = entry.batches.at(-1);
  if (producerEpoch > entry.epoch || last === undefined)
    return baseSequence === 0 ? NEW : refused('epochNotAtZero');
  const next = sequenceAfter(last.lastSequence, 1);
  if (baseSequence === next) return NEW;
  const original = entry.batches.find(
    (known) => known.firstSequence === baseSequence && known.lastSequence === lastSequence,
  );
  if (original !== undefined) return { kind: 'repeat', original };
  const wasUsed = isSequenceBefore(baseSequence, next) && isSequenceBefore(lastSequence, next);
  return refused(wasUsed ? 'oldRepeat' : 'gap');
}

/**
 * Decides whether to accept a batch in a restored topic, where the stored sequence numbers may date
 * from before the restore. `usual` is the decision for a topic that was never restored.
 */
function decideAfterRestore(
  { baseSequence, isTransactional }: ProducerBatchHeader,
  kind: ProducingClientProtocolKind,
  remembered: readonly ProducerBatchMetadata[],
  { lastEpoch, log, offset }: TopicRestoreBoundary,
  usual: BatchSequenceDecision,
): BatchSequenceDecision {
  const wasUsed = isRepeatedProducerBatch(usual);
  // A stored batch's leader epoch shows whether it was written before the topic was restored. If
  // the batch has left the local disk, that takes a look-up in the object store. The look-up is
  // made only if the incoming batch may be a duplicate, so that other writes work while the store
  // is down. Without a look-up, the stored batch counts as written before the restore.
  const needsStore = ({ lastOffset }: ProducerBatchMetadata): boolean =>
    wasUsed && lastOffset >= log.logStartOffset && lastOffset < log.localLogStartOffset;
  const before = remembered.findLast((known) =>
    needsStore(known)
      ? offset === undefined || known.lastOffset < offset
      : log.epochAt(known.lastOffset) <= lastEpoch,
  );
  if (before === undefined) return usual;
  if (needsStore(before) && offset === undefined) return { kind: 'needsRestoreOffset' };
  const since = remembered.slice(remembered.indexOf(before) + 1);
  if (since.length > 0) {
    const wasUsedSince = since.some(({ firstSequence }) => firstSequence === baseSequence);
    return wasUsed && !wasUsedSince ? refused('repeatAcrossRestore') : usual;
  }
  // The batch continues the sequence from before the topic was restored. That may be a coincidence:
  // the producer may have started again at 0, with its earlier batches still on their way.
  // `RESUMED` tells the leader to rule that out before it appends.
  if (baseSequence === sequenceAfter(before.lastSequence, 1)) return RESUMED;
  if (isKafkaClient(kind) && !isTransactional) return RESUMED;
  return refused(wasUsed ? 'repeatAcrossRestore' : 'gapAcrossRestore');
}
