/** The merge behind a repartition topic, with instances that are killed or upgraded. */
import { Relevo } from '@relevo/client';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { readResults, startInstance, writeOrders } from '../../lib/stream-orders.ts';
import { until } from '../../lib/wait.ts';
import { PREVIOUS_COMMIT, earlierVersion, hasCommit } from '../../upgrade/earlier-version.ts';

let cluster: TestCluster;
let relevo: Relevo;
const RIGHT = { wrong: 0, repeated: 0 };

beforeAll(async () => {
  cluster = await TestCluster.start({
    brokers: 1,
    settings: { ...LONG_TIMEOUTS, 'default.replication.factor': 1 },
  });
  relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
});

afterAll(async () => {
  await relevo?.close();
  await cluster?.destroy();
});

function start(id: string, checkout?: string) {
  const instance = startInstance(id, cluster.bootstrap, checkout);
  onTestFinished(() => instance.signal('SIGKILL'));
  return instance;
}

test('writers that had caught up when they were killed are waited for', async () => {
  const id = 'outage';
  await writeOrders(relevo, id, 0, 1_000);
  const first = start(id);
  await readResults(relevo, id, 700);
  first.signal('SIGKILL');
  await first.ended();
  await writeOrders(relevo, id, 1_000, 2_000);
  start(id);
  expect(await readResults(relevo, id, 1_400)).toEqual(RIGHT);
});

test('a backlog that is larger than the memory for the merge survives kills', async () => {
  const id = 'kills';
  await writeOrders(relevo, id, 0, 40_000, { padding: 'x'.repeat(4_000) });
  const instances = [start(id), start(id)];
  let results = 0;
  const found = readResults(relevo, id, 28_000, () => results++);
  for (const count of [2_000, 12_000]) {
    await until(`${count} results`, () => results >= count);
    instances.shift()?.signal('SIGKILL');
    instances.push(start(id));
  }
  expect(await found).toEqual(RIGHT);
});

test.skipIf(!hasCommit(PREVIOUS_COMMIT))(
  'it follows the previous version, runs beside it, and hands back to it',
  async () => {
    const id = 'upgrade';
    const earlier = earlierVersion(PREVIOUS_COMMIT);
    onTestFinished(() => earlier.remove());
    await writeOrders(relevo, id, 0, 1_000);
    const first = start(id, earlier.folder);
    const { wrong } = await readResults(relevo, id, 700);
    await first.ask('close');

    await writeOrders(relevo, id, 1_000, 2_000);
    const upgraded = start(id);
    expect(await readResults(relevo, id, 1_400)).toEqual({ wrong, repeated: 0 });

    await start(id, earlier.folder).ask('ready');
    const writing = writeOrders(relevo, id, 2_000, 3_000, { everyMs: 2 });
    await readResults(relevo, id, 1_750);
    await upgraded.ask('close');
    await writing;
    expect(await readResults(relevo, id, 2_100)).toMatchObject({ repeated: 0 });
  },
);
