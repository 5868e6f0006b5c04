/**
 * Combines the records of all MQTT connections into shared batches, with one batch in flight per
 * partition.
 *
 * A connection whose session was taken over must not write. So whenever the partition leader issues
 * a new fencing token (see `relay/relay-writer-epoch-fencing.ts`), the session coordinators must confirm that
 * each connection in the batch still owns its session. If a confirmation is missing, the batch is
 * rebuilt without that connection. But a batch that may already be in the log must be retried
 * unchanged, to be deduplicated. It waits for the confirmation, or all its connections are closed.
 */
import { defined } from '@relevo/base/assert';
import { ApiError } from '@relevo/base/errors';
import type { BrokerId } from '@relevo/base/ids';
import { nextTurn, sleep } from '@relevo/base/sleep';
import type { LiveTopic } from '@relevo/controller/image';
import type {
  LeaderAppendResponse,
  LeaderAppendRequest,
  PartitionLeaderCalls,
} from '@relevo/node/peers/leaders';
import { BATCH_OVERHEAD } from '@relevo/record/batch-header';
import type { ProxyPartitionBatchSender } from '@relevo/services/relay/proxy-partition-batch-sender';
import type { MeasuredRecord } from '@relevo/services/relay/partition-writes';
import { SEND_TIMEOUT_DEFAULT_MS } from '@relevo/services/relay/proxy-producer';
import type { ProduceConsumeProxy } from '@relevo/services/relay/produce-consume-proxy';
import { mqttSessionLostError } from './session-store.ts';
import type { SessionStoreDeps } from './session-store.ts';

const BATCH_BYTES = 1024 * 1024;
const POLL_MS = 10;

export interface PublishBatcherDeps extends Omit<SessionStoreDeps, 'coordinators'> {
  readonly relay: ProduceConsumeProxy;
  readonly leaders: PartitionLeaderCalls;
}

/** The connection that a record is from. */
export interface PublishingConnection {
  readonly clientId: string;
  readonly epoch: number;
  /** Whether the connection has failed, so that no more of its records may be written. */
  readonly hasFailed: boolean;
  /**
   * Whether the session coordinator has confirmed, after the time `ms`, that this connection still
   * owns its MQTT session. If not, a confirmation is requested in the background.
   */
  isConfirmedSince(ms: number): boolean;
  fail(error: unknown): void;
}

export interface RoutedMqttPublishRecord {
  readonly topic: LiveTopic;
  readonly partition: number;
  readonly record: MeasuredRecord;
  /** The topic's size limit for a record batch, in bytes. */
  readonly batchBytes: number;
}

interface Entry {
  readonly placed: RoutedMqttPublishRecord;
  readonly author: PublishingConnection;
  readonly endMs: number;
  readonly written: () => void;
  readonly reject: (error: unknown) => void;
}

interface Batch {
  readonly authors: readonly PublishingConnection[];
  /** The number of attempts to append this batch whose outcome is unknown. */
  doubts: number;
  isTakenApart: boolean;
}

export class PublishBatcher {
  readonly #deps: PublishBatcherDeps;
  /** The write queue of each partition, by topic id and partition number. */
  readonly #queues = new Map<LiveTopic['id'], (PartitionQueue | undefined)[]>();

  constructor(deps: PublishBatcherDeps) {
    this.#deps = deps;
  }

  /**
   * Writes the records of one connection. If a record fails, so does the connection, so that no
   * later record overtakes it.
   */
  write(author: PublishingConnection, records: readonly RoutedMqttPublishRecord[]): Promise<void> {
    return new Promise((resolve, reject) => {
      const endMs = this.#deps.clock.monotonicMs() + SEND_TIMEOUT_DEFAULT_MS;
      let left = records.length;
      const written = (): void => {
        if (--left === 0) resolve();
      };
      if (left === 0) resolve();
      for (const placed of records)
        this.#queueFor(placed).push({ placed, author, endMs, written, reject });
    });
  }

