/**
 * Fetches records from brokers while the consumer's buffer has room, and handles fetch errors. A
 * partition is fetched again as soon as its response arrives, before the application reads it.
 *
 * With the `rack` option, the leader may redirect fetches to a follower (KIP-392). If a fetch from
 * the follower fails, the consumer uses only the leader for a while.
 */
import { ERROR_CODE_TABLE, errorCodeFromWireNumber } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import { brokerId } from '@relevo/base/ids';
import { RPC_MESSAGE_BYTES_MAX } from '@relevo/base/limits';
import { DEFAULT_RETRY, backoffMs } from '@relevo/base/retry';
import type { RpcError, TimerHandle } from '@relevo/base/ports';
import type { EpochEnd, FetchResponse, FetchedPartition } from '@relevo/rpc/gen/client/fetch';
import type { ClientPorts } from '@relevo/client-connection/client-ports';
import { explainNoLeader } from '@relevo/client-connection/cluster-view';
import type { PartitionView } from '@relevo/client-connection/cluster-view';
import type { BrokerConnectionPool } from '@relevo/client-connection/broker-connection-pool';
import {
  RelevoError,
  brokerError,
  toRelevoError,
  isAuthenticationFailure,
} from '@relevo/client-connection/errors';
import type { ClientMetadataManager } from '@relevo/client-connection/client-metadata-manager';
import type { ClientMetricCounters } from '../figures.ts';
import { wireIsolation } from '../isolation.ts';
import type { ConsumerSettings } from './consumer-options.ts';
import { FetchChannel } from './fetch-channel.ts';
import type { SentFetch } from './fetch-channel.ts';
import type { PartitionReader } from './partition-reader.ts';

/**
 * How long TOPIC_AUTHORIZATION_FAILED is retried for a topic that only matches a subscription
 * pattern. In that time, the coordinator should revoke the topic's partitions from this member.
 */
const REFUSAL_GRACE_MS = 3_000;

export interface FetcherEvents {
  /** Whether the reader's topic is subscribed to only through a pattern, and not by name. */
  isOfPattern(reader: PartitionReader): boolean;
  onData(reader: PartitionReader): void;
  /** The next offset is not in the log. The error includes the log's range. */
  onOutOfRange(reader: PartitionReader, error: RelevoError): void;
  /** Called when a fetch response has a diverging epoch: the leader's log lacks records that we have fetched. */
  onDiverging(reader: PartitionReader, from: EpochEnd): void;
  /** The partition could not be read for a while. Retries continue. */
  onStalled(reader: PartitionReader, code: ErrorCode, message: string, forMs: number): void;
  /** The reader gets no more records until a seek. */
  onFailed(reader: PartitionReader, error: RelevoError): void;
}

export interface FetcherDeps {
  readonly ports: ClientPorts;
  readonly metadata: ClientMetadataManager;
  readonly connections: BrokerConnectionPool;
  readonly figures: ClientMetricCounters;
}

/** A whole fetch response may be this many times as large as `fetchBytes`, the limit for one partition. */
const ANSWER_PARTITIONS = 2;
/** The lagging partitions on one broker are spread over this many parallel fetch requests. */
const REQUESTS_WITH_DATA = 3;
/** Minimum size limit of a request, even if the buffer is almost full. */
const FETCH_BYTES_MIN = 64 * 1024;
const GATHER_MS = 2;
/** How long a partition must be unreadable before that is first reported. */
const STALL_REPORT_MS = 5_000;
const STALL_REPEAT_MS = 30_000;
/** After a fetch from a follower fails, fetch from the leader for this long. It doubles with each failure in a row. */
const LEADER_ONLY_MS = 1_000;
const LEADER_ONLY_MS_MAX = 30_000;

interface LedReader {
  readonly reader: PartitionReader;
  readonly view: PartitionView;
  readonly offset: number;
}

export class Fetcher {
  readonly #deps: FetcherDeps;
  readonly #settings: ConsumerSettings;
  readonly #events: FetcherEvents;
  readonly #readers = new Map<string, PartitionReader>();
  readonly #channels = new Map<string, FetchChannel>();
  #stopListening: () => void = () => undefined;
  #coalesceTimer: TimerHandle | undefined;
  #isRunning = false;

