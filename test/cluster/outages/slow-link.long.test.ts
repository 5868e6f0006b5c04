/** The command line and the SDK, with TLS and SCRAM, through proxies that delay every byte. */
import { once } from 'node:events';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { Relevo } from '@relevo/client';
import { streams } from '@relevo/streams';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { relevo as command } from '../../../packages/cli/test/host.ts';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { ADMIN, secureFiles } from '../../lib/secure-files.ts';

const files = await secureFiles();
const portOf = (address: string) => Number(address.split(':')[1]);
const proxies: Server[] = [];
let roundTripMs = 0;
let cluster: TestCluster, bootstrap: string;

/** Nothing leaves the client before the round trip of TCP's own handshake is over. */
function delaying(port: number): Server {
  return createServer({ noDelay: true }, (client) => {
    const broker = connect({ port, host: '127.0.0.1', noDelay: true });
    const openMs = performance.now() + roundTripMs;
    const forward = (from: Socket, to: Socket) => {
      let last: Promise<unknown> = Promise.resolve();
      const later = (run: () => void) => {
        const ms = Math.max(0, openMs - performance.now()) + roundTripMs / 2;
        last = Promise.all([last, new Promise((due) => setTimeout(due, ms))]).then(run);
      };
      from.on('data', (bytes) => later(() => to.write(bytes)));
      from.on('close', () => later(() => to.end()));
      from.on('error', () => undefined);
    };
    forward(client, broker);
    forward(broker, client);
  });
}

beforeAll(async () => {
  cluster = await TestCluster.start({
    listeners: ['far', 'proxy'],
    settings: {
      ...files.settings,
      ...LONG_TIMEOUTS,
      'listener.security.protocol.map': 'default:SASL_SSL,far:SASL_SSL',
      'offsets.topic.num.partitions': 1,
    },
    settingsOf: (id, at) => ({
      'listener.grpc': `${at(id)},far://${at(id, 'far')}`,
      'advertised.grpc': `${at(id)},far://${at(id, 'proxy')}`,
    }),
  });
  for (const { id } of cluster.brokers) {
    const proxy = delaying(portOf(cluster.addressOf(id, 'far')));
    proxies.push(proxy.listen(portOf(cluster.addressOf(id, 'proxy')), '127.0.0.1'));
    await once(proxy, 'listening');
  }
  bootstrap = cluster.brokers.map(({ id }) => cluster.addressOf(id, 'proxy')).join();
}, 120_000);

afterAll(async () => {
  await cluster?.destroy();
  for (const proxy of proxies) proxy.close();
});

async function run(line: string, stdin = ''): Promise<string> {
  const env = {
    RELEVO_BOOTSTRAP: bootstrap,
    RELEVO_CA: files.settings['ssl.ca.location'],
    RELEVO_USER: ADMIN.username,
    RELEVO_PASSWORD: ADMIN.password,
  };
  const { exitCode, stdout, stderr } = await command(line.split(' '), { env, stdin });
  expect(exitCode, stdout + stderr).toBe(0);
  return stdout;
}

describe.each([600, 1_300])('at a round trip of %i ms', { timeout: 180_000 }, (ms) => {
  beforeAll(() => void (roundTripMs = ms));

  async function clientWithRecord(topic: string): Promise<Relevo> {
    const client = await Relevo.connect({ bootstrap, ...files.admin, connectTimeoutMs: 20_000 });
    await client.admin.createTopic({ topic, partitions: 1 });
    await client.producer().send({ topic, key: 'a', value: '1' });
    return client;
  }

  test.concurrent('the command line writes and reads', async () => {
    await run(`topic create lines-${ms} --partitions 3`);
    await run(`produce lines-${ms}`, 'one\n');
    expect(await run(`consume lines-${ms} --from earliest`)).toBe('one\n');
  });

  test.concurrent('cluster status and doctor reach every broker', async () => {
    const { brokers } = JSON.parse(await run('cluster status --json'));
    expect(brokers.filter(({ version }) => version !== null)).toHaveLength(3);
    const { checks } = JSON.parse(await run('doctor --json'));
    expect(checks.filter(({ check }) => check === 'clock')).toHaveLength(3);
  });

  test.concurrent('a worker gets and accepts a job', async () => {
    const topic = `jobs-${ms}`;
    const client = await clientWithRecord(topic);
    for await (const job of client.queue({ group: topic, topics: [topic] })) {
      expect(String(job.value)).toBe('1');
      await job.accept();
      break;
    }
    await client.close();
  });

  test.concurrent('a stream application commits its output', async () => {
    const topic = `input-${ms}`;
    const client = await clientWithRecord(topic);
    const app = streams({ id: `copy-${ms}`, state: 'memory' });
    app.stream(topic).to(`output-${ms}`);
    await Promise.race([app.run(client), app.ready()]);
    expect(await run(`consume output-${ms} --from earliest --follow --max 1`)).toBe('1\n');
    await app.close();
    await client.close();
  });
});
