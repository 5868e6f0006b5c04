/** A failover to one moment, a planned switch, and the way back. */
import { IncrementalAlterConfigsApi } from '@relevo/kafka-protocol/gen/apis';
import { MirrorSourceKafkaExtensionApi } from '@relevo/kafka-protocol/mirror-source-api';
import { KafkaMirrorSource } from '@relevo/mirrors/source/kafka-source';
import { SourceQuestionCodec } from '@relevo/rpc/gen/cluster/mirror-source';
import { expect, onTestFinished, test, vi } from 'vitest';
import { numbers } from '../stages/archive-stage.ts';
import { copyUntil, mirrored, MirrorStage } from '../stages/mirrors-stage.ts';

const THREE = { sourceBrokers: 3, targetBrokers: 3 };
const WITHOUT_MOMENTS = { hasMoments: false };

const call = Reflect.get(KafkaMirrorSource.prototype, 'call');
const isThaw = (api, request) =>
  api === IncrementalAlterConfigsApi ||
  (api === MirrorSourceKafkaExtensionApi &&
    SourceQuestionCodec.decode(request().authBytes).thawAfter !== undefined);

/** The copy of `out` lacks the last 30 records when the source is cut off. */
async function failWithLaggingOutput(stage, options = {}) {
  const { source, world, mirrors } = stage;
  for (const name of ['in', 'out']) await source.create(name, {});
  await stage.create();
  await source.write('in', 0, 270);
  await copyUntil(source, 269);
  await stage.untilMoment();
  await stage.stopCopy('out', async () => {
    await source.write('in', 270, 300);
    await copyUntil(source, 299);
  });
  await world.sleep(40_000);
  const { moment, problems, warnings } = await mirrors.status('old');
  expect(moment.isExact ? problems : warnings).toContainEqual(
    expect.stringMatching(/no recent moment.*"out".*"relevo mirror alter old --exclude out"/),
  );
  expect(stage.metric('moment_age_seconds')).toBeGreaterThan(40);
  stage.separate();
  return mirrors.failover('old', options);
}

test('a pipeline whose output lags goes back to one moment, and later input is saved', () =>
  mirrored(async (stage) => {
    const { target } = stage;
    const [input, output] = await failWithLaggingOutput(stage);
    expect(input.handover).toMatchObject({ moment: { isExact: true }, savedRecords: 30 });
    expect(output.handover).toMatchObject({ savedTopic: '' });
    expect(await target.read(input.handover.savedTopic)).toEqual(numbers(270, 300));
    await target.write('in', 300, 310);
    await copyUntil(target, 309);
    for (const name of ['in', 'out'])
      expect(await target.read(name)).toEqual([...numbers(0, 270), ...numbers(300, 310)]);
  }, THREE));

test('from a source without moments, the group goes back to where its output is here', () =>
  mirrored(async (stage) => {
    const [{ handover }] = await failWithLaggingOutput(stage);
    expect(handover).toMatchObject({
      moment: { isExact: false },
      notes: [expect.stringContaining('copier')],
    });
    await copyUntil(stage.target, 299);
    expect(await stage.target.read('out')).toEqual(numbers(0, 300));
  }, WITHOUT_MOMENTS));

test('--as-copied keeps all records', () =>
  mirrored(async (stage) => {
    await failWithLaggingOutput(stage, { asCopied: true });
    expect(await stage.target.read('in')).toEqual(numbers(0, 300));
  }));

