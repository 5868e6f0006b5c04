/**
 * Serves produce requests that have an idempotency key. Before anything is written, a plan for
 * the request is stored at the broker that coordinates that key:
 *
 *     store the plan under the key ──> write the batches ──> store their offsets ──> respond
 *
 * The plan fixes how the records are encoded, partitioned and batched, and a producer id and epoch
 * that no other request has. So any broker can finish the request, even several brokers at once:
 * they build the same batches, and the logs drop the duplicates. A producer id is reused with its
 * next epoch only after the offsets are stored. After a failure, no other request gets that id, so
 * that the logs can still recognize the batches of a retry.
 *
 * Concurrent requests share the calls of each step: see `idempotent-send-plan-writer.ts` and `append-runs.ts`. Every
 * record with an id passes through here, so the usual case copies, parses and awaits little.
 */
import { defined } from '@relevo/base/assert';
import { utf8Encode } from '@relevo/base/bytes';
import { ApiError } from '@relevo/base/errors';
import { producerEpoch, producerId } from '@relevo/base/ids';
import type { Uuid } from '@relevo/base/ids';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { PRODUCER_EPOCH_MAX } from '@relevo/client-core/partition-producer';
import type { ClusterImage, LiveTopic } from '@relevo/controller/image';
import { userRecreationEpoch } from '@relevo/controller/parts/deleted-users';
import { topicTimelineOf } from '@relevo/controller/metadata/topic-image';
import { checkTopicStateAllows, topicStateError } from '@relevo/controller/topics/topic-state';
import type { IdempotencyKeyCalls } from '@relevo/coordination/idempotency/key-shard';
import type { TopicTimeline } from '@relevo/domain/timeline';
import { BATCHES_KEPT_PER_PRODUCER } from '@relevo/log/producers/producer-state';
import type { InternalTopicCoordinatorRouter } from '@relevo/node/coordinators/internal-topic-coordinator-router';
import { writeReceiptTokensOf } from '@relevo/record/receipt-token';
import type { RunAnswer, RunAppended } from '@relevo/node/peers/keyed-send-calls';
import type { AccessControl } from '../core/access.ts';
import { userNameOfPrincipal } from '../core/caller.ts';
import type { Caller } from '../core/caller.ts';
import { withFailoverRetries } from '../core/failover-retries.ts';
import type { RetryDeps } from '../core/failover-retries.ts';
import type { ProducerIdAndEpoch, ProducerIdAllocator } from '../core/producer-id-allocator.ts';
import { NOT_WRITTEN_OUTCOME } from './append-runs.ts';
import type { OrderedBatchChain, SequencedBatchPortion } from './append-runs.ts';
import { buildBatch } from './partition-writes.ts';
import type { PartitionWriteResult } from './partition-writes.ts';
import { SEND_TIMEOUT_DEFAULT_MS } from './proxy-producer.ts';
import type { IdempotentSendPlanWriter } from './idempotent-send-plan-writer.ts';
import { splitIntoBatches, sendReceiptsOfPortion } from './portions.ts';
import type { ProxyBatchSplitParameters } from './portions.ts';
import type {
  RecordToProduce,
  ProducedRecordReceipt,
  SendRequest,
  TraceContext,
} from './records.ts';
import type { ProduceConsumeProxy } from './produce-consume-proxy.ts';
import { fitsInBatch, portionsWithTraceHeaders } from './traced-records.ts';

/** A digest has the first 18 bytes of a SHA-256 hash, in base64. */
const DIGEST_LENGTH = 24;
/**
 * Trace headers are added after records are split into batches, so the batches need spare room. The
 * broker first tries filling them to 100% of the size limit, then to 90%, and so on, until the
 * headers fit.
 */
const RECORD_SHARES = [1, 0.9, 0.7, 0.5, 0.25];

/** The ids of the schemas that the keys and the values of a request are encoded with. */
export type KeyAndValueSchemaIds = { [Part in 'key' | 'value']?: number | undefined };

export interface IdempotentSend extends Pick<
  SendRequest,
  'topic' | 'records' | 'receiptTokens' | 'timeoutMs'
