/**
 * Reads a mirror's source cluster, Kafka or Relevo, as an ordinary Kafka consumer. It uses no
 * consumer group and no fetch sessions.
 */
import { ApiError, ERROR_CODE_TABLE, errorCodeFromWireNumber } from '@relevo/base/errors';
import { parseHostPort } from '@relevo/base/host-port';
import { ZERO_UUID } from '@relevo/base/ids';
import { RPC_MESSAGE_BYTES_MAX } from '@relevo/base/limits';
import { SCRAM_MECHANISMS } from '@relevo/base/scram';
import { appendRetryAdvice, withRetryAdvice } from '@relevo/domain/transient-errors';
import { FetchApi, ListOffsetsApi, MetadataApi } from '@relevo/kafka-protocol/gen/apis';
import type { ApiMessages } from '@relevo/kafka-protocol/gen/apis';
import { fetchRequest } from '@relevo/kafka-protocol/gen/fetch-request';
import type { PartitionData } from '@relevo/kafka-protocol/gen/fetch-response';
import { listOffsetsRequest } from '@relevo/kafka-protocol/gen/list-offsets-request';
import { metadataRequest } from '@relevo/kafka-protocol/gen/metadata-request';
import type { MetadataResponseTopic } from '@relevo/kafka-protocol/gen/metadata-response';
import { LOG_OVERHEAD, MAGIC_AT, batchSizeAt } from '@relevo/record/batch-header';
import type { MirrorSource } from '@relevo/rpc/gen/client/mirrors';
import { SourceConnectionPool } from './connection-pool.ts';
import {
  SourceDisconnectedError,
  OversizedResponseError,
  SourceUnreachableError,
} from './connection.ts';
import type { MirrorSourceIoPorts } from './connection.ts';
import { TOKEN_SASL_MECHANISMS } from './login.ts';
import { MSK_IAM_SASL_MECHANISM } from './msk-login.ts';
import { MirrorSourceError } from './source.ts';
import type * as Api from './source.ts';

const MECHANISMS: readonly string[] = ['PLAIN', ...SCRAM_MECHANISMS, ...TOKEN_SASL_MECHANISMS];
/** Reconnect after this many "not leader" errors in one epoch: the connection may go to the wrong broker. */
const DENIALS_MAX = 5;

type Work<Result> = (address: string) => Promise<Result>;

/**
 * Throws INVALID_REQUEST if the source's addresses, TLS settings or credentials are malformed or
 * incomplete.
 */
