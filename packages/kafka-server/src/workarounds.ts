/**
 * Workarounds for bugs in particular Kafka clients. This module decides when each applies, and
 * counts its uses. Each entry describes the client's bug. `clients` gives the affected versions, or
 * the one version that was tested, and `upstream` the GitHub issue or pull request, if known.
 */
import type { ErrorCode } from '@relevo/base/errors';
import type { Clock, Counter, Metrics } from '@relevo/base/ports';
import { decodeSubscription } from '@relevo/kafka-protocol/consumer-protocol';
import type { ApiVersionsRequest } from '@relevo/kafka-protocol/gen/api-versions-request';
import type { JoinGroupRequest } from '@relevo/kafka-protocol/gen/join-group-request';
import type { OffsetCommitRequest } from '@relevo/kafka-protocol/gen/offset-commit-request';
import { MalformedMessage } from '@relevo/kafka-protocol/versioned';
import { NO_TIMESTAMP, maxTimestampAt } from '@relevo/record/batch-header';
import type { FetchEmptyBatchPolicy } from '@relevo/services/core/fetch-request-handler';
import type { KafkaCall } from './api.ts';
import { kafkaErrorCode } from './error-numbers.ts';

export const KAFKA_CLIENT_WORKAROUNDS = {
  /** If the group coordinator has died, `send_offsets_to_transaction` hangs until some broker disconnects. */
  stalled_producer: { clients: 'librdkafka from 2.10', upstream: 'confluentinc/librdkafka#5511' },
  /** After NOT_COORDINATOR from OffsetFetch, the consumer never reads those partitions. */
  offset_fetch_anywhere: { clients: 'librdkafka 2.16', upstream: 'confluentinc/librdkafka#5586' },
  /**
   * An offset commit never completes if each coordinator lookup queues behind a long-polling Fetch,
   * so the broker ends that Fetch early. See `connection.ts`.
   */
  interrupted_fetch: { clients: 'librdkafka 2.16', upstream: undefined },
  /** A consumer of thousands of partitions starts slowly if ListOffsets is answered at once. See `list-offsets-burst-pauser.ts`. */
  offset_burst: { clients: 'librdkafka 2.16', upstream: undefined },
  /** After OUT_OF_ORDER_SEQUENCE_NUMBER, the producer can write duplicates. See `sequence-gaps.ts`. */
  sequence_gap: { clients: 'librdkafka 2.16', upstream: undefined },
  /**
   * A client bug: if the follower that a consumer fetches from becomes the leader, the consumer may
   * keep fetching from the previous leader, despite all errors. See `apis/01-fetch.ts`.
   */
  stale_leader: { clients: 'librdkafka 2.16', upstream: 'confluentinc/librdkafka#5593' },
  /** The producer does not compress unless the broker announces version 0 of Produce. */
  produce_v0: { clients: 'librdkafka before 2.11.1', upstream: 'confluentinc/librdkafka#4956' },
  /** The last SCRAM message has the client's nonce twice. See `sasl.ts`. */
  repeated_nonce: { clients: 'librdkafka before 2.6.1', upstream: 'confluentinc/librdkafka#4895' },
  /** A consumer without a rack sends "" in place of null. See `classic-members-of-consumer-groups.ts`. */
  empty_rack: { clients: 'librdkafka 2.16', upstream: undefined },
  /**
   * While one batch is stuck at an unresponsive old leader, the producer sends many later batches
   * to the new leader. When it retries the stuck batch, that batch is no longer among the last five
   * that the broker remembers for deduplication.
   */
  overtaken_retry: { clients: 'Java 4.3', upstream: undefined },
  /** The consumer fails if OffsetFetch answers COORDINATOR_NOT_AVAILABLE. */
  offset_fetch_error: { clients: 'Java before 3.9', upstream: 'apache/kafka#16826' },
  /** These clients fail if ApiVersions reports a supported feature with a `minVersion` of 0. */
  feature_level: { clients: 'Java before 3.9', upstream: 'apache/kafka#16421' },
  /** kafka-go's consumer panics or starts over if it fetches an empty batch. See `empty-batches.ts`. */
  empty_batches: { clients: 'kafka-go 0.4.51', upstream: 'segmentio/kafka-go#874' },
  /** The client marks its JoinGroup subscription as version 1, but encodes version 0. See `consumer-protocol.ts`. */
  short_subscription: {
    clients: 'kafka-go 0.4.51, @platformatic/kafka 1.35',
    upstream: 'segmentio/kafka-go#1156',
  },
  /**
   * To reset offsets, KafkaJS commits -2 (earliest) or -1 (latest), and expects to read that value
   * back. See `committed-offsets.ts`.
   */
  negative_offset: { clients: 'KafkaJS 2.2.4', upstream: 'tulios/kafkajs#205' },
  /**
   * KafkaJS treats any failure during SaslAuthenticate, even a disconnect, as a wrong password, and
   * stops its consumers. See `apis/17-sasl-handshake.ts`.
   */
  early_disconnect: { clients: 'KafkaJS 2.2.4', upstream: undefined },
  /** Batches have -1 as their maximum timestamp. See `patchMaxTimestamp`. */
  max_timestamp: { clients: 'sarama before 1.45.1', upstream: 'IBM/sarama#3108' },
} as const;

