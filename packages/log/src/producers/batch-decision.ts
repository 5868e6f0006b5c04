/**
 * Decides whether a producer's batch is new, a repeat (duplicate), or refused. This enforces
 * invariants I0 to I2: producer ids are unique, sequences have no gaps, and a repeat appends
 * nothing. `resumed` means new, but the leader must first rule out that an earlier batch is still
 * to come. The first row that fits applies.
 *
 *     the batch                                                   decision
 *     ────────────────────────────────────────────────────────────────────────────────────────────
 *     has no producer id                                          new
 *     has an id that was never issued (not checked for Kafka)     refused  unissuedId
 *     has no sequence: a marker, or a coordinator's batch         new
 *     has an older epoch than its producer                        refused  oldEpoch
 *     continues a Kafka transaction (version 2) unknown here      refused  transactionNotAtZero
 *     is a Kafka client's, which the log has forgotten            resumed
 *
 *     If the log remembers batches of this epoch from before a restore, and none since:
 *       has the next sequence                                     resumed
 *       is a Kafka client's, outside of a transaction             resumed
 *       has a sequence that was used                              refused  repeatAcrossRestore
 *       has any other sequence                                    refused  gapAcrossRestore
 *     If it remembers some from before, and some since:
 *       has a sequence that was used, but by none of those since  refused  repeatAcrossRestore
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
 * Why ids must have been issued: the first batch of the id's later owner would look like a repeat,
 * and be acknowledged but lost. Kafka's clients never give up an id, not even one of a cluster that
 * this one has replaced. For them, the random bits of new ids make such a clash unlikely.
 *
 * Why a restore matters: the log still has the old sequences, but the producer may have dropped
 * them with the topic, or used further ones for a new topic of the same name. Not even equal bytes
 * tell a new batch from a repeat, so nothing counts as a repeat of a batch from before the restore.
 * After a refusal the SDK starts a new epoch, and a transaction aborts (KIP-360). For some Kafka
 * clients a refusal is fatal, so they write as to a new topic. A promoted mirror counts as restored.
 */
import { NO_PRODUCER_ID } from '@relevo/base/ids';
import { isSequenceBefore, sequenceAfter } from '@relevo/record/batch-header';
import { hasSequence } from './producer-entry.ts';
import type { ProducerBatch, ProducerBatchHeader, ProducerEntry } from './producer-entry.ts';

/** The kind of client that sent a batch. Clients react differently when a log has lost their producer state. */
export type ProducerKind =
  /** Relevo's SDK starts a new producer epoch when a log that has forgotten it refuses a batch. */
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
export interface ProducerFacts {
  readonly kind: ProducerKind;
  readonly isIdIssued: boolean;
  /**
   * The log's state for the producer. Undefined if the producer has never written to the log, or
   * has expired.
   */
  readonly entry: ProducerEntry | undefined;
  /** Whether the leader has exempted this batch from the check of its sequence number. */
  readonly isAdmitted: boolean;
}

/**
 * What is needed to tell whether a batch in the log was written before or after the topic was last
 * restored.
 */
export interface RestoreHistory {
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
   * store, so the caller sets it only after `decideBatch` has returned `needsRestoreOffset`.
   */
  readonly offset?: number;
}

export type RefusalReason =
  | 'unissuedId'
  | 'oldEpoch'
  | 'repeatAcrossRestore'
  | 'gapAcrossRestore'
  | 'unknownProducer'
  | 'epochNotAtZero'
  | 'transactionNotAtZero'
  | 'oldRepeat'
  | 'gap';

export type BatchDecision =
  | { readonly kind: 'new' }
  /**
   * The batch is not a duplicate, but the log cannot tell which sequence number should come next.
   * To keep the order, the leader must first make sure that no earlier batch of the producer will
   * arrive.
   */
  | { readonly kind: 'resumed' }
  | { readonly kind: 'repeat'; readonly original: ProducerBatch }
  | { readonly kind: 'refused'; readonly reason: RefusalReason }
  /**
   * No decision yet: it depends on whether an earlier batch was written before the topic was
   * restored. The caller must look up `RestoreHistory.offset` in the object store, and call again.
   */
  | { readonly kind: 'needsRestoreOffset' };

