/** Chooses the MQTT ports for `relevo start`, and saves them in the brokers' config files. */
import { readFileSync, writeFileSync } from 'node:fs';
import { parseHostPort } from '@relevo/base/host-port';
import { decodeTextFile } from '@relevo/base/text-files';
import { MQTT_PROTOCOL } from '@relevo/node/config/client-protocols';
import type { ClientProtocolDefinition } from '@relevo/node/config/client-protocols';
import { usageError } from '../exit-codes.ts';

export const MQTT_PORT_DEFAULT = 1883;

export interface LocalClusterMqttOptions {
  readonly mqtt?: boolean | undefined;
  /** Broker 1's MQTT port. Broker 2 gets this port plus 1, and so on. This overrides their config files. */
  readonly mqttPort?: number | undefined;
}

interface Addresses {
  readonly id: number;
  readonly grpc: string;
  readonly http: string;
  readonly protocols: ReadonlyMap<ClientProtocolDefinition, string>;
}

/**
 * Returns the brokers with the MQTT listeners that --mqtt or --mqtt-port ask for. If the cluster
 * already serves MQTT, added brokers (ids above `lastId`) get one even without those options.
 */
export function withMqttListeners<Broker extends Addresses>(
  brokers: readonly Broker[],
  lastId: number,
  { mqtt, mqttPort }: LocalClusterMqttOptions,
): Broker[] {
  const [keptPort] = brokers.flatMap(({ id, protocols }) => {
    const at = parseHostPort(protocols.get(MQTT_PROTOCOL) ?? '');
    return at === undefined ? [] : at.port - id + 1;
  });
  const taken = brokers.flatMap(({ grpc, http, protocols }) => [
    grpc,
    http,
    ...[...protocols].flatMap(([protocol, address]) => (protocol === MQTT_PROTOCOL ? [] : address)),
  ]);
  return brokers.map((broker) => {
    const own = broker.protocols.get(MQTT_PROTOCOL);
    const isWanted = mqtt === true || (broker.id > lastId && keptPort !== undefined);
    if (mqttPort === undefined && (own !== undefined || !isWanted)) return broker;
    const port = (mqttPort ?? keptPort ?? MQTT_PORT_DEFAULT) + broker.id - 1;
    const address = (own ?? broker.grpc).replace(/\d+$/, String(port));
    if (taken.includes(address)) {
      throw usageError(
        `broker ${broker.id} cannot serve MQTT on port ${port}, which the cluster uses already; choose another --mqtt-port`,
      );
    }
    return { ...broker, protocols: new Map([...broker.protocols, [MQTT_PROTOCOL, address]]) };
  });
}

/** Sets the first MQTT address in a broker's file. The listener's name and all other content are kept. */
export function saveMqttAddressToBrokerConfig(configFile: string, address: string): void {
  const text = decodeTextFile(readFileSync(configFile));
  const first = /^(listener\.mqtt:[\s"'[-]*(?:[\w-]+:\/\/)?)(?:none|[^\s,]+:\d+)/m;
  writeFileSync(
    configFile,
    first.test(text)
      ? text.replace(first, (_, start: string) => start + address)
      : `${text.trimEnd()}\nlistener.mqtt: "${address}"\n`,
  );
}
