import { connect, type IClientOptions } from 'mqtt';
import { until } from './wait.ts';

/** The session outlives the connection for as long as the brokers allow. */
export const PERSISTENT: IClientOptions = {
  clean: false,
  properties: { sessionExpiryInterval: 0xffff_ffff },
};

/** One connection of MQTT.js, which keeps its messages as `NAME=PAYLOAD`. With a `ca`, it uses TLS. */
export async function connectInbox(port: number, options: IClientOptions) {
  const client = connect(`${options.ca ? 'mqtts' : 'mqtt'}://127.0.0.1:${port}`, {
    protocolVersion: 5,
    reconnectPeriod: 0,
    ...options,
  });
  const inbox: string[] = [];
  client.on('message', (name, payload) => inbox.push(`${name}=${String(payload)}`));
  await new Promise((resolve, reject) => {
    client.on('connect', resolve).on('error', reject);
    client.on('close', () => reject(new Error('the connection closed before CONNACK')));
  });
  return {
    client,
    publish: (name: string, payload: string, retain = false) =>
      client.publishAsync(name, payload, { qos: 1, retain }),
    subscribe: (filter: string) => client.subscribeAsync(filter, { qos: 1 }),
    /** Empties the inbox when it has this message. */
    async takeThrough(last: string): Promise<string[]> {
      await until(last, () => inbox.includes(last), { state: () => inbox, deadlineMs: 30_000 });
      return inbox.splice(0);
    },
  };
}
