/** `erasure.deadline.ms`: the bytes of erased records leave all files, or the status says why not. */
import { crc32c } from '@relevo/record/crc32c';
import { requiredOffsetRangeOf, verifyLog } from '@relevo/log/tools/verify-log';
import { expect, test } from 'vitest';
import { isIdleWithClosedFiles, openReplicasOnBroker } from '#compiled/checkers/quiet-checker';
import { TIERED, numbers, staged } from '../stages/archive-stage.ts';
import type { Stage } from '../stages/archive-stage.ts';
import { MirrorStage } from '../stages/mirrors-stage.ts';

const DEADLINE_MS = 40_000;
const DISKS_MS = DEADLINE_MS / 4;
/** Ordinary retention and compaction never run. */
const OFF = { 'log.retention.check.interval.ms': '3600000', 'log.cleaner.backoff.ms': '3600000' };
const ON = { ...OFF, 'erasure.deadline.ms': `${DEADLINE_MS}` };
const COMPACTED = { 'cleanup.policy': 'compact' };
const HOUR_MS = 3_600_000;
/** Records that are dated this far ahead outlast a test, whatever their retention. */
const LATER_MS = HOUR_MS / 2;

const secret =
  (topic: string, more: object = {}) =>
  () => ({ value: `secret of ${topic};`, ...more });
const rootOf = ({ cluster }: Stage) => cluster.config(0)['log.dir'];
const nowMs = async (stage: Stage) => {
  await stage.create('clock', {});
  await stage.write('clock', 0, 1);
  return (await stage.records('clock'))[0].timestamp;
};
const holds = async ({ backups }: Stage) =>
  (await backups.status()).problems.filter((one) => one.startsWith('erasure: broker')).join('\n');

function topicsIn(files: Iterable<Uint8Array>) {
  const text = Buffer.concat([...files]).toString('latin1');
  return [...new Set(text.match(/(?<=secret of )\w+(?=;)/g))].sort((a, b) => a.localeCompare(b));
}

/** The topics whose secrets are in any file of any broker. */
function onDisks(stage: Stage) {
  const files = stage.cluster.ids.flatMap((id) => {
    const { disk } = stage.cluster.process(id);
    const under = (path: string): Uint8Array[] =>
      disk
        .list(path)
        .flatMap(({ name, directory }) =>
          directory ? under(`${path}/${name}`) : [disk.contents(`${path}/${name}`)],
        );
    return under(rootOf(stage));
  });
  return topicsIn(files);
}

async function expectIntact(stage: Stage, topic: string) {
  for (const id of stage.cluster.ids) {
    const disk = stage.cluster.process(id).disk.port();
    const directory = `${rootOf(stage)}/${topic}-0`;
    const report = verifyLog(
      { directory, known: requiredOffsetRangeOf(disk, directory) },
      { disk, crc32c },
    );
    expect(report.findings.filter(({ severity }) => severity === 'damage')).toEqual([]);
    expect(report.records).toBeGreaterThan(0);
  }
  expect(await holds(stage)).toBe('');
}

test('records that stay without the setting go when it is switched on, and no others', () =>
  staged(
    {
      'deleted.topic.retention.ms': `${HOUR_MS}`,
      'backup.interval.ms': '5000',
      'archive.range.bytes': '65536',
    },
    async (stage) => {
      const { admin, world, store } = stage;
      const timestamp = (await nowMs(stage)) + LATER_MS;
      const topics = {
        compacted: COMPACTED,
        deleted: {},
        dropped: {},
        expired: { 'retention.ms': 3000 },
        tiered: { 'retention.ms': 3000 },
      };
      for (const [topic, config] of Object.entries(topics)) {
        await stage.create(topic, config);
        await stage.write(topic, 0, 10, secret(topic, { key: '10' }));
        await stage.write(topic, 10, 20, (value) => ({ key: `${value}`, timestamp }));
      }
      await admin.alterTopicConfig({ topic: 'tiered', set: TIERED });
      await stage.backups.create();
      await admin.deleteRecords({ topic: 'deleted', before: 10 });
      await admin.deleteTopic('dropped');
      await world.sleep(DEADLINE_MS);
      expect(onDisks(stage)).toEqual(['compacted', 'deleted', 'dropped', 'expired']);
      expect(topicsIn(store.objects.values())).toEqual(Object.keys(topics));

      const set = (value: number) =>
        admin.alterBrokerSettings({ set: { 'erasure.deadline.ms': value } });
      await expect(set(30)).rejects.toThrow('at least 40000');
      await set(DEADLINE_MS);
      await world.sleep(DISKS_MS);
      expect(onDisks(stage)).toEqual([]);
      await world.sleep(DEADLINE_MS - DISKS_MS);
      expect(topicsIn(store.objects.values())).toEqual([]);
      await expectIntact(stage, 'deleted');
      await stage.restart();
      for (const topic of ['compacted', 'deleted', 'expired', 'tiered'])
        expect(await stage.read(topic)).toEqual(numbers(10, 20));
    },
  ));

