import { once } from 'node:events';
import { cpSync, symlinkSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { required } from '../interop/install.ts';
import { NODE_RDKAFKA } from '../interop/node-rdkafka.ts';
import { ROOT } from '../lib/paths.ts';
import { freePorts } from '../lib/ports.ts';
import { WAIT, followGuide } from './reader.ts';
import type { Reader } from './reader.ts';

const EXAMPLES = join(ROOT, 'packages/examples');
const [RDKAFKA] = required('bench/node-rdkafka', NODE_RDKAFKA);

followGuide('packages/examples/README.md', async (reader) => {
  // The microservices ask for three replicas.
  const { cluster } = await reader.startCluster({ brokers: 3 });
  const [sitePort, servicePort] = await freePorts(2);
  const site = createServer((_, response) => response.end()).listen(sitePort, '127.0.0.1');
  onTestFinished(() => void site.close());
  await once(site, 'listening');
  reader.replace('https://example.com', `http://127.0.0.1:${sitePort}`);
  reader.replace(8080, servicePort);
  reader.env.PORT = String(servicePort);
  reader.env.KAFKA_BROKERS = cluster.kafkaBootstrap.join();
  reader.write('.npmrc', 'update-notifier=false\n');
  reader.write('package.json', '{}');
  cpSync(join(EXAMPLES, 'src'), reader.home, { recursive: true });

  await reader.upTo('tsx projection.ts');
  const query = await reader.reach('SELECT');
  await expect
    .poll(() => reader.own(query.text), { ...WAIT, interval: 2000 })
    .toMatch(query.output);

  reader.replace('packages/examples', EXAMPLES);
  await expectMessageToArrive(reader, 'src/producer.ts', 'src/consumer.ts', /@0 k1: hello/);

  const folder = join(reader.home, 'node-rdkafka');
  for (const name of ['producer.mjs', 'consumer.mjs']) {
    cpSync(join(EXAMPLES, 'node-rdkafka', name), join(folder, name));
    reader.replace(name, join(folder, name));
  }
  symlinkSync(join(RDKAFKA, 'node_modules'), join(folder, 'node_modules'), 'junction');
  // This group also reads the message of the first producer.
  await expectMessageToArrive(reader, 'producer.mjs', 'consumer.mjs', /k1: hello\n.*k1: hello/);
});

async function expectMessageToArrive(reader: Reader, from: string, to: string, printed: RegExp) {
  const producer = await reader.keepRunning(from);
  const consumer = await reader.keepRunning(to);
  expect(await reader.upTo('curl')).toContain('"offset":');
  await expect.poll(() => consumer.stdout, WAIT).toMatch(printed);
  await Promise.all([producer.stop(), consumer.stop()]);
}
