import { startCluster } from '@relevo/testing';
import { connect } from 'mqtt';
import { expect, onTestFinished, test } from 'vitest';
import { until } from '../../lib/wait.ts';
import { device, watch } from './door-clients.ts';

test('MQTT.js with its defaults keeps trying while the cluster cannot open sessions', async () => {
  const cluster = await startCluster({ mqtt: true });
  onTestFinished(() => cluster.stop());
  for (const id of [2, 3]) await cluster.kill(id);
  const events: string[] = [];
  const clients = [4, 5].map((protocolVersion) =>
    connect(cluster.mqttUrls[0], { protocolVersion }),
  );
  for (const client of clients) {
    client
      .on('error', ({ message }) => events.push(message))
      .once('close', () => events.push('closed'));
    onTestFinished(() => void client.end(true));
  }
  await until('the first attempts to end', () => events.length >= 2);
  expect(events).toEqual(['closed', 'closed']);
  for (const id of [2, 3]) await cluster.restart(id);
  await until('both to connect', () => clients.every(({ connected }) => connected));
});

test('a monitor keeps getting the uptime', async () => {
  const cluster = await startCluster({ mqtt: true, brokers: 1 });
  onTestFinished(() => cluster.stop());
  const got = await watch(await device(cluster.mqttUrls[0]), '$SYS/broker/uptime');
  await until('three values', () => new Set(got).size === 3, { deadlineMs: 60_000 });
  expect(Number.parseInt(got[2], 10) - Number.parseInt(got[0], 10)).toBeGreaterThanOrEqual(19);
});