const NEW: BatchDecision = { kind: 'new' };
const RESUMED: BatchDecision = { kind: 'resumed' };
const refused = (reason: RefusalReason): BatchDecision => ({ kind: 'refused', reason });

/**
 * Decides whether a batch is new, a repeat or refused, by the table at the head of this file. Leave
 * out `restore` if the log was never restored.
 */
export function decideBatch(
  batch: ProducerBatchHeader,
  producer: ProducerFacts,
  restore?: RestoreHistory,
): BatchDecision {
  const { kind, isIdIssued, entry, isAdmitted } = producer;
  if (batch.producerId === NO_PRODUCER_ID) return NEW;
  const isIdValid = isIdIssued || (isKafkaClient(kind) && batch.producerId >= 0);
  if (!isIdValid) return refused('unissuedId');
  if (batch.isControl || !hasSequence(batch)) return NEW;
  if (entry !== undefined && batch.producerEpoch < entry.epoch) return refused('oldEpoch');
  if (isForgotten(batch, producer)) {
    // The producer is unknown, but its sequence is above 0, so its state may have expired. That
    // cannot be so within a transaction of `transaction.version` 2: it starts at sequence 0, and
    // its producer does not expire while it is open. Earlier batches are then missing, so refuse.
    return kind === 'kafka' && batch.isTransactional ? refused('transactionNotAtZero') : RESUMED;
  }
  const usual = isAdmitted ? NEW : decideBySequence(batch, entry);
  if (restore === undefined || kind === 'relay' || entry?.epoch !== batch.producerEpoch)
    return usual;
  return decideAfterRestore(batch, kind, entry.batches, restore, usual);
}

export const isKafkaClient = (kind: ProducerKind): boolean =>
  kind === 'kafka' || kind === 'kafkaTransactionsV1';

/** Whether the producer has used the batch's sequences before, so that nothing will be appended. */
export const isRepeated = (decision: BatchDecision): boolean =>
  decision.kind === 'refused'
    ? decision.reason === 'oldRepeat' || decision.reason === 'repeatAcrossRestore'
    : decision.kind === 'repeat';

function isForgotten(batch: ProducerBatchHeader, { kind, entry }: ProducerFacts): boolean {
  if (!isKafkaClient(kind) || batch.baseSequence <= 0) return false;
  if (entry === undefined) return true;
  // An entry with an epoch but no batches can also mean that the producer's state has expired: a
  // transaction marker that arrives after the expiry recreates the entry without sequence numbers.
  const hasOnlyMarker = entry.epoch === batch.producerEpoch && entry.batches.length === 0;
  return kind === 'kafkaTransactionsV1' && hasOnlyMarker;
}

function decideBySequence(
  batch: ProducerBatchHeader,
  entry: ProducerEntry | undefined,
): BatchDecision {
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
  kind: ProducerKind,
  remembered: readonly ProducerBatch[],
  { lastEpoch, log, offset }: RestoreHistory,
  usual: BatchDecision,
): BatchDecision {
  const wasUsed = isRepeated(usual);
  // Whether only the object store can tell if this earlier batch predates the topic's restore,
  // because the batch is no longer on the local disk. The store is asked only if the incoming batch
  // may be a duplicate (`wasUsed`), so that other writes continue while the store is down. For
  // those writes, the earlier batch is assumed to predate the restore.
  const needsStore = ({ lastOffset }: ProducerBatch): boolean =>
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
  // The sequence number follows the last one from before the topic's restore. That may be chance,
  // because the producer may have restarted its numbering. So return `RESUMED`: the leader must
  // first make sure that no earlier batch of this producer will still arrive.
  if (baseSequence === sequenceAfter(before.lastSequence, 1)) return RESUMED;
  if (isKafkaClient(kind) && !isTransactional) return RESUMED;
  return refused(wasUsed ? 'repeatAcrossRestore' : 'gapAcrossRestore');
}