> {
  readonly key: string;
  /** Keeps the plan, in place of the coordinator of the idempotency key. */
  readonly store?: SendPlanStore | undefined;
  /**
   * The raw bytes of the request that the records were made from. A retry with the same idempotency
   * key is refused if these bytes differ.
   */
  readonly source: readonly (Uint8Array | string)[];
  /** The W3C trace context for the records. A retry uses that of the first attempt, even if it sends another. */
  readonly trace?: TraceContext | undefined;
  /**
   * Encodes the records by their schemas; the result is written in place of `records`. On a retry,
   * `schemaIds` names the schemas that the first attempt used.
   */
  readonly encode?: ((schemaIds?: KeyAndValueSchemaIds) => Promise<SchemaEncodedSend>) | undefined;
  /** Fields to add to the records. A retry uses those of the first attempt, even if it sends others. */
  readonly details?: RecordDetails | undefined;
  /** A number that tells this send and its retries from other sends with the same idempotency key. */
  readonly sendId?: number;
}

interface RecordDetails extends Pick<RecordToProduce, 'partition' | 'timestampMs'> {
  readonly headers: readonly (readonly [name: string, value: string])[];
}

/** A request whose plan is stored under its idempotency key. */
export interface ClaimedIdempotentSend {
  /**
   * Starts the write ahead of `carryOut`, behind the earlier ones of `chain`. Call `carryOut` for a
   * chain's claims one after the other, each once the one before is written.
   */
  begin(chain: OrderedBatchChain): void;
  /**
   * Writes what is missing, calls `onWritten` if it did, and stores the offsets. `isRepeat` is
   * false for only one `sendId`.
   */
  carryOut(
    onWritten?: () => void,
  ): Promise<{ receipts: ProducedRecordReceipt[]; isRepeat: boolean }>;
}

/** Holds the plan of one send, as text. The methods work like those of `IdempotencyKeyCalls`. */
export interface SendPlanStore {
  get(): Promise<string>;
  swap(change: Omit<IdempotencyKeyCalls['swap'][0], 'key'>): Promise<string>;
}

export interface SchemaEncodedSend extends Pick<SendRequest, 'records'> {
  readonly schemaIds?: KeyAndValueSchemaIds | undefined;
}

/** Thrown when an idempotency key was already used for a request with other records. */
export class IdempotencyKeyReusedError extends ApiError {}

/**
 * The parameters from which any broker can rebuild the same batches for a send with an idempotency
 * key. They are stored as JSON in `__relevo_idempotency`.
 */
export interface IdempotentSendPlan extends ProxyBatchSplitParameters, ProducerIdAndEpoch {
  readonly digest: string;
  /** The schemas used by the first attempt. A retry must use the same ones, so that it builds identical batches. */
  readonly schemaIds?: KeyAndValueSchemaIds | undefined;
  /**
   * The trace headers for the records. They are added only after the records are split into
   * batches, so that an older broker, which ignores this field, splits them in the same way if it
   * handles a retry.
   */
  readonly trace?: TraceContext['headers'];
  readonly details?: RecordDetails | undefined;
  /** The send that is known to have written the records, or else the one that stored this plan. */
  readonly sendId?: number | undefined;
  /** The id of the topic's timeline on which the offsets in `written` hold. Older brokers store none. */
  readonly timeline?: string;
  /** The leader's answer for each batch. It is set once all batches are written. */
  readonly written?: readonly (readonly [
    baseOffset: number,
    leaderEpoch: number,
    logAppendTimeMs: number,
    syncedOn: readonly number[],
  ])[];
}

/** A plan, and the text as which it is stored. */
interface StoredPlan {
  readonly plan: IdempotentSendPlan;
  readonly text: string;
}

/** The state of one claim. */
interface Attempt {
  readonly request: IdempotentSend;
  readonly store: SendPlanStore;
  readonly topic: LiveTopic;
  readonly timeline: string;
  readonly batches: readonly SequencedBatchPortion[];
  /** The plan, if its producer id is this attempt's to reuse. */
  readonly own: IdempotentSendPlan | undefined;
  stored: StoredPlan;
  /** The answer of the run that the only batch has joined, and when the write times out. */
  run: { readonly answer: Promise<RunAnswer>; readonly endMs: number } | undefined;
}

