/** "Copied, moved or rolled-back disks" in docs/operating/archive.md, with real brokers. */
import { cpSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import { expect, test } from 'vitest';
import { killAtEachStep } from '../../lib/kill-at-each-step.ts';
import { storeDirectory } from '../../lib/store-directory.ts';
import { until } from '../../lib/wait.ts';
import { operate } from './operator.ts';

type Operator = Awaited<ReturnType<typeof operate>>;

const FAST = {
  'archive.range.bytes': 16_384,
  'archive.gc.interval.ms': 1000,
  'archive.heartbeat.interval.ms': 1000,
  'log.retention.check.interval.ms': 200,
};
const TIERED = '-p 1 -c remote.storage.enable=true -c local.retention.ms=1';
const ERASE = 'topic delete users --purge --erase-backups';

const brokerOf = ({ cluster }: Operator) => cluster.broker(1);

async function start(operator: Operator): Promise<void> {
  brokerOf(operator).start();
  await operator.cluster.ready();
}

async function production(settings = {}) {
  const store = storeDirectory();
  const operator = await operate(store, { settings: { ...FAST, ...settings } });
  await operator.ok('topic create users -p 1');
  await operator.ok('produce users', { stdin: 'anna\nben\n' });
  await operator.ok(`topic create clicks ${TIERED}`);
  const { id } = await operator.json('backup create');
  return { ...operator, store, id };
}

/** Stops the cluster, and copies its disk. */
async function snapshotOf(operator: Operator): Promise<string> {
  await brokerOf(operator).kill();
  const snapshot = join(storeDirectory(), 'disk');
  cpSync(brokerOf(operator).directory, snapshot, { recursive: true });
  return snapshot;
}

/** A cluster on other ports. */
const copyFrom = (snapshot: string, store: string, settings = {}) =>
  operate(store, { settings: { ...FAST, ...settings, 'log.dir': snapshot } });

async function statusOf({ cluster }: Operator) {
  await using relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
  return await relevo.admin.backups.status();
}

const untilDispute = (operator: Operator, words: string) =>
  until(`the dispute ${words}`, async () => (await statusOf(operator)).dispute.includes(words));

async function writeClicks(operator: Operator): Promise<void> {
  await operator.ok('produce clicks', { stdin: `${'.'.repeat(200)}\n`.repeat(600) });
  await until('the clicks to be only in the store', async () =>
    (await statusOf(operator)).topics.some(
      (one) => one.isTiered && one.localBytes === 0 && one.remoteBytes > 0,
    ),
  );
}

/** Waits as long as four collections take, counted by the cluster's heartbeats. */
async function runOn(store: string, clusters = 1): Promise<void> {
  const seen = new Set<string>();
  const count = () => {
    const folder = readdirSync(store).find((name) => /^[\da-f]{16}$/.test(name));
    for (const name of readdirSync(join(store, folder, 'heartbeats'))) seen.add(name);
    return seen.size;
  };
  const wanted = count() + 6 * clusters;
  await until('six heartbeats', () => count() >= wanted);
}

async function countOf({ cluster }: Operator, topic: string): Promise<number> {
  await using relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
  const [{ offset }] = await relevo.admin.listOffsets({ topic, at: 'latest' });
  const partitions = [{ topic, partition: 0, until: offset }];
  const signal = AbortSignal.timeout(15_000);
  return (await Array.fromAsync(relevo.consumer({ partitions, from: 'earliest', signal }))).length;
}

test.each([23, 22])(
  "an erasure at a copy leaves production's points whole, at level %i",
  async (level) => {
    const settings = { 'metadata.version.max': level, 'archive.gc.interval.ms': 3_600_000 };
    const original = await production(settings);
    const snapshot = await snapshotOf(original);
    await start(original);
    await original.ok('backup create');
    const copy = await copyFrom(snapshot, original.store, settings);
    expect(await copy.fails(ERASE)).toContain('nothing is deleted');
    const later = await original.json('backup create');
    for (const { id } of [original, later]) {
      await original.ok(`backup restore ${id} --topic users --as ${id}`);
      expect(await original.ok(`consume ${id} --from earliest`)).toContain('anna\nben\n');
    }
  },
);

test('a copy that only runs collects nothing, both report it, and an operator chooses', async () => {
  const original = await production();
  const { store } = original;
  const snapshot = await snapshotOf(original);
  await start(original);
  const copy = await copyFrom(snapshot, store);
  await writeClicks(original);
  await runOn(store, 2);
  expect(await countOf(original, 'clicks')).toBe(600);

  for (const [one, other] of [
    [original, copy],
    [copy, original],
  ]) {
    await untilDispute(one, brokerOf(other).address);
    expect(await one.fails('backup status')).toContain('relevo backup keep-folder');
    expect(await one.fails('doctor')).toMatch(/FAIL +archive .*two histories/);
    const metrics = await fetch(`http://${brokerOf(one).httpAddress}/metrics`);
    expect(await metrics.text()).toContain('relevo_backup_folder_disputed 1');
  }
  const ofCopy = await copy.json('backup create');
  expect(await original.ok('backup list')).toMatch(
    new RegExp(`${ofCopy.id}.*disputed, made by ${brokerOf(copy).address}`),
  );
  const empty = await operate(store);
  for (const point of ['latest', '0s'])
    expect(await empty.fails(`backup restore ${point}`)).toContain('by its id');

  expect(await original.ok('backup keep-folder')).toContain('nothing was changed');
  await original.fails('backup status');
  await original.ok('backup keep-folder --execute');
  await untilDispute(copy, 'has given the folder');
  await copy.fails(ERASE);
  await original.ok(ERASE);
  await original.ok('backup status');
  expect(await countOf(original, 'clicks')).toBe(600);
  await empty.ok(`backup restore ${ofCopy.id}`);

  await copy.ok('backup reset --execute --accept-loss');
  await copy.ok('backup create');
  await copy.ok('backup status');
});

test('a copy deletes nothing while its original is stopped, also after its own restart', async () => {
  const original = await production({ 'backup.retention.ms': 1000 });
  await writeClicks(original);
  const snapshot = await snapshotOf(original);
  const copy = await copyFrom(snapshot, original.store, { 'backup.retention.ms': 1000 });
  await copy.ok('topic delete clicks --purge');
  await copy.ok('backup create');
  await brokerOf(copy).kill();
  await start(copy);
  await runOn(original.store);
  await brokerOf(copy).kill();

  await start(original);
  expect(await countOf(original, 'clicks')).toBe(600);
  await original.ok(`backup verify ${original.id}`);
  await untilDispute(original, brokerOf(copy).address);
});

test('rolled-back disks find the lost history and its marker, and a restart finds none', async () => {
  const original = await production();
  const { ok, fails, json, store } = original;
  const snapshot = await snapshotOf(original);
  await start(original);
  await ok(ERASE);
  await ok('backup status');
  await writeClicks(original);
  const lost = await json('backup create');
  await brokerOf(original).kill();
  rmSync(brokerOf(original).directory, { recursive: true });
  cpSync(snapshot, brokerOf(original).directory, { recursive: true });
  await start(original);
  await runOn(store);
  expect(await fails(`backup verify ${original.id}`)).toContain('topic "users" exists');
  expect(await fails('backup status')).toMatch(/identity has written.*topic "users" exists/);

  expect(await ok('backup keep-folder --execute')).toContain('lack their records: users');
  await ok(`backup restore ${(await json('backup create')).id} --topic users --as again`);
  expect(await ok('consume again --from earliest')).toContain('anna\nben\n');
  await runOn(store);
  await ok('backup status');
  const other = await operate(store);
  await other.ok(`backup restore ${lost.id} --execute`);
  expect(await countOf(other, 'clicks')).toBe(600);
});

test('a move is confirmed by a command that can be killed and repeated', async () => {
  const first = await production();
  let moved: Operator = first;
  const { outcome, steps } = await killAtEachStep(async () => {
    moved = await copyFrom(await snapshotOf(moved), first.store);
    await untilDispute(moved, 'other addresses');
    return {
      line: 'backup keep-folder --execute',
      env: { RELEVO_BOOTSTRAP: moved.cluster.bootstrap.join() },
      between: async (step) => {
        const doctor = step.startsWith('after') ? moved.ok('doctor') : moved.fails('doctor');
        expect(await doctor).toContain('archive');
      },
      outcome: async () => (await statusOf(moved)).problems,
    };
  });
  expect([outcome, steps]).toEqual([[], expect.arrayContaining(['after KeepFolder 1'])]);
});
