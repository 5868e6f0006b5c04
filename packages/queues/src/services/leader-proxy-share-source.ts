/**
 * Proxies share fetches for consumers that connect only to this broker. Their sessions stay here,
 * and this broker acquires and acknowledges records at the leaders. A response has records of one
 * leader only, so that it stays within the limits of the request:
 *
 *     ask the leaders in turn, without waiting ──> records: respond
 *         └─> none: wait at all leaders ──> respond with the first records; the other leaders get theirs back
 */
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import { NO_BROKER } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import type { Logger, Random, Timers } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import { partitionImage } from '@relevo/controller/metadata/partition-image';
import type { InterBrokerCall, InterBrokerCalls } from '@relevo/node/peers/inter-broker-calls';
import type {
  AcknowledgeRequest,
  ShareAcquireOutcome,
  ShareAcquireRequest,
  WithCaller,
  ShareMember,
} from '@relevo/node/peers/calls/queues';
import {
  PROXY_SHARE_ACKNOWLEDGE_CALL,
  PROXY_SHARE_ACQUIRE_CALL,
  PROXY_SHARE_CANCEL_ACQUIRE_CALL,
  PROXY_SHARE_RELEASE_ALL_CALL,
} from '@relevo/node/peers/calls/queues';
import type { PartitionAddress, Refusal } from '@relevo/replicas/partition-io';
import type { FetchMemoryBudget } from '@relevo/services/core/fetch-budget';
import { acquireWithinMemoryBudget } from './budgeted-acquire.ts';
import { releaseUndeliveredShareRecords } from './share-source.ts';
import type { ShareRecordSource } from './share-source.ts';

/** How long a leader may take to answer, beyond the request's `maxWaitMs`. */
const ANSWER_MS = 10_000;
const NOTHING: ShareAcquireOutcome = { partitions: [], lockDurationMs: 0 };

export interface LeaderProxyShareSourceDeps {
  readonly nodeId: BrokerId;
  readonly image: () => ClusterImage;
  readonly logger: Logger;
  readonly random: Random;
  readonly timers: Timers;
  readonly brokerCalls: Pick<InterBrokerCalls, 'define'>;
  readonly shares: ShareRecordSource;
  readonly fetchBudget: FetchMemoryBudget;
}

interface Search {
  /**
   * Identifies one proxied share fetch, uniquely across brokers. It is used to cancel the calls
   * that still wait for records at partition leaders.
   */
  readonly id: string;
  readonly request: WithCaller<ShareAcquireRequest>;
  /** The leaders that have not answered. */
  readonly asked: Set<BrokerId>;
  isOver: boolean;
}

type Led = readonly [leader: BrokerId, partitions: readonly PartitionAddress[]];

export class LeaderProxyShareSource implements ShareRecordSource {
  readonly #deps: LeaderProxyShareSourceDeps;
  readonly #acquire: InterBrokerCall<Pick<Search, 'id' | 'request'>, ShareAcquireOutcome>;
  readonly #cancel: InterBrokerCall<string, void>;
  readonly #acknowledge: InterBrokerCall<WithCaller<AcknowledgeRequest>, Refusal | undefined>;
  readonly #release: InterBrokerCall<WithCaller<ShareMember>, void>;
  #searches = 0;

