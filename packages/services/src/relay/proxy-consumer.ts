/**
 * A consumer that runs inside the broker on behalf of a client. It fetches a topic's partitions
 * from their leaders, and passes the decoded records to the client as fast as the client accepts
 * them. If the client stalls and memory is short, fetched records are dropped, and fetched again
 * later.
 */
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import { NO_BROKER, partitionName } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import type { Clock, Random, TimerHandle, Timers } from '@relevo/base/ports';
import { NODE_STREAM_RETRY, backoffMs } from '@relevo/base/retry';
import { nextTurn } from '@relevo/base/sleep';
import type { ClusterImage, LiveTopic } from '@relevo/controller/image';
import { whyNoLeader } from '@relevo/controller/leaders/no-leader';
import { isBatchTruncatedByMirror } from '@relevo/controller/mirrors/rewinds';
import { checkTopicNameLength } from '@relevo/controller/topics/topic-names';
import type { ConsumedRecord } from '@relevo/node/peers/calls/records';
import type { FetchedBatches, OffsetLookUp } from '@relevo/node/peers/leaders';
import type { AccessControl } from '../core/access.ts';
import type { Caller } from '../core/caller.ts';
import type { FetchMemoryBudget } from '../core/fetch-budget.ts';
import type { MemoryReservation } from '../core/memory-pool.ts';
import { checkRequestEntryCount } from '../core/request-limits.ts';
import { groupRecordsIntoMessages, maxEncodedRecordBytes } from './consumed-messages.ts';
import type { BatchDecoder, DecodedBatch } from './decoded-batches.ts';
import { estimateDecodedBytes } from './decoded-batches.ts';
import type { ProxyFetchCombiner } from './proxy-fetch-combiner.ts';
import type { LeaderOffsetLookupBatcher } from './leader-offset-lookup-batcher.ts';
import { PrefetchedFetchResponse } from './read-ahead.ts';
import { LogTruncatedError, PartitionReadError } from './records.ts';
import type { ConsumeRequest, ConsumerNextOffset, ProxyConsumerRecordSink } from './records.ts';

const PARTITION_BYTES = 256 * 1024;
/**
 * How long a client must accept no records before the fetch responses buffered for it may be
 * dropped. The delay is needed because even a fast client blocks for a moment.
 */
const STALLED_AFTER_MS = 100;
/**
 * Before a consumer refetches records that it had to drop, it reserves memory for them. If no
 * records arrive within this time, it releases that memory.
 */
const ROOM_KEPT_MS = 2_000;
/** While memory is short, a consumer at first decodes only this many bytes at a time: enough for one response. */
const DECODED_BYTES_MIN = 900 * 1024;
/**
 * While a consumer has more than this in responses waiting to be decoded, its other partitions stop
 * fetching.
 */
const QUEUED_BYTES_MAX = 2 * 1024 * 1024;
/** How long fetches of a partition may keep failing before the consumer ends with an error. */
export const FETCH_FAILURE_TIMEOUT_MS = 10_000;
/** How many times a batch that was corrupted in transit is fetched again before the consumer fails. */
const REFETCHES_MAX = 5;
const DEFAULTS = {
  partitions: [],
  from: 'latest',
  positions: new Map<number, ConsumerNextOffset>(),
  upTo: 'stable',
  maxRecords: 0,
  stopAtEnd: false,
} as const;

export interface ProxyConsumerDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly access: AccessControl;
  readonly fetchBudget: FetchMemoryBudget;
  readonly decoder: BatchDecoder;
  readonly fetches: ProxyFetchCombiner;
  readonly offsets: LeaderOffsetLookupBatcher;
  readonly image: () => ClusterImage;
}

