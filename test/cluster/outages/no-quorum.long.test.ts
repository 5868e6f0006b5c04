/** Two of three nodes are down, so there is no active controller. The third says so, and what it knows. */
import { execFile } from 'node:child_process';
import { Client, credentials } from '@grpc/grpc-js';
import { Relevo } from '@relevo/client';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { CLI } from '../../lib/paths.ts';
import { TestCluster } from '../../lib/cluster.ts';
import { until } from '../../lib/wait.ts';

let cluster: TestCluster;

beforeAll(async () => {
  cluster = await TestCluster.start({ brokers: 3 });
  const relevo = await Relevo.connect({ brokers: cluster.bootstrap });
  await relevo.admin.createTopic({ topic: 'orders', partitions: 3, replicationFactor: 3 });
  await relevo.close();
  await Promise.all([cluster.broker(2).kill(), cluster.broker(3).kill()]);
}, 60_000);

afterAll(() => cluster.destroy());

/** Both streams of a command. */
const relevo = (line: string): Promise<string> =>
  new Promise((resolve) => {
    const env = { ...process.env, RELEVO_BOOTSTRAP: cluster.bootstrap.join(',') };
    execFile(process.execPath, [CLI, ...line.split(' ')], { env }, (_, stdout, stderr) =>
      resolve(stdout + stderr),
    );
  });

test('gRPC health agrees with /readyz', async () => {
  const { address, httpAddress } = cluster.broker(1);
  await until('/readyz to fail', async () => !(await fetch(`http://${httpAddress}/readyz`)).ok);
  const client = new Client(address, credentials.createInsecure());
  const asIs = (bytes: Buffer) => bytes;
  const answer = await new Promise((resolve) =>
    client.makeUnaryRequest(
      '/grpc.health.v1.Health/Check',
      asIs,
      asIs,
      Buffer.of(),
      (error, reply) => resolve(error ?? reply),
    ),
  );
  client.close();
  // Field 1, `status`, is NOT_SERVING.
  expect(answer).toEqual(Buffer.of(0x08, 2));
});

test('the status shows what the living broker knows, and which nodes are missing', async () => {
  const status = await relevo('cluster status --check');
  expect(status).toMatch(/^1 .* serving /m);
  expect(status).toMatch(/^2 .* no answer /m);
  expect(status).toContain(
    'there is no active controller: start a majority of the controllers (1@',
  );
  expect(status).toContain('broker 2 does not answer; broker 3 does not answer');
});

test.each(['topic create t', 'topic describe orders', 'topic offsets orders', 'consume orders'])(
  'relevo %s names the controllers to start',
  async (line) => {
    const output = await relevo(line);
    expect(output).toContain('no active controller; start a majority of the controllers (1@');
    expect(output).not.toMatch(/taken effect|outcome/);
  },
);