/** The lowest version of Produce in ApiVersions. Requests before version 3 are still refused. */
export const PRODUCE_MIN_ADVERTISED_VERSION = 0;
/**
 * Matches the software name and version of librdkafka and its bindings. Karafka mentions the
 * library only in its version.
 */
const LIBRDKAFKA = /rdkafka|^confluent-kafka/;
/** KafkaJS sends this version of ApiVersions on its first connection, and none on the others. */
const KAFKAJS_API_VERSIONS = 2;
/** Limits for the cache of recently authenticated client ids: its entries, and the characters kept of each id. */
const [LOGINS_MAX, CLIENT_ID_CHARS] = [5_000, 100];
/**
 * A librdkafka producer that sends nothing for this long after AddOffsetsToTxn may hang, and is
 * disconnected to wake it up. In its first second of waiting, it would not look for a new
 * coordinator.
 */
const SILENCE_MS = 2_000;
/** How long librdkafka keeps an unused coordinator in its cache. */
const COORDINATOR_CACHE_MS = 15 * 60_000;

export class ClientWorkarounds {
  readonly #clock: Clock;
  readonly #counters = new Map<string, Counter>();
  /** For each recently authenticated client id, whether it logged in as the admin or as an ordinary user. */
  readonly #logins = new Map<string, 'admin' | 'user'>();
  /**
   * When any broker was last fenced. It begins as this broker's start time, because a broker may
   * have been fenced just before that.
   */
  #fencedMs: number;

  constructor({ clock, metrics }: { readonly clock: Clock; readonly metrics: Metrics }) {
    this.#clock = clock;
    this.#fencedMs = clock.monotonicMs();
    const help = 'Uses of workarounds for particular Kafka clients.';
    for (const workaround of Object.keys(KAFKA_CLIENT_WORKAROUNDS)) {
      const counter = metrics.counter('relevo_kafka_workarounds_total', help, { workaround });
      this.#counters.set(workaround, counter);
    }
  }

  count(workaround: keyof typeof KAFKA_CLIENT_WORKAROUNDS): void {
    this.#counters.get(workaround)?.add(1);
  }

  identify(request: ApiVersionsRequest, { client, version: apiVersion }: KafkaCall): void {
    client.apiVersionsVersion = apiVersion;
    const { clientSoftwareName: name, clientSoftwareVersion: version } = request;
    client.hasSoftwareName = name !== '';
    client.isJava = name === 'apache-kafka-java';
    client.isLibrdkafka = LIBRDKAFKA.test(`${name} ${version}`);
    if (client.isLibrdkafka) this.count('produce_v0');
  }

  /**
   * Returns the `minVersion` to report for supported features in ApiVersions. It is normally 0, but
   * 1 in ApiVersions v3, because Java clients before 3.9 fail on 0.
   */
  featureLevelMin({ version }: KafkaCall): number {
    if (version !== 3) return 0;
    this.count('feature_level');
    return 1;
  }

  /**
   * The error for a batch whose sequence numbers are older than the batches that the log remembers.
   * Clients treat DUPLICATE_SEQUENCE_NUMBER as success. That is safe only for the Java client,
   * which never reuses sequence numbers for new records. Others get the same error as from Kafka.
   */
  oldSequenceError({ client }: KafkaCall): ErrorCode {
    if (client.isJava !== true) return 'OUT_OF_ORDER_SEQUENCE_NUMBER';
    this.count('overtaken_retry');
    return 'DUPLICATE_SEQUENCE_NUMBER';
  }

  /** Whether to forward an OffsetFetch to the coordinator, for a client that cannot handle NOT_COORDINATOR. */
  forwardsOffsetFetch({ client }: KafkaCall): boolean {
    if (client.isLibrdkafka === true) this.count('offset_fetch_anywhere');
    return client.isLibrdkafka === true;
  }