export interface IdempotentSendsDeps
  extends RetryDeps, Pick<InjectableIoPorts, 'crc32c' | 'cryptography'> {
  readonly access: AccessControl;
  readonly image: () => ClusterImage;
  readonly relay: ProduceConsumeProxy;
  readonly producerIds: Pick<ProducerIdAllocator, 'take'>;
  readonly keys: Pick<InternalTopicCoordinatorRouter<IdempotencyKeyCalls>, 'call'>;
  readonly swaps: IdempotentSendPlanWriter;
}

export class IdempotentSends {
  readonly #deps: IdempotentSendsDeps;
  /**
   * Producer ids that are free for the next request, each with an unused epoch. They are kept by the
   * request's topic, and by its partition if it has only one, so that no log has to remember every id.
   */
  readonly #freeProducers = new Map<Uuid, Map<number | undefined, ProducerIdAndEpoch[]>>();

  constructor(deps: IdempotentSendsDeps) {
    this.#deps = deps;
  }

  /**
   * Writes the records at most once per idempotency key, so the request can be repeated after any
   * error. Each user has its own keys in each topic.
   */
  async send(caller: Caller, request: IdempotentSend): Promise<readonly ProducedRecordReceipt[]> {
    return (await (await this.claim(caller, request)).carryOut()).receipts;
  }

