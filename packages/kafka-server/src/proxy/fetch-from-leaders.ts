/**
 * Serves a Fetch for `kafka.proxy` by forwarding it. With several leaders, that takes two rounds:
 *
 *     1. Fetch from all leaders without waiting. If that yields enough bytes, respond.
 *     2. Long-poll all leaders, and respond as soon as one of them returns records.
 *
 * The proxy creates no fetch sessions (KIP-227), so clients always send full fetch requests.
 */
import type { BrokerId } from '@relevo/base/ids';
import type { Clock } from '@relevo/base/ports';
import type { FetchRequest, FetchTopic } from '@relevo/kafka-protocol/gen/fetch-request';
import {
  fetchResponse,
  fetchableTopicResponse,
  nodeEndpoint,
  partitionData,
} from '@relevo/kafka-protocol/gen/fetch-response';
import type {
  FetchResponse,
  FetchableTopicResponse,
  PartitionData,
} from '@relevo/kafka-protocol/gen/fetch-response';
import type { FetchMemoryBudget } from '@relevo/services/core/fetch-budget';
import type { MemoryReservation } from '@relevo/services/core/memory-pool';
import type { ProxyTargetBrokerChooser } from '@relevo/services/core/proxy-target-broker-chooser';
import type { KafkaApi, KafkaCall, SendKafkaResponse } from '../api.ts';
import { kafkaErrorCode } from '../error-numbers.ts';
import { mergeByKey } from '../merge-by-key.ts';
import { withKafkaApiHandler } from './request-sender.ts';
import type { KafkaRequestSender } from './request-sender.ts';
import type { KafkaForwardingOutcome } from './forwarding.ts';
import { splitPartitionsByBroker } from './leaders.ts';

const FETCH = 1;
/**
 * Size limit for a proxied Fetch response. The records of all leaders travel twice, to this broker
 * and then over the client's one connection, and must arrive before the client times out.
 */
const PROXIED_FETCH_BYTES_MAX = 4 * 1024 * 1024;
const NO_SESSION = { sessionId: 0, sessionEpoch: -1, forgottenTopicsData: [] };

interface FetchDeps {
  readonly routing: ProxyTargetBrokerChooser;
  readonly fetchBudget: FetchMemoryBudget;
  readonly clock: Clock;
}

export function withFetchProxiedToLeaders(
  api: KafkaApi,
  ask: KafkaRequestSender,
  deps: FetchDeps,
): KafkaApi | undefined {
  if (api.key !== FETCH) return undefined;
  return withKafkaApiHandler<FetchRequest, FetchResponse>(api, (request, call, respond) => {
    new ProxiedFetch({ api, ask, deps }, request, call, respond).start();
  });
}

interface FetchContext {
  readonly api: KafkaApi;
  readonly ask: KafkaRequestSender;
  readonly deps: FetchDeps;
}

interface Found {
  readonly response: FetchResponse;
  readonly release: () => void;
}

class ProxiedFetch {
  readonly #context: FetchContext;
  readonly #request: FetchRequest;
  readonly #call: KafkaCall;
  readonly #respond: SendKafkaResponse<FetchResponse>;
  readonly #topics: ReadonlyMap<BrokerId, readonly FetchTopic[]>;
  #deadlineMs: number;
  /** The last answer of each leader. */
  readonly #found = new Map<BrokerId, Found & { readonly reservation: MemoryReservation }>();
  /** For each leader with a fetch in flight, the function that cancels that fetch. */
  readonly #open = new Map<BrokerId, () => void>();
  #isEnded = false;