test.each([
  ['stay without the setting', OFF, ['busy', 'table', 'young']],
  ['go', ON, []],
])('in busy logs and in the journal, erased records %s', (_, settings, left) =>
  staged(settings, async (stage) => {
    // An append to a log that has its own files keeps the journal's present file in use.
    await stage.create('other', {});
    await stage.write('other', 0, 1);
    await stage.world.sleep(5000);
    await stage.write('other', 1, 2);
    for (const topic of ['busy', 'table', 'young']) {
      await stage.create(topic, topic === 'table' ? COMPACTED : {});
      await stage.write(topic, 0, 5, secret(topic, { key: 'k' }));
    }
    await stage.admin.deleteTopic('young', { purge: true });
    await stage.admin.deleteRecords({ topic: 'busy', before: 5 });
    await stage.producer.send({ topic: 'table', key: 'k', value: null });
    for (const at of numbers(0, 100)) {
      for (const topic of ['busy', 'table'])
        await stage.write(topic, at, at + 1, () => ({ key: 'other' }));
      await stage.world.sleep(DISKS_MS / 110);
    }
    expect([onDisks(stage), await holds(stage)]).toEqual([left, '']);
    expect(await stage.read('busy')).toEqual(numbers(0, 100));
  }),
);

test.each(numbers(0, 12))(
  'a power cut in a rewrite keeps producers and transactions, seed %i',
  (seed) =>
    staged(
      ON,
      async (stage) => {
        const { cluster, world, admin } = stage;
        await stage.create('t', {});
        await stage.write('t', 0, 10, secret('t'));
        const teller = stage.relevo.producer({ transactionalId: 'x', compression: 'none' });
        await teller.transaction((tx) => tx.send({ topic: 't', ...secret('t')() }));
        let before = 0;
        const aborted = teller.transaction(async (tx) => {
          await tx.send({ topic: 't', ...secret('t')() });
          before = (await tx.send({ topic: 't', value: '-1' })).offset;
          throw new Error('abort');
        });
        await expect(aborted).rejects.toThrow('abort');
        await teller.transaction((tx) => tx.send({ topic: 't', value: '0' }));
        const cuts = cluster.ids.map(async (id) => {
          const process = cluster.process(id);
          let steps = 0;
          await new Promise<void>((reached) =>
            process.disk.operationListeners.add((_, path) => {
              if ((steps > 0 || path.includes('.erased')) && steps++ === 2 * seed + id) reached();
            }),
          );
          await process.kill({ unsynced: 'lose' });
          await cluster.start([id]);
        });
        await admin.deleteRecords({ topic: 't', before });
        await Promise.all(cuts);
        await stage.write('t', 1, 5);
        await world.sleep(DISKS_MS);
        expect([onDisks(stage), await stage.read('t')]).toEqual([[], numbers(0, 5)]);
        await expectIntact(stage, 't');
      },
      seed,
    ),
);

test.each(numbers(0, 4))(
  'records expire in time and never early while brokers crash, seed %i',
  (seed) =>
    staged(
      { ...ON, 'backup.interval.ms': '2000' },
      async (stage) => {
        const { cluster, world } = stage;
        const retentionMs = 20_000;
        await stage.create('t', { 'retention.ms': retentionMs, ...(seed % 2 === 1 && TIERED) });
        const writtenMs: number[] = [];
        for (const at of numbers(0, 160)) {
          await stage.write('t', at, at + 1, secret(`${at}`));
          writtenMs.push(world.nowMs);
          await world.sleep(250);
          if (at % 30 !== 20 + seed) continue;
          const id = (seed + Math.floor(at / 30)) % 3;
          await cluster.process(id).kill({ unsynced: 'lose' });
          await cluster.start([id]);
        }
        const olderThan = (ageMs: number) =>
          writtenMs.filter((ms) => world.nowMs - ms > ageMs).length;
        const [{ offset }] = await stage.admin.listOffsets({ topic: 't', at: 'earliest' });
        // The clocks of the client and the brokers differ a little.
        expect(offset).toBeLessThanOrEqual(olderThan(retentionMs - 1000));
        expect(Math.min(offset, ...onDisks(stage).map(Number))).toBeGreaterThanOrEqual(
          olderThan(retentionMs + DISKS_MS),
        );
      },
      seed,
    ),
);

