/** What the users of a mirror see. */
import { MirrorAppendBuilder } from '@relevo/mirrors/mirror-append-builder';
import { INTERNAL_CALLER } from '@relevo/services/core/access';
import { expect, test } from 'vitest';
import { numbers } from '../stages/archive-stage.ts';
import { commit, topic } from './mirror-offsets-history.ts';
import { mirrored } from '../stages/mirrors-stage.ts';

test('a wide gap holds up neither a read of the newest records nor retention', () =>
  mirrored(async (stage) => {
    const { source, target, world } = stage;
    await source.create('t', { 'retention.ms': -1 });
    await source.write('t', 0, 5, () => ({ timestamp: 1e12 }));
    const { io, at } = source.led('t');
    const run = new MirrorAppendBuilder(io.led(at), await world.boot('filler'));
    run.fillTo(5e9);
    await io.mirrored.append(at, run.bytes, { leaderEpoch: -1, timeoutMs: 5000 });
    await source.write('t', 5, 10, () => ({ timestamp: 1e12 + 1 }));
    await stage.create();
    await stage.untilCopied('t');
    const { inspection, image, fetchBudget } = target.cluster.parts(0);
    const next = inspection.scanner.next.bind(inspection.scanner);
    let reads = 0;
    inspection.scanner.next = (scan) => {
      expect(++reads).toBeLessThan(500);
      return next(scan);
    };
    const page = await inspection.newestRecords.read(INTERNAL_CALLER, {
      topic: image().topicsByName.get('t'),
      ends: new Map([[0, Infinity]]),
      limit: 100,
      reservation: fetchBudget.responses.reservation(),
    });
    expect(page.records.map(({ offset }) => offset).reverse()).toEqual([
      ...numbers(0, 5),
      ...numbers(5e9, 5e9 + 5),
    ]);
    expect(page).toMatchObject({ hasMore: false, skipped: [] });
    for (const time of [1e12 + 1, 'latestTimestamp'])
      expect(await target.offset('t', time)).toBe(5e9);

    await stage.mirrors.promote('old', { execute: true, quietMs: 1 });
    await target.admin.alterTopicConfig({ topic: 't', set: { 'retention.ms': 1000 } });
    // The old records count as arrived up to a minute after they were copied.
    await world.sleep(63_000);
    expect(await target.read('t')).toEqual([]);
  }));

test('the lag grows also while the fetches wait for a limit', () =>
  mirrored(async (stage) => {
    const { source, world, mirrors } = stage;
    await source.create('t', {});
    await source.producer.send({ topic: 't', value: new Uint8Array(100_000) });
    await stage.create({ bytesPerSecond: 1024 });
    await stage.untilCopied('t');
    await source.write('t', 0, 7);
    await world.sleep(6000);
    expect(await mirrors.status('old')).toMatchObject({ lag: 7 });
  }));

test('a promotion of all topics names one that was deleted here, even if it was created again', () =>
  mirrored(async (stage) => {
    const { source, target, mirrors } = stage;
    for (const name of ['t', 'u']) await source.create(name, {});
    await stage.create();
    await target.admin.deleteTopic('t');
    await target.create('t', {});
    expect(await mirrors.promote('old', { quietMs: 1 })).toMatchObject({
      warnings: [expect.stringContaining('topic "t" is left out')],
    });
  }));