  constructor(
    context: FetchContext,
    request: FetchRequest,
    call: KafkaCall,
    respond: SendKafkaResponse<FetchResponse>,
  ) {
    this.#context = context;
    this.#call = call;
    this.#respond = respond;
    this.#deadlineMs = context.deps.clock.monotonicMs() + request.maxWaitMs;
    const routed = { caller: call.caller, operation: 'fetch' } as const;
    this.#topics = splitPartitionsByBroker(request.topics, ({ topic, topicId }, { partition }) =>
      context.deps.routing.leader(routed, topic, topicId, partition),
    );
    // The response's byte limit is divided equally among the leaders.
    const room = Math.min(
      request.maxBytes,
      PROXIED_FETCH_BYTES_MAX,
      context.deps.fetchBudget.responses.readBytes,
    );
    const maxBytes = Math.ceil(room / Math.max(1, this.#topics.size));
    this.#request = { ...request, ...NO_SESSION, maxBytes };
  }

  start(): void {
    this.#call.onGone(() => this.#end());
    this.#call.onUrgent?.(() => this.#endLongPoll());
    if (this.#topics.size === 0) {
      this.#fetchFromLeader(this.#context.deps.routing.localId, this.#request, () =>
        this.#finish(),
      );
    } else if (this.#topics.size === 1) this.#longPoll();
    else this.#fetchWithoutWaiting();
  }

  /** Ends the long poll early: cancels the forwarded fetches, and repeats them with a wait time of 0. */
  #endLongPoll(): void {
    this.#deadlineMs = -Infinity;
    this.#discard();
    this.#fetchWithoutWaiting();
  }

  /** Asks each partition leader for the records that it has now, without waiting. */
  #fetchWithoutWaiting(): void {
    for (const [broker, topics] of this.#topics) {
      const request = { ...this.#request, topics, maxWaitMs: 0, minBytes: 0 };
      this.#fetchFromLeader(broker, request, () => {
        if (this.#open.size > 0 || this.#found.size < this.#topics.size) return;
        const bytes = [...this.#found.values()].reduce(
          (sum, one) => sum + bytesIn(one.response),
          0,
        );
        const isEnough = bytes >= Math.max(1, this.#request.minBytes);
        if (isEnough || this.#isUrgent() || this.#leftMs() === 0) this.#finish();
        else this.#longPoll();
      });
    }
  }

  /**
   * Long-polls all leaders, and responds to the client as soon as one returns records or an error,
   * or all have answered.
   */
  #longPoll(): void {
    const maxWaitMs = this.#leftMs();
    const isOnly = this.#topics.size === 1;
    let unanswered = this.#topics.size;
    for (const [broker, topics] of this.#topics) {
      if (this.#isEnded) return;
      this.#fetchFromLeader(broker, { ...this.#request, topics, maxWaitMs }, ({ response }) => {
        unanswered -= 1;
        const hasSome = bytesIn(response) > 0 || isUrgent(response);
        if (isOnly || hasSome || unanswered === 0) this.#finish();
      });
    }
  }

  /**
   * Fetches from one leader. Records that do not fit into the fetch memory budget are dropped, and
   * fetched again when there is room.
   */
  #fetchFromLeader(
    broker: BrokerId,
    request: FetchRequest,
    then: (found: Found) => void,
    reservation: MemoryReservation = this.#context.deps.fetchBudget.responses.reservation(),
  ): void {
    const { api, ask, deps } = this.#context;
    let isAnswered = false;
    const keep = (found: Found): void => {
      this.#open.delete(broker);
      this.#found.get(broker)?.reservation.release();
      this.#found.get(broker)?.release();
      this.#found.set(broker, { ...found, reservation });
      then(found);
    };
    const askAgain = async (bytes: number, empty: FetchResponse): Promise<void> => {
      const stop = (): void => reservation.release();
      this.#open.set(broker, stop);
      const hasRoom = await reservation.wait(bytes);
      if (this.#open.get(broker) !== stop) return;
      if (hasRoom) this.#fetchFromLeader(broker, { ...request, maxWaitMs: 0 }, then, reservation);
      else keep({ response: empty, release: () => undefined });
    };
    const cancel = ask<FetchRequest, FetchResponse>(broker, api, request, this.#call, (answer) => {
      isAnswered = true;
      const found = foundIn(answer, request);
      const bytes = bytesIn(found.response);
      const hasHadRoom = broker === deps.routing.localId || reservation.bytes > 0;
      if (this.#isEnded) found.release();
      else if (hasHadRoom || reservation.trySet(bytes)) {
        reservation.set(bytes);
        keep(found);
      } else {
        found.release();
        void askAgain(bytes, withoutRecords(found.response));
      }
    });
    if (isAnswered) return;
    if (this.#isEnded) cancel();
    else
      this.#open.set(broker, () => {
        cancel();
        reservation.release();
      });
  }

  #leftMs(): number {
    return Math.max(0, Math.ceil(this.#deadlineMs - this.#context.deps.clock.monotonicMs()));
  }

  #isUrgent(): boolean {
    return [...this.#found.values()].some(({ response }) => isUrgent(response));
  }

  #finish(): void {
    if (this.#isEnded) return;
    const found = [...this.#found.values()];
    this.#found.clear();
    this.#end();
    const { onlyBroker } = this.#call.client;
    let isLeaderTold = false;
    const withOnlyBroker = (one: PartitionData): PartitionData => {
      const { leaderId, leaderEpoch } = one.currentLeader;
      if (leaderId < 0 || onlyBroker === undefined) return one;
      isLeaderTold = true;
      return { ...one, currentLeader: { leaderId: onlyBroker.nodeId, leaderEpoch } };
    };
    const responses = mergeByKey(
      found.flatMap(({ response }) => response.responses),
      ({ topic, topicId }) => `${topic}/${topicId}`,
      ({ partitions }) => partitions,
      (topic, partitions) => ({ ...topic, partitions: partitions.map(withOnlyBroker) }),
    );
    const nodeEndpoints =
      isLeaderTold && onlyBroker !== undefined ? [nodeEndpoint(onlyBroker)] : [];
    const errorCode = found.find(({ response }) => response.errorCode !== 0)?.response.errorCode;
    this.#respond(fetchResponse({ errorCode: errorCode ?? 0, responses, nodeEndpoints }), () => {
      for (const { release } of found) release();
    });
    // From here on, the client's connection accounts for the response's memory.
    for (const { reservation } of found) reservation.release();
  }

  #end(): void {
    this.#isEnded = true;
    this.#discard();
  }

  #discard(): void {
    for (const cancel of this.#open.values()) cancel();
    this.#open.clear();
    for (const { release, reservation } of this.#found.values()) {
      release();
      reservation.release();
    }
    this.#found.clear();
  }
}