interface Position {
  readonly partition: number;
  /** The next offset to read, or undefined until the start offset has been looked up. */
  offset: number | undefined;
  /** The offset at which to stop reading the partition (exclusive), or undefined to read on indefinitely. */
  endOffset: number | undefined;
  /** Whether a successful fetch has confirmed that the consumer's offset is within the leader's log. */
  isInLog: boolean;
  /** The leader epoch of the record before the offset; undefined: no record was read. */
  lastEpoch: number | undefined;
  busy: boolean;
  failures: number;
  /** When fetches of this partition began to fail, on the monotonic clock. Undefined if they are not failing. */
  failsSinceMs: number | undefined;
  /** How often the batch at this position was fetched again, because it had arrived damaged. */
  refetches: number;
  /** Whether the next fetch must tell the leader that a batch has arrived corrupt. */
  mustReportDamage: boolean;
  /**
   * The size of the last fetch response, if its records have not reached the client yet. If they
   * are dropped to free memory, this many bytes are reserved before they are fetched again.
   */
  unsentBytes: number;
}

export class ProxyConsumer {
  readonly #deps: ProxyConsumerDeps;
  readonly #caller: Caller;
  readonly #request: Required<ConsumeRequest>;
  readonly #sink: ProxyConsumerRecordSink;
  readonly #topic: LiveTopic;
  readonly #positions: readonly Position[];
  readonly #reads = new Set<PrefetchedFetchResponse>();
  /** The bytes of the fetch responses that wait to be decoded. */
  #queuedBytes = 0;
  /**
   * The limit on the bytes decoded in one go. While memory is short, it starts small, and doubles
   * as long as the client keeps up.
   */
  #decodedBytes = DECODED_BYTES_MIN;
  #blocked = false;
  /**
   * Started when the client's send buffer fills up. If it fires before the buffer drains, the
   * records prefetched for this client may be dropped to free memory.
   */
  #stallTimer: TimerHandle | undefined;
  /** Callbacks to run when the client can accept more records, or the consumer has stopped. */
  readonly #waiting: (() => void)[] = [];
  #ended = false;
  #sentCount = 0;
  /** The number of fetch responses whose records are being sent to the client right now. */
  #sending = 0;
  #receiving: Promise<void> = Promise.resolve();