test('the lag of a paused mirror includes new partitions and topics', () =>
  mirrored(async (stage) => {
    const { source, world, mirrors } = stage;
    await source.create('t', {});
    await stage.create();
    await stage.untilCopied('t');
    await mirrors.pause('old');
    await source.admin.createPartitions('t', 2);
    await source.create('u', {});
    await source.write('t', 0, 1);
    await source.write('t', 0, 20, () => ({ partition: 1 }));
    await source.write('u', 0, 305);
    await source.admin.deleteRecords({ topic: 'u', before: 5 });
    await world.sleep(8000);
    expect(await mirrors.status('old')).toMatchObject({
      lag: 321,
      timeLeftMs: -1,
      problems: [],
      topics: [{ name: 't', lag: 21 }],
      warnings: [expect.stringMatching(/no copy here yet.*: t, u$/)],
    });
    expect(stage.metric('lag_offsets')).toBe(321);

    const join = stage.separate();
    await world.sleep(60_000);
    expect(await mirrors.status('old')).toMatchObject({ lag: 321, problems: [] });
    join();
    await mirrors.resume('old');
    await world.sleep(40_000);
    expect(await mirrors.status('old')).toMatchObject({ lag: 0, warnings: [] });
  }));

test('a paused mirror reports records that reach the source after a promotion', () =>
  mirrored(async (stage) => {
    const { source, world, mirrors } = stage;
    for (const name of ['t', 'u']) await source.create(name, {});
    await stage.create();
    await mirrors.promote('old', { topics: ['t'], execute: true, quietMs: 1 });
    await mirrors.pause('old');
    await source.write('t', 0, 3);
    await world.sleep(2500);
    expect(stage.metric('stranded_offsets')).toBe(3);
  }));

test('a pattern that matches nothing is reported', () =>
  mirrored(async (stage) => {
    const { source, mirrors } = stage;
    await source.create(topic, {});
    await commit(source, 'billing', 0);
    const definition = stage.definition({
      topics: [topic, 'shpo.*', 'bills'],
      excludedTopics: ['tmp.*'],
      groups: ['bill.*', 'mial.*'],
    });
    const { warnings } = await mirrors.create('old', definition, { validateOnly: true });
    expect(warnings.filter((one) => one.includes('matches'))).toEqual([
      expect.stringMatching(/^no topic .*"bills", "shpo\.\*"[^"]*$/),
      expect.stringMatching(/^no group [^"]*: mial\.\*$/),
    ]);
  }));

test('a deletion whose answer is lost succeeds, and names the topics', () =>
  mirrored(async (stage) => {
    const { source, target, world, mirrors } = stage;
    await source.create('t', {});
    await stage.create();
    await stage.untilCopied('t');
    const { controller } = target.cluster.parts(0);
    const real = controller.for.bind(controller);
    // The broker makes the change, and then hangs.
    controller.for = (caller) => {
      controller.for = real;
      const alterMirror = (change) =>
        real(caller)
          .alterMirror(change)
          .then(() => world.sleep(400_000));
      return { alterMirror };
    };
    expect(await mirrors.delete('old', { deleteTopics: true })).toEqual(['t']);
    await expect(mirrors.delete('old')).rejects.toMatchObject({ code: 'MIRROR_NOT_FOUND' });
  }));

test('a failover tells the lag of partitions without a copy, and verify only what it was asked', () =>
  mirrored(async (stage) => {
    const { source, world, mirrors } = stage;
    await source.create('t', {});
    await stage.create();
    await stage.untilCopied('t');
    await mirrors.pause('old');
    await source.create('late', {});
    expect(await mirrors.verify('old', { topics: ['t'] })).toMatchObject([{ topic: 't' }]);
    await source.admin.createPartitions('t', 2);
    await source.write('t', 0, 5, () => ({ partition: 1 }));
    await world.sleep(2500);
    stage.separate();
    expect(await mirrors.failover('old')).toMatchObject([{ lag: 5, partitions: [{ lag: 0 }] }]);
  }));

test('a failure to copy is no problem any more when the last topic is promoted', () =>
  mirrored(async (stage) => {
    const { source, world, mirrors } = stage;
    await source.create('t', {});
    await stage.create();
    await stage.untilCopied('t');
    stage.separate();
    while ((await mirrors.status('old')).problems.length === 0) await world.sleep(1000);
    await mirrors.failover('old');
    expect(await mirrors.status('old')).toMatchObject({
      problems: [],
      warnings: [expect.stringContaining('source-0:9092')],
    });
  }));
