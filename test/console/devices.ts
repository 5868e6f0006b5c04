import { PERSISTENT, connectInbox } from '../lib/mqtt-inbox.ts';
import { mqttPorts } from '../lib/mqtt-ports.ts';
import { until } from '../lib/wait.ts';
import type { Site } from './site.ts';

const AT_ONCE = 50;

/** Connects sensors until the site stops. The client `gate/<b>` is offline: it has missed 3 records, and 2 wait for it. */
export async function addDevices(
  { cluster, relevo: { admin }, producer, mqttLogin }: Site,
  sensors: number,
): Promise<void> {
  const ports = mqttPorts(cluster);
  await admin.createTopic({ topic: 'mqtt', partitions: 1 });
  const clientId = 'gate/<b>';
  const gate = await connectInbox(ports[1], { ...mqttLogin, ...PERSISTENT, clientId });
  await gate.subscribe('commands/gate/#');
  gate.client.stream.destroy();
  await until(
    'the gate to leave',
    async () => (await admin.mqtt.describe(clientId)).state === 'offline',
  );
  for (let n = 0; n < 5; n++)
    await producer.send({ topic: 'mqtt', key: 'commands/gate', value: 'open' });
  await admin.deleteRecords({ topic: 'mqtt', before: 3 });
  const waiting = Array.from({ length: sensors }, (_, n) => `sensor-${String(n).padStart(3, '0')}`);
  while (waiting.length > 0)
    await Promise.all(
      waiting
        .splice(0, AT_ONCE)
        .map((id, n) => connectInbox(ports[n % 3], { ...mqttLogin, clientId: id })),
    );
}
