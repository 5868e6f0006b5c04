/**
 * Closes a connection whose client takes this broker for another one. That happens when brokers swap their IP addresses and
 * DNS lags. No response says which broker has sent it, so the client would ask for metadata, find nothing new, and retry on
 * the same connection for ever. Only a new connection resolves the name again.
 *
 * A client that has merely missed a change of leader or coordinator goes elsewhere after an error or two.
 */
import type { Clock } from '@relevo/base/ports';
import { FetchApi, ProduceApi } from '@relevo/kafka-protocol/gen/apis';
import type { FetchResponse } from '@relevo/kafka-protocol/gen/fetch-response';
import type { ProduceResponse } from '@relevo/kafka-protocol/gen/produce-response';
import type { KafkaApi, KafkaClientState } from './api.ts';
import { forEachErrorCode } from './door-metrics.ts';
import { kafkaErrorCode } from './error-numbers.ts';

/** A connection is closed after this many "wrong broker" responses in a row, over at least `REDIRECTED_MS_MAX`. */
const REDIRECTS_MAX = 4;
const REDIRECTED_MS_MAX = 2_000;
/** After a pause of this length between requests, the count of "wrong broker" responses starts again. */
const RETRY_GAP_MS_MAX = 15_000;
const REDIRECTING = new Set(
  (['NOT_LEADER_OR_FOLLOWER', 'NOT_COORDINATOR'] as const).map(kafkaErrorCode),
);
const REASON =
  'it keeps sending requests that are meant for another broker; if this repeats, check that each advertised address leads to its own broker';

interface WrongBrokerDeps {
  readonly clock: Clock;
  readonly brokerId: number;
}

/** Tracks one connection's requests to one API, to detect that they keep going to the wrong broker. */
interface Requests {
  unanswered: number;
  /** The current streak of responses that told the client to use another broker. */
  redirects?:
    | { readonly count: number; readonly firstMs: number; readonly lastMs: number }
    | undefined;
}

export const disconnectIfWrongBroker = (
  apis: ReadonlyMap<number, KafkaApi>,
  deps: WrongBrokerDeps,
): ReadonlyMap<number, KafkaApi> =>
  new Map([...apis].map(([key, api]) => [key, watched(api, deps)]));

function watched(api: KafkaApi, { clock, brokerId }: WrongBrokerDeps): KafkaApi {
  const byClient = new WeakMap<KafkaClientState, Requests>();
  return {
    ...api,
    serve(request, call, respond) {
      const requests = byClient.getOrInsertComputed(call.client, () => ({ unanswered: 0 }));
      requests.unanswered += 1;
      api.serve(request, call, (response, onSent) => {
        requests.unanswered -= 1;
        if (!isRedirect(api.key, response, brokerId)) requests.redirects = undefined;
        else if (countRedirect(requests, clock.monotonicMs())) call.client.close(REASON);
        respond(response, onSent);
      });
    },
  };
}

/**
 * Counts a "wrong broker" response, and returns whether to close the connection. It stays open
 * while requests are pending, because a client that misses the response to a write would write
 * again.
 */
function countRedirect(requests: Requests, nowMs: number): boolean {
  const { redirects: earlier, unanswered } = requests;
  const isRetry = earlier !== undefined && nowMs - earlier.lastMs <= RETRY_GAP_MS_MAX;
  const [count, firstMs] = isRetry ? [earlier.count + 1, earlier.firstMs] : [1, nowMs];
  requests.redirects = { count, firstMs, lastMs: nowMs };
  return count >= REDIRECTS_MAX && nowMs - firstMs >= REDIRECTED_MS_MAX && unanswered === 0;
}

/** Whether a response sends the client to another broker. The casts are safe: the API key determines the type. */
function isRedirect(key: number, response: unknown, brokerId: number): boolean {
  if (response === undefined) return false;
  const isOther = (id: number): boolean => id >= 0 && id !== brokerId;
  if (key === ProduceApi.key) {
    const { responses } = response as ProduceResponse;
    return (
      responses.length > 0 &&
      responses.every(({ partitionResponses }) =>
        partitionResponses.every(({ currentLeader }) => isOther(currentLeader.leaderId)),
      )
    );
  }
  if (key === FetchApi.key) {
    // A Fetch counts as misdirected if even one partition redirects the client to another broker.
    // Success for the other partitions proves nothing: this broker may just be a follower of them.
    return (response as FetchResponse).responses.some(({ partitions }) =>
      partitions.some(
        (one) => isOther(one.currentLeader.leaderId) || isOther(one.preferredReadReplica),
      ),
    );
  }
  let isFound = false;
  forEachErrorCode(key, response, (error) => (isFound ||= REDIRECTING.has(error)));
  return isFound;
}
