/** The manual's commands that build the image, or run it without Compose. */
import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { MetadataApi } from '@relevo/kafka-protocol/gen/apis';
import { metadataRequest } from '@relevo/kafka-protocol/gen/metadata-request';
import { beforeAll, expect, onTestFinished, test } from 'vitest';
import { KafkaConnection } from '../../lib/kafka-connection.ts';
import { freePorts } from '../../lib/ports.ts';
import { printedIn } from '../../lib/printed.ts';
import { storeDirectory } from '../../lib/store-directory.ts';
import { until } from '../../lib/wait.ts';
import { IMAGE } from './lib/broker-container.ts';
import { shellOf } from './lib/compose.ts';
import { assertEngine } from './lib/engine.ts';

const NAME = `relevo-image-${process.pid}`;
const BUILDS = { timeout: 700_000 };
const shell = shellOf(NAME);
const forChart = (text: string) =>
  printedIn('deploy/kubernetes/README.md', text, { REGISTRY: `localhost/${NAME}` });

/** The image is removed after the test. */
async function build(commands: string, cwd?: string): Promise<{ image: string; output: string }> {
  const image = / -t (\S+)/.exec(commands)?.[1] ?? '';
  onTestFinished(() => void spawnSync('docker', ['image', 'rm', '--no-prune', image]));
  return { image, output: await shell(commands, cwd) };
}

beforeAll(assertEngine);

test('the image names its commit', BUILDS, async () => {
  const commands = printedIn('deploy/README.md', 'docker build', { 'relevo:local': NAME });
  const { output } = await build(`exec 2>&1\n${commands}`);
  expect(output).toContain(`commit ${await shell('git rev-parse HEAD')}`);
});

test(
  "the image of the chart's workers has the driver in its working directory",
  BUILDS,
  async () => {
    await build(forChart('deploy/Dockerfile'));
    const home = storeDirectory();
    writeFileSync(join(home, 'drivers.Dockerfile'), forChart('# drivers.Dockerfile'));
    const { image } = await build(forChart('<drivers.Dockerfile'), home);
    const load = `docker run --rm --entrypoint node ${image} -p "typeof require('pg').Client"`;
    expect(await shell(load)).toBe('function\n');
  },
);

test('with kafka.proxy, Kafka clients get the forwarded port', async () => {
  const [port] = await freePorts(1);
  const names = { 'relevo:local': IMAGE, 'relevo-trial': NAME, 9192: String(port) };
  onTestFinished(() => void spawnSync('docker', ['rm', '--force', '--volumes', NAME]));
  await shell(printedIn('docs/reference/kafka-tools.md', 'RELEVO_KAFKA_PROXY', names));
  await until('the broker', () => shell(`docker exec ${NAME} relevo health`), { everyMs: 500 });
  await shell(`docker exec ${NAME} relevo topic create orders`);
  const kafka = await KafkaConnection.open(`127.0.0.1:${port}`);
  onTestFinished(() => kafka.close());
  expect(await kafka.call(MetadataApi, metadataRequest({ topics: null }))).toMatchObject({
    brokers: [{ host: 'localhost', port }],
    topics: expect.arrayContaining([expect.objectContaining({ name: 'orders' })]),
  });
});