  /** Throws an ApiError if the topic or a partition does not exist. */
  constructor(
    deps: ProxyConsumerDeps,
    caller: Caller,
    given: ConsumeRequest,
    sink: ProxyConsumerRecordSink,
  ) {
    const request = { ...DEFAULTS, ...given };
    const { from } = request;
    this.#deps = deps;
    this.#caller = caller;
    this.#request = request;
    this.#sink = sink;
    if (typeof from === 'object' && 'timestampMs' in from && from.timestampMs < 0) {
      const message = `timestamp_ms is ${from.timestampMs}, but must be at least 0: use earliest or latest for the ends`;
      throw new ApiError('INVALID_REQUEST', message);
    }
    checkRequestEntryCount('partitions', request.partitions.length);
    const topic = deps.image().topicsByName.get(request.topic);
    if (topic === undefined) {
      checkTopicNameLength(request.topic);
      const message = `topic "${request.topic}" does not exist: create it with relevo topic create`;
      throw new ApiError('UNKNOWN_TOPIC_OR_PARTITION', message);
    }
    this.#topic = topic;
    const all = topic.partitions.map((_, number) => number);
    const wanted = request.partitions.length > 0 ? [...new Set(request.partitions)] : all;
    for (const number of wanted) {
      if (topic.partitions[number] !== undefined) continue;
      const message = `${topic.name} has no partition ${number}: it has 0 to ${all.length - 1}`;
      throw new ApiError('UNKNOWN_TOPIC_OR_PARTITION', message);
    }
    const common = typeof from === 'object' && 'offset' in from ? from : undefined;
    this.#positions = wanted.map((partition) => {
      const at = request.positions.get(partition) ?? common;
      return {
        partition,
        offset: at?.offset,
        endOffset: undefined,
        isInLog: false,
        lastEpoch: at === undefined || at.leaderEpoch < 0 ? undefined : at.leaderEpoch,
        busy: false,
        failures: 0,
        failsSinceMs: undefined,
        refetches: 0,
        mustReportDamage: false,
        unsentBytes: 0,
      };
    });
  }

  start(): void {
    this.#fetchMore();
  }

  drained(): void {
    this.#blocked = false;
    this.#stallTimer?.cancel();
    for (const read of this.#reads) read.resumed();
    this.#resumeAll();
    this.#fetchMore();
  }

  /** Ends the consumer without calling its sink, as when the client is gone or the broker stops. */
  stop(): void {
    this.#ended = true;
    this.#stallTimer?.cancel();
    for (const read of this.#reads) read.drop();
    this.#resumeAll();
  }

  /**
   * Starts a fetch for each partition that is ready for one, or ends the consumer if it is done.
   */
  #fetchMore(): void {
    if (this.#ended || this.#blocked) return;
    if (this.#isDone()) {
      this.#end();
      return;
    }
    const byLeader = new Map<BrokerId, Position[]>();
    for (const position of this.#positions) {
      if (position.busy || this.#isAtEnd(position)) continue;
      const leader = this.#leaderOf(position.partition);
      if (leader === NO_BROKER) {
        this.#retryLater([position], this.#whyNotLed(position));
        continue;
      }
      byLeader.getOrInsert(leader, []).push(position);
    }
    for (const [leader, positions] of byLeader) {
      for (const position of positions) position.busy = true;
      void this.#lookUpAndFetch(leader, positions);
    }
  }

  async #lookUpAndFetch(leader: BrokerId, positions: readonly Position[]): Promise<void> {
    const lookUp = positions.filter((position) => this.#needsLookUp(position));
    const refused = new Map<number, ApiError>();
    try {
      if (lookUp.length > 0) await this.#lookUp(leader, lookUp, refused);
    } catch (error) {
      this.#retryOrEnd(error, positions);
      return;
    }
    if (this.#ended) return;
    const unknown = positions.filter((position) => this.#needsLookUp(position));
    for (const position of positions) {
      if (unknown.includes(position)) continue;
      if (this.#isAtEnd(position)) position.busy = false;
      else void this.#fetch(leader, position);
    }
    for (const position of unknown) {
      this.#retryLater([position], refused.get(position.partition) ?? this.#whyNotLed(position));
    }
    this.#fetchMore();
  }

  #resumeAll(): void {
    for (const resume of this.#waiting.splice(0)) resume();
  }

  /**
   * Pauses between two messages to the client: yields to the event loop, and then waits until the
   * client accepts more records.
   */
  async #untilRoom(): Promise<void> {
    await nextTurn(this.#deps.timers);
    await this.#whileBlocked();
  }

  async #whileBlocked(): Promise<void> {
    while (this.#blocked && !this.#ended) {
      await new Promise<void>((resume) => this.#waiting.push(resume));
    }
  }

  #retryOrEnd(error: unknown, positions: readonly Position[]): void {
    if (this.#ended) return;
    const failure = asApiError(error);
    if (failure.retriable || error instanceof RefetchError) this.#retryLater(positions, failure);
    else this.#end(failure);
  }

  #needsLookUp(position: Position): boolean {
    return (
      position.offset === undefined || (this.#request.stopAtEnd && position.endOffset === undefined)
    );
  }

  /**
   * Asks the leader for the offset at which to start reading each partition and, if the consumer
   * stops at the log end, for that end offset. Retriable errors are added to `refused`, by
   * partition.
   */
  async #lookUp(
    leader: BrokerId,
    positions: readonly Position[],
    refused: Map<number, ApiError>,
  ): Promise<void> {
    const { from, stopAtEnd, upTo } = this.#request;
    const ask = async (spec: OffsetLookUp['spec']): Promise<Map<number, number>> => {
      const found = new Map<number, number>();
      await Promise.all(
        positions.map(async ({ partition }) => {
          const at = { topicId: this.#topic.id, partition, spec };
          const answer = await this.#deps.offsets.lookUp(leader, at, upTo);
          if (answer.kind === 'found') return void found.set(partition, answer.offset);
          const error = new ApiError(answer.code, answer.message);
          if (!error.retriable) throw error;
          refused.set(partition, error);
        }),
      );
      return found;
    };
    const latest = await ask('latest');
    const isTime = typeof from === 'object' && 'timestampMs' in from;
    const begin =
      isTime || from === 'earliest' ? await ask(isTime ? from.timestampMs : from) : latest;
    for (const position of positions) {
      const end = latest.get(position.partition);
      const start = begin.get(position.partition);
      if (end === undefined || start === undefined) continue;
      // A negative `start` means that all records are older than the requested timestamp.
      position.offset ??= start < 0 ? end : start;
      if (stopAtEnd) position.endOffset ??= end;
    }
  }

  /** Fetches the next records of one partition from its leader, and passes them to the client. */
  async #fetch(leader: BrokerId, position: Position): Promise<void> {
    const { clock, fetchBudget } = this.#deps;
    const read = new PrefetchedFetchResponse(fetchBudget, () => this.#sentCount);
    this.#reads.add(read);
    if (position.unsentBytes > 0) await this.#untilFetchable(read, position.unsentBytes);
    if (this.#ended) return;
    const keptUntilMs = clock.monotonicMs() + ROOM_KEPT_MS;
    const forget = (): void => {
      read.drop();
      this.#reads.delete(read);
    };
    const failed = (error: unknown): void => {
      forget();
      this.#retryOrEnd(error, [position]);
    };
    const taken = (): void => {
      forget();
      position.busy = false;
      this.#fetchMore();
    };
    const at = {
      topicId: this.#topic.id,
      partition: position.partition,
      offset: position.offset ?? 0,
      lastEpoch: position.lastEpoch,
      maxBytes: PARTITION_BYTES,
      damaged: position.mustReportDamage,
    };
    position.mustReportDamage = false;
    this.#deps.fetches.fetch(leader, at, {
      upTo: this.#request.upTo,
      isGone: () => this.#ended,
      wantsEmpty: () =>
        this.#blocked ||
        this.#queuedBytes > QUEUED_BYTES_MAX ||
        (read.fetched.bytes > 0 ? clock.monotonicMs() > keptUntilMs : !position.isInLog),
      fetched: (answer) => {
        const bytes = answer.kind === 'records' ? answer.batches.length : 0;
        position.unsentBytes = bytes;
        if (!read.fetched.trySet(bytes)) {
          taken();
          return false;
        }
        read.answer = answer;
        if (this.#blocked && this.#stallTimer === undefined) this.#markStalled(read);
        this.#queuedBytes += bytes;
        // Decode one fetch response at a time, and only while the client accepts more records: a
        // small response may take much memory once decoded.
        this.#receiving = this.#receiving
          .then(() => {
            this.#queuedBytes -= bytes;
            return this.#receive(position, read);
          })
          // Wait for the client's send buffer to drain before releasing the reserved memory,
          // because the decoded records may still be in that buffer.
          .then(() =>
            this.#hasEnough() || this.#isAtEnd(position) ? undefined : this.#whileBlocked(),
          )
          .then(taken)
          .catch(failed);
        return true;
      },
      failed,
    });
  }

  async #untilFetchable(read: PrefetchedFetchResponse, bytes: number): Promise<void> {
    do {
      read.fetched.release();
      await this.#whileBlocked();
    } while (!this.#ended && (await read.fetched.wait(bytes, Infinity)) && this.#blocked);
  }

  #markStalled(read: PrefetchedFetchResponse): void {
    read.stalled(() => {
      this.#decodedBytes = DECODED_BYTES_MIN;
      this.#sink.reclaim?.();
    });
  }

  /**
   * Decodes a fetch response into `read.messages`, and advances the consumer's offset. Returns
   * undefined if the response was discarded meanwhile to free memory.
   */
  async #decode(position: Position, read: PrefetchedFetchResponse): Promise<Decoded | undefined> {
    await this.#whileBlocked();
    const fetched = read.answer;
    if (!this.#deps.fetchBudget.decoded.isTight) this.#decodedBytes = Infinity;
    if (fetched?.kind === 'records')
      await read.decoded.wait(estimateDecodedBytes(fetched), Infinity);
    if (fetched === undefined || this.#ended) return undefined;
    // Check the ACLs now that the records have arrived. On an idle partition, the fetch may have
    // waited for hours, and the client may have lost access since.
    this.#deps.access.check(this.#caller, 'fetch', 'topic', this.#topic.name);
    const name = partitionName(this.#topic.name, position.partition);
    if (fetched.kind === 'refused') throw new ApiError(fetched.code, fetched.message || name);
    if (fetched.kind === 'diverging') {
      throw new LogTruncatedError(name, Math.min(fetched.endOffset, position.offset ?? 0));
    }
    position.failures = 0;
    position.failsSinceMs = undefined;
    position.isInLog = true;
    const records: ConsumedRecord[] = [];
    const damage = await this.#decodeAll(position, fetched, records, read.decoded);
    const { maxRecords } = this.#request;
    const left = maxRecords === 0 ? records.length : Math.max(0, maxRecords - this.#sentCount);
    const some = left < records.length ? records.slice(0, left) : records;
    const { messages, tooLarge } = groupRecordsIntoMessages(some, name);
    read.messages = [...messages];
    return { damage, tooLarge };
  }

  async #receive(position: Position, read: PrefetchedFetchResponse): Promise<void> {
    const before = position.offset ?? 0;
    const decoded = await this.#decode(position, read);
    if (decoded === undefined) return;
    const { damage, tooLarge } = decoded;
    this.#sending++;
    const isSent = await this.#send(position, read);
    this.#sending--;
    if (isSent && tooLarge !== undefined) this.#end(tooLarge);
    if (this.#ended || !isSent) return;
    position.unsentBytes = 0;
    const { offset = 0, endOffset = Infinity, lastEpoch = -1 } = position;
    // The fetch may have gone past the offset at which the consumer stops. Those records were not
    // sent, so the reported position must not include them.
    const isPast = offset > endOffset && offset > before;
    const next = isPast
      ? { offset: Math.max(endOffset, before), leaderEpoch: -1 }
      : { offset, leaderEpoch: lastEpoch };
    this.#sink.advanced?.(next, position.partition);
    // Ignore a damaged batch if the records before it were all that the client asked for.
    if (damage === undefined || this.#hasEnough()) return;
    if (this.#request.stopAtEnd && this.#isAtEnd(position)) return;
    if (!damage.onTheWay || position.refetches >= REFETCHES_MAX) throw damage.error;
    // The leader validates what it sends, so the batch was probably damaged in transit. Tell the
    // leader, and fetch the batch again.
    position.mustReportDamage = true;
    position.failures = position.refetches++;
    throw new RefetchError('CORRUPT_MESSAGE', damage.error.message);
  }

  /**
   * Sends a fetch response's decoded records to the client. If the unsent ones are discarded
   * meanwhile to free memory, it rewinds the consumer's offset to the first of them, and returns
   * false.
   */
  async #send(position: Position, read: PrefetchedFetchResponse): Promise<boolean> {
    while (read.messages.length > 0 && !this.#ended) {
      const bytes = nextBytes(read);
      if (!read.response.trySet(bytes)) await read.response.wait(bytes, Infinity);
      const next = this.#sendNext(read);
      if (next === undefined) break;
      await this.#untilRoom();
      if (read.answer !== undefined) continue;
      position.offset = next.offset;
      position.lastEpoch = next.leaderEpoch;
      return false;
    }
    return true;
  }

  /** Sends the next chunk of records to the client. Returns the offset after it, or undefined if none remain. */
  #sendNext(read: PrefetchedFetchResponse): ConsumerNextOffset | undefined {
    const message = read.messages.shift() ?? [];
    const last = message.at(-1);
    if (last === undefined) return undefined;
    const isLast = read.messages.length === 0;
    this.#sentCount += message.length;
    this.#blocked = !this.#sink.records(message);
    read.response.release();
    if (this.#blocked && !this.#ended) {
      this.#stallTimer = this.#deps.timers.after(STALLED_AFTER_MS, () => {
        this.#stallTimer = undefined;
        for (const each of this.#reads) this.#markStalled(each);
      });
    }
    return isLast ? undefined : { offset: last.offset + 1, leaderEpoch: last.leaderEpoch };
  }

  /**
   * Decodes the fetched records into `into`, and advances the consumer's offset past them. If it
   * meets a corrupt batch, it stops and returns the error.
   */
  async #decodeAll(
    position: Position,
    fetched: FetchedBatches,
    into: ConsumedRecord[],
    reservation: MemoryReservation,
  ): Promise<Damage | undefined> {
    const { batches, damage, afterDamage, memoryBytes } = await this.#deps.decoder.decode(
      fetched,
      position.offset ?? 0,
      this.#decodedBytes,
    );
    this.#checkNotRewound(position, batches);
    reservation.set(memoryBytes);
    if (memoryBytes > 0) this.#decodedBytes *= 2;
    for (const { nextOffset, leaderEpoch, records } of batches) {
      const from = position.offset ?? 0;
      const end = position.endOffset ?? Infinity;
      for (const record of records) {
        if (record.offset >= from && record.offset < end) into.push(record);
      }
      position.offset = Math.max(from, nextOffset);
      position.lastEpoch = leaderEpoch;
      position.refetches = 0;
    }
    if (damage === undefined) return undefined;
    const name = partitionName(this.#topic.name, position.partition);
    const past = afterDamage === undefined ? '' : `; start at offset ${afterDamage} to skip it`;
    const message = `${name} at offset ${position.offset ?? 0}: the stored batch cannot be read: ${damage.message}${past}`;
    // A bad header or CRC may be corruption in transit. With a valid CRC, refetching cannot help.
    const onTheWay = afterDamage === undefined || damage.code === 'BAD_CRC';
    return { onTheWay, error: new PartitionReadError('damaged', damage.wireCode, message) };
  }

  /**
   * Throws a retriable error if the fetched batches were removed by a rewind (a truncation of the
   * topic to earlier offsets). The leader still serves them if its metadata is older than this
   * broker's.
   */
  #checkNotRewound({ partition }: Position, batches: readonly DecodedBatch[]): void {
    const topic = this.#deps.image().topicsById.get(this.#topic.id);
    if (topic === undefined || topic.history.rewinds.length === 0) return;
    if (!batches.some((batch) => isBatchTruncatedByMirror(topic, partition, batch))) return;
    const name = partitionName(topic.name, partition);
    throw new ApiError('UNKNOWN_LEADER_EPOCH', `the leader of ${name} has yet to rewind its log`);
  }

  /** Tries these partitions again after a delay. */
  #retryLater(positions: readonly Position[], why: ApiError): void {
    const attempt = Math.max(0, ...positions.map(({ failures }) => failures));
    const nowMs = this.#deps.clock.monotonicMs();
    for (const position of positions) {
      position.busy = true;
      position.failures = attempt + 1;
      position.failsSinceMs ??= nowMs;
      // The leader may have changed, so the consumer's offset is unconfirmed until a fetch
      // succeeds.
      position.isInLog = false;
    }
    if (!this.#deps.image().topicsById.has(this.#topic.id)) {
      const message = `topic "${this.#topic.name}" was deleted`;
      this.#end(new ApiError('UNKNOWN_TOPIC_OR_PARTITION', message));
      return;
    }
    const stuck = positions.find(
      ({ failsSinceMs }) => nowMs - (failsSinceMs ?? nowMs) >= FETCH_FAILURE_TIMEOUT_MS,
    );
    if (stuck !== undefined) {
      this.#end(unreadable(partitionName(this.#topic.name, stuck.partition), why));
      return;
    }
    this.#deps.timers.after(backoffMs(NODE_STREAM_RETRY, attempt, this.#deps.random), () => {
      for (const position of positions) position.busy = false;
      this.#fetchMore();
    });
  }

  #end(error?: ApiError): void {
    if (this.#ended) return;
    this.stop();
    this.#sink.end(error);
  }

  #isAtEnd({ offset, endOffset, isInLog, lastEpoch }: Position): boolean {
    if (offset === undefined || endOffset === undefined) return false;
    // The log may have been truncated. Finish only once a fetch has validated the consumer's
    // offset.
    if (lastEpoch !== undefined && !isInLog) return false;
    return offset === endOffset || (offset > endOffset && isInLog);
  }

  /**
   * Whether the client has been sent all requested records. A partition that is still being fetched
   * does not count as done, because its offset can reach the end before its records are sent.
   */
  #isDone(): boolean {
    if (this.#sending > 0) return false;
    if (this.#hasEnough()) return true;
    const isRead = (position: Position): boolean => !position.busy && this.#isAtEnd(position);
    return this.#request.stopAtEnd && this.#positions.every(isRead);
  }

  #hasEnough(): boolean {
    const { maxRecords } = this.#request;
    return maxRecords > 0 && this.#sentCount >= maxRecords;
  }

  #whyNotLed({ partition }: Position): ApiError {
    const known = this.#deps.image().topicsById.get(this.#topic.id)?.partitions[partition];
    const name = partitionName(this.#topic.name, partition);
    const message =
      known === undefined || known.leader !== NO_BROKER
        ? `the leader of ${name} did not respond`
        : `${name} has no leader: ${whyNoLeader(known)}`;
    return new ApiError('LEADER_NOT_AVAILABLE', message);
  }

  #leaderOf(partition: number): BrokerId {
    const topic = this.#deps.image().topicsById.get(this.#topic.id);
    return topic?.partitions[partition]?.leader ?? NO_BROKER;
  }
}

