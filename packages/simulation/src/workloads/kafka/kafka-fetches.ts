/** Fetches records of one topic over the Kafka protocol, with fetch sessions (KIP-227) or without. */
import { Buffer } from 'node:buffer';
import { ApiError, ERROR_CODE_TABLE, errorCodeFromWireNumber } from '@relevo/base/errors';
import { FetchApi } from '@relevo/kafka-protocol/gen/apis';
import {
  fetchPartition,
  fetchRequest,
  fetchTopic,
  forgottenTopic,
} from '@relevo/kafka-protocol/gen/fetch-request';
import type { FetchPartition, FetchRequest } from '@relevo/kafka-protocol/gen/fetch-request';
import type { FetchResponse, PartitionData } from '@relevo/kafka-protocol/gen/fetch-response';
import { readBatchHeader } from '@relevo/record/batch-header';
import { DECOMPRESSED_BYTES_MAX } from '@relevo/record/compression';
import { RecordCursor, recordsSection } from '@relevo/record/records';
import { batchesOf, verifyCrc } from '@relevo/record/validate';
import { simulatedCodecs } from '../../world/simulated-codecs.ts';
import { AbortedProducers } from './aborted-producers.ts';
import type { SimulatedKafkaClient } from './simulated-kafka-client.ts';

const NO_SESSION = -1;
/** FETCH_SESSION_ID_NOT_FOUND, INVALID_FETCH_SESSION_EPOCH, FETCH_SESSION_TOPIC_ID_ERROR */
const SESSION_ERRORS: readonly number[] = [70, 71, 106];
const OUT_OF_RANGE = 1;

/** Thrown when a fetched batch has a wrong CRC. */
export class CorruptBatchError extends Error {
  override readonly name = 'DamagedBatch';
}

export interface SimulatedKafkaRecord {
  readonly partition: number;
  readonly offset: number;
  readonly key: Buffer | null;
  readonly value: Buffer | null;
}

/** The position from which a partition is fetched next. */
export interface SimulatedFetchPosition {
  readonly offset: number;
  /** The leader epoch of the record before `offset`, or -1 if it is unknown. */
  readonly epoch: number;
}

export interface SimulatedFetchedPartition {
  readonly partition: number;
  readonly records: readonly SimulatedKafkaRecord[];
  readonly next: SimulatedFetchPosition;
  readonly isOutOfRange: boolean;
}

/** What the broker remembers of the partitions that this client fetches. */
interface Session {
  id: number;
  epoch: number;
  readonly known: Map<number, FetchPartition>;
}

export interface SimulatedKafkaFetcherOptions {
  readonly topic: string;
  readonly maxWaitMs: number;
  /** `isolation.level=read_committed`. Default: false. */
  readonly isCommittedOnly?: boolean;
}

export class SimulatedKafkaFetcher {
  readonly #client: SimulatedKafkaClient;
  readonly #options: SimulatedKafkaFetcherOptions;
  readonly #hasSessions: boolean;
  readonly #sessions = new Map<number, Session>();
  /** The preferred read replica of each partition. As in Java's client, it is used until a fetch fails. */
  readonly #followers = new Map<number, number>();

  constructor(client: SimulatedKafkaClient, options: SimulatedKafkaFetcherOptions) {
    this.#client = client;
    this.#options = options;
    this.#hasSessions = client.prng.chance(0.6);
  }

  /** Returns the broker to fetch the partition from, or -1 if none is known. */
  sourceOf(partition: number): number {
    const leader = this.#client.leaders(this.#options.topic).get(partition);
    return this.#followers.get(partition) ?? leader?.node ?? -1;
  }

