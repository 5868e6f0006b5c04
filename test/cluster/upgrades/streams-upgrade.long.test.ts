/** Instances of a stream application roll from the last release to this one. */
import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import { startCluster } from '@relevo/testing';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { until } from '../../lib/wait.ts';
import { PREVIOUS_COMMIT, earlierVersion, hasCommit } from '../../upgrade/earlier-version.ts';
import {
  APP,
  ENDS,
  ORDERS,
  createShop,
  expectedResults,
  openShop,
  startApp,
} from '../../upgrade/orders.ts';

let cluster;
let earlier;
let relevo: Relevo;

beforeAll(async () => {
  earlier = earlierVersion(PREVIOUS_COMMIT);
  copyFileSync(APP, join(earlier.folder, 'app.mjs'));
  cluster = await startCluster({ brokers: 1 });
  relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
});

afterAll(async () => {
  await relevo?.close();
  await cluster?.stop();
  earlier?.remove();
});

async function start(program, options) {
  const stateDir = join(earlier.folder, 'state');
  const app = await startApp(program, { bootstrap: cluster.bootstrap, stateDir, ...options });
  onTestFinished(() => void app.child.kill('SIGKILL'));
  return app;
}

test
  .skipIf(!hasCommit(PREVIOUS_COMMIT))
  .each([{ id: 'side-by-side' }, { id: 'superseded', addsStore: true }])(
  'the results are right when the old instance is $id',
  async ({ id, addsStore }) => {
    await createShop(relevo, id);
    const shop = openShop(relevo, id);
    const old = await start(join(earlier.folder, 'app.mjs'), { id });
    await shop.order(ORDERS.slice(0, 500));
    await shop.hasReached(407);
    const app = await start(APP, { id, addsStore });
    await shop.order(ORDERS.slice(500, 1_000));
    await shop.hasReached(800);
    old.child.kill('SIGTERM');
    expect(await old.exited, old.log).toEqual([0, null]);
    await shop.order([...ORDERS.slice(1_000), ...ENDS]);

    const added = addsStore ? ORDERS.slice(500).map((_, index) => `added ${index + 1}`) : [];
    const expected = [...expectedResults(), ...added];
    await until(`${expected.length} results`, () => shop.results.length >= expected.length, {
      state: () => [shop.results.length, app.log],
    });
    app.child.kill('SIGTERM');
    expect(await app.exited, app.log).toEqual([0, null]);
    await shop.close();
    expect(shop.results.toSorted()).toEqual(expected.toSorted());
    expect(app.log).not.toMatch(/damaged|are late/);
  },
);
