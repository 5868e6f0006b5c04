/** Tracks the MQTT connections of each broker process, and the time of its last heartbeat. */
import type { MqttSessionCalls, StoredMqttClient } from './session-calls.ts';

/** After this long without a heartbeat from a broker, its MQTT clients count as disconnected. */
export const MQTT_HOST_BROKER_TIMEOUT_MS = 6_000;

interface Host {
  /** The broker's connected clients, by the serial number of their connection. */
  readonly clients: Map<number, StoredMqttClient>;
  /** The time of the broker's last heartbeat. If undefined, the timeout starts at the next check. */
  heardMs?: number;
}

export class MqttHostBrokerLivenessTracker {
  readonly #hosts = new Map<string, Host>();

  changed(client: StoredMqttClient | undefined, before: StoredMqttClient | undefined): void {
    if (before?.state === 'connected') {
      const { host, serial } = before.connection;
      const clients = this.#hosts.get(host)?.clients;
      if (clients?.delete(serial) === true && clients.size === 0) this.#hosts.delete(host);
    }
    if (client?.state === 'connected') {
      const { host, serial } = client.connection;
      const clients = this.#hosts.get(host)?.clients ?? new Map<number, StoredMqttClient>();
      this.#hosts.set(host, { clients: clients.set(serial, client) });
    }
  }

  /**
   * Compares a broker's list of its open MQTT connections with the coordinator's state. Returns the
   * clients that are stored as connected but are not listed (`lost`), and the listed connections
   * that the coordinator does not know (`unknown`).
   */
  heartbeat(
    { host: name, serials, lastSerial }: MqttSessionCalls['heartbeat'][0],
    nowMs: number,
  ): { readonly lost: StoredMqttClient[]; readonly unknown: readonly number[] } {
    const host = this.#hosts.get(name);
    if (host === undefined) return { lost: [], unknown: serials };
    host.heardMs = nowMs;
    const open = new Set(serials);
    return {
      lost: [...host.clients.values()].filter(
        ({ connection: { serial } }) => serial <= lastSerial && !open.has(serial),
      ),
      unknown: serials.filter((serial) => !host.clients.has(serial)),
    };
  }

  /** Returns the MQTT clients of the brokers whose heartbeats have timed out. */
  clientsOfLostBrokers(nowMs: number): StoredMqttClient[] {
    return [...this.#hosts.values()].flatMap((host) => {
      host.heardMs ??= nowMs;
      return nowMs - host.heardMs > MQTT_HOST_BROKER_TIMEOUT_MS ? [...host.clients.values()] : [];
    });
  }
}