  #queueFor({ topic, partition }: RoutedMqttPublishRecord): PartitionQueue {
    let lanes = this.#queues.get(topic.id);
    if (lanes === undefined) {
      for (const id of this.#queues.keys())
        if (!this.#deps.image().topicsById.has(id)) this.#queues.delete(id);
      this.#queues.set(topic.id, (lanes = []));
    }
    return (lanes[partition] ??= new PartitionQueue(topic, partition, this.#deps));
  }
}

class PartitionQueue {
  readonly #deps: PublishBatcherDeps;
  readonly #writer: ProxyPartitionBatchSender;
  #waiting: Entry[] = [];
  #batch: Batch | undefined;
  #isBusy = false;
  #guard = '';
  #guardMs = -Infinity;

  constructor(topic: LiveTopic, partition: number, deps: PublishBatcherDeps) {
    this.#deps = deps;
    this.#writer = deps.relay.producer.writerFor(topic, partition, {
      append: (leader, request) => this.#append(leader, request),
    });
  }

  push(entry: Entry): void {
    this.#waiting.push(entry);
    if (!this.#isBusy) void this.#run();
  }

  async #run(): Promise<void> {
    const { timers } = this.#deps;
    this.#isBusy = true;
    await nextTurn(timers);
    while (this.#waiting.length > 0) {
      const entries = this.#take();
      await (entries.length === 0 ? sleep(timers, POLL_MS) : this.#write(entries));
    }
    this.#isBusy = false;
  }

  /**
   * Takes the waiting records for the next batch. Records stay queued, without blocking others,
   * until the session coordinator has confirmed that their connection still owns its MQTT session.
   */
  #take(): Entry[] {
    const taken: Entry[] = [];
    let bytes = BATCH_OVERHEAD;
    let isFull = false;
    this.#waiting = this.#waiting.filter((entry) => {
      const { author, placed } = entry;
      if (author.hasFailed) {
        entry.reject(mqttSessionLostError());
        return false;
      }
      if (isFull || (author !== taken.at(-1)?.author && !author.isConfirmedSince(this.#guardMs)))
        return true;
      bytes += placed.record.bytes;
      isFull = taken.length > 0 && bytes > Math.min(BATCH_BYTES, placed.batchBytes);
      if (!isFull) taken.push(entry);
      return isFull;
    });
    return taken;
  }

  async #write(entries: readonly Entry[]): Promise<void> {
    const authors = [...new Set(entries.map(({ author }) => author))];
    const batch = (this.#batch = { authors, doubts: 0, isTakenApart: false });
    await this.#writer.write([
      {
        call: { acks: -1, endMs: entries[0]?.endMs ?? 0 },
        records: entries.map(({ placed }) => placed.record),
        resolve: () => entries.forEach(({ written }) => written()),
        reject: (error) => {
          this.#waiting = entries.concat(this.#waiting);
          if (!batch.isTakenApart) for (const author of authors) author.fail(error);
        },
      },
    ]);
    this.#batch = undefined;
  }

  async #append(leader: BrokerId, request: LeaderAppendRequest): Promise<LeaderAppendResponse> {
    const { leaders, clock } = this.#deps;
    const batch = defined(this.#batch, 'the batch in flight');
    const { authors } = batch;
    const hasFailed = authors.some((author) => author.hasFailed);
    if (hasFailed || !authors.every((author) => author.isConfirmedSince(this.#guardMs))) {
      const message = 'a connection with records in the same batch may have lost its session';
      batch.isTakenApart = hasFailed || batch.doubts === 0;
      if (hasFailed && batch.doubts > 0)
        for (const author of authors) author.fail(new ApiError('REQUEST_TIMED_OUT', message));
      const code = batch.isTakenApart ? 'FENCED_INSTANCE_ID' : 'COORDINATOR_NOT_AVAILABLE';
      return { kind: 'refused', code, message, written: 'no' };
    }
    const writers = authors.map(({ clientId, epoch }) => [clientId, epoch] as const);
    const fence = { writers, guard: this.#guard };
    batch.doubts++;
    const answer = await leaders.append(leader, { ...request, fence });
    if (answer.kind === 'appended') return answer;
    if (answer.written === 'no') batch.doubts--;
    if (answer.guard !== undefined)
      [this.#guard, this.#guardMs] = [answer.guard, clock.monotonicMs()];
    return answer;
  }
}