test('the moment outlasts compaction, deletions, new topics and a restart', () =>
  mirrored(async (stage) => {
    const { source, target, world } = stage;
    await source.create('table', { 'cleanup.policy': 'compact', 'segment.ms': 1000 });
    for (const name of ['purged', 'slow']) await source.create(name, {});
    await stage.create();
    await source.write('table', 0, 1, () => ({ key: 'k' }));
    await source.write('purged', 0, 10);
    await stage.untilMoment();
    await stage.stopCopy('slow');
    await source.admin.deleteRecords({ topic: 'purged', before: 10 });
    await source.create('new', {});
    await source.write('new', 0, 5);
    for (const value of numbers(1, 8)) {
      await source.write('table', value, value + 1, () => ({ key: 'k' }));
      await world.sleep(1500);
    }
    expect(await source.read('table')).not.toContain(0);
    stage.separate();
    await target.restart();
    await stage.mirrors.failover('old');
    expect(await target.read('table')).toEqual([0]);
    expect(await target.read('purged')).toEqual(numbers(0, 10));
    expect(await target.read('new')).toEqual([]);
  }, THREE));

test('an old site saves what only it has, and copies only the difference', () =>
  mirrored(async (stage) => {
    const { source, target, world } = stage;
    await source.create('t', {});
    await source.write('t', 0, 500);
    await stage.create();
    const endTorn = await stage.openTransaction('t', 'torn');
    await source.write('t', 500, 505);
    await stage.untilMoment();
    const join = stage.separate();
    await endTorn(true);
    await (
      await stage.openTransaction('t', 'aborted')
    )(false);
    await source.write('t', 505, 510);
    await source.admin.resetGroupOffsets({
      group: 'local',
      to: { offsets: [{ topic: 't', partition: 0, offset: 512 }] },
      execute: true,
    });
    await stage.mirrors.failover('old');
    await target.write('t', 600, 620);
    join();

    const back = await stage.rejoin();
    const { handover } = await back.untilCopied('t');
    expect(handover.notes).toEqual([expect.stringMatching(/now removed.*: local$/)]);
    await back.expectEqual('t');
    expect(await source.read('t')).toEqual([...numbers(0, 505), ...numbers(600, 620)]);
    expect(await source.read(handover.savedTopic)).toEqual([-1, ...numbers(505, 510)]);
    expect(back.metric('copied_bytes_total')).toBeLessThan(20_000);
    await expect(stage.mirrors.verify('old')).rejects.toThrow(/at that site/);
    await expect(source.write('t', 0, 1)).rejects.toThrow(/read-only/);
    await world.sleep(40_000);
    for (const one of [stage, back]) expect((await one.mirrors.status('old')).problems).toEqual([]);
  }, THREE));

test('switches there and back under load strand nothing', () =>
  mirrored(async (first) => {
    await first.source.create('t', {});
    await first.create();
    const acknowledged = [];
    for (let [stage, round] = [first, 0]; round < 3; round++) {
      const producer = stage.source.relevo.producer();
      const writes = (async () => {
        for (let value = acknowledged.length; value < 10_000; value++) {
          await producer.send({ topic: 't', value: `${value}` });
          acknowledged.push(value);
          await stage.world.sleep(20);
        }
      })().catch((error) => error);
      const end = await stage.openTransaction('t', 'open');
      await stage.world.sleep(1000);
      await stage.mirrors.switch('old', { execute: true });
      expect((await writes).message).toContain('topic.frozen');
      expect(await end(true)).toBeInstanceOf(Error);
      expect(await stage.target.read('t')).toEqual(acknowledged);
      stage = await stage.rejoin();
      expect((await stage.untilCopied('t')).handover.savedRecords).toBe(0);
    }
  }, THREE));

test('a switch that was left halfway is named, and can be cancelled', () =>
  mirrored(async (stage) => {
    const { source, mirrors, world } = stage;
    await source.create('t', {});
    await stage.create();
    expect(await mirrors.switch('old')).toMatchObject({ blockers: [] });
    await source.write('t', 0, 1);
    await source.admin.alterTopicConfig({ topic: 't', set: { 'topic.frozen': true } });
    await world.sleep(3000);
    expect((await mirrors.status('old')).problems).toEqual([expect.stringContaining('--cancel')]);
    await mirrors.switch('old', { cancel: true });
    await source.write('t', 1, 2);
    expect(await source.read('t')).toEqual([0, 1]);
  }));

