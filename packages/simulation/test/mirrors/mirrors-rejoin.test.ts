/** A rejoin does what its plan says, and removes nothing that it has not saved or named. */
import { StrandedRecordBackup } from '@relevo/mirrors/handover/stranded-records';
import { expect, onTestFinished, test, vi } from 'vitest';
import { numbers, TIERED } from '../stages/archive-stage.ts';
import { mirrored, MirrorStage } from '../stages/mirrors-stage.ts';

const EXECUTE = { execute: true };
const COMPACT = { 'cleanup.policy': 'compact' };
const keyed = (value: number) => ({ key: `${value}` });

async function follow(stage: MirrorStage, config: object, records = 10) {
  await stage.source.create('t', config);
  await stage.source.write('t', 0, records, keyed);
  await stage.create();
  await stage.untilMoment();
  const back = new MirrorStage(stage.target, stage.source);
  const rejoin = (options = {}) =>
    back.mirrors.rejoin('old', back.definition({ bytesPerSecond: 2048 }), options);
  return { back, rejoin };
}

async function failOver(stage: MirrorStage, atOldSite: () => Promise<unknown>) {
  const join = stage.separate();
  await stage.mirrors.failover('old');
  await atOldSite();
  join();
}

const savedIn = (lines: readonly string[]) =>
  /stranded\.(whole|tail)\.[\w.-]+/.exec(lines.join())?.[0];

test('a table that is copied whole is in the plan, and outlasts the loss of the new site', () =>
  mirrored(async (stage) => {
    const { source: east, world } = stage;
    const { back, rejoin } = await follow(
      stage,
      { ...COMPACT, 'delete.retention.ms': 20_000 },
      2000,
    );
    await stage.mirrors.switch('old', EXECUTE);
    expect((await rejoin()).topics).toMatchObject([{ lag: 0 }]);
    await world.sleep(11_000);
    const plan = await rejoin();
    expect(plan.topics).toMatchObject([{ lag: 2000 }]);
    expect(plan.warnings.join()).toMatch(/"t".*copied whole.*delete\.retention\.ms/);

    const saved = savedIn((await rejoin(EXECUTE)).warnings);
    stage.separate();
    const [{ handover }] = await back.mirrors.failover('old');
    expect((await east.read('t')).length).toBeLessThan(2000);
    expect((await east.records(saved)).map(({ key }) => Number(key))).toEqual(numbers(0, 2000));
    expect(savedIn(handover.notes)).toBe(saved);
  }));

test('the plan knows that the old site has compacted beyond the cut', () =>
  mirrored(async (stage) => {
    const { source: east, world } = stage;
    const config = { ...COMPACT, 'segment.ms': 500, 'min.cleanable.dirty.ratio': 0.01 };
    const { back, rejoin } = await follow(stage, config);
    await failOver(stage, async () => {
      for (let value = 10; (await east.read('t')).includes(0); value++) {
        await east.write('t', value, value + 1, () => keyed(0));
        await world.sleep(1000);
      }
    });
    const plan = await rejoin();
    expect(plan.topics).toMatchObject([{ lag: 10 }]);
    expect(plan.warnings.join()).toMatch(/copied whole.*has compacted/);
    expect(await east.read(savedIn((await rejoin(EXECUTE)).warnings))).toEqual(numbers(1, 10));
    await back.untilCopied('t');
    expect(await east.read('t')).toEqual(numbers(0, 10));
  }));

test('the saved copy leaves out aborted records, and those that the new site has deleted', () =>
  mirrored(async (stage) => {
    const { source: east, target: west } = stage;
    const { rejoin } = await follow(stage, {
      'cleanup.policy': 'compact,delete',
      'delete.retention.ms': 20_000,
    });
    for (const commits of [true, true, false, false, true])
      await (
        await stage.openTransaction('t', 'x')
      )(commits);
    await stage.mirrors.switch('old', EXECUTE);
    await west.admin.deleteRecords({ topic: 't', before: 7 });
    await stage.world.sleep(11_000);
    expect(await east.read(savedIn((await rejoin(EXECUTE)).warnings))).toEqual([
      7, 8, 9, -1, -1, -1,
    ]);
  }));