  /** The first half of `send`: stores the request's plan, or finds that of an earlier attempt. */
  async claim(caller: Caller, request: IdempotentSend): Promise<ClaimedIdempotentSend> {
    const { access, image, relay, producerIds } = this.#deps;
    access.check(caller, 'produce', 'topic', request.topic);
    const topic = await relay.producer.topic(request.topic, request.records);
    const timeline = this.#timelineNow(topic) ?? (await this.#timeline(topic));
    const user = userNameOfPrincipal(caller.principal);
    // The user epoch changes when a user is deleted. Including it keeps a new user with the same
    // name from having writes dropped as duplicates of the old user's idempotency keys.
    const epoch = userRecreationEpoch(image(), user);
    const owner = epoch === 0 ? user : [user, epoch];
    const store =
      request.store ?? this.storeOf(this.#digest(JSON.stringify([owner, topic.id, request.key])));
    const digest = this.#digest(request.source.map((part) => this.#digest(part)).join());
    const { records, schemaIds }: SchemaEncodedSend = request.encode
      ? await request.encode((await this.#storedPlan(store, digest))?.schemaIds)
      : request;
    const detailed = records.map((record) => withDetails(record, request));
    const broken = relay.producer.refusalByRules(topic.name, detailed);
    let refusal = broken && (await broken);
    if (relay.payloadChecks.isOn(topic))
      refusal ??= await relay.payloadChecks.refusalOf(caller, topic, records);
    // Refuse invalid records, unless this request is a retry. The first attempt passed validation
    // and may be partly written, so it must be completed.
    if (refusal !== undefined && (await this.#storedPlan(store, digest)) === undefined)
      throw refusal;
    const own =
      this.#freeProducersFor(topic, request.details?.partition).pop() ??
      (await withFailoverRetries(this.#deps, () => producerIds.take({ isLasting: true })));
    const layout = relay.producer.layoutOf(topic);
    const wanted = withTrace(topic, records, request.trace, {
      digest,
      schemaIds,
      details: request.details,
      sendId: request.sendId,
      id: own.id,
      epoch: own.epoch,
      partitions: layout.partitions,
      unkeyed: layout.unkeyed,
      wallMs: layout.wallMs,
      batchBytes: layout.batchBytes,
    });
    // Build the batches before anything is stored, so that invalid records do not use up the
    // idempotency key.
    let batches = batchesOf(topic, records, wanted);
    const offer = { plan: wanted, text: JSON.stringify(wanted) };
    let stored = storedOf(await store.swap({ value: offer.text }), offer);
    if (stored.plan.digest === digest && isCutOff(topic, timeline, records, stored.plan))
      stored = storedOf(await store.swap({ value: offer.text, expected: stored.text }), offer);
    const { plan } = stored;
    const isOwn = plan.id === own.id && plan.epoch === own.epoch;
    if (!isOwn) this.#recycleProducerId(topic, wanted);
    checkDigest(plan, digest);
    // Another request with the same idempotency key was stored first, and used other schemas. Start
    // again with the schemas of that request.
    if (!isOwn && JSON.stringify(plan.schemaIds) !== JSON.stringify(schemaIds))
      return this.claim(caller, request);
    if (!isOwn) batches = batchesOf(topic, records, plan);
    return this.#claimOf({
      request,
      store,
      topic,
      timeline: timeline.id,
      batches,
      own: isOwn ? wanted : undefined,
      stored,
      run: undefined,
    });
  }

  /** Returns the store that keeps a plan at the coordinator of `key`. */
  storeOf(key: string): SendPlanStore {
    const deps = this.#deps;
    return {
      get: () => withFailoverRetries(deps, () => deps.keys.call(key, 'get', { key })),
      swap: ({ expected, value }) => deps.swaps.swap({ key, expected, value }),
    };
  }

  /**
   * Returns the topic's timeline, or undefined if this broker does not know the topic to be writable.
   * A mirrored topic gets a new timeline when it is promoted.
   */
  #timelineNow(topic: LiveTopic): TopicTimeline | undefined {
    const image = this.#deps.image();
    if (topicStateError(image, topic.id, 'write', 'write to it') !== undefined) return undefined;
    return topicTimelineOf(image.topicsById.get(topic.id) ?? topic);
  }

  #timeline(topic: LiveTopic): Promise<TopicTimeline> {
    return withFailoverRetries(this.#deps, async () => {
      checkTopicStateAllows(this.#deps.image(), topic.id, 'write', 'write to it');
      return defined(this.#timelineNow(topic), 'the timeline of a writable topic');
    });
  }

  async #storedPlan(store: SendPlanStore, digest: string): Promise<IdempotentSendPlan | undefined> {
    // This lookup finds the schemas that an earlier attempt has used.
    const stored = await store.get();
    if (stored === '') return undefined;
    const plan = JSON.parse(stored) as IdempotentSendPlan;
    checkDigest(plan, digest);
    return plan;
  }

  #claimOf(attempt: Attempt): ClaimedIdempotentSend {
    return {
      begin: (chain) => this.#joinRun(attempt, chain),
      carryOut: (onWritten) => this.#executePlan(attempt, onWritten),
    };
  }

  #joinRun(attempt: Attempt, chain?: OrderedBatchChain): void {
    const { request, topic, batches, stored } = attempt;
    if (stored.plan.written !== undefined) return;
    const only = batches.length === 1 ? batches[0] : undefined;
    const endMs = this.#endMs(request);
    const answer = only && this.#deps.relay.producer.joinRun(topic, only, endMs, chain);
    if (answer !== undefined) attempt.run = { answer, endMs };
    else if (chain !== undefined) chain.isBroken = true;
  }

  async #executePlan(
    attempt: Attempt,
    onWritten?: () => void,
  ): ReturnType<ClaimedIdempotentSend['carryOut']> {
    const { request, store, topic, own, stored } = attempt;
    if (stored.plan.written === undefined) {
      if (attempt.run === undefined) this.#joinRun(attempt);
      try {
        const { appended, isInDoubt } = (await attempt.run?.answer) ?? NOT_WRITTEN_OUTCOME;
        const answers = appended ? [appended] : await this.#writeAlone(attempt, isInDoubt);
        onWritten?.();
        const done = finished(attempt, answers);
        attempt.stored = storedOf(
          await store.swap({ value: done.text, expected: stored.text }),
          done,
        );
      } catch (error) {
        // A concurrent attempt with the same idempotency key may have succeeded. Its producer id is
        // then reused with a higher epoch, which makes this write fail. In that case, return the
        // offsets that the other attempt has stored.
        attempt.stored = storedOf(await store.swap({ value: stored.text }), stored);
        if (attempt.stored.plan.written === undefined) throw error;
      }
    }
    if (own !== undefined) this.#recycleProducerId(topic, own);
    const isRepeat = attempt.stored.plan.sendId !== request.sendId;
    return { receipts: this.#receipts(attempt), isRepeat };
  }

  #writeAlone(
    { request, topic, batches, run }: Attempt,
    isInDoubt: boolean,
  ): Promise<PartitionWriteResult[]> {
    const { producer } = this.#deps.relay;
    // A run that has left the batch in doubt has used up a part of the write's time.
    const call = {
      acks: -1,
      endMs: isInDoubt && run ? run.endMs : this.#endMs(request),
      isInDoubt,
    };
    return Promise.all(
      batches.map((batch) => producer.writeNumbered(topic, call, batch, batch.numbers)),
    );
  }