  /** Replaces the errors for a missing coordinator with one that the client retries. */
  offsetFetchError(code: number, { client }: KafkaCall): number {
    const isUnavailable = code === kafkaErrorCode('COORDINATOR_NOT_AVAILABLE');
    if (!isUnavailable && code !== kafkaErrorCode('NOT_COORDINATOR')) return code;
    if (client.isLibrdkafka === true) return kafkaErrorCode('COORDINATOR_LOAD_IN_PROGRESS');
    if (isUnavailable) this.count('offset_fetch_error');
    return kafkaErrorCode('NOT_COORDINATOR');
  }

  /**
   * Decides which empty batches a Fetch response omits. Normally a trailing one is kept, so that
   * the consumer's offset advances. Up to Fetch v10 all are omitted, because kafka-go uses those
   * versions and fails on empty batches.
   */
  emptyBatchesToOmit({ version }: KafkaCall): FetchEmptyBatchPolicy {
    return { keepsLast: version > 10, onSkipped: () => this.count('empty_batches') };
  }

  /**
   * Whether to disconnect at SaslHandshake while this broker cannot verify logins. KafkaJS would
   * mistake a later failure for a wrong password. The admin can always log in and must not be
   * disconnected, but the handshake names no user. So the user is guessed from earlier logins with
   * the same client id.
   */
  needsEarlyDisconnect({ client, caller }: KafkaCall, mayBeAdmin: boolean): boolean {
    if (!mayBeKafkaJs(client)) return false;
    if (caller.principal.kind === 'user') return caller.principal.isAdmin !== true;
    const { onHost, anywhere } = loginKeys(caller);
    return !mayBeAdmin || (this.#logins.get(onHost) ?? this.#logins.get(anywhere)) === 'user';
  }

  /**
   * Records whether a KafkaJS client has logged in as the admin. `needsEarlyDisconnect` must guess
   * that for the client's next connection, before the user name has been sent.
   */
  observeLogin({ client, caller }: KafkaCall): void {
    const principal = client.login?.principal;
    if (principal?.kind !== 'user' || !mayBeKafkaJs(client)) return;
    const { onHost, anywhere } = loginKeys(caller);
    const isAdmin = principal.isAdmin === true;
    const key = isAdmin ? onHost : anywhere;
    this.#logins.delete(onHost);
    this.#logins.delete(key);
    this.#logins.set(key, isAdmin ? 'admin' : 'user');
    const [oldest = ''] = this.#logins.keys();
    if (this.#logins.size > LOGINS_MAX) this.#logins.delete(oldest);
  }

  observeBatch(batch: Uint8Array): void {
    if (maxTimestampAt(batch) === NO_TIMESTAMP) this.count('max_timestamp');
  }

  observeCommit({ topics }: OffsetCommitRequest): void {
    if (topics.some(({ partitions }) => partitions.some((one) => one.committedOffset < 0)))
      this.count('negative_offset');
  }

  observeJoin({ protocolType, protocols: [first] }: JoinGroupRequest): void {
    if (protocolType !== 'consumer' || first === undefined) return;
    try {
      if (decodeSubscription(first.metadata).rackId === '') this.count('empty_rack');
    } catch (error) {
      if (!(error instanceof MalformedMessage)) throw error;
      this.count('short_subscription');
    }
  }

  brokerFenced(): void {
    this.#fencedMs = this.#clock.monotonicMs();
  }

  /**
   * A librdkafka producer can hang after AddOffsetsToTxn until one of its connections closes. So
   * this disconnects such a producer if it stays silent; its transaction stays open. librdkafka is
   * recognized by using version 0 of that API and, unlike aiokafka, reporting a software name.
   */
  wakeIfStalled({ client, version }: KafkaCall): void {
    if (version > 0 || client.hasSoftwareName !== true || client.onlyBroker !== undefined) return;
    client.onSilence(SILENCE_MS, () => {
      if (this.#clock.monotonicMs() - this.#fencedMs >= COORDINATOR_CACHE_MS) return;
      this.count('stalled_producer');
      client.close();
    });
  }
}

const mayBeKafkaJs = ({
  apiVersionsVersion = KAFKAJS_API_VERSIONS,
}: KafkaCall['client']): boolean => apiVersionsVersion === KAFKAJS_API_VERSIONS;

/** Returns a client's two keys in the cache of recent logins: (client id, host), and the client id alone. */
function loginKeys({ clientId, host }: KafkaCall['caller']): { onHost: string; anywhere: string } {
  const id = clientId.slice(0, CLIENT_ID_CHARS);
  return { onHost: JSON.stringify([id, host]), anywhere: JSON.stringify([id]) };
}