test('records that are copied again for an open transaction are planned and saved', () =>
  mirrored(async (stage) => {
    const { source: east } = stage;
    const { back, rejoin } = await follow(stage, COMPACT);
    const end = await stage.openTransaction('t', 'torn');
    await east.write('t', 10, 15, keyed);
    await stage.untilMoment();
    await failOver(stage, () => end(true));
    const { topics, warnings } = await rejoin(EXECUTE);
    expect(topics).toContainEqual({ name: 't', partitions: 1, lag: 7 });
    expect(await east.read(savedIn(warnings))).toEqual(numbers(10, 15));
    expect(await east.read((await back.untilCopied('t')).handover.savedTopic)).toEqual([-1]);
  }));

test("a save that goes on after the truncation does not take the new site's records for lost ones", () =>
  mirrored(async (stage) => {
    const { source: east, target: west } = stage;
    const saves = vi.spyOn(StrandedRecordBackup.prototype, 'save');
    onTestFinished(() => saves.mockRestore());
    const { back, rejoin } = await follow(stage, {});
    await failOver(stage, async () => {
      await east.write('t', 10, 12);
      const end = await stage.openTransaction('t', 'aborted');
      await end(false);
      await west.write('t', 20, 30);
    });
    await rejoin(EXECUTE);
    const { savedTopic } = (await back.untilCopied('t')).handover;
    const last = saves.mock.contexts.findLastIndex((one) => one.savedTopic === savedTopic);
    const late = saves.mock.contexts[last].save(...saves.mock.calls[last]);
    await expect(late).rejects.toThrow('has changed during its save');
    expect(await east.read(savedTopic)).toEqual([10, 11]);
  }));

test.each([0, 3])('an old site names what has expired, and saves %i later records', (later) =>
  mirrored(async (stage) => {
    const { source: east, world } = stage;
    const { back, rejoin } = await follow(stage, { 'retention.ms': 20_000 });
    await failOver(stage, async () => {
      await east.write('t', 10, 20);
      await east.cluster.process(0).kill({ unsynced: 'keep' });
      await world.sleep(25_000);
      await east.cluster.start();
      await world.sleep(5000);
      expect(await east.read('t')).toEqual([]);
      await east.write('t', 20, 20 + later);
    });
    const loss = /"t" had 10 offsets that the source lacks.*cannot be saved/;
    for (const options of [{}, EXECUTE]) {
      const { warnings } = await rejoin(options);
      expect(warnings.filter((one) => loss.test(one))).toHaveLength(1);
      expect(/has (\d+) offsets that the source lacks/.exec(warnings.join())?.[1] ?? '0').toBe(
        `${later}`,
      );
    }
    const { handover } = await back.untilCopied('t');
    expect(handover).toMatchObject({ savedRecords: later, notes: [expect.stringMatching(loss)] });
  }),
);

test('a tiered log stays while the new site is lost during its save, which outlasts a crash', () =>
  mirrored(
    async (stage) => {
      const { source: east, world } = stage;
      const { back, rejoin } = await follow(stage, TIERED);
      await failOver(stage, () => east.admin.deleteRecords({ topic: 't', before: 5 }));
      await east.untilRemote('t');
      const rejoined = rejoin(EXECUTE);
      const saved = () => savedIn([...east.cluster.parts(0).image().topicsByName.keys()]);
      while (saved() === undefined) await world.sleep(0.1);
      const join = stage.separate();
      await world.sleep(2000);
      await east.restart();
      expect(await east.read('t')).toEqual(numbers(5, 10));
      join();
      expect(savedIn((await rejoined).warnings)).toBe(saved());
      await back.untilCopied('t');
      await east.untilRemote(saved());
      expect(await east.read(saved())).toEqual(numbers(5, 10));
      expect(await east.read('t')).toEqual(numbers(0, 10));
    },
    { source: { 'archive.store': 'file:///store' } },
  ));
