/**
 * A minimal Kafka client that finds partition leaders and connects to them. Each instance picks its
 * API versions at random, so that over many runs all versions get tested.
 */
import { ERROR_CODE_TABLE, errorCodeFromWireNumber } from '@relevo/base/errors';
import { ZERO_UUID } from '@relevo/base/ids';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { sleep } from '@relevo/base/sleep';
import { MetadataApi } from '@relevo/kafka-protocol/gen/apis';
import { metadataRequest, metadataRequestTopic } from '@relevo/kafka-protocol/gen/metadata-request';
import type { MetadataResponse } from '@relevo/kafka-protocol/gen/metadata-response';
import type { SimulatedUserAccount } from '../../checkers/revocations.ts';
import type { Prng } from '../../world/prng.ts';
import { KafkaDisconnected, KafkaBrokerConnection } from './kafka-broker-connection.ts';
import type {
  SimulatedKafkaApiCodecs,
  SimulatedKafkaClientLibrary,
} from './kafka-broker-connection.ts';

/** The first version of the Metadata API that returns topic ids. */
const TOPIC_IDS_FROM = 10;
const TOPIC_NAMES_TO: ReadonlyMap<number, number> = new Map([
  [0, 12],
  [1, 12],
  [8, 9],
  [9, 9],
]);
/** The minimum time between metadata refreshes, like `retry.backoff.ms` in Kafka's clients. */
const REFRESH_EVERY_MS = 100;

/** The lowest and highest version that a client may use, by API key. */
export type KafkaApiVersionLimits = ReadonlyMap<number, readonly [min: number, max: number]>;

export interface SimulatedKafkaClientOptions {
  readonly ports: InjectableIoPorts;
  readonly prng: Prng;
  readonly bootstrap: readonly string[];
  readonly clientId: string;
  /** The real client that this one claims to be in ApiVersions, and whose rules its producer follows. */
  readonly software?: SimulatedKafkaClientLibrary;
  /** The rack that the client names in its fetches (`client.rack`). Default: none. */
  readonly rack?: string;
  /** Logs in with PLAIN. Default: no login. */
  readonly account?: SimulatedUserAccount | undefined;
  /** The request timeouts from which the client picks one at random. Default: 1, 5 or 30 s. */
  readonly requestTimeoutsMs?: readonly number[] | undefined;
  /** The ranges from which API versions are picked at random. Default: all that both sides know. */
  readonly versions?: KafkaApiVersionLimits | undefined;
  /** Called when a broker violates the protocol or one of its guarantees. */
  readonly onWrong: (error: unknown) => void;
}

export interface LeaderIdAndEpoch {
  readonly node: number;
  /** The leader epoch, or -1 if the client's version of Metadata does not carry it. */
  readonly epoch: number;
}

interface KnownTopic {
  /** The topic id, or ZERO_UUID if the client's version of Metadata does not carry it. */
  readonly id: string;
  readonly partitions: readonly number[];
  readonly leaders: ReadonlyMap<number, LeaderIdAndEpoch>;
}

export class SimulatedKafkaClient {
  readonly #options: SimulatedKafkaClientOptions;
  readonly #requestTimeoutMs: number;
  readonly #versions = new Map<number, number>();
  readonly #addresses = new Map<number, string>();
  readonly #links = new Map<string, Promise<KafkaBrokerConnection>>();
  /** The addresses to avoid because connecting to them failed. One is tried again once new metadata lists it. */
  readonly #unreachable = new Set<string>();
  readonly #topics = new Map<string, KnownTopic>();
  #refresh: Promise<void> | undefined;
  #isClosed = false;

  constructor(options: SimulatedKafkaClientOptions) {
    this.#options = options;
    const { requestTimeoutsMs = [1_000, 5_000, 30_000] } = options;
    this.#requestTimeoutMs = options.prng.pick(requestTimeoutsMs);
  }

  get ports(): InjectableIoPorts {
    return this.#options.ports;
  }

  get software(): SimulatedKafkaClientLibrary | undefined {
    return this.#options.software;
  }

  get rack(): string {
    return this.#options.rack ?? '';
  }

  get prng(): Prng {
    return this.#options.prng;
  }

  /** Reports that a broker has violated the protocol or one of its guarantees. */
  reportViolation(error: unknown): void {
    this.#options.onWrong(error);
  }

  pause(ms: number): Promise<void> {
    return sleep(this.ports.timers, ms);
  }

  topicId(topic: string): string {
    return this.#topics.get(topic)?.id ?? ZERO_UUID;
  }

  /** All partitions of a topic, in order. Empty if the last metadata had an error for the topic. */
  partitions(topic: string): readonly number[] {
    return this.#topics.get(topic)?.partitions ?? [];
  }

  /** The partitions of a topic that have a leader, as last heard. */
  leaders(topic: string): ReadonlyMap<number, LeaderIdAndEpoch> {
    return this.#topics.get(topic)?.leaders ?? new Map();
  }

