/**
 * One `Consume` call. It has one fetch per partition in flight, decodes the responses and sends the
 * records. It fetches only as fast as the client reads.
 */
import { ApiError, errorCodeOf, messageOf, ERRORS } from '@relevo/base/errors';
import { NO_BROKER, partitionName } from '@relevo/base/ids';
import { RpcError } from '@relevo/base/ports';
import type { Clock, MessageStream, Random, Timers } from '@relevo/base/ports';
import { NODE_STREAM_RETRY, backoffMs } from '@relevo/base/retry';
import type { ClusterImage, TopicImage } from '@relevo/controller/image';
import { checkNameLength } from '@relevo/controller/topic-names';
import {
  consumedRecords,
  fetchPartition,
  type ConsumedRecord,
  type ConsumedRecords,
  type ConsumeRequest,
  type EpochEnd,
  type FetchedPartition,
} from '@relevo/rpc/gen/client/fetch';
import { whyNoLeader } from '../../metadata/no-leader.ts';
import type { ReadEnd } from '../../partitions/partition-io.ts';
import { checkCount } from '../request-limits.ts';
import { readEndOf } from '../../doors/grpc/isolation.ts';
import { inMessages } from './consumed-messages.ts';
import type { BatchDecoder } from './decoded-batches.ts';
import type { LeaderFetches } from './leader-fetches.ts';
import type { LeaderOffsets } from './leader-offsets.ts';

const PARTITION_BYTES = 256 * 1024;
/** How long a partition may be unreadable before the call ends with an error. */
export const UNREADABLE_MAX_MS = 10_000;
/** How often data that arrived damaged from the leader is fetched again before the call ends. */
const REFETCHES_MAX = 5;
const EARLIEST = -2;
const LATEST = -1;

export interface PlainConsumerDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly decoder: BatchDecoder;
  readonly fetches: LeaderFetches;
  readonly offsets: LeaderOffsets;
  readonly image: () => ClusterImage;
}

/** Where a consumer continues in a partition. */
export interface NextOffset {
  readonly offset: number;
  /** Leader epoch of the record before the offset; -1: unknown. */
  readonly leaderEpoch: number;
}

interface Position {
  readonly partition: number;
  /** Undefined: not looked up yet. */
  offset: number | undefined;
  /** Where to stop; undefined: do not stop. */
  endOffset: number | undefined;
  /** The leader has confirmed that the offset is in its log. Otherwise it may be beyond the end. */
  isInLog: boolean;
  /** The leader epoch of the record before the offset; undefined: no record was read. */
  lastEpoch: number | undefined;
  busy: boolean;
  failures: number;
  /**
   * Since when the partition is unreadable, monotonic ms; undefined: it is readable, or was not
   * tried yet.
   */
  failsSinceMs: number | undefined;
  /** How often the next data has arrived damaged. */
  refetches: number;
  /** Report the damage to the leader with the next fetch. */
  mustReportDamage: boolean;
}

export class PlainConsumer {
  readonly #deps: PlainConsumerDeps;
  readonly #request: ConsumeRequest;
  readonly #stream: MessageStream<ConsumedRecords>;
  readonly #topic: TopicImage;
  readonly #positions: readonly Position[];
  readonly #upTo: ReadEnd;
  #onSent: ((next: NextOffset) => void) | undefined;
  #blocked = false;
  /** Called when the stream has room again, or the call has ended. */
  readonly #waiting: (() => void)[] = [];
  #ended = false;
  /** Number of records sent, or about to be sent. */
  #sentCount = 0;
  /** Responses that are not completely sent yet. */
  #sending = 0;
  #receiving: Promise<void> = Promise.resolve();

