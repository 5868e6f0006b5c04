/** The addresses at which a client of the Kafka protocol reaches the brokers. */
import { parseHostPort } from '@relevo/base/host-port';
import type { HostPort } from '@relevo/base/host-port';
import { NO_BROKER } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import type { Caller } from '@relevo/services/core/caller';
import type {
  AdvertisedBroker,
  PartitionAddress,
  TopicMetadataService,
} from '@relevo/services/core/topic-metadata-service';
import type { AdvertisedBrokerEndpoint, KafkaClientState } from './api.ts';

export interface KafkaBrokerAddressResolverDeps {
  readonly topics: Pick<TopicMetadataService, 'brokers' | 'broker' | 'leader'>;
  readonly brokerId: BrokerId;
  /** Whether this broker is cut off from the cluster, and has probably been fenced. Default: always false. */
  readonly isIsolated?: () => boolean;
  /** Whether a listener advertises the host that the client dialed, not the registered one. */
  readonly usesDialedHost: (listener: string, isProxied: boolean) => boolean;
}

export class KafkaBrokerAddressResolver {
  readonly #deps: KafkaBrokerAddressResolverDeps;

  constructor(deps: KafkaBrokerAddressResolverDeps) {
    this.#deps = deps;
  }

  /** The unfenced brokers that have an address for the client's listener. */
  all(client: KafkaClientState): readonly AdvertisedBrokerEndpoint[] {
    return this.registered(client).filter(({ isFenced }) => !isFenced);
  }

  /** All brokers that have an address for the client's listener, including fenced ones. */
  registered(client: KafkaClientState): readonly AdvertisedBrokerEndpoint[] {
    if (client.onlyBroker !== undefined) return [client.onlyBroker];
    return this.#deps.topics.brokers(client).flatMap((broker) => this.#of(broker, client) ?? []);
  }

  /** A broker's address for this client. Undefined if it is unknown or lacks that listener. */
  find(id: number, client: KafkaClientState): AdvertisedBrokerEndpoint | undefined {
    const broker = this.#deps.topics.broker(client, id);
    return broker && (client.onlyBroker ?? this.#of(broker, client));
  }

  #of(broker: AdvertisedBroker, client: KafkaClientState): AdvertisedBrokerEndpoint | undefined {
    const registered = addressOf(broker);
    const at = registered && (this.#withDialedHost(broker, registered, client) ?? registered);
    const rack = broker.rack === '' ? null : broker.rack;
    // If this broker is cut off from the cluster, report it as fenced. Clients keep asking it for
    // (stale) metadata for as long as it is in the list of brokers.
    const { brokerId, isIsolated } = this.#deps;
    const isFenced = broker.fenced || (broker.id === brokerId && isIsolated?.() === true);
    return at && { nodeId: broker.id, ...at, rack, isFenced };
  }

  /**
   * A listener can be set to advertise the host that the client has dialed, instead of the
   * configured host. Returns that address for `broker`. Returns undefined if the listener is not
   * set up that way, or if `broker` is on a different host than this broker.
   */
  #withDialedHost(
    broker: AdvertisedBroker,
    registered: HostPort,
    client: KafkaClientState,
  ): HostPort | undefined {
    const { brokerId, topics, usesDialedHost } = this.#deps;
    if (!usesDialedHost(client.listener, client.isProxied)) return undefined;
    const here = topics.broker(client, brokerId);
    if (here === undefined || addressOf(here)?.host !== registered.host) return undefined;
    const reached = parseHostPort(client.local);
    if (broker.id === brokerId || reached === undefined) return reached;
    return { host: reached.host, port: registered.port };
  }

  /** The current leader of a partition, sent with errors so that clients can go there at once (KIP-951). */
  leader(
    caller: Caller,
    at: PartitionAddress,
  ): { readonly leaderId: number; readonly leaderEpoch: number } {
    const known = this.#deps.topics.leader(caller, at);
    if (known === undefined || known.brokerId === NO_BROKER)
      return { leaderId: -1, leaderEpoch: -1 };
    return { leaderId: known.brokerId, leaderEpoch: known.leaderEpoch };
  }
}

const addressOf = ({ hasListener, address }: AdvertisedBroker): HostPort | undefined =>
  hasListener ? parseHostPort(address) : undefined;