  /** Learns the leaders anew. Concurrent calls share one request. Never rejects. */
  refresh(topics: readonly string[]): Promise<void> {
    this.#refresh ??= this.#fetchMetadata(topics).finally(() => (this.#refresh = undefined));
    return this.#refresh;
  }

  /** Calls the broker. Rejects with a KafkaDisconnected. */
  async call<Request, Response>(
    node: number,
    api: SimulatedKafkaApiCodecs<Request, Response>,
    request: Request,
    timeoutMs?: number,
  ): Promise<Response> {
    const address = this.#addresses.get(node);
    if (address === undefined) throw new KafkaDisconnected(`broker ${node} is unknown`);
    const link = await this.#link(address);
    return link.call(api, request, timeoutMs);
  }

  /** Calls random brokers until one answers with success, or with an error that is not retriable. */
  async callAny<Request, Response extends { readonly errorCode: number }>(
    api: SimulatedKafkaApiCodecs<Request, Response>,
    request: Request,
  ): Promise<Response> {
    for (;;) {
      try {
        const response = await (await this.#link(this.#anyAddress())).call(api, request);
        if (!ERROR_CODE_TABLE[errorCodeFromWireNumber(response.errorCode)].retriable)
          return response;
      } catch (error) {
        if (!(error instanceof KafkaDisconnected) || this.#isClosed) throw error;
      }
      await this.pause(REFRESH_EVERY_MS);
    }
  }

  close(): void {
    this.#isClosed = true;
    for (const link of this.#links.values()) {
      link.then(
        (open) => open.close(),
        () => undefined,
      );
    }
  }

  #anyAddress(): string {
    const all = [...this.#options.bootstrap, ...this.#addresses.values()];
    if (all.every((address) => this.#unreachable.has(address))) this.#unreachable.clear();
    return this.prng.pick(all.filter((address) => !this.#unreachable.has(address)));
  }

  async #fetchMetadata(topics: readonly string[]): Promise<void> {
    await this.pause(REFRESH_EVERY_MS * this.prng.between(0.8, 1.2));
    const names = topics.map((name) => metadataRequestTopic({ name }));
    try {
      const link = await this.#link(this.#anyAddress());
      const request = metadataRequest({ topics: names, allowAutoTopicCreation: false });
      this.#applyMetadata(await link.call(MetadataApi, request), link.versionOf(MetadataApi));
    } catch (error) {
      if (!(error instanceof KafkaDisconnected)) this.reportViolation(error);
    }
  }

  #applyMetadata({ brokers, topics }: MetadataResponse, version: number): void {
    for (const { nodeId, host, port } of brokers) {
      this.#addresses.set(nodeId, `${host}:${port}`);
      this.#unreachable.delete(`${host}:${port}`);
    }
    for (const { name, topicId, partitions } of topics) {
      const leaders = new Map<number, LeaderIdAndEpoch>();
      const before = this.leaders(name ?? '');
      for (const { partitionIndex, leaderId, leaderEpoch } of partitions) {
        const known = before.get(partitionIndex);
        // Keep the known leader if this broker's metadata has an older leader epoch.
        const isOlder = leaderEpoch >= 0 && known !== undefined && known.epoch > leaderEpoch;
        if (isOlder) leaders.set(partitionIndex, known);
        else if (leaderId >= 0) leaders.set(partitionIndex, { node: leaderId, epoch: leaderEpoch });
      }
      const id = version >= TOPIC_IDS_FROM ? topicId : ZERO_UUID;
      const numbers = partitions.map((each) => each.partitionIndex).toSorted((a, b) => a - b);
      this.#topics.set(name ?? '', { id, partitions: numbers, leaders });
    }
  }

  /** Concurrent calls share one attempt to connect, and fail together. */
  #link(address: string): Promise<KafkaBrokerConnection> {
    if (this.#isClosed) return Promise.reject(new KafkaDisconnected('the client is closed'));
    const known = this.#links.get(address);
    if (known !== undefined) return known;
    const opening = this.#open(address);
    opening.catch(() => this.#unreachable.add(address));
    this.#links.set(address, opening);
    return opening;
  }

  #open(address: string): Promise<KafkaBrokerConnection> {
    const { ports, clientId, account } = this.#options;
    return KafkaBrokerConnection.open({
      ports,
      address,
      clientId,
      software: this.software,
      account,
      requestTimeoutMs: this.#requestTimeoutMs,
      choose: (apiKey, oldest, newest) => {
        const [from, to] = this.#options.versions?.get(apiKey) ?? [oldest, newest];
        const [min, max] = [Math.max(from, oldest), Math.min(to, newest)];
        const drawn = this.#versions.getOrInsertComputed(apiKey, () => this.prng.integer(min, max));
        const knowsIds = (this.#versions.get(MetadataApi.key) ?? 0) >= TOPIC_IDS_FROM;
        const last = knowsIds ? max : Math.min(max, TOPIC_NAMES_TO.get(apiKey) ?? max);
        return Math.min(Math.max(drawn, min), last);
      },
      onWrong: (error) => this.reportViolation(error),
      onEnd: () => this.#links.delete(address),
    });
  }
}