  /** Throws an ApiError if the topic or a partition does not exist. */
  constructor(
    deps: PlainConsumerDeps,
    request: ConsumeRequest,
    stream: MessageStream<ConsumedRecords>,
  ) {
    this.#deps = deps;
    this.#request = request;
    this.#stream = stream;
    this.#upTo = readEndOf(request.isolation, 'stable');
    checkFrom(request);
    checkCount('partitions', request.partitions.length);
    const topic = deps.image().topicsByName.get(request.topic);
    if (topic === undefined) {
      checkNameLength(request.topic);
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
    const offset = request.from.case === 'offset' ? request.from.value : undefined;
    this.#positions = wanted.map((partition) => ({
      partition,
      offset,
      endOffset: undefined,
      isInLog: false,
      lastEpoch: offset === undefined ? undefined : knownEpoch(request.leaderEpoch),
      busy: false,
      failures: 0,
      failsSinceMs: undefined,
      refetches: 0,
      mustReportDamage: false,
    }));
  }

  /** `onSent`: all records below `next` were sent. Markers and aborted records move it too. */
  start(onSent?: (next: NextOffset) => void): void {
    this.#onSent = onSent;
    this.#fetchMore();
  }

  drained(): void {
    this.#blocked = false;
    this.#resumeAll();
    this.#fetchMore();
  }

  /** The client is gone, or the broker stops. */
  stop(): void {
    this.#ended = true;
    this.#resumeAll();
  }

  /** Sends everything that can be requested now, grouped by leader. */
  #fetchMore(): void {
    if (this.#ended || this.#blocked) return;
    if (this.#isDone()) {
      this.#ended = true;
      this.#stream.end();
      return;
    }
    const byLeader = new Map<string, Position[]>();
    for (const position of this.#positions) {
      if (position.busy || this.#isAtEnd(position)) continue;
      const address = this.#leaderAddress(position.partition);
      if (address === undefined) {
        this.#later([position], this.#whyNotLed(position));
        continue;
      }
      const others = byLeader.get(address);
      if (others === undefined) byLeader.set(address, [position]);
      else others.push(position);
    }
    for (const [address, positions] of byLeader) {
      for (const position of positions) position.busy = true;
      void this.#ask(address, positions);
    }
  }

  async #ask(address: string, positions: readonly Position[]): Promise<void> {
    const lookUp = positions.filter((position) => this.#needsLookUp(position));
    const refused = new Map<number, RpcError>();
    try {
      if (lookUp.length > 0) await this.#lookUp(address, lookUp, refused);
    } catch (error) {
      this.#failedWith(error, positions);
      return;
    }
    if (this.#ended) return;
    const unknown = positions.filter((position) => this.#needsLookUp(position));
    for (const position of positions) {
      if (unknown.includes(position)) continue;
      if (this.#isAtEnd(position)) position.busy = false;
      else this.#fetch(address, position);
    }
    for (const position of unknown) {
      this.#later([position], refused.get(position.partition) ?? this.#whyNotLed(position));
    }
    this.#fetchMore();
  }

  #resumeAll(): void {
    for (const resume of this.#waiting.splice(0)) resume();
  }

  /**
   * Waits before the next of several messages: for other work on the event loop, and for room in
   * the stream.
   */
  async #untilRoom(): Promise<void> {
    await new Promise<void>((resume) => this.#deps.timers.soon(resume));
    await this.#whileBlocked();
  }

  async #whileBlocked(): Promise<void> {
    while (this.#blocked && !this.#ended) {
      await new Promise<void>((resume) => this.#waiting.push(resume));
    }
  }

  #failedWith(error: unknown, positions: readonly Position[]): void {
    if (this.#ended) return;
    if (error instanceof ApiError) this.#fail(error);
    else if (!(error instanceof RpcError)) this.#fail(asApiError(error));
    else if (error.status === 'DATA_LOSS') this.#end(error);
    else this.#later(positions, error);
  }

  #needsLookUp(position: Position): boolean {
    return (
      position.offset === undefined || (this.#request.stopAtEnd && position.endOffset === undefined)
    );
  }

  /**
   * Looks up where to start and, with `stop_at_end`, where to stop. `refused`: retriable errors by
   * partition.
   */
  async #lookUp(
    address: string,
    positions: readonly Position[],
    refused: Map<number, RpcError>,
  ): Promise<void> {
    const { from, stopAtEnd } = this.#request;
    const ask = async (timestampMs: number): Promise<Map<number, number>> => {
      const topicId = this.#topic.id;
      const answers = await Promise.all(
        positions.map(({ partition }) =>
          this.#deps.offsets.lookUp(address, { topicId, partition, timestampMs, upTo: this.#upTo }),
        ),
      );
      return new Map(
        answers.flatMap(({ partition, error, offset, message }): [number, number][] => {
          const code = errorCodeOf(error);
          if (code === 'NONE') return [[partition, offset]];
          if (!ERRORS[code].retriable) throw new ApiError(code, message);
          refused.set(partition, new RpcError(ERRORS[code].status, message, { code }));
          return [];
        }),
      );
    };
    const latest = await ask(LATEST);
    const begin =
      from.case === 'earliest' || from.case === 'timestampMs'
        ? await ask(from.case === 'earliest' ? EARLIEST : from.value)
        : latest;
    for (const position of positions) {
      const end = latest.get(position.partition);
      const start = begin.get(position.partition);
      if (end === undefined || start === undefined) continue;
      // No record has that time or a later one: start with new records.
      position.offset ??= start < 0 ? end : start;
      if (stopAtEnd) position.endOffset ??= end;
    }
  }

  /** Each partition is answered separately, as soon as it has records. */
  #fetch(address: string, position: Position): void {
    const failed = (error: unknown): void => this.#failedWith(error, [position]);
    const taken = (): void => {
      position.busy = false;
      this.#fetchMore();
    };
    const at = fetchPartition({
      topicId: this.#topic.id,
      partition: position.partition,
      leaderEpoch: -1,
      offset: position.offset ?? 0,
      lastEpoch: position.lastEpoch,
      maxBytes: PARTITION_BYTES,
      damaged: position.mustReportDamage,
    });
    position.mustReportDamage = false;
    this.#deps.fetches.fetch(address, at, {
      upTo: this.#upTo,
      isGone: () => this.#ended,
      wantsEmpty: !position.isInLog,
      fetched: (answer) => {
        // One at a time, and only into a stream with room: a small response may become large.
        this.#receiving = this.#receiving
          .then(() => this.#whileBlocked())
          .then(() => (this.#ended ? undefined : this.#receive(position, answer)))
          .then(taken)
          .catch(failed);
      },
      failed,
    });
  }

  async #receive(position: Position, fetched: FetchedPartition): Promise<void> {
    const code = errorCodeOf(fetched.error);
    if (code !== 'NONE') {
      const name = partitionName(this.#topic.name, position.partition);
      if (!ERRORS[code].retriable) throw new ApiError(code, fetched.message || name);
      throw new RpcError(ERRORS[code].status, fetched.message, { code });
    }
    if (fetched.diverging !== undefined) {
      throw new LogTruncated(this.#topic, position, fetched.diverging);
    }
    position.failures = 0;
    position.failsSinceMs = undefined;
    position.isInLog = true;
    const records: ConsumedRecord[] = [];
    const damage = await this.#decodeAll(position, fetched, records);
    const { maxRecords } = this.#request;
    const left = maxRecords === 0 ? records.length : Math.max(0, maxRecords - this.#sentCount);
    const some = left < records.length ? records.slice(0, left) : records;
    if (this.#ended) return;
    this.#sentCount += some.length;
    this.#sending++;
    await this.#send(some, partitionName(this.#topic.name, position.partition));
    this.#sending--;
    if (this.#ended) return;
    this.#onSent?.({ offset: position.offset ?? 0, leaderEpoch: position.lastEpoch ?? -1 });
    // The records before the damage were sent, and may be all that the client wants.
    if (damage === undefined || this.#hasEnough()) return;
    if (this.#request.stopAtEnd && this.#isAtEnd(position)) return;
    if (!damage.onTheWay || position.refetches >= REFETCHES_MAX) throw damage.error;
    // The leader checks what it sends. Report the damage and fetch again: the data may then arrive
    // intact.
    position.mustReportDamage = true;
    position.failures = position.refetches++;
    throw new RpcError('UNAVAILABLE', damage.error.message, { code: 'CORRUPT_MESSAGE' });
  }

  async #send(records: readonly ConsumedRecord[], name: string): Promise<void> {
    const { messages, tooLarge } = inMessages(records, name);
    for (const [at, message] of messages.entries()) {
      if (at > 0) await this.#untilRoom();
      if (this.#ended) return;
      if (!this.#stream.send(consumedRecords({ records: message }))) this.#blocked = true;
    }
    if (tooLarge !== undefined) this.#end(tooLarge);
  }

  /**
   * Decodes the records from the position on and advances it. Returns the damage that stopped it,
   * if any.
   */
  async #decodeAll(
    position: Position,
    fetched: FetchedPartition,
    into: ConsumedRecord[],
  ): Promise<Damage | undefined> {
    const { batches, damage, afterDamage } = await this.#deps.decoder.decode(
      fetched,
      position.offset ?? 0,
    );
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
    // If the CRC matches, the batch was written this way, so the damage did not happen on the way.
    const onTheWay = afterDamage === undefined || damage.code === 'BAD_CRC';
    return { onTheWay, error: new RpcError('DATA_LOSS', message, { code: damage.wireCode }) };
  }

  /** Tries these partitions again after a delay. */
  #later(positions: readonly Position[], why: RpcError): void {
    const attempt = Math.max(0, ...positions.map(({ failures }) => failures));
    const nowMs = this.#deps.clock.monotonicMs();
    for (const position of positions) {
      position.busy = true;
      position.failures = attempt + 1;
      position.failsSinceMs ??= nowMs;
      // The next response must confirm the offset again, and that the partition is readable.
      position.isInLog = false;
    }
    if (!this.#deps.image().topicsById.has(this.#topic.id)) {
      const message = `topic "${this.#topic.name}" was deleted`;
      this.#fail(new ApiError('UNKNOWN_TOPIC_OR_PARTITION', message));
      return;
    }
    const stuck = positions.find(
      ({ failsSinceMs }) => nowMs - (failsSinceMs ?? nowMs) >= UNREADABLE_MAX_MS,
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

  #fail(error: ApiError): void {
    const { status } = ERRORS[error.code];
    this.#end(new RpcError(status, messageOf(error), { code: error.code }));
  }

  #end(error: RpcError): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#resumeAll();
    this.#stream.cancel(error);
  }

  #isAtEnd({ offset, endOffset, isInLog, lastEpoch }: Position): boolean {
    if (offset === undefined || endOffset === undefined) return false;
    // The leader has not confirmed yet that the last record read is still in its log.
    if (lastEpoch !== undefined && !isInLog) return false;
    return offset === endOffset || (offset > endOffset && isInLog);
  }

  /** A busy partition may have advanced its position before its records are sent. */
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

  #whyNotLed({ partition }: Position): RpcError {
    const known = this.#deps.image().topicsById.get(this.#topic.id)?.partitions[partition];
    const name = partitionName(this.#topic.name, partition);
    const message =
      known === undefined || known.leader !== NO_BROKER
        ? `the leader of ${name} did not respond`
        : `${name} has no leader: ${whyNoLeader(known)}`;
    return new RpcError('UNAVAILABLE', message, { code: 'LEADER_NOT_AVAILABLE' });
  }

  #leaderAddress(partition: number): string | undefined {
    const image = this.#deps.image();
    const leader = image.topicsById.get(this.#topic.id)?.partitions[partition]?.leader ?? NO_BROKER;
    return leader === NO_BROKER ? undefined : image.brokers.get(leader)?.peerAddress;
  }
}

/** Why fetched data cannot be read; `onTheWay`: it was damaged after the leader sent it. */
interface Damage {
  readonly onTheWay: boolean;
  readonly error: RpcError;
}

const unreadable = (name: string, why: RpcError): RpcError =>
  new RpcError(
    'UNAVAILABLE',
    `${name} could not be read for ${UNREADABLE_MAX_MS / 1000} s: ${why.message}. Continue after the last ` +
      'record that you received, or read only the other partitions',
    { code: why.code ?? 'LEADER_NOT_AVAILABLE' },
  );

function checkFrom({ from }: ConsumeRequest): void {
  if (from.case === 'timestampMs' && from.value < 0) {
    const message = `timestamp_ms is ${from.value}, but must be at least 0: use earliest or latest for the ends`;
    throw new ApiError('INVALID_REQUEST', message);
  }
  if ((from.case !== 'earliest' && from.case !== 'latest') || from.value) return;
  const other = from.case === 'earliest' ? 'omit it to start with new records' : 'omit it';
  throw new ApiError(
    'INVALID_REQUEST',
    `${from.case} is false, which does not say where to start: set it to true, or ${other}`,
  );
}

const knownEpoch = (epoch: number | undefined): number | undefined =>
  epoch === undefined || epoch < 0 ? undefined : epoch;

/** Records that were sent before are no longer in the log; the client must know. */
export class LogTruncated extends RpcError {
  /** The first record that replaced them. */
  readonly offset: number;

  constructor(topic: TopicImage, { partition, offset: next }: Position, at: EpochEnd) {
    const offset = Math.min(at.endOffset, next ?? 0);
    super(
      ERRORS.LOG_TRUNCATED.status,
      `${partitionName(topic.name, partition)}: records that were already read are no longer in the log (after an ` +
        'unclean election, or because a disk lost unsynced records): start again at offset ' +
        `${offset}, without leader_epoch, to read the records that replaced them`,
      { code: 'LOG_TRUNCATED' },
    );
    this.offset = offset;
  }
}

/** An internal error: a retry would fail again. */
const asApiError = (error: unknown): ApiError =>
  new ApiError('UNKNOWN_SERVER_ERROR', `records cannot be read: ${messageOf(error)}`, {
    cause: error,
  });
