import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { Relevo } from '@relevo/client';
import { startCluster } from '@relevo/testing';
import type { TestCluster } from '@relevo/testing';

let cluster: TestCluster;
let relevo: Relevo;

before(async () => {
  cluster = await startCluster({ brokers: 3 });
  relevo = await Relevo.connect({ bootstrap: cluster.bootstrap });
  await relevo.admin.createTopic({ topic: 'orders', partitions: 3 });
});

after(async () => {
  // After a failed test, closing without a limit could wait for a broker that is dead.
  await relevo?.close({ timeoutMs: 1000 });
  await cluster?.stop();
});

test('orders survive the death of a broker', async () => {
  const producer = relevo.producer();
  await producer.send({ topic: 'orders', partition: 0, value: 'first' });

  const leader = await cluster.partitionLeader('orders', 0);
  await cluster.kill(leader);
  await producer.send({ topic: 'orders', partition: 0, value: 'second' });
  await cluster.restart(leader);

  const values: string[] = [];
  for await (const record of relevo.consumer({ topics: ['orders'], from: 'earliest' })) {
    values.push(String(record.value));
    if (values.length === 2) break;
  }
  assert.deepEqual(values, ['first', 'second']);
});
