import { expect, onTestFinished, test } from 'vitest';
import { connectInbox } from '../../lib/mqtt-inbox.ts';
import { MOSQUITTO, startMosquitto } from '../../lib/servers/mosquitto.ts';

/** A Mosquitto at the edge bridges to a hub: first to another Mosquitto, then to Relevo. */
export function compareBridges(ports: () => number[]): void {
  test.skipIf('missing' in MOSQUITTO).for(['mqttv311', 'mqttv31', 'mqttv50'])(
    'a Mosquitto bridge with %s works as with Mosquitto as its hub',
    async (version) => {
      const expected = await traffic(await mosquitto(), version);
      expect(expected.atEdge).toHaveLength(3);
      expect(await traffic(ports()[0], version)).toEqual(expected);
    },
  );
}

async function mosquitto(...settings: string[]): Promise<number> {
  const { ports, destroy } = await startMosquitto(...settings);
  onTestFinished(destroy);
  return ports[0];
}

async function subscriber(port: number, filter: string) {
  const inbox = await connectInbox(port, {});
  onTestFinished(() => void inbox.client.end(true));
  await inbox.subscribe(filter);
  return inbox;
}

async function traffic(hubPort: number, version: string) {
  const [name, state] = [`${version}/door`, `$SYS/broker/connection/${version}/state`];
  const [hub, monitor] = [await subscriber(hubPort, name), await subscriber(hubPort, state)];
  const edgePort = await mosquitto(
    'connection hub',
    `address 127.0.0.1:${hubPort}`,
    `remote_clientid ${version}`,
    `bridge_protocol_version ${version}`,
    `topic ${version}/# both 1`,
  );
  await monitor.takeThrough(`${state}=1`);
  const edge = await subscriber(edgePort, name);
  await edge.publish(name, 'up');
  await hub.takeThrough(`${name}=up`);
  await hub.publish(name, 'down', true);
  await hub.publish(name, 'end');
  const atEdge = await edge.takeThrough(`${name}=end`);
  const later = await subscriber(edgePort, name);
  await edge.publish(name, 'last');
  return {
    atEdge,
    later: await later.takeThrough(`${name}=last`),
    atHub: await hub.takeThrough(`${name}=last`),
  };
}
