/** What an operator is told, and can take back, with brokers in processes of their own. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { Relevo } from '@relevo/client';
import { AlterPartitionReassignmentsApi } from '@relevo/kafka-protocol/gen/apis';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { TestCluster } from '../../lib/cluster.ts';
import { KafkaConnection } from '../../lib/kafka-connection.ts';
import { CLI } from '../../lib/paths.ts';

let cluster: TestCluster;
let relevo: Relevo;

beforeAll(async () => {
  cluster = await TestCluster.start({ settings: { 'http.api': 'true' } });
  relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
  await relevo.admin.createTopic({ topic: 'orders', assignment: [[1]] });
});
afterAll(async () => {
  await relevo.close();
  await cluster.destroy();
});

async function run(line: string): Promise<string> {
  const words = [CLI, ...line.split(' '), '--bootstrap', cluster.broker(1).address];
  const { stdout, stderr } = await promisify(execFile)(process.execPath, words);
  return stderr + stdout;
}

const alterOverHttp = (id: number, change: object): Promise<Response> =>
  fetch(`http://${cluster.broker(id).httpAddress}/v1/topics/orders/settings`, {
    method: 'PATCH',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(change),
  });

test('requests of Kafka and HTTP clients that wait in a frozen broker do not follow their undo', async () => {
  const frozen = cluster.broker(3);
  const kafka = await KafkaConnection.open(frozen.kafkaAddress);
  onTestFinished(() => kafka.close());
  frozen.signal('SIGSTOP');
  const move = kafka.call(AlterPartitionReassignmentsApi, {
    timeoutMs: 60_000,
    allowReplicationFactorChange: true,
    topics: [{ name: 'orders', partitions: [{ partitionIndex: 0, replicas: [2] }] }],
  });
  const setting = alterOverHttp(3, { set: { 'retention.ms': '1000' } });
  try {
    await expect
      .poll(async () => (await relevo.admin.describeCluster({ timeoutMs: 2000 })).brokers, {
        timeout: 30_000,
      })
      .toContainEqual(expect.objectContaining({ id: 3, fenced: true }));
    expect(await run('cluster move orders --cancel')).toContain('nothing to cancel');
    expect((await alterOverHttp(1, { unset: ['retention.ms'] })).status).toBe(200);
  } finally {
    frozen.signal('SIGCONT');
  }
  expect(JSON.stringify(await move)).toContain('has overtaken it');
  expect(await (await setting).text()).toContain('has overtaken it');
  expect((await relevo.admin.describeTopic('orders')).partitions).toMatchObject([
    { replicas: [1] },
  ]);
});

test('a decommission first says that the quorum shrinks, and doctor reports it until that is accepted', async () => {
  await cluster.ready();
  expect(await run('cluster decommission 3 --dry-run')).toMatch(/^would .*\nthe quorum shrinks/);
  expect((await relevo.admin.moves.list()).decommissions).toEqual([]);
  expect(await run('cluster decommission 3')).toMatch(
    /^the quorum shrinks from 3 to 2 voters.*\ndecommissioning/,
  );
  expect(await run('doctor')).toContain('no node has taken its vote');
  await run('cluster remove-voter 3');
  expect(await run('doctor')).not.toContain('no node has taken its vote');
});
