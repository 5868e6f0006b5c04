/** A persistent session with unread messages, retained messages and an MQTT rule, for the recorded data directories. */
import type { Relevo } from '@relevo/client';
import { PERSISTENT, connectInbox } from '../lib/mqtt-inbox.ts';
import { until } from '../lib/wait.ts';

/** The most that a broker allows. */
export const LONG_SESSIONS = { 'mqtt.session.expiry.max.ms': 3650 * 86_400_000 };
const SESSION = { ...PERSISTENT, clientId: 'valve' };

/** What `readMqtt` must return. */
export const MQTT = {
  unread: ['valve/set=2', 'valve/set=3', 'valve/set=new'],
  retained: ['state/door=shut', 'state/end=live'],
  rules: ['state/{user}/#'],
};

export async function recordMqtt({ admin }: Relevo, port: number): Promise<void> {
  await admin.createTopic({ topic: 'mqtt', partitions: 1 });
  await admin.security.allow({ role: 'staff', mqttPublish: MQTT.rules });
  const [valve, panel] = [await connectInbox(port, SESSION), await connectInbox(port, {})];
  await valve.subscribe('valve/+');
  await panel.publish('valve/set', '1');
  await valve.takeThrough('valve/set=1');
  await valve.client.endAsync();
  await until(
    'the valve to leave',
    async () => (await admin.mqtt.describe('valve')).state === 'offline',
  );
  for (const payload of ['2', '3']) await panel.publish('valve/set', payload);
  for (const payload of ['on', '']) await panel.publish('state/lamp', payload, true);
  for (const payload of ['open', 'shut']) await panel.publish('state/door', payload, true);
  await panel.subscribe('state/#');
  await panel.takeThrough('state/door=shut');
  await panel.client.endAsync();
}

export async function readMqtt({ admin }: Relevo, port: number): Promise<typeof MQTT> {
  const valve = await until('the session', () => connectInbox(port, SESSION));
  await valve.publish('valve/set', 'new');
  const unread = await valve.takeThrough('valve/set=new');
  await valve.subscribe('state/#');
  await valve.publish('state/end', 'live');
  const retained = await valve.takeThrough('state/end=live');
  await valve.client.endAsync();
  const rules = (await admin.security.acls()).filter(({ type }) => type === 'mqttTopic');
  return { unread, retained, rules: rules.map(({ name }) => name) };
}