  constructor(deps: LeaderProxyShareSourceDeps) {
    const { brokerCalls: calls, shares } = deps;
    this.#deps = deps;
    // Functions that cancel the proxied share fetches waiting at this leader, by request id. Each
    // proxied share session has at most one.
    const cancels = new Map<string, () => void>();
    this.#acquire = calls.define(PROXY_SHARE_ACQUIRE_CALL, ({ id, request }) => {
      const pool = deps.fetchBudget.responses;
      const reservation = pool.reservation();
      // Reserve memory only for fetches from other brokers. A local share fetch has already
      // reserved it.
      const acquire: ShareRecordSource['acquire'] = (...call) =>
        id.startsWith(`${deps.nodeId}:`)
          ? shares.acquire(...call)
          : acquireWithinMemoryBudget({ source: shares, pool, reservation }, ...call);
      return new Promise<ShareAcquireOutcome>((resolve) =>
        cancels.set(id, acquire(request, resolve)),
      ).finally(() => {
        cancels.delete(id);
        if (reservation.bytes > 0) deps.timers.soon(() => reservation.release());
      });
    });
    this.#cancel = calls.define(PROXY_SHARE_CANCEL_ACQUIRE_CALL, async (id) => cancels.get(id)?.());
    this.#acknowledge = calls.define(
      PROXY_SHARE_ACKNOWLEDGE_CALL,
      (request) => new Promise((resolve) => shares.acknowledge(request, resolve)),
    );
    this.#release = calls.define(PROXY_SHARE_RELEASE_ALL_CALL, async (member) =>
      shares.releaseAll(member),
    );
  }

  acquire(
    request: WithCaller<ShareAcquireRequest>,
    done: (outcome: ShareAcquireOutcome) => void,
  ): () => void {
    const id = `${this.#deps.nodeId}:${++this.#searches}`;
    const search: Search = { id, request, asked: new Set(), isOver: false };
    const end = (outcome: ShareAcquireOutcome): void => {
      if (search.isOver) {
        releaseUndeliveredShareRecords(this, request, outcome.partitions);
        return;
      }
      search.isOver = true;
      for (const leader of search.asked) this.#sendBestEffort(this.#cancel(leader, id));
      done(outcome);
    };
    void this.#search(search, end);
    return () => end(NOTHING);
  }

  acknowledge(
    request: WithCaller<AcknowledgeRequest>,
    answer: (refusal: Refusal | undefined) => void,
  ): void {
    this.#acknowledge(this.#leaderOf(request.at), request).then(answer, (error: unknown) => {
      const message = `it is unknown whether the leader received the acknowledgement: ${errorMessageOf(error)}`;
      answer({ code: 'REQUEST_TIMED_OUT', message });
    });
  }

  releaseAll(member: WithCaller<ShareMember>): void {
    for (const { id, fenced } of this.#deps.image().brokers.values()) {
      if (!fenced) this.#sendBestEffort(this.#release(id, member));
    }
  }

  /**
   * Asks the partition leaders for records one by one, without waiting. If none has any, long-polls
   * all of them at once. The result is passed to `end`, which must ignore all but its first call.
   */
  async #search(search: Search, end: (outcome: ShareAcquireOutcome) => void): Promise<void> {
    const leaders = this.#leadersOf(search.request);
    const { maxWaitMs } = search.request;
    if (leaders.length > 1) {
      const refused: ShareAcquireOutcome['partitions'][] = [];
      for (const led of leaders) {
        const outcome = await this.#ask(search, led, 0);
        if (search.isOver || outcome.partitions.some(({ kind }) => kind === 'acquired'))
          return end(outcome);
        refused.push(outcome.partitions);
      }
      const partitions = refused.flat();
      if (partitions.length > 0 || maxWaitMs === 0) return end({ ...NOTHING, partitions });
    }
    await Promise.all(leaders.map((led) => this.#ask(search, led, maxWaitMs).then(end)));
    return end(NOTHING);
  }

  async #ask(
    { id, request, asked }: Search,
    [leader, led]: Led,
    maxWaitMs: number,
  ): Promise<ShareAcquireOutcome> {
    const part = { ...request, partitions: [led], maxWaitMs };
    asked.add(leader);
    try {
      return await this.#acquire(leader, { id, request: part }, maxWaitMs + ANSWER_MS);
    } catch (error) {
      const code = error instanceof ApiError ? error.code : 'UNKNOWN_SERVER_ERROR';
      const message = errorMessageOf(error);
      return { ...NOTHING, partitions: led.map((at) => ({ kind: 'refused', at, code, message })) };
    } finally {
      asked.delete(leader);
    }
  }

  /**
   * Groups the request's partitions by leader. A random leader comes first, so that the backlog of
   * one does not starve the others.
   */
  #leadersOf({ partitions }: ShareAcquireRequest): Led[] {
    const all = [...Map.groupBy(partitions.flat(), (at) => this.#leaderOf(at))];
    const first = Math.floor(this.#deps.random.float() * all.length);
    return [...all.slice(first), ...all.slice(0, first)];
  }

  /**
   * Returns the partition's leader. If there is none, returns this broker, which then answers with
   * the error.
   */
  #leaderOf({ topicId, partition }: PartitionAddress): BrokerId {
    const leader = partitionImage(this.#deps.image(), topicId, partition)?.leader ?? NO_BROKER;
    return leader === NO_BROKER ? this.#deps.nodeId : leader;
  }

  /**
   * Sends a best-effort call to a leader, to cancel a share fetch or release record locks. A
   * failure is only logged, because the fetch and the locks also time out at the leader.
   */
  #sendBestEffort(call: Promise<void>): void {
    call.catch((error: unknown) => {
      this.#deps.logger.debug('a leader was not told about a share consumer', {
        reason: errorMessageOf(error),
      });
    });
  }
}
