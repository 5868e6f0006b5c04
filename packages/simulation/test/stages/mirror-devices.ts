/** MQTT devices for the tests of mirrors. */
import { generate, parser } from 'mqtt-packet';
import type { Stage } from './archive-stage.ts';

let devices = 0;

/** Connects with a persistent session for a second, and returns what arrives. */
export async function visit(
  { world, cluster }: Stage,
  client:
    | string
    | { clientId: string; clean?: boolean; acknowledges?: boolean; expirySeconds?: number },
  ...packets: object[]
) {
  const { sockets } = await world.boot(`device-${devices++}`);
  const seen: string[] = [];
  const {
    acknowledges = true,
    expirySeconds,
    ...connect
  } = typeof client === 'string' ? { clientId: client } : client;
  const version = { protocolVersion: expirySeconds === undefined ? 4 : 5 };
  let socket;
  const send = (packet) => socket.send([generate(packet, version)]);
  const incoming = parser(version).on('packet', (packet) => {
    const { cmd, messageId } = packet;
    if (cmd === 'connack') {
      seen.push(
        (packet.returnCode ?? packet.reasonCode) === 0
          ? packet.sessionPresent
            ? 'resumed'
            : 'new'
          : 'refused',
      );
      packets.forEach((one, at) => send({ ...one, messageId: at + 1 }));
    } else seen.push(cmd === 'publish' ? String(packet.payload) : cmd);
    if (cmd === 'publish' && acknowledges) send({ cmd: 'puback', messageId });
  });
  await sockets.connect(`${cluster.hosts[0]}:1883`, 1000, (opened) => {
    socket = opened;
    return { onBytes: (bytes) => void incoming.parse(Buffer.from(bytes)), onEnd: () => undefined };
  });
  send({
    cmd: 'connect',
    clean: false,
    ...connect,
    ...version,
    properties: { sessionExpiryInterval: expirySeconds },
  });
  await world.sleep(2500);
  socket.destroy();
  await world.sleep(200);
  return seen;
}

export const subscribe = (filter: string) => ({
  cmd: 'subscribe',
  subscriptions: [{ topic: filter, qos: 1 }],
});
export const publish = (payload: string, more = {}) => ({
  cmd: 'publish',
  topic: 'door',
  qos: 1,
  payload,
  ...more,
});
