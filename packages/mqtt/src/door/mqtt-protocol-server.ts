/** The listeners for MQTT clients and their connections, as a component of a broker. */
import { PartialRequestBudget } from '@relevo/base/partial-request-budget';
import type {
  Listener,
  InjectableIoPorts,
  Socket,
  TimerHandle,
  WebSocketOptions,
} from '@relevo/base/ports';
import { sleep } from '@relevo/base/sleep';
import type { NodeComponent } from '@relevo/node/component';
import { listenerSecurityOf } from '@relevo/node/config/listener-security';
import type { ListenerSecurity } from '@relevo/node/config/listener-security';
import type { NodeConfig } from '@relevo/node/config/node-config';
import type { FetchMemoryBudget } from '@relevo/services/core/fetch-budget';
import type { ProduceRequestHandler } from '@relevo/services/core/produce-request-handler';
import { MqttConnection, MQTT_TIMEOUT_CHECK_INTERVAL_MS } from './connection.ts';
import type { MqttConnectionDeps } from './connection.ts';
import { MqttMetrics } from './door-metrics.ts';
import { startsWithMqttConnect } from './framer.ts';
import { MqttRequestBudget } from './request-budget.ts';
import { webSocketOriginRefusal } from './sites.ts';
import { MqttSendBufferAccounting } from './unread-buffers.ts';

/** How long open requests may take when the broker stops. Clients then have as long to close their side. */
const GRACE_MS = 500;
const GRACE_CHECK_EVERY_MS = 10;
/** Size limit for a WebSocket message, into which clients may join many MQTT packets. */
const JOINED_BYTES_MAX = 16 * 1024 * 1024;

export type MqttProtocolServerDeps = Pick<
  InjectableIoPorts,
  'clock' | 'timers' | 'random' | 'logger' | 'metrics' | 'sockets' | 'threadBudget'
> &
  Pick<MqttConnectionDeps, 'mqtt' | 'traffic' | 'logins' | 'sessions' | 'quotas'> & {
    readonly fetchBudget: FetchMemoryBudget;
    readonly produces: Pick<ProduceRequestHandler, 'pool'>;
  };

export class MqttProtocolServer implements NodeComponent {
  readonly name = 'the MQTT protocol';
  readonly #config: NodeConfig;
  readonly #deps: MqttProtocolServerDeps;
  readonly #listeners: Listener[] = [];
  readonly #connections = new Set<MqttConnection>();
  readonly #budget: MqttRequestBudget;
  #review: TimerHandle | undefined;
  #isStopping = false;

  constructor(config: NodeConfig, deps: MqttProtocolServerDeps) {
    this.#config = config;
    this.#deps = deps;
    this.#budget = new MqttRequestBudget(deps.produces);
  }

  async start(): Promise<void> {
    const { sockets, logger, metrics } = this.#deps;
    const config = this.#config;
    const shared = {
      config,
      budget: this.#budget,
      unread: new MqttSendBufferAccounting(this.#deps.fetchBudget.responses),
      unhandled: new PartialRequestBudget(),
      counters: new MqttMetrics(metrics, () => this.#connections.size),
      isStopping: () => this.#isStopping,
    };
    for (const { listener, address } of config['listener.mqtt']) {
      const security = listenerSecurityOf(config, listener);
      const deps = { ...this.#deps, ...shared, listener, security };
      const accept = (socket: Socket): MqttConnection => {
        const connection = new MqttConnection(socket, deps);
        this.#connections.add(connection);
        return connection;
      };
      const opened = await sockets.listen(
        address,
        accept,
        startsWithMqttConnect,
        this.#webSocket(security),
      );
      this.#listeners.push(opened);
      logger.info('listening for MQTT clients', { listener, address: opened.address });
    }
    if (this.#listeners.length > 0) this.#scheduleTimeoutCheck();
  }

  async stop(isAbrupt: boolean): Promise<void> {
    this.#isStopping = true;
    this.#review?.cancel();
    const closed = Promise.all(this.#listeners.map((listener) => listener.close(2 * GRACE_MS)));
    // Let open requests finish: clients would publish a stored but unacknowledged message again.
    for (
      let leftMs = isAbrupt ? 0 : GRACE_MS;
      leftMs > 0 && !this.#budget.isEmpty;
      leftMs -= GRACE_CHECK_EVERY_MS
    ) {
      await sleep(this.#deps.timers, GRACE_CHECK_EVERY_MS);
    }
    for (const connection of this.#connections)
      connection.refuse('shuttingDown', 'the broker was shut down');
    await closed;
  }

  #webSocket(security: ListenerSecurity): WebSocketOptions {
    const refusalOf = webSocketOriginRefusal(this.#config, security);
    return {
      subprotocols: ['mqtt', 'mqttv3.1'],
      messageBytesMax: JOINED_BYTES_MAX,
      refusal: (headers) => {
        const why = refusalOf(headers);
        // Log the reason, because a browser does not show the response to a refused WebSocket.
        if (why !== undefined) this.#deps.logger.warn('a WebSocket was refused', { why });
        return why;
      },
    };
  }

  #scheduleTimeoutCheck(): void {
    this.#review = this.#deps.timers.after(MQTT_TIMEOUT_CHECK_INTERVAL_MS, () => {
      for (const connection of this.#connections)
        if (!connection.review()) this.#connections.delete(connection);
      this.#scheduleTimeoutCheck();
    });
  }
}
