import { Relevo } from '@relevo/client';
import { startCluster } from '@relevo/testing';
import { expect, onTestFinished, test } from 'vitest';
import type { DoctorFinding } from '#compiled/doctor/findings';
import { relevo } from './host.ts';

test('the loss of a zone stops what the doctor has said, until the zone is back', async () => {
  const cluster = await startCluster({ brokers: 4, zones: 3 });
  onTestFinished(() => cluster.stop());
  expect(cluster.zones).toEqual({ a: [1, 4], b: [2], c: [3] });
  const client = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
  onTestFinished(() => client.close());
  await client.admin.createTopic({ topic: 'spread', assignment: [[2, 1, 3]] });
  await client.admin.createTopic({ topic: 'narrow', assignment: [[1, 4, 2]] });

  const { stdout } = await relevo(['doctor', '--json', '--bootstrap', cluster.bootstrap[0] ?? '']);
  const checks: DoctorFinding[] = JSON.parse(stdout).checks;
  expect(
    checks
      .filter(({ check }) => check === 'zones')
      .map(({ subject, found }) => `${subject}: ${found}`),
  ).toEqual([
    'zone a (node 1, 4): its loss would stop writes with acks=all to 1 partition: narrow-0',
    'zone b (node 2): its loss would stop writes with acks=all to 1 partition: narrow-0',
    'zone c (node 3): its loss would stop and lose nothing',
  ]);

  await expect(cluster.stopZone('d')).rejects.toThrow("zone must be one of a, b, c, not 'd'");
  await cluster.stopZone('b');
  await client.producer().send({ topic: 'spread', value: 'v' });
  const record = { topic: 'narrow', value: 'v' };
  await expect(client.producer({ deliveryTimeoutMs: 1000 }).send(record)).rejects.toThrow(/racks/);
  await cluster.startZone('b');
  await client.producer().send(record);
});

test.each([
  [{ zones: 1 }, 'zones must be a whole number from 2 to 9'],
  [{ zones: 3, brokers: 2 }, 'brokers must be a whole number from 3'],
  [{ zones: 3, settings: { 'broker.rack': 'x' } }, 'broker.rack cannot be set with zones'],
])('startCluster refuses %j', async (options, message) => {
  await expect(startCluster(options)).rejects.toThrow(message);
});