test('a broker that is down is named, and so is the damaged log that it sets aside', () =>
  staged(ON, async (stage) => {
    const { cluster, world, admin } = stage;
    for (const topic of ['t', 'dropped']) {
      await stage.create(topic, {});
      await stage.write(topic, 0, 10, secret(topic));
      await stage.write(topic, 10, 20);
    }
    await world.sleep(6000);
    await cluster.process(2).kill({ unsynced: 'keep' });
    await admin.deleteRecords({ topic: 't', before: 10 });
    await admin.deleteTopic('dropped');
    await world.sleep(DISKS_MS + 2000);
    expect(await holds(stage)).toMatch(/^erasure: broker 2: it is down[^\n]*$/);
    const { disk } = cluster.process(2);
    disk.shorten(`${rootOf(stage)}/t-0/${'0'.repeat(20)}.log`, 500);
    await cluster.start([2]);
    await world.sleep(2 * DISKS_MS);
    expect(onDisks(stage)).toEqual(['t']);
    const [name] = /t-0\S+set-aside/.exec(await holds(stage)) ?? [];
    disk.port().removeTree(`${rootOf(stage)}/${name}`);
    await world.sleep(2000);
    expect(onDisks(stage)).toEqual([]);
    await expectIntact(stage, 't');
  }));

test('what keeps records is named until the operator has followed the advice', () =>
  staged(ON, async (stage) => {
    const { admin, world } = stage;
    const later = { timestamp: (await nowMs(stage)) + LATER_MS };
    await stage.create('cut', {});
    await stage.create('lag', { ...COMPACTED, 'min.compaction.lag.ms': HOUR_MS });
    await stage.create('late', { 'retention.ms': 1 });
    await stage.create('open', COMPACTED);
    await stage.write('late', 0, 5, () => later);
    await world.sleep(6000);
    const topics = ['cut', 'lag', 'late', 'open'];
    await stage.relevo.producer({ transactionalId: 'x' }).transaction(async (tx) => {
      await tx.send({ topic: 'open', key: 'other', value: '0' });
      for (const topic of topics) {
        await stage.write(topic, 0, 5, secret(topic, { key: 'k' }));
        await stage.write(topic, 0, 1, () => ({
          key: 'k',
          ...(topic === 'late' && later),
        }));
      }
      await admin.deleteRecords({ topic: 'cut', before: 3 });
      await world.sleep(DISKS_MS + 5000);
      const named = await holds(stage);
      expect(named).toMatch(/cut-0: .* share a batch .* before offset 5/);
      expect(named).toMatch(/lag-0: min.compaction.lag.ms/);
      expect(named).toMatch(/late-0: .* behind younger .* before offset 10/);
      expect(named).toMatch(/open-0: an open transaction/);
      expect(onDisks(stage)).toEqual(topics);
      expect(await stage.read('late')).toHaveLength(11);
    });
    await admin.deleteRecords({ topic: 'cut', before: 5 });
    await admin.deleteRecords({ topic: 'late', before: 10 });
    await admin.alterTopicConfig({ topic: 'lag', set: { 'min.compaction.lag.ms': 0 } });
    await world.sleep(2 * DISKS_MS);
    expect([onDisks(stage), await holds(stage)]).toEqual([[], '']);
  }));

test('an expired record behind younger ones is named although only the store has it', () =>
  staged({}, async (stage) => {
    const { admin, world, store } = stage;
    const timestamp = (await nowMs(stage)) + LATER_MS;
    await stage.create('t', { ...TIERED, 'retention.ms': 1000 });
    await stage.write('t', 0, 50, (at) => (at >= 25 && at < 30 ? secret('t')() : { timestamp }));
    await stage.untilRemote('t');
    await world.sleep(DISKS_MS);
    await admin.alterBrokerSettings({ set: { 'erasure.deadline.ms': DEADLINE_MS } });
    await stage.restart();
    await world.sleep(2000);
    expect(await holds(stage)).toMatch(/t-0: .* behind younger .* before offset 30/);
    await admin.deleteRecords({ topic: 't', before: 30 });
    await world.sleep(DEADLINE_MS);
    expect([topicsIn(store.objects.values()), await holds(stage)]).toEqual([[], '']);
  }));

/** The secret of "t" stays and its hold is named, until `release` has run. */
async function expectHeld(stage: Stage, hold: RegExp, release: () => unknown) {
  await stage.world.sleep(DISKS_MS + 2000);
  expect([onDisks(stage), await holds(stage)]).toEqual([['t'], expect.stringMatching(hold)]);
  await release();
  await stage.world.sleep(2 * DISKS_MS);
  expect([onDisks(stage), await holds(stage)]).toEqual([[], '']);
}

