/**
 * Reads and changes the stored names, and finds out what became of a plan whose sender is silent.
 * It checks no rights.
 *
 * A plan has a producer id for one record. The log takes the first record with that id, whatever
 * its content, and answers all others with that record's offset.
 */
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { ApiError } from '@relevo/base/errors';
import { producerEpoch, producerId } from '@relevo/base/ids';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { backoffMs } from '@relevo/base/retry';
import type { RetryPolicy } from '@relevo/base/retry';
import { sleep } from '@relevo/base/sleep';
import type { ClusterImage, LiveTopic } from '@relevo/controller/image';
import { JOB_NAME_KEY_PREFIX } from '@relevo/coordination/idempotency/name-shard';
import { EARLIEST_TIMESTAMP } from '@relevo/groups/log-offset-lookup';
import type { LogOffsetLookup } from '@relevo/groups/log-offset-lookup';
import type { MetadataFreshness } from '@relevo/node/lifecycle/metadata-freshness';
import type { ConsumedRecord } from '@relevo/node/peers/calls/records';
import { INTERNAL_CALLER } from '@relevo/services/core/access';
import type { RetryDeps } from '@relevo/services/core/failover-retries';
import type { IdempotentSends, IdempotentSendPlan } from '@relevo/services/relay/idempotent-sends';
import { splitIntoBatches } from '@relevo/services/relay/portions';
import type { ProduceConsumeProxy } from '@relevo/services/relay/produce-consume-proxy';
import { toBase64 } from '@relevo/services/security/passwords';
import { jobNameUnlessLostInFailover } from './job-name.ts';
import type { JobNameEntry } from './job-name.ts';

/** Marks the record of a send that has contested a plan. Its value is the send's id. */
export const COMPETING_SEND_ID_HEADER = 'relevo-job-send';
/** How long a plan is left to its own sender, at most, and as a share of the waiting call's time. */
const [PATIENCE_MS, PATIENCE_SHARE] = [1_000, 0.25];
const POLLING: RetryPolicy = { initialMs: 2, maxMs: 100 };
const TIMEOUT_MS = 10_000;
const DIGEST_BYTES = 18;

export interface JobNameStoreDeps extends RetryDeps, Pick<InjectableIoPorts, 'cryptography'> {
  readonly image: () => ClusterImage;
  readonly freshness: Pick<MetadataFreshness, 'untilCurrent'>;
  readonly relay: ProduceConsumeProxy;
  readonly offsets: LogOffsetLookup;
  readonly keyedSends: IdempotentSends;
}

/** Where a name is stored. */
export interface JobNameKey {
  readonly topic: LiveTopic;
  readonly key: string;
}

export class JobNameStore {
  readonly #deps: JobNameStoreDeps;

  constructor(deps: JobNameStoreDeps) {
    this.#deps = deps;
  }

  keyOf(topic: LiveTopic, jobId: string): JobNameKey {
    const hash = this.#deps.cryptography.hash('sha256', utf8Encode(topic.id + jobId));
    return { topic, key: JOB_NAME_KEY_PREFIX + toBase64(hash.subarray(0, DIGEST_BYTES)) };
  }