/** The errors that can cut the decoding of a fetch response short: a corrupt batch, or an oversized record. */
interface Decoded {
  readonly damage: Damage | undefined;
  readonly tooLarge: PartitionReadError | undefined;
}

const nextBytes = ({ messages: [next = []] }: PrefetchedFetchResponse): number =>
  next.reduce((sum, record) => sum + maxEncodedRecordBytes(record), 0);

/** The error for a corrupt batch. `onTheWay` is true if it may have been corrupted in transit from the leader. */
interface Damage {
  readonly onTheWay: boolean;
  readonly error: ApiError;
}

/** An error after which the partition is fetched again, although its code is not retriable. */
class RefetchError extends ApiError {}

const unreadable = (name: string, why: ApiError): PartitionReadError =>
  new PartitionReadError(
    'unavailable',
    why.code,
    `${name} could not be read for ${FETCH_FAILURE_TIMEOUT_MS / 1000} s: ${why.message}. Continue after the last ` +
      'record that you received, or read only the other partitions',
  );

/** Returns an ApiError unchanged, and wraps any other error as the non-retriable UNKNOWN_SERVER_ERROR. */
export const asApiError = (error: unknown): ApiError =>
  error instanceof ApiError
    ? error
    : new ApiError('UNKNOWN_SERVER_ERROR', `records cannot be read: ${errorMessageOf(error)}`, {
        cause: error,
      });