export function checkMirrorSourceSettings(settings: MirrorSource): void {
  const { bootstrap, mechanism, username, password, tls, tokenUrl, extensions } = settings;
  const need = (isMet: boolean, what: string): void => {
    if (!isMet) throw new ApiError('INVALID_REQUEST', `the source of a mirror needs ${what}`);
  };
  const areValid = bootstrap.every((one) => (parseHostPort(one)?.port ?? 0) > 0);
  need(bootstrap.length > 0 && areValid, 'addresses of the form host:port, such as kafka-1:9092');
  need(!settings.isRedacted, 'its credentials again: a description leaves them out');
  need(!tls?.certificate === !tls?.key, 'a client certificate together with its key');
  const texts = [tls?.ca, tls?.certificate, tls?.key, settings.tokenCa];
  need(
    texts.every((one) => !one || one.includes('-----BEGIN ')),
    'certificates and keys as PEM text',
  );
  if (mechanism === 'OAUTHBEARER' || tokenUrl !== '')
    need(
      /^https:\/\/[^@#]+$/i.test(tokenUrl) && URL.canParse(tokenUrl),
      'an https URL without a login as its token endpoint',
    );
  need(
    extensions.every((one) => /^(?!auth=)[A-Za-z]+=[ -~]+$/.test(one)),
    'SASL extensions of the form name=value',
  );
  need(/^[a-z\d-]*$/.test(settings.awsRegion), 'an AWS region such as eu-west-1');
  need(
    mechanism !== MSK_IAM_SASL_MECHANISM || tls !== undefined,
    `TLS for ${MSK_IAM_SASL_MECHANISM}`,
  );
  if (['', MSK_IAM_SASL_MECHANISM].includes(mechanism) && username + password === '') return;
  need(MECHANISMS.includes(mechanism), `one of the SASL mechanisms ${MECHANISMS.join(', ')}`);
  need(username !== '' && password !== '', `a user name and a password for ${mechanism}`);
}

export class KafkaMirrorSource implements Api.SourceCluster {
  readonly mechanism: string;
  readonly #bootstrap: readonly string[];
  readonly #pool: SourceConnectionPool;
  readonly #brokers = new Map<number, string>();
  /** The address that is tried first for calls that any broker can answer. */
  #preferred: string | undefined;
  /**
   * True if the source broker that is asked for metadata may be out of date, for example because it
   * named a wrong leader. The next metadata request then tries the next broker in turn.
   */
  #isStale = false;
  #turn = 0;
  /** The number of "not leader" errors from each partition's supposed leader, in its current epoch. */
  readonly #notLeaderCounts = new Map<string, { readonly epoch: number; readonly count: number }>();

  /** With `clusterId`, brokers of other clusters are refused. Default: the cluster of the first connection. */
  constructor(settings: MirrorSource, deps: MirrorSourceIoPorts, clusterId?: string) {
    this.mechanism = settings.mechanism;
    this.#bootstrap = settings.bootstrap;
    this.#pool = new SourceConnectionPool(settings, deps, clusterId);
  }

  async metadata(names?: readonly string[]): Promise<Api.SourceMetadata> {
    const topics = names?.map((name) => ({ name, topicId: ZERO_UUID })) ?? null;
    const request = { ...metadataRequest(), topics, allowAutoTopicCreation: false };
    const answer = await this.call('any', MetadataApi, () => request);
    if (answer.errorCode !== 0 || answer.brokers.length === 0) {
      this.#isStale = true;
      throw new MirrorSourceError(
        appendRetryAdvice(`the source at ${this.#preferred} knows no brokers`),
      );
    }
    this.#brokers.clear();
    for (const { nodeId, host, port } of answer.brokers)
      this.#brokers.set(nodeId, host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`);
    const all = answer.topics.map(topicOf);
    this.#isStale ||= all.some((one) => one.partitions.some(({ leader }) => leader < 0));
    const [clusterId, nodes] = [answer.clusterId ?? '', [...this.#brokers.keys()]];
    return { clusterId, nodes, topics: new Map(all.map((one) => [one.name, one])) };
  }

  async offsets(
    all: readonly Api.SourcePartition[],
    which: Api.SourceOffsetKind,
  ): Promise<number[]> {
    const found = new Map<string, { readonly errorCode: number; readonly offset: number }>();
    const ask = async (leader: number): Promise<void> => {
      const topics = byTopic(
        all.filter((one) => one.leader === leader),
        (one) => ({
          partitionIndex: one.partition,
          currentLeaderEpoch: one.leaderEpoch,
          timestamp: typeof which === 'number' ? which : which === 'earliest' ? -2 : -1,
        }),
      ).map(({ topic, partitions }) => ({ name: topic, partitions }));
      const isolationLevel = which === 'stable' ? 1 : 0;
      const request = listOffsetsRequest({ replicaId: -1, isolationLevel, topics });
      // Use at most version 7 of ListOffsets: later versions only add look-ups in remote storage.
      const answer = await this.call(leader, ListOffsetsApi, () => request, 7);
      for (const { name, partitions } of answer.topics)
        for (const one of partitions) found.set(`${name}-${one.partitionIndex}`, one);
    };
    await Promise.all([...new Set(all.map((one) => one.leader))].filter((id) => id >= 0).map(ask));
    return all.map((one) => {
      const answer = found.get(`${one.topic}-${one.partition}`);
      if (answer?.errorCode === 0 && answer.offset >= 0) return answer.offset;
      if (answer?.errorCode === 0 && typeof which === 'number') return Infinity;
      const number = answer?.errorCode || ERROR_CODE_TABLE.LEADER_NOT_AVAILABLE.number;
      throw new MirrorSourceError(this.#refusal(one, number).message);
    });
  }

  async fetch(
    node: number,
    positions: readonly Api.MirrorSourceFetchPosition[],
    limits: Api.FetchLimits,
  ): Promise<Api.SourceFetchResult[]> {
    const { maxWaitMs, maxBytes, partitionMaxBytes } = limits;
    const topics = byTopic(positions, (one) => ({
      partition: one.partition,
      currentLeaderEpoch: one.leaderEpoch,
      fetchOffset: one.offset,
      lastFetchedEpoch: one.lastEpoch,
      logStartOffset: -1,
      partitionMaxBytes,
    }));
    const request = fetchRequest({ maxWaitMs, minBytes: 1, maxBytes, topics });
    const versionMax = topics.some((one) => one.topicId === ZERO_UUID) ? 12 : undefined;
    const options = { versionMax, waitMs: maxWaitMs, bytesMax: maxBytes + RPC_MESSAGE_BYTES_MAX };
    try {
      const answer = await this.#callBroker(node, (to) =>
        this.#pool.call(to, FetchApi, () => request, options),
      );
      const found = new Map<string, PartitionData>();
      for (const { topic, topicId, partitions } of answer.responses)
        for (const one of partitions) found.set(`${topic || topicId}-${one.partitionIndex}`, one);
      return positions.map((one) => {
        if (answer.errorCode !== 0) return this.#refusal(one, answer.errorCode);
        const data = found.get(`${one.topicId}-${one.partition}`);
        return this.#readOf(one, data ?? found.get(`${one.topic}-${one.partition}`));
      });
    } catch (error) {
      if (!(error instanceof OversizedResponseError)) throw error;
      const message = `a batch is larger than 32 MiB: ${error.message}`;
      if (positions.length <= 1) return [{ kind: 'refused', code: 'MESSAGE_TOO_LARGE', message }];
      // Fetch each half separately to find the partition with the oversized batch, so that the
      // other partitions continue.
      const half = positions.length >> 1;
      const less = { ...limits, maxWaitMs: 0, maxBytes: Math.ceil(maxBytes / 2) };
      const first = await this.fetch(node, positions.slice(0, half), less);
      return [...first, ...(await this.fetch(node, positions.slice(half), less))];
    }
  }

  call<Request, Response>(
    node: number | 'any',
    api: ApiMessages<Request, Response>,
    request: (version: number) => Request,
    versionMax?: number,
  ): Promise<Response> {
    const work: Work<Response> = (to) => this.#pool.call(to, api, request, { versionMax });
    return node === 'any' ? this.#callAnyBroker(work) : this.#callBroker(node, work);
  }

  close(): void {
    this.#pool.close();
  }

  async #callBroker<Result>(node: number, work: Work<Result>): Promise<Result> {
    if (!this.#brokers.has(node)) await this.metadata([]);
    const address = this.#brokers.get(node);
    try {
      if (address === undefined)
        throw new MirrorSourceError(appendRetryAdvice(`the source's broker ${node} is down`));
      return await work(address);
    } catch (error) {
      this.#isStale = true;
      this.#brokers.delete(node);
      if (error instanceof SourceDisconnectedError)
        throw new MirrorSourceError(appendRetryAdvice(error.message), { cause: error });
      if (!(error instanceof SourceUnreachableError)) throw error;
      const advice = `the source advertises this address for its broker ${node} (advertised.listeners)`;
      const message = `${error.message}; ${advice}`;
      // The error is transient if the source has other brokers, since they will take over as
      // leaders.
      throw new MirrorSourceError(this.#brokers.size > 0 ? appendRetryAdvice(message) : message, {
        cause: error,
      });
    }
  }

  /**
   * Sends a call that any broker of the source can answer. It tries the preferred broker first, and
   * if that fails, all other known addresses in parallel.
   */
  async #callAnyBroker<Result>(work: Work<Result>): Promise<Result> {
    const known = [...this.#brokers.values()];
    if (this.#isStale) this.#preferred = known[this.#turn++ % known.length];
    this.#isStale = false;
    const all = [...new Set([...this.#bootstrap, ...known])];
    const [first, failures] = [this.#preferred, new Map<string, unknown>()];
    for (const addresses of [
      all.filter((one) => one === first),
      all.filter((one) => one !== first),
    ]) {
      const tries = addresses.map(async (one) => [one, await work(one)] as const);
      try {
        const [address, result] = await Promise.any(tries);
        this.#preferred = address;
        return result;
      } catch (error) {
        if (!(error instanceof AggregateError)) throw error;
        addresses.forEach((one, at) => failures.set(one, error.errors[at]));
      }
    }
    this.#preferred = undefined;
    // Prefer the error from a broker that was reached, because it tells the user more than a
    // failure to connect.
    const errors = all.map((one) => failures.get(one));
    throw errors.find((one) => !(one instanceof SourceUnreachableError)) ?? errors[0];
  }

  #readOf(
    position: Api.MirrorSourceFetchPosition,
    data: PartitionData | undefined,
  ): Api.SourceFetchResult {
    if (data === undefined) return { kind: 'throttled' };
    if (data.errorCode !== 0) return this.#refusal(position, data.errorCode);
    const { divergingEpoch, logStartOffset, highWatermark } = data;
    if (divergingEpoch.endOffset >= 0)
      return { kind: 'diverging', endOffset: divergingEpoch.endOffset };
    if (data.preferredReadReplica >= 0) {
      const why =
        'its replica.selector.class points to a follower, and a mirror reads only leaders';
      return this.#refusal(position, ERROR_CODE_TABLE.NOT_LEADER_OR_FOLLOWER.number, why);
    }
    const bytes = data.records ?? new Uint8Array(0);
    let end = 0;
    // Find the end of the last whole batch. All record formats have their length at the same place.
    while (end + LOG_OVERHEAD <= bytes.length) {
      const size = batchSizeAt(bytes, end);
      if (size <= MAGIC_AT && end === 0)
        return this.#refusal(position, ERROR_CODE_TABLE.CORRUPT_MESSAGE.number);
      if (size <= MAGIC_AT || end + size > bytes.length) break;
      end += size;
    }
    return { kind: 'records', batches: bytes.subarray(0, end), logStartOffset, highWatermark };
  }

  /** Counts a "not leader" error. After several, reconnects, because stale DNS may have led to a wrong broker. */
  #countNotLeader({ topic, partition, leader, leaderEpoch: epoch }: Api.SourcePartition): void {
    const key = `${topic}-${partition}`;
    const before = this.#notLeaderCounts.get(key);
    const count = before?.epoch === epoch ? before.count + 1 : 1;
    this.#notLeaderCounts.set(key, { epoch, count });
    if (count % DENIALS_MAX === 0) this.#pool.reconnect(this.#brokers.get(leader));
  }

  #refusal(
    of: Api.SourcePartition,
    number: number,
    why?: string,
  ): Api.SourceFetchResult & { kind: 'refused' } {
    const code = errorCodeFromWireNumber(number);
    const facts = ERROR_CODE_TABLE[code];
    this.#isStale ||= facts.retriable;
    if (code === 'NOT_LEADER_OR_FOLLOWER') this.#countNotLeader(of);
    const text = facts.number === number ? `${facts.meaning} (${code})` : `Kafka's error ${number}`;
    if (code === 'TOPIC_AUTHORIZATION_FAILED') why = "the mirror's user needs the right Read on it";
    const address = this.#brokers.get(of.leader) ?? this.#bootstrap.join();
    const message = `the source at ${address} does not serve ${of.topic}-${of.partition}: ${why ?? text}`;
    return { kind: 'refused', code, message: withRetryAdvice(code, message) };
  }
}

function topicOf(answer: MetadataResponseTopic): Api.SourceTopic {
  const { topicId, isInternal } = answer;
  const topic = answer.name ?? '';
  const partitions = answer.partitions
    .toSorted((a, b) => a.partitionIndex - b.partitionIndex)
    .map(({ partitionIndex: partition, leaderId: leader, leaderEpoch }) => {
      return { topic, topicId, partition, leader, leaderEpoch };
    });
  return {
    name: topic,
    id: topicId,
    error: errorCodeFromWireNumber(answer.errorCode),
    isInternal,
    partitions,
  };
}

/**
 * Groups partitions by topic for a request. Only adjacent partitions are grouped, because a broker
 * fills its response in the order of the request.
 */
function byTopic<From extends Api.SourcePartition, To>(
  all: readonly From[],
  convert: (one: From) => To,
): { topic: string; topicId: string; partitions: To[] }[] {
  const topics: ReturnType<typeof byTopic<From, To>> = [];
  for (const one of all) {
    const { topic, topicId } = one;
    if (topics.at(-1)?.topic !== topic) topics.push({ topic, topicId, partitions: [] });
    topics.at(-1)?.partitions.push(convert(one));
  }
  return topics;
}