  #endMs({ timeoutMs }: IdempotentSend): number {
    return (
      this.#deps.clock.monotonicMs() + Math.min(timeoutMs || Infinity, SEND_TIMEOUT_DEFAULT_MS)
    );
  }

  #receipts({ request, topic, batches, stored }: Attempt): ProducedRecordReceipt[] {
    const { crc32c } = this.#deps;
    const receipts: ProducedRecordReceipt[] = [];
    batches.forEach((batch, at) => {
      const [baseOffset, leaderEpoch, logAppendTimeMs, syncedOn] = defined(
        stored.plan.written?.[at],
        'the offset of a written batch',
      );
      const tokens = request.receiptTokens
        ? writeReceiptTokensOf(
            {
              topic: topic.name,
              topicId: topic.id,
              partition: batch.partition,
              bytes: buildBatch([batch], batch.numbers, crc32c),
            },
            { baseOffset, leaderEpoch, logAppendTimeMs },
            crc32c,
          )
        : undefined;
      const made = sendReceiptsOfPortion(batch, {
        baseOffset,
        leaderEpoch,
        logAppendTimeMs,
        syncedOn,
        tokens,
      });
      batch.records.forEach(({ index }, i) => (receipts[index] = defined(made[i], 'a receipt')));
    });
    return receipts;
  }

  #recycleProducerId(topic: LiveTopic, { id, epoch, details }: IdempotentSendPlan): void {
    if (epoch < PRODUCER_EPOCH_MAX)
      this.#freeProducersFor(topic, details?.partition).push({ id, epoch: epoch + 1 });
  }

  #freeProducersFor({ id }: LiveTopic, partition: number | undefined): ProducerIdAndEpoch[] {
    const known = this.#freeProducers.get(id)?.get(partition);
    if (known !== undefined) return known;
    const { topicsById } = this.#deps.image();
    // Deleted topics are dropped only once they are the majority, so that the search is rare.
    if (this.#freeProducers.size > 2 * topicsById.size) {
      for (const topicId of this.#freeProducers.keys())
        if (!topicsById.has(topicId)) this.#freeProducers.delete(topicId);
    }
    const idle: ProducerIdAndEpoch[] = [];
    this.#freeProducers.set(id, (this.#freeProducers.get(id) ?? new Map()).set(partition, idle));
    return idle;
  }

  #digest(data: Uint8Array | string): string {
    return this.#deps.cryptography.sha256Base64(data).slice(0, DIGEST_LENGTH);
  }
}

/** Reads the answer of a store. It usually is the text of the plan that was offered. */
const storedOf = (text: string, offer: StoredPlan): StoredPlan =>
  // The cast is safe, because only `IdempotentSends` writes the stored values.
  text === offer.text ? offer : { plan: JSON.parse(text) as IdempotentSendPlan, text };

/** Returns the attempt's plan with the offsets of its batches. */
function finished(
  { request, stored, timeline }: Attempt,
  answers: readonly RunAppended[],
): StoredPlan {
  const isNew = answers.some((one) => one.repeatedTimestampMs === undefined);
  const sendId = isNew ? request.sendId : stored.plan.sendId;
  const written = answers.map(
    (one) => [one.baseOffset, one.leaderEpoch, one.logAppendTimeMs, one.syncedOn] as const,
  );
  // `Object.assign` is several times faster than a spread that more fields follow.
  const plan = Object.assign({}, stored.plan, { sendId, timeline, written });
  return { plan, text: JSON.stringify(plan) };
}