const bytesIn = ({ responses }: FetchResponse): number =>
  responses.reduce(
    (sum, { partitions }) =>
      sum + partitions.reduce((bytes, { records }) => bytes + (records?.length ?? 0), 0),
    0,
  );

const withoutRecords = (response: FetchResponse): FetchResponse => ({
  ...response,
  responses: response.responses.map((topic) => ({
    ...topic,
    partitions: topic.partitions.map((one) => ({ ...one, records: NO_BYTES })),
  })),
});

/** Whether a response has an error or a diverging epoch, which the client must learn at once. */
const isUrgent = ({ errorCode, responses }: FetchResponse): boolean =>
  errorCode !== 0 ||
  responses.some(({ partitions }) =>
    partitions.some((one) => one.errorCode !== 0 || one.divergingEpoch.endOffset >= 0),
  );

function foundIn(answer: KafkaForwardingOutcome<FetchResponse>, { topics }: FetchRequest): Found {
  const release = answer.kind === 'lost' ? (): void => undefined : answer.release;
  if (answer.kind === 'answered' && answer.response !== undefined) {
    return { response: answer.response, release };
  }
  // The leader did not answer. This error makes the client refresh its metadata and fetch again.
  const errorCode = kafkaErrorCode('NOT_LEADER_OR_FOLLOWER');
  const lost = topics.map(({ topic, topicId, partitions }): FetchableTopicResponse =>
    fetchableTopicResponse({
      topic,
      topicId,
      partitions: partitions.map(({ partition: partitionIndex }) =>
        partitionData({ partitionIndex, errorCode, highWatermark: -1, records: NO_BYTES }),
      ),
    }),
  );
  return { response: fetchResponse({ responses: lost }), release };
}

const NO_BYTES = new Uint8Array(0);
