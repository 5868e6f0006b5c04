/**
 * Brokers are killed, frozen and restarted under load. No acknowledged record may be lost,
 * duplicated or reordered. `npm run chaos` measures how fast the failovers are.
 */
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import { afterEach, beforeEach, expect, test } from 'vitest';
import type { Figures } from '../lib/figures.ts';
import type { Context } from '../faults/chaos/figures.ts';
import { freeze } from '../faults/chaos/freeze.ts';
import { leaderKills } from '../faults/chaos/leader-kills.ts';
import { rollingRestart } from '../faults/chaos/rolling-restart.ts';
import { wholeClusterKill } from '../faults/chaos/whole-cluster-kill.ts';
import { HistoryFile } from '../faults/history/history-file.ts';
import { TestCluster } from '../lib/cluster.ts';

let cluster: TestCluster;
let relevo: Relevo;
let context: Context;

beforeEach(async () => {
  cluster = await TestCluster.start();
  relevo = await Relevo.connect({ brokers: cluster.bootstrap });
  context = {
    cluster,
    relevo,
    topic: 'orders',
    partitions: 6,
    ratePerSecond: 1000,
    history: new HistoryFile(join(cluster.directory, 'history.jsonl')),
    say: () => undefined,
  };
}, 60_000);

afterEach(async () => {
  await relevo.close();
  await cluster.destroy();
});

function expectNothingLost(figures: Figures, prefix: string): void {
  const at = (name: string): number | undefined =>
    figures[prefix === '' ? name : `${prefix}${name.charAt(0).toUpperCase()}${name.slice(1)}`];
  expect(at('acked')).toBeGreaterThan(0);
  expect({
    failed: at('failed'),
    lost: at('lost'),
    duplicated: at('duplicated'),
    reordered: at('reordered'),
    misplaced: at('misplaced'),
    consumerAnomalies: at('consumerAnomalies'),
    historyAnomalies: at('historyAnomalies'),
  }).toEqual({
    failed: 0,
    lost: 0,
    duplicated: 0,
    reordered: 0,
    misplaced: 0,
    consumerAnomalies: 0,
    historyAnomalies: 0,
  });
}

test('killed leaders are replaced, and lead again after their restart', async () => {
  const figures = await leaderKills(context, { kills: 2, controllerToo: false });
  expectNothingLost(figures, '');
  expect(figures['leaderSpreadMax']).toBeLessThanOrEqual(1);
}, 120_000);

test('a killed leader that is also the active controller is replaced', async () => {
  expectNothingLost(await leaderKills(context, { kills: 2, controllerToo: true }), 'controller');
}, 120_000);

test('a frozen leader acknowledges nothing under its old epoch when it continues', async () => {
  const figures = await freeze(context, { freezes: 1, frozenMs: 4000 });
  expectNothingLost(figures, 'freeze');
  expect(figures['freezeStaleAcks']).toBe(0);
}, 120_000);

test('a rolling restart loses nothing', async () => {
  expectNothingLost(await rollingRestart(context), 'rolling');
}, 120_000);

test('a cluster killed as a whole comes back with every acknowledged record', async () => {
  expectNothingLost(await wholeClusterKill(context), 'whole');
}, 120_000);