function checkDigest(plan: IdempotentSendPlan, digest: string): void {
  if (plan.digest === digest) return;
  throw new IdempotencyKeyReusedError(
    'INVALID_REQUEST',
    'this idempotency key was used for other records: repeat that request unchanged, or use a new key',
  );
}

/**
 * Whether a failover or restore has removed the plan's records from the topic, so that they must be
 * written again. Throws if only some are gone: neither a new write nor the old receipts would be right.
 */
function isCutOff(
  topic: LiveTopic,
  timeline: TopicTimeline,
  records: readonly RecordToProduce[],
  plan: IdempotentSendPlan,
): boolean {
  if (plan.timeline === undefined || plan.timeline === timeline.id) return false;
  const ends = timeline.ancestors.find(({ id }) => id === plan.timeline)?.ends ?? [];
  const areGone = batchesOf(topic, records, plan).map(
    ({ partition }, at) => (plan.written?.[at]?.[0] ?? 0) >= (ends[partition] ?? 0),
  );
  if (new Set(areGone).size === 1) return areGone.includes(true);
  const message =
    'a failover or restore has removed some of the records with this idempotency key: send the missing ones with a new key';
  throw new IdempotencyKeyReusedError('INVALID_REQUEST', message);
}

function withDetails(
  record: RecordToProduce,
  { details }: Pick<IdempotentSendPlan, 'details'>,
): RecordToProduce {
  if (details === undefined) return record;
  const added = details.headers.map(([key, value]) => ({ key, value: utf8Encode(value) }));
  return {
    key: record.key,
    value: record.value,
    headers: record.headers?.concat(added) ?? added,
    partition: details.partition ?? record.partition,
    timestampMs: details.timestampMs ?? record.timestampMs,
  };
}

function withTrace(
  topic: LiveTopic,
  records: readonly RecordToProduce[],
  trace: TraceContext | undefined,
  plan: IdempotentSendPlan,
): IdempotentSendPlan {
  if (trace === undefined) return plan;
  try {
    for (const share of RECORD_SHARES) {
      const traced = {
        ...plan,
        trace: trace.headers,
        batchBytes: Math.floor(plan.batchBytes * share),
      };
      if (batchesOf(topic, records, traced).every((batch) => fitsInBatch(batch, plan.batchBytes)))
        return traced;
    }
  } catch (error) {
    if (!(error instanceof ApiError && error.code === 'MESSAGE_TOO_LARGE')) throw error;
  }
  trace.onNoRoom();
  return plan;
}

function batchesOf(
  { name }: LiveTopic,
  records: readonly RecordToProduce[],
  plan: IdempotentSendPlan,
): SequencedBatchPortion[] {
  const [id, epoch] = [producerId(plan.id), producerEpoch(plan.epoch)];
  const before = new Map<number, readonly [batches: number, records: number]>();
  const detailed = records.map((record) => withDetails(record, plan));
  const plain = splitIntoBatches(name, detailed, plan);
  const portions = plan.trace
    ? portionsWithTraceHeaders(plain, detailed, plan.trace, plan.wallMs)
    : plain;
  return portions.map((portion) => {
    const { partition, bytes, batchBytesMax } = portion;
    const [count, baseSequence] = before.get(partition) ?? [0, 0];
    if (count === BATCHES_KEPT_PER_PRODUCER) {
      const message = `with an idempotency key, the records for one partition must fit into ${count} batches of ${plan.batchBytes} bytes (max.message.bytes): send fewer at a time`;
      throw new ApiError('MESSAGE_TOO_LARGE', message);
    }
    before.set(partition, [count + 1, baseSequence + portion.records.length]);
    const numbers = { partition, baseSequence, producerId: id, producerEpoch: epoch };
    return { numbers, partition, records: portion.records, bytes, batchBytesMax };
  });
}
