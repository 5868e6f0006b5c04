/** MQTT.js in Chromium. It is here because these tests have a browser. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { connectAsync } from 'mqtt';
import { expect, onTestFinished, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../lib/cluster.ts';
import { mqttPorts, WITH_MQTT } from '../lib/mqtt-ports.ts';
import { ROOT } from '../lib/paths.ts';
import { freePorts } from '../lib/ports.ts';
import { launchBrowser, openPage } from './browser.ts';

test('a page asks a device over WebSocket and gets its answer, with both versions', async () => {
  const settings = { ...LONG_TIMEOUTS, 'default.replication.factor': 1 };
  const cluster = await TestCluster.start({ ...WITH_MQTT, brokers: 1, settings });
  onTestFinished(() => cluster.destroy());
  const address = `127.0.0.1:${mqttPorts(cluster)[0]}`;
  const device = await connectAsync(`mqtt://${address}`);
  onTestFinished(() => device.endAsync(true));
  device.on('message', (_, text) =>
    device.publish('answer', String(text).toUpperCase(), { qos: 2 }),
  );
  await device.subscribeAsync('question', { qos: 2 });

  const [port] = await freePorts(1);
  const site = createServer((_, response) => response.end('<html></html>'));
  await once(site.listen(port, '127.0.0.1'), 'listening');
  onTestFinished(() => void site.close());
  const browser = await launchBrowser();
  onTestFinished(() => browser.close());
  const { page, errors } = await openPage(browser, {});
  await page.goto(`http://127.0.0.1:${port}`);
  await page.addScriptTag({ path: join(ROOT, 'node_modules/mqtt/dist/mqtt.min.js') });

  // Large enough for several frames.
  const question = 'ü?'.repeat(100_000);
  for (const version of [4, 5]) {
    const answer = await page.evaluate(`(async () => {
      const client = await mqtt.connectAsync('ws://${address}/mqtt', { protocolVersion: ${version} }, false);
      await client.subscribeAsync('answer', { qos: 2 });
      client.publish('question', '${question}', { qos: 2 });
      const answer = await new Promise((done) => client.on('message', (_, text) => done(text)));
      await client.endAsync();
      return answer.toString();
    })()`);
    expect(answer).toBe(question.toUpperCase());
  }
  expect(errors).toEqual([]);
});