test('a mirror holds the expired records that its source has', () =>
  staged({ ...OFF, 'listener.kafka': '{host}:9092' }, async (source) => {
    await source.create('t', { 'retention.ms': 1000 });
    await source.write('t', 0, 5, secret('t'));
    const mirror = new MirrorStage(source, await source.another('second', 3, ON));
    await mirror.create();
    await mirror.untilCopied('t');
    await expectHeld(mirror.target, /t-0: a mirror keeps/, () =>
      source.admin.deleteRecords({ topic: 't', before: 5 }),
    );
  }));

test('a delayed job is held past its retention, but not past the deadline', () =>
  staged({ ...ON, 'share.coordinator.state.topic.num.partitions': '1' }, async (stage) => {
    const { relevo, world } = stage;
    await stage.create('t', { 'retention.ms': 5000 });
    let isDone = false;
    void relevo.queue({ group: 'q', topics: ['t'] }).run({ handler: () => void (isDone = true) });
    await world.sleep(8000);
    await stage.write('t', 0, 1, secret('t', { deliverAt: (await nowMs(stage)) + 25_000 }));
    await world.sleep(9000);
    expect(await stage.records('t')).toHaveLength(1);
    await world.sleep(DISKS_MS - 3000);
    expect([onDisks(stage), await holds(stage), isDone]).toEqual([[], '', false]);
  }));

test.each([
  ['an offline log', 'IO', /broker 2: t-0 is offline/],
  ['a full disk', 'FULL', /broker 2: t-0: no room/],
] as const)('%s holds deleted records until the disk works again', (_, code, hold) =>
  staged(ON, async (stage) => {
    await stage.create('t', {});
    await stage.write('t', 0, 5, secret('t'));
    await stage.write('t', 5, 100);
    await stage.world.sleep(6000);
    const { disk } = stage.cluster.process(2);
    if (code === 'IO') disk.fail({ operation: 'write', path: /\/t-0\//, times: Infinity });
    await stage.write('t', 100, 101);
    if (code === 'FULL') disk.capacityBytes = disk.usedBytes + 5000;
    await stage.admin.deleteRecords({ topic: 't', before: 5 });
    await expectHeld(stage, hold, async () => {
      disk.capacityBytes = 2 ** 36;
      if (code === 'FULL') return;
      disk.clearFaults();
      await stage.restart();
      for (const name of (await holds(stage)).match(/t-0\S+set-aside/g) ?? [])
        disk.port().removeTree(`${rootOf(stage)}/${name}`);
    });
    await expectIntact(stage, 't');
  }),
);

test.each(['without', 'with'])(
  'quiet replicas keep the deadline, in a cluster %s queues',
  (queues) =>
    staged(
      { ...OFF, 'erasure.deadline.ms': `${3 * DEADLINE_MS}`, 'replica.quiet.ms': '500' },
      async (stage) => {
        const { admin, cluster, world } = stage;
        const topics = { compacted: COMPACTED, deleted: {}, expired: { 'retention.ms': 20_000 } };
        const quiet = async () => {
          for (const one of cluster.ids.flatMap((id) => openReplicasOnBroker(cluster, id)))
            if (one.topic in topics)
              await world.until(`${one.name} is quiet`, () => isIdleWithClosedFiles(one), 15_000);
        };
        const timestamp = (await nowMs(stage)) + LATER_MS;
        const expiry = world.sleep(20_000);
        if (queues === 'with')
          void stage.relevo
            .queue({ group: 'q', topics: ['clock'] })
            .run({ handler: () => undefined });
        for (const [topic, config] of Object.entries(topics)) {
          await stage.create(topic, config);
          await stage.write(topic, 0, 10, secret(topic, { key: 'k' }));
          await stage.write(topic, 10, 20, (value) => ({ key: `${value}`, timestamp }));
        }
        await quiet();
        expect(onDisks(stage)).toEqual(Object.keys(topics));
        await admin.deleteRecords({ topic: 'deleted', before: 10 });
        await stage.producer.send({ topic: 'compacted', key: 'k', value: null });
        const gone = (topic: string) => !onDisks(stage).includes(topic);
        const deadline = expiry.then(() => world.sleep(3 * DISKS_MS));
        await world.sleep(3 * DISKS_MS);
        expect([gone('compacted'), gone('deleted')]).toEqual([true, true]);
        await deadline;
        expect(onDisks(stage)).toEqual([]);
        await quiet();
        await expectIntact(stage, 'deleted');
        expect(await stage.read('expired')).toEqual(numbers(10, 20));
      },
    ),
);