  /** Sends a Fetch to a broker. Unchanged partitions may be left out. Rejects if the connection fails. */
  async fetch(
    node: number,
    wanted: ReadonlyMap<number, SimulatedFetchPosition>,
  ): Promise<readonly SimulatedFetchedPartition[]> {
    const session = this.#sessions.get(node) ?? { id: 0, epoch: 0, known: new Map() };
    // If anything goes wrong, the next request begins a new session.
    this.#sessions.delete(node);
    const request = { ...this.#request(session, wanted), rackId: this.#client.rack };
    let response: FetchResponse;
    try {
      response = await this.#client.call(node, FetchApi, request);
    } catch (error) {
      for (const partition of wanted.keys()) this.#followers.delete(partition);
      throw error;
    }
    if (SESSION_ERRORS.includes(response.errorCode)) return [];
    if (this.#hasSessions && response.sessionId > 0) {
      this.#sessions.set(node, { ...session, id: response.sessionId, epoch: session.epoch + 1 });
    }
    return this.#read(response, wanted);
  }

  #request(session: Session, wanted: ReadonlyMap<number, SimulatedFetchPosition>): FetchRequest {
    const { topic, maxWaitMs } = this.#options;
    const leaders = this.#client.leaders(topic);
    const partitions = [...wanted].map(([partition, { offset, epoch }]) =>
      fetchPartition({
        partition,
        fetchOffset: offset,
        lastFetchedEpoch: epoch,
        currentLeaderEpoch: leaders.get(partition)?.epoch ?? -1,
        // Small fetches make the broker read ahead. To keep runs short, only early offsets get them.
        partitionMaxBytes: offset % 3 === 0 || offset >= 200 ? 2 ** 20 : 300,
      }),
    );
    const names = { topic, topicId: this.#client.topicId(topic) };
    const isolationLevel = this.#options.isCommittedOnly === true ? 1 : 0;
    const facts = { isolationLevel, maxWaitMs, minBytes: 1, maxBytes: 2 ** 23 };
    if (!this.#hasSessions) {
      const topics = [fetchTopic({ ...names, partitions })];
      return fetchRequest({ ...facts, sessionEpoch: NO_SESSION, topics });
    }
    const { id, epoch, known } = session;
    const changed = partitions.filter((each) => !isSame(each, known.get(each.partition)));
    const forgotten = [...known.keys()].filter((partition) => !wanted.has(partition));
    for (const each of changed) known.set(each.partition, each);
    for (const partition of forgotten) known.delete(partition);
    return fetchRequest({
      ...facts,
      sessionId: id,
      sessionEpoch: epoch,
      topics: changed.length === 0 ? [] : [fetchTopic({ ...names, partitions: changed })],
      forgottenTopicsData:
        forgotten.length === 0 ? [] : [forgottenTopic({ ...names, partitions: forgotten })],
    });
  }

  async #read(
    { errorCode, responses }: FetchResponse,
    wanted: ReadonlyMap<number, SimulatedFetchPosition>,
  ): Promise<readonly SimulatedFetchedPartition[]> {
    const { topic } = this.#options;
    const fetched: SimulatedFetchedPartition[] = [];
    let isStale = errorCode !== 0;
    for (const data of responses.flatMap(({ partitions }) => partitions)) {
      const from = wanted.get(data.partitionIndex);
      if (from === undefined) {
        throw new Error(
          `Fetch: the response has ${topic}-${data.partitionIndex}, which is not wanted`,
        );
      }
      if (data.errorCode !== 0) this.#followers.delete(data.partitionIndex);
      else if (data.preferredReadReplica >= 0)
        this.#followers.set(data.partitionIndex, data.preferredReadReplica);
      if (data.errorCode === 0) fetched.push(await this.#readPartition(data, from));
      else if (data.errorCode === OUT_OF_RANGE) {
        const nothing = { partition: data.partitionIndex, records: [], next: from };
        fetched.push({ ...nothing, isOutOfRange: true });
      } else isStale = true;
      const code = errorCodeFromWireNumber(data.errorCode);
      const { retriable, meaning } = ERROR_CODE_TABLE[code];
      if (data.errorCode > OUT_OF_RANGE && !retriable)
        throw new ApiError(code, `Fetch: ${meaning}`);
    }
    if (isStale) await this.#client.refresh([topic]);
    return fetched;
  }

  async #readPartition(
    data: PartitionData,
    from: SimulatedFetchPosition,
  ): Promise<SimulatedFetchedPartition> {
    const { partitionIndex: partition, divergingEpoch, records } = data;
    const bytes = records ?? new Uint8Array(0);
    if (divergingEpoch.endOffset >= 0) {
      const { epoch, endOffset } = divergingEpoch;
      const what = `epoch ${epoch} ends at ${endOffset}, but ${from.offset} was next in epoch ${from.epoch}`;
      throw new Error(`lost-write: ${this.#options.topic}-${partition}: ${what}`);
    }
    const read: SimulatedKafkaRecord[] = [];
    const aborted = new AbortedProducers(data.abortedTransactions ?? []);
    let next = from;
    for (const { at, sizeInBytes, complete } of batchesOf(bytes)) {
      if (!complete) break;
      if (!verifyCrc(bytes, at, sizeInBytes, this.#client.ports.crc32c)) {
        throw new CorruptBatchError(
          `Fetch: a damaged batch of ${this.#options.topic}-${partition}`,
        );
      }
      const header = readBatchHeader(bytes, at);
      next = { offset: header.nextOffset, epoch: header.partitionLeaderEpoch };
      if (aborted.hides(header, bytes, at)) continue;
      const section = recordsSection(bytes, at, header);
      const plain =
        header.compression === 'none'
          ? undefined
          : await simulatedCodecs.decompress(header.compression, section, DECOMPRESSED_BYTES_MAX);
      const cursor = new RecordCursor(bytes, at, header, plain);
      while (cursor.next()) {
        const { offset, key, value } = cursor;
        // The first batch may begin before the offset that was asked for.
        if (offset < from.offset) continue;
        read.push({
          partition,
          offset,
          key: key && Buffer.from(key),
          value: value && Buffer.from(value),
        });
      }
    }
    return { partition, records: read, next, isOutOfRange: false };
  }
}

const isSame = (one: FetchPartition, other: FetchPartition | undefined): boolean =>
  other !== undefined &&
  one.fetchOffset === other.fetchOffset &&
  one.currentLeaderEpoch === other.currentLeaderEpoch &&
  one.lastFetchedEpoch === other.lastFetchedEpoch;