  constructor(deps: FetcherDeps, settings: ConsumerSettings, events: FetcherEvents) {
    this.#deps = deps;
    this.#settings = settings;
    this.#events = events;
  }

  add(reader: PartitionReader): void {
    this.#readers.set(keyOf(reader.topicId, reader.partition), reader);
  }

  remove(reader: PartitionReader): void {
    const key = keyOf(reader.topicId, reader.partition);
    if (this.#readers.get(key) === reader) this.#readers.delete(key);
  }

  start(): void {
    this.#isRunning = true;
    this.#stopListening = this.#deps.metadata.onChange((change) => {
      for (const view of change.partitions) this.#onLeader(view);
      for (const view of change.inSync) this.#onIsrChange(view);
      if (change.partitions.length > 0 || change.brokersChanged) this.sendFetches();
    });
  }

  /** Ends all requests and connections until `start`. */
  stop(): void {
    this.#isRunning = false;
    this.#coalesceTimer?.cancel();
    this.#coalesceTimer = undefined;
    this.#stopListening();
    for (const reader of this.#readers.values()) {
      reader.abandonFetch();
      reader.stall = undefined;
    }
    for (const channel of this.#channels.values()) channel.close();
    this.#channels.clear();
  }

  /** Schedules another fetch of a corrupt batch. Returns false if the retries are used up. */
  fetchAgain(reader: PartitionReader, error: RelevoError): boolean {
    const attempt = reader.refetch();
    if (attempt === undefined) return false;
    if (reader.follower !== undefined) this.#leaveFollower(reader, error.message);
    const { logger, random } = this.#deps.ports;
    const facts = { partition: reader.name, why: error.message, attempt: attempt + 1 };
    logger.warn('fetched records are corrupt, fetching them again', facts);
    this.#sendFetchesAfter(reader, backoffMs(DEFAULT_RETRY, attempt, random));
    return true;
  }

  /** Sends requests for all partitions that can be fetched now. Call it whenever this may have changed. */
  sendFetches(): void {
    if (!this.#isRunning) return;
    let buffered = 0;
    for (const reader of this.#readers.values()) buffered += reader.bufferedBytes;
    const { bufferBytes, partitionBufferBytes } = this.#settings;
    if (buffered >= bufferBytes) return;
    // Limit each partition's part of the buffer, so that an unread one cannot starve the others.
    const share = partitionBufferBytes ?? (this.#readers.size > 1 ? bufferBytes / 2 : bufferBytes);
    const byAddress = new Map<string, LedReader[]>();
    for (const reader of this.#readers.values()) {
      if (reader.bufferedBytes >= share) continue;
      const led = this.#fetchable(reader);
      if (led === undefined) continue;
      byAddress.getOrInsert(led.address, []).push(led);
    }
    for (const [address, group] of byAddress) {
      const { isLowBandwidth: isNarrow } = this.#channel(address);
      const parts = isNarrow ? [rotated(group, this.#deps.ports.random.float())] : inParts(group);
      for (const part of parts) this.#send(address, part, bufferBytes - buffered);
    }
  }

  #fetchable(reader: PartitionReader): (LedReader & { readonly address: string }) | undefined {
    const { metadata } = this.#deps;
    const offset = reader.fetchOffset;
    if (offset === undefined || reader.isFetching || reader.isPaused) return undefined;
    if (reader.retryTimer !== undefined || offset >= reader.until) return undefined;
    const view = metadata.view.partition(reader.topicId, reader.partition);
    const address = view && (this.#followerAddress(reader) ?? metadata.leaderAddress(view));
    if (view === undefined || address === undefined) {
      this.noteStall(
        reader,
        'LEADER_NOT_AVAILABLE',
        view === undefined ? '' : explainNoLeader(view),
      );
      this.#retryLater(reader);
      return undefined;
    }
    return this.#channel(address).isReady ? { reader, view, offset, address } : undefined;
  }

  #followerAddress(reader: PartitionReader): string | undefined {
    if (reader.follower === undefined) return undefined;
    const address = this.#deps.metadata.view.addressOf(reader.follower);
    if (address === undefined) this.#leaveFollower(reader, 'its address is unknown');
    return address;
  }

  #leaveFollower(reader: PartitionReader, why: string): void {
    const { clock, logger } = this.#deps.ports;
    const { name: partition, follower } = reader;
    logger.debug('leaving a follower for the leader', { partition, follower, why });
    const forMs = LEADER_ONLY_MS * 2 ** reader.followerFailuresInARow++;
    reader.leaderOnlyUntilMs = clock.monotonicMs() + Math.min(forMs, LEADER_ONLY_MS_MAX);
    reader.follower = undefined;
  }

  /** The fetch size per partition when catching up. It is as large as the buffer allows, to need fewer requests. */
  #backlogBytes(): number {
    const { backlogFetchBytes, bufferBytes } = this.#settings;
    return Math.min(backlogFetchBytes, Math.floor(bufferBytes / this.#readers.size));
  }

  #send(address: string, group: readonly LedReader[], room: number): void {
    const channel = this.#channel(address);
    const backlogBytes = channel.isFast ? this.#backlogBytes() : 0;
    const fetchBytes = Math.max(this.#settings.fetchBytes, backlogBytes);
    const maxWaitMs = channel.nextWaitMs();
    if (maxWaitMs === undefined) return;
    const fair = Math.max(FETCH_BYTES_MIN, Math.floor(room / (channel.requestCount + 1)));
    const maxBytes = Math.min(fair, Math.max(channel.responseBytesMax, backlogBytes));
    const sent: SentFetch = {
      readers: group.map(({ reader }) => ({ reader, generation: reader.generation })),
      sentMs: this.#deps.ports.clock.monotonicMs(),
      maxWaitMs,
    };
    for (const { reader } of group) reader.isFetching = true;
    channel.send(sent, {
      isolation: wireIsolation(this.#settings.isolation),
      rack: this.#settings.rack,
      minBytes: 1,
      maxBytes,
      receiveBytesMax: RPC_MESSAGE_BYTES_MAX,
      partitions: group.map(({ reader, view, offset }) => ({
        topicId: reader.topicId,
        partition: reader.partition,
        leaderEpoch: view.leaderEpoch,
        offset,
        lastEpoch: reader.lastEpoch,
        maxBytes: Math.min(fetchBytes, maxBytes),
        damaged: reader.takeCorruptionReport(),
        leaderOnly: sent.sentMs < reader.leaderOnlyUntilMs,
      })),
    });
  }

  #channel(address: string): FetchChannel {
    return this.#channels.getOrInsertComputed(address, () => {
      const { maxWaitMs, fetchBytes } = this.#settings;
      const options = { maxWaitMs, answerBytesMax: fetchBytes * ANSWER_PARTITIONS };
      return new FetchChannel(address, this.#deps, options, {
        onAnswer: (sent, response) => this.#onResponse(sent, response),
        onBroken: (...broken) => this.#onBroken(...broken),
        onReady: () => this.sendFetches(),
      });
    });
  }

  #onResponse(sent: SentFetch, response: FetchResponse): void {
    const current = new Set<PartitionReader>();
    for (const { reader, generation } of sent.readers) {
      if (reader.generation !== generation) continue;
      reader.isFetching = false;
      current.add(reader);
    }
    for (const answer of response.partitions) {
      // Handling an earlier partition of this response may have made the consumer fail.
      if (!this.#isRunning) return;
      const reader = this.#readers.get(keyOf(answer.topicId, answer.partition));
      if (reader === undefined || !current.has(reader)) continue;
      try {
        this.#onPartition(reader, answer);
      } catch (error) {
        if (!(error instanceof RelevoError)) throw error;
        this.#events.onFailed(reader, error);
      }
    }
    const isEmpty = response.partitions.every(
      ({ error, batches, diverging }) =>
        error === 0 && batches.length === 0 && diverging === undefined,
    );
    if (isEmpty) this.#sendFetchesTogether();
    else this.sendFetches();
  }

  /** Fetches after a short delay, so that partitions whose empty responses arrive together share one request. */
  #sendFetchesTogether(): void {
    this.#coalesceTimer ??= this.#deps.ports.timers.after(GATHER_MS, () => {
      this.#coalesceTimer = undefined;
      this.sendFetches();
    });
  }

  #onPartition(reader: PartitionReader, answer: FetchedPartition): void {
    const code = errorCodeFromWireNumber(answer.error);
    if (code === 'NONE') {
      reader.failedInARow = 0;
      if (reader.follower !== undefined) reader.followerFailuresInARow = 0;
      if (answer.readReplica !== undefined) reader.follower = brokerId(answer.readReplica);
      this.#clearStall(reader);
      if (answer.diverging !== undefined) {
        this.#events.onDiverging(reader, answer.diverging);
        return;
      }
      this.#noteEndOffsets(reader, answer);
      if (answer.batches.length === 0) return;
      this.#deps.figures.bytesFetched += answer.batches.length;
      reader.push(answer.batches, answer.aborted);
      this.#events.onData(reader);
    } else if (reader.follower !== undefined) {
      this.#leaveFollower(reader, code);
    } else if (code === 'OFFSET_OUT_OF_RANGE') {
      const { logStartOffset, highWatermark } = answer;
      const { topic, partition, fetchOffset: from = Infinity } = reader;
      const gap = { topic, partition, from, to: logStartOffset };
      const message =
        `${reader.name}: offset ${reader.fetchOffset} is not in the log, which goes from ${logStartOffset} ` +
        `to ${highWatermark}; seek to an offset in this range, or set onOutOfRange`;
      reader.loseFetchOffset(logStartOffset);
      this.#events.onOutOfRange(
        reader,
        new RelevoError(code, message, from < gap.to ? { gap } : {}),
      );
    } else if (ERROR_CODE_TABLE[code].retriable || this.#waitsForGroup(reader, code)) {
      this.#onRetriable(reader, code, answer);
    } else {
      this.#events.onFailed(reader, brokerError(reader.name, answer.error, answer.message));
    }
  }

  /** Stores a partition's end offsets from a fetch response. Warns once if an open transaction blocks it for long. */
  #noteEndOffsets(reader: PartitionReader, answer: FetchedPartition): void {
    const isCommitted = this.#settings.isolation === 'read_committed';
    const endOffset = isCommitted ? answer.lastStableOffset : answer.highWatermark;
    const hasMoved = endOffset !== reader.endOffset || answer.batches.length > 0;
    reader.endOffset = endOffset;
    reader.highWatermark = answer.highWatermark;
    if (hasMoved || reader.blocked === 0) {
      reader.block = undefined;
      return;
    }
    const { clock, logger } = this.#deps.ports;
    reader.block ??= { sinceMs: clock.monotonicMs(), isTold: false };
    const forMs = Math.round(clock.monotonicMs() - reader.block.sinceMs);
    if (reader.block.isTold || forMs < STALL_REPORT_MS) return;
    reader.block.isTold = true;
    const facts = { partition: reader.name, forMs, why: reader.whyBlocked };
    logger.warn('a transaction blocks the partition', facts);
  }

  #waitsForGroup(reader: PartitionReader, code: ErrorCode): boolean {
    if (code !== 'TOPIC_AUTHORIZATION_FAILED' || !this.#events.isOfPattern(reader)) return false;
    const nowMs = this.#deps.ports.clock.monotonicMs();
    return nowMs - (reader.stall?.sinceMs ?? nowMs) < REFUSAL_GRACE_MS;
  }

  #onRetriable(reader: PartitionReader, code: ErrorCode, answer: FetchedPartition): void {
    const { metadata, ports } = this.#deps;
    const { generation } = reader;
    ports.logger.debug('retrying fetch', { partition: reader.name, reason: code });
    // If the leader is new, this triggers #onLeader, which fetches from it at once.
    metadata.applyHint(reader.topicId, reader.partition, answer.currentLeader);
    this.noteStall(reader, code, answer.message);
    if (reader.generation === generation && !reader.isFetching) this.#retryLater(reader);
  }

  #onBroken(sent: readonly SentFetch[], failedInARow: number, error?: RpcError): void {
    for (const { reader, generation } of sent.flatMap(({ readers }) => readers)) {
      if (reader.generation !== generation) continue;
      reader.isFetching = false;
      if (reader.follower !== undefined) this.#leaveFollower(reader, 'it cannot be reached');
      else if (isAuthenticationFailure(error) && this.#isRunning)
        this.#events.onFailed(reader, toRelevoError(reader.name, error));
      else this.noteStall(reader, 'LEADER_NOT_AVAILABLE', 'the leader cannot be reached');
    }
    if (failedInARow > 1) this.#deps.metadata.refresh();
    this.sendFetches();
  }

  /** Switches back to the leader if the follower that we are fetching from has left the ISR. */
  #onIsrChange({ topicId, partition, isr }: PartitionView): void {
    const reader = this.#readers.get(keyOf(topicId, partition));
    if (reader?.follower === undefined || isr.includes(reader.follower)) return;
    reader.abandonFetch();
    this.#leaveFollower(reader, 'it is out of sync');
    this.#sendFetchesTogether();
  }

  #onLeader(view: PartitionView): void {
    const reader = this.#readers.get(keyOf(view.topicId, view.partition));
    if (reader === undefined) return;
    reader.abandonFetch();
    reader.failedInARow = 0;
    reader.follower = undefined;
    reader.leaderOnlyUntilMs = -Infinity;
    const address = this.#deps.metadata.leaderAddress(view);
    if (address !== undefined) this.#channels.get(address)?.endBackoff();
  }

  /** Records that the partition could not be read, and reports it if that lasts. */
  noteStall(reader: PartitionReader, code: ErrorCode, message: string): void {
    const { clock, logger } = this.#deps.ports;
    const nowMs = clock.monotonicMs();
    const why = message === '' ? ERROR_CODE_TABLE[code].meaning : message;
    reader.stall ??= { sinceMs: nowMs, why, tellMs: nowMs + STALL_REPORT_MS, isTold: false };
    const { stall } = reader;
    stall.why = why;
    if (nowMs < stall.tellMs) return;
    stall.tellMs = nowMs + STALL_REPEAT_MS;
    const forMs = Math.round(nowMs - stall.sinceMs);
    // Skip the warning if the whole cluster is unreachable. The client logs that outage separately.
    if (this.#deps.metadata.contact.status.state === 'connected') {
      stall.isTold = true;
      logger.warn('partition cannot be read', { partition: reader.name, forMs, code, why });
    }
    this.#events.onStalled(reader, code, why, forMs);
  }

  #clearStall(reader: PartitionReader): void {
    if (reader.stall === undefined) return;
    if (reader.stall.isTold) {
      this.#deps.ports.logger.info('partition can be read again', { partition: reader.name });
    }
    reader.stall = undefined;
  }

  #retryLater(reader: PartitionReader): void {
    const { metadata, ports } = this.#deps;
    const waitMs = backoffMs(DEFAULT_RETRY, reader.failedInARow++, ports.random);
    metadata.refresh();
    this.#sendFetchesAfter(reader, waitMs);
  }

  #sendFetchesAfter(reader: PartitionReader, waitMs: number): void {
    reader.retryTimer = this.#deps.ports.timers.after(waitMs, () => {
      reader.retryTimer = undefined;
      this.sendFetches();
    });
  }
}

/**
 * Splits partitions into fetch requests. Lagging ones are spread over several, so the broker can
 * read data for one response while it sends another. Caught-up partitions share one long poll.
 */
function inParts(group: readonly LedReader[]): LedReader[][] {
  const parts: LedReader[][] = Array.from({ length: REQUESTS_WITH_DATA }, () => []);
  const waiting: LedReader[] = [];
  let next = 0;
  for (const led of group) {
    const isBehind = led.reader.endOffset > led.offset;
    if (isBehind) parts[next++ % parts.length]?.push(led);
    else waiting.push(led);
  }
  return [...parts, waiting].filter((part) => part.length > 0);
}

/**
 * Rotates the partition order of a fetch, so that the response size limit does not always cut off
 * the same ones. The broker rotates too, but with one counter for all clients, which can starve
 * some.
 */
function rotated(group: readonly LedReader[], fraction: number): LedReader[] {
  const first = Math.floor(fraction * group.length);
  return [...group.slice(first), ...group.slice(0, first)];
}

const keyOf = (topicId: string, partition: number): string => `${topicId}-${partition}`;
