/** The addresses at which clients of the Kafka protocol connect, and their connections. */
import { parseHostPort } from '@relevo/base/host-port';
import type {
  Clock,
  Listener,
  Logger,
  ByteArrayPool,
  Metrics,
  Socket,
  Sockets,
  TimerHandle,
  Timers,
} from '@relevo/base/ports';
import type { EventLoopTimeBudget } from '@relevo/base/event-loop-time-budget';
import { kafkaListenerName } from '@relevo/node/config/kafka-config';
import { listenerSecurityOf } from '@relevo/node/config/listener-security';
import type { NodeConfig } from '@relevo/node/config/node-config';
import type { LiveNodeSettings } from '@relevo/node/config/live-node-settings';
import type { FetchMemoryBudget } from '@relevo/services/core/fetch-budget';
import type { ProduceRequestHandler } from '@relevo/services/core/produce-request-handler';
import type { TopicMetadataService } from '@relevo/services/core/topic-metadata-service';
import { LOGIN_TIMEOUT_MS } from '@relevo/services/security/authenticator';
import type { AdvertisedBrokerEndpoint, KafkaApi, KafkaClientState } from './api.ts';
import { PartialRequestMemoryBudget } from './partial-request-memory-budget.ts';
import type { KafkaConnectionAuthenticatorDeps } from './kafka-connection-authenticator.ts';
import type { ClientThrottleDeps } from './client-throttle.ts';
import { KafkaServerConnection } from './connection.ts';
import { KafkaApiMetrics } from './door-metrics.ts';
import { PROXY_BROKER_ID } from './proxy/proxied-apis.ts';
import type { ClientWorkarounds } from './workarounds.ts';

/** How often to check for clients that are idle, or have stopped reading their responses. */
const REVIEW_EVERY_MS = 1_000;
/** A client that takes longer to read its responses is disconnected. */
const BLOCKED_MAX_MS = 300_000;
/** How long open requests may take to finish when the listeners close. */
const GRACE_MS = 500;
/** How long a starting broker that has no cluster metadata yet keeps a new connection waiting before closing it. */
const START_WAIT_MAX_MS = 5_000;
const START_CHECK_EVERY_MS = 20;

export interface KafkaListenersDeps extends KafkaConnectionAuthenticatorDeps, ClientThrottleDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly memory: ByteArrayPool;
  readonly threadBudget: EventLoopTimeBudget;
  readonly fetchBudget: FetchMemoryBudget;
  readonly logger: Logger;
  readonly workarounds: ClientWorkarounds;
  readonly metrics: Metrics;
  readonly sockets: Sockets;
  readonly settings: LiveNodeSettings;
  readonly topics: Pick<TopicMetadataService, 'isInformed'>;
  readonly produces: ProduceRequestHandler;
  readonly apis: ReadonlyMap<number, KafkaApi>;
  /** The variants of `apis` for `kafka.proxy` listeners, which forward to other brokers. */
  readonly proxied: ReadonlyMap<number, KafkaApi>;
  readonly onDisconnected: (client: KafkaClientState) => void;
}

export class KafkaListeners {
  readonly #config: NodeConfig;
  readonly #deps: KafkaListenersDeps;
  readonly #listeners: Listener[] = [];
  readonly #connections = new Set<KafkaServerConnection>();
  readonly #arrivals = new PartialRequestMemoryBudget();
  readonly #metrics: KafkaApiMetrics;
  #review: TimerHandle | undefined;

  constructor(config: NodeConfig, deps: KafkaListenersDeps) {
    this.#config = config;
    this.#deps = deps;
    this.#metrics = new KafkaApiMetrics(deps.metrics, () => this.#connections.size);
  }

  async open(): Promise<void> {
    const { sockets, logger, produces } = this.#deps;
    for (const { listener: name, address } of this.#config['listener.kafka']) {
      const onlyBroker = this.#onlyBroker(name);
      const apis = onlyBroker === undefined ? this.#deps.apis : this.#deps.proxied;
      const options = {
        listener: kafkaListenerName(name),
        onlyBroker,
        security: listenerSecurityOf(this.#config, name),
        lifetimeMs: this.#config['connections.max.reauth.ms'],
      };
      const listener = await sockets.listen(address, (socket) => {
        const connection: KafkaServerConnection = new KafkaServerConnection(socket, options, {
          ...this.#deps,
          metrics: this.#metrics,
          apis,
          arrivals: this.#arrivals,
          requestBytesMax: this.#config['socket.request.max.bytes'],
          onEnded: () => {
            detach();
            this.#connections.delete(connection);
            this.#deps.onDisconnected(connection.client);
          },
        });
        const detach = produces.attach(connection);
        this.#connections.add(connection);
        this.#pauseUntilMetadataLoaded(
          connection,
          socket,
          this.#deps.clock.monotonicMs() + START_WAIT_MAX_MS,
        );
        return connection;
      });
      this.#listeners.push(listener);
      logger.info('listening for Kafka clients', { listener: name, address: listener.address });
    }
    if (this.#listeners.length > 0) this.#scheduleTimeoutCheck();
  }

  async close(): Promise<void> {
    this.#review?.cancel();
    await Promise.all(this.#listeners.map((listener) => listener.close(GRACE_MS)));
  }

  /**
   * Keeps a new connection paused until this broker has the cluster's metadata, as in Kafka, or
   * closes it at the deadline. Many Kafka responses have no way to say "not ready", so an earlier
   * answer would have empty lists that clients take for the truth.
   */
  #pauseUntilMetadataLoaded(
    connection: KafkaServerConnection,
    socket: Socket,
    deadlineMs: number,
  ): void {
    const { topics, clock, timers } = this.#deps;
    if (!this.#connections.has(connection)) return;
    if (topics.isInformed) socket.resume();
    else if (clock.monotonicMs() >= deadlineMs) connection.close();
    else {
      socket.pause();
      timers.after(START_CHECK_EVERY_MS, () =>
        this.#pauseUntilMetadataLoaded(connection, socket, deadlineMs),
      );
    }
  }

  /**
   * The single broker that clients see if this listener is in `kafka.proxy`. Undefined if they
   * connect to each broker directly.
   */
  #onlyBroker(name: string): AdvertisedBrokerEndpoint | undefined {
    const told = this.#config['kafka.proxy'].find(({ listener }) => listener === name);
    const at = told && parseHostPort(told.address);
    return at && { nodeId: PROXY_BROKER_ID, ...at, rack: null, isFenced: false };
  }

  #scheduleTimeoutCheck(): void {
    this.#review = this.#deps.timers.after(REVIEW_EVERY_MS, () => {
      const nowMs = this.#deps.clock.monotonicMs();
      const idleMs = this.#deps.settings.current['connections.max.idle.ms'];
      for (const { client, openedMs, usedMs, blockedMs = nowMs } of this.#connections) {
        if (client.login?.isUnauthenticated === true && nowMs - openedMs > LOGIN_TIMEOUT_MS)
          client.close();
        if (nowMs - usedMs > idleMs || nowMs - blockedMs > BLOCKED_MAX_MS) client.close();
      }
      this.#arrivals.review(nowMs);
      this.#scheduleTimeoutCheck();
    });
  }
}
