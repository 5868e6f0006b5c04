/**
 * When an MQTT device reconnects, makes the new connection wait until the device's earlier
 * connections have ended, so that its records stay in order.
 */
import { ApiError } from '@relevo/base/errors';
import { brokerId } from '@relevo/base/ids';
import { sleep } from '@relevo/base/sleep';
import type {
  MqttConnectionId,
  StoredMqttClient,
  Will,
} from '@relevo/coordination/mqtt/session-calls';
import {
  MQTT_BROKER_LOST_DISCONNECT,
  MQTT_TAKEOVER_REASON,
} from '@relevo/coordination/mqtt/session-shard';
import { mqttWillComparisonKey } from '@relevo/coordination/mqtt/will-index';
import type { InterBrokerCall, InterBrokerCalls } from '@relevo/node/peers/inter-broker-calls';
import {
  MQTT_EVICT_CONNECTION_CALL,
  MQTT_PROBE_CONNECTION_CALL,
} from '@relevo/node/peers/calls/mqtt';
import { withFailoverRetries } from '@relevo/services/core/failover-retries';
import { callMqttSessionCoordinator } from './session-store.ts';
import type { SessionStoreDeps } from './session-store.ts';
import { MQTT_SESSION_OWNERSHIP_LEASE_MS } from './session.ts';
import type { MqttSession } from './session.ts';

const LOOK_MS = 100;

export interface SessionTakeoverDeps extends SessionStoreDeps {
  readonly brokerCalls: InterBrokerCalls;
}

/** Finds a connection of this broker. It has no session while it is still connecting. */
type Find = (id: MqttConnectionId) => { readonly session?: MqttSession } | undefined;

export class SessionTakeover {
  readonly #deps: SessionTakeoverDeps;
  readonly #evict: InterBrokerCall<MqttConnectionId, void>;
  readonly #probe: InterBrokerCall<MqttConnectionId, 'open' | 'unsure' | 'closed'>;

  constructor(find: Find, deps: SessionTakeoverDeps) {
    this.#deps = deps;
    // First handle the old connection's queued packets: on a busy broker, a device's new CONNECT
    // can overtake its last PUBLISH and DISCONNECT.
    const caughtUp: Find = (id) => {
      find(id)?.session?.receiver?.catchUp?.();
      return find(id);
    };
    this.#evict = deps.brokerCalls.define(MQTT_EVICT_CONNECTION_CALL, async (id) =>
      caughtUp(id)?.session?.end('takenOver', MQTT_TAKEOVER_REASON),
    );
    this.#probe = deps.brokerCalls.define(MQTT_PROBE_CONNECTION_CALL, async (id) => {
      const found = caughtUp(id);
      if (found === undefined) return 'closed';
      const { session } = found;
      return session === undefined || (!session.isDetached && session.isConfirmedSince(-Infinity))
        ? 'open'
        : 'unsure';
    });
  }

  /**
   * Asks the broker that has an MQTT client's earlier connection to close it. That broker first
   * saves the session's progress, so that no message is sent twice. If this fails, the session
   * coordinator fences the earlier connection.
   */
  async evict({ broker, connection }: StoredMqttClient): Promise<void> {
    if (!this.#isFenced(broker))
      await this.#awaitBrokerAnswer(broker, this.#evict(brokerId(broker), connection));
  }

  /**
   * Finds the other clients that have the same will message. They may be the same device under an
   * earlier client id.
   */
  async clientsWithSameWill(will: Will): Promise<StoredMqttClient[]> {
    const request = { key: mqttWillComparisonKey(will) };
    const found = await withFailoverRetries(this.#deps, () =>
      Promise.all(
        this.#deps.coordinators.callEach('withWill', request, MQTT_SESSION_OWNERSHIP_LEASE_MS),
      ),
    );
    return found.flat().filter(({ clientId }) => clientId !== will.clientId);
  }

  /**
   * Waits until the client's will message, if one is due, is in the log. Does nothing if the
   * client's connection is still open.
   */
  async awaitWill(client: StoredMqttClient): Promise<void> {
    const { clientId, connection, state } = client;
    if (state === 'connected') {
      if (await this.#isOpen(client)) return;
      await callMqttSessionCoordinator(
        this.#deps,
        'leave',
        { clientId, connection, ...MQTT_BROKER_LOST_DISCONNECT },
        clientId,
      );
    }
    await callMqttSessionCoordinator(this.#deps, 'flush', { clientId }, clientId);
  }

  /**
   * Asks a client's broker whether the connection is still open. Silence counts as closed only if
   * that broker is fenced: one that is slow, or cut off from this broker, keeps its connections.
   */
  #isOpen({ broker, connection }: StoredMqttClient): Promise<boolean> {
    return withFailoverRetries(this.#deps, async () => {
      const state = await this.#awaitBrokerAnswer(
        broker,
        this.#probe(brokerId(broker), connection),
      );
      if (state === 'unsure' || (state === undefined && !this.#isFenced(broker)))
        throw new ApiError(
          'COORDINATOR_NOT_AVAILABLE',
          `broker ${broker} has not finished a connection with the same will`,
        );
      return state === 'open';
    });
  }

  /**
   * Waits for a broker's answer. Returns undefined if the call fails or takes too long, or the
   * broker is fenced.
   */
  async #awaitBrokerAnswer<Answer>(
    broker: number,
    call: Promise<Answer>,
  ): Promise<Answer | undefined> {
    const settled = Promise.allSettled([call]);
    for (let waitedMs = 0; waitedMs < MQTT_SESSION_OWNERSHIP_LEASE_MS; waitedMs += LOOK_MS) {
      const [outcome] = (await Promise.race([settled, sleep(this.#deps.timers, LOOK_MS)])) ?? [];
      if (outcome?.status === 'fulfilled') return outcome.value;
      if (outcome !== undefined || this.#isFenced(broker)) break;
    }
    return undefined;
  }

  #isFenced(broker: number): boolean {
    return this.#deps.image().brokers.get(brokerId(broker))?.fenced !== false;
  }
}