test('a late thaw does not undo the freeze of a later switch', () =>
  mirrored(async (stage) => {
    const { source, mirrors, world } = stage;
    await source.create('t', {});
    await stage.create();
    await stage.untilCopied('t');
    // The thaw leaves the new site only after the switch, as if its broker had stalled.
    let release: (() => void) | undefined;
    const calls = vi.spyOn(KafkaMirrorSource.prototype, 'call').mockImplementation(async function (
      ...args
    ) {
      if (isThaw(args[1], args[2])) {
        calls.mockRestore();
        await new Promise<void>((resolve) => (release = resolve));
      }
      return call.apply(this, args);
    });
    onTestFinished(() => calls.mockRestore());
    const cancelled = mirrors.switch('old', { cancel: true }).catch((error: unknown) => error);
    await stage.until('t', () => release !== undefined);
    await mirrors.switch('old', { execute: true });
    release?.();
    const outcome = await cancelled;
    await world.sleep(500);
    await expect(source.write('t', 0, 1)).rejects.toThrow('topic.frozen');
    expect(outcome.message).toContain('overtaken');
  }));

test('rejoin refuses a namesake, a copy that is not promoted, and the wrong site', () =>
  mirrored(async (stage) => {
    const { source, target, mirrors } = stage;
    for (const name of ['t', 'u']) await source.create(name, {});
    await target.create('u', {});
    await stage.create({ topics: ['t'] });
    const back = new MirrorStage(target, source);
    expect((await back.mirrors.rejoin('old', back.definition())).blockers).toEqual([
      expect.stringMatching(/"t".*not promoted/),
      expect.stringMatching(/"u".*no history/),
    ]);
    await mirrors.switch('old', { execute: true });
    await expect(mirrors.rejoin('old', {}, { execute: true })).rejects.toThrow(
      /run this command there/,
    );
  }));

test('after a drill, the copy follows its source again', () =>
  mirrored(async (stage) => {
    const { source, target, mirrors } = stage;
    await source.create('t', {});
    await stage.create();
    await stage.untilMoment();
    await source.write('t', 0, 10);
    await mirrors.failover('old', { force: true });
    expect(await target.read('t')).toEqual(numbers(0, 10));
    await target.write('t', 100, 120);
    await source.write('t', 10, 15);
    await mirrors.rejoin('old', {}, { execute: true, endDrill: true });
    await stage.untilCopied('t');
    await stage.untilMoment();
    expect(await target.read('t')).toEqual(numbers(0, 15));
  }));

test('a switch needs a source that can be frozen', () =>
  mirrored(async (stage) => {
    await stage.source.create('t', {});
    await stage.create();
    await expect(stage.mirrors.switch('old', { execute: true })).rejects.toThrow(/mirror promote/);
  }, WITHOUT_MOMENTS));

test('a site rejoins over a long distance', () =>
  mirrored(async (stage) => {
    const { source, target, world } = stage;
    await source.create('t', {});
    await stage.create();
    await stage.mirrors.switch('old', { execute: true });
    await target.write('t', 0, 5);
    world.network.setDistance(source.cluster.hosts[0], target.cluster.hosts[0], 150);
    await (await stage.rejoin()).untilCopied('t');
    expect(await source.read('t')).toEqual(numbers(0, 5));
  }));

test("a stream application's purge of its repartition topic does not stop the copy", () =>
  mirrored(async (stage) => {
    const { source, mirrors, world } = stage;
    const topic = 'shop.by-user.repartition';
    await source.create(topic, {});
    await stage.create();
    await stage.untilMoment();
    await mirrors.pause('old');
    await world.sleep(1000);
    await source.write(topic, 0, 15);
    await source.admin.deleteRecords({ topic, before: 10 });
    await mirrors.resume('old');
    await stage.untilMoment();
    await mirrors.failover('old', { force: true });
    expect(await stage.target.read(topic)).toEqual(numbers(10, 15));
  }));