  async get({ key }: JobNameKey): Promise<JobNameEntry | undefined> {
    return parseJobNameEntry(await this.#deps.keyedSends.storeOf(key).get());
  }

  /** Stores `next`, or deletes the name, if it is still as `seen`. Returns what is stored afterwards. */
  async swap(
    { key }: Pick<JobNameKey, 'key'>,
    seen: JobNameEntry | undefined,
    next: JobNameEntry | undefined,
  ): Promise<JobNameEntry | undefined> {
    const value = next === undefined ? '' : JSON.stringify(next);
    const expected = seen && JSON.stringify(seen);
    return parseJobNameEntry(await this.#deps.keyedSends.storeOf(key).swap({ value, expected }));
  }

  /**
   * Like `get`, but waits while another send than `sendId` is under way. A plan without offsets
   * means that its sender is slow or dead, and that the log did not have its record just now.
   */
  async settled(
    at: JobNameKey,
    sendId?: number,
    timeoutMs?: number,
  ): Promise<JobNameEntry | undefined> {
    const patienceMs = Math.min(PATIENCE_MS, (timeoutMs || Infinity) * PATIENCE_SHARE);
    const { clock, timers, random } = this.#deps;
    const startMs = clock.monotonicMs();
    let awaited = { generation: 0, sinceMs: startMs };
    for (let poll = 0; clock.monotonicMs() - startMs < TIMEOUT_MS; poll++) {
      const name = await this.get(at);
      if (name === undefined || name.plan.written !== undefined) return name;
      if (name.sendIds.at(-1) === sendId || !jobNameUnlessLostInFailover(at.topic, name))
        return name;
      const { generation } = name;
      if (generation !== awaited.generation) awaited = { generation, sinceMs: clock.monotonicMs() };
      if (clock.monotonicMs() - awaited.sinceMs < patienceMs)
        await sleep(timers, backoffMs(POLLING, poll, random));
      else {
        const probed = await this.probe(at, name);
        if (probed?.generation === generation) return probed;
      }
    }
    throw new ApiError('REQUEST_TIMED_OUT', 'the job is being replaced all the time: try again');
  }

  /** Finishes the plan if the log has its record, and returns what is stored afterwards. It writes no record. */
  async probe(at: JobNameKey, name: JobNameEntry): Promise<JobNameEntry | undefined> {
    const { relay, clock } = this.#deps;
    const { id, epoch, details: { partition = 0 } = {} } = name.plan;
    const layout = { ...name.plan, wallMs: clock.wallMs() };
    const numbers = {
      partition,
      baseSequence: 0,
      producerId: producerId(id),
      producerEpoch: producerEpoch(epoch),
    };
    // The leader refuses a batch that is marked as invalid, unless it is a repeat.
    const call = { acks: -1, endMs: clock.monotonicMs() + TIMEOUT_MS, invalid: 'it is a probe' };
    const empty = splitIntoBatches(at.topic.name, [{ key: new Uint8Array(), partition }], layout);
    let written: IdempotentSendPlan['written'];
    try {
      written = await Promise.all(
        empty.map(async (portion) => {
          const one = await relay.producer.writeNumbered(at.topic, call, portion, numbers);
          return [one.baseOffset, one.leaderEpoch, one.logAppendTimeMs, one.syncedOn] as const;
        }),
      );
    } catch (error) {
      if (!(error instanceof ApiError) || error.retriable) throw error;
      // The probe is also refused if the sender has just finished, and reuses its producer id.
      return this.get(at);
    }
    return this.finish(at, name, written);
  }

  /** Stores the offsets of `planned`, unless another broker has. Returns what is stored afterwards. */
  async finish(
    at: JobNameKey,
    planned: JobNameEntry,
    written: IdempotentSendPlan['written'],
  ): Promise<JobNameEntry | undefined> {
    let name: JobNameEntry | undefined = planned;
    // A plan changes at most once before it is finished: when it is contested.
    while (name?.plan.written === undefined && name && hasSameSendPlan(name, planned)) {
      const next: JobNameEntry = { ...name, plan: { ...name.plan, ...(written && { written }) } };
      name = await this.swap(at, name, name.isContested ? await this.#withWinner(at, next) : next);
    }
    return name;
  }

  /** Reads from the log which send has written the record of a contested plan. */
  async #withWinner({ topic }: JobNameKey, name: JobNameEntry): Promise<JobNameEntry> {
    const { plan, sendIds } = name;
    const [partition, offset] = [plan.details?.partition ?? 0, plan.written?.[0]?.[0] ?? 0];
    const record = await this.#read(topic.name, partition, offset);
    // A replaced leader may not have the record yet. Only one that has deleted it is believed.
    if (
      !record &&
      (await this.#deps.offsets.find(topic.name, partition, EARLIEST_TIMESTAMP)) <= offset
    )
      throw new ApiError('REQUEST_TIMED_OUT', 'the job cannot be read yet: try again');
    const mark = record?.headers.find(({ key }) => key === COMPETING_SEND_ID_HEADER)?.value;
    if (record?.offset !== offset || mark === undefined) return name;
    return {
      ...name,
      sendIds: sendIds.with(-1, Number(utf8Decode(mark))),
      plan: { ...plan, details: { partition, timestampMs: record.timestampMs, headers: [] } },
    };
  }

  /** Returns the first record from `offset` on, or undefined if the leader has none. */
  #read(topic: string, partition: number, offset: number): Promise<ConsumedRecord | undefined> {
    const range = { topic, partitions: [partition], from: { offset, leaderEpoch: -1 } };
    return new Promise((resolve, reject) => {
      const consumer = this.#deps.relay.consume(
        INTERNAL_CALLER,
        { ...range, upTo: 'committed', stopAtEnd: true },
        {
          records([record]) {
            consumer.stop();
            resolve(record);
            return false;
          },
          end(error) {
            if (error === undefined || error.code === 'OFFSET_OUT_OF_RANGE') resolve(undefined);
            else reject(error);
          },
        },
      );
    });
  }
}

export const hasSameSendPlan = ({ plan: a }: JobNameEntry, { plan: b }: JobNameEntry): boolean =>
  a.id === b.id && a.epoch === b.epoch;

/** The cast is safe, because only `JobNameStore` writes names. */
export const parseJobNameEntry = (text: string): JobNameEntry | undefined =>
  text === '' ? undefined : (JSON.parse(text) as JobNameEntry);
