/** An image that is large enough for layered maps, snapshots in several turns, and the warning about replicas. */
import { EventLog } from '#compiled/controller/event-log';
import {
  decodeSnapshot,
  encodeSnapshot,
  encodeSnapshotInTurns,
} from '#compiled/metadata/record-codec';
import { imageHash } from '@relevo/controller/image-hash';
import { fullDelta } from '@relevo/controller/replay';
import { World } from '@relevo/simulation/world';
import { expect, test } from 'vitest';
import { Cluster, id } from '../../controller/test/cluster.ts';

test('a snapshot that takes several turns has the same bytes, and gives the same image', async () => {
  const cluster = new Cluster().start(1, 2, 3);
  for (let number = 0; number < 300; number++) cluster.create(`t${number}`);
  cluster.run({ kind: 'deleteTopic', name: 't1' });
  cluster.run({ kind: 'deleteTopic', name: 't2', hideAtMs: 1 });
  cluster.create('t2', { partitions: 5000 });
  const { image } = cluster;
  const world = new World({ seed: 1 });
  const bytes = await world.run(async () => {
    const encoding = encodeSnapshotInTurns(image, (await world.boot('node')).timers);
    expect(encoding).toBeInstanceOf(Promise);
    return encoding;
  });
  expect(Buffer.compare(bytes, encodeSnapshot(image))).toBe(0);
  expect(imageHash(decodeSnapshot(bytes))).toBe(imageHash(image));
});

test('new partitions beyond the tested limit cause one warning', async () => {
  const cluster = new Cluster().start(1, 2, 3);
  cluster.create('t');
  const warnings: string[] = [];
  const world = new World({
    seed: 1,
    logLevel: 'warn',
    onLog: (line) => void warnings.push(JSON.stringify(line)),
  });
  await world.run(async () => {
    const log = new EventLog(await world.boot('node'));
    for (const replicas of [100_000, 100_001, 100_002]) {
      const replicaCounts = new Map([[id(2), { replicas, leaders: 0 }]]);
      log.write(fullDelta(cluster.image), { ...cluster.image, replicaCounts });
    }
  });
  expect(warnings).toEqual([expect.stringContaining('broker 2 has 100001 replicas')]);
});
