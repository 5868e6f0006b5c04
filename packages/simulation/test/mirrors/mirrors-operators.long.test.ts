/** What operators do before, between and after the steps of a failover. */
import { expect, test } from 'vitest';
import { numbers } from '../stages/archive-stage.ts';
import { mirrored, MirrorStage, startCluster } from '../stages/mirrors-stage.ts';

const EXECUTE = { execute: true };
const END_DRILL = { execute: true, endDrill: true };
const WITH_STORE = { 'archive.store': 'file:///store' };
const WITH_ACLS = { 'acl.mode': 'enforce', 'super.users': 'User:ANONYMOUS' };

const grant = (user, action = 'read') => ({
  principal: `User:${user}`,
  host: '*',
  type: 'topic',
  name: 'a',
  action,
  prefixed: false,
  deny: false,
});
const commit = ({ admin }, topic, offset) =>
  admin.resetGroupOffsets({
    group: 'g',
    topics: [{ topic, partitions: [0] }],
    to: { offset },
    execute: true,
  });
const committed = async ({ admin }, topic) =>
  (await admin.describeGroup('g')).partitions.find((one) => one.topic === topic)?.offset;
const timelineOf = ({ cluster }, topic) =>
  cluster.parts(0).image().topicsByName.get(topic).history.timeline.id;

/** The topics `a` and `b` have 10 records each, of which group `g` has read 7. */
async function fill(site, config = {}) {
  for (const topic of ['a', 'b']) {
    await site.create(topic, config);
    await site.write(topic, 0, 10, (value) => ({ key: `${value}` }));
    await commit(site, topic, 7);
  }
}

const following = (run, { config = {}, options = {}, ...sites } = {}) =>
  mirrored(async (stage) => {
    await fill(stage.source, config);
    await stage.create(options);
    await stage.untilMoment();
    await run(stage);
  }, sites);

/** Only the old site gets the records 10 to 14 of `a`, and the new one goes on with 100 to 109. */
async function failOver(stage) {
  const join = stage.separate();
  await stage.source.write('a', 10, 15);
  await stage.mirrors.failover('old');
  await stage.target.write('a', 100, 110);
  join();
}
const SURVIVORS = [...numbers(0, 10), ...numbers(100, 110)];

/** Expects that the target reaches an exact moment, and has these records of `a` after a switch. */
async function expectSwitch(stage, values = SURVIVORS) {
  await stage.untilMoment();
  expect(await stage.mirrors.status('old')).toMatchObject({
    problems: [],
    moment: { isExact: true },
  });
  await stage.mirrors.switch('old', EXECUTE);
  expect(await stage.target.read('a')).toEqual(values);
  expect(await committed(stage.target, 'a')).toBe(7);
}

test.each([5, 13])('an old site gets back what it has deleted below offset %i', (before) =>
  following(async (stage) => {
    await failOver(stage);
    await stage.source.admin.deleteRecords({ topic: 'a', before });
    await expectSwitch(await stage.rejoin());
  }),
);

test('an old site rejoins a new one that has deleted beyond the fork', () =>
  following(async (stage) => {
    await failOver(stage);
    await stage.target.admin.deleteRecords({ topic: 'a', before: 15 });
    await expectSwitch(await stage.rejoin(), numbers(105, 110));
  }));

test('partitions and topics that either site has added come along', () =>
  following(async (stage) => {
    const { source, target } = stage;
    await failOver(stage);
    await source.admin.createPartitions('b', 2);
    await source.relevo.producer().send({ topic: 'b', partition: 1, value: '50' });
    await expect(stage.rejoin()).rejects.toThrow('first add as many');
    await target.admin.createPartitions('b', 3);
    await target.relevo.producer().send({ topic: 'b', partition: 1, value: '60' });
    await target.create('c', {});
    await target.write('c', 0, 5);
    const back = await stage.rejoin();
    expect(await source.read((await back.untilCopied('b')).handover.savedTopic)).toEqual([50]);
    await expectSwitch(back);
    for (const topic of ['b', 'c']) await back.expectEqual(topic);
    await expectSwitch(await back.rejoin());
  }));

test('a topic that a drill has deleted is copied again', () =>
  following(async (stage) => {
    await stage.mirrors.failover('old', { force: true });
    await stage.target.admin.deleteTopic('a');
    const { topics } = await stage.mirrors.rejoin('old', {}, END_DRILL);
    await expectSwitch(stage, numbers(0, 10));
    expect(topics).toContainEqual({ name: 'a', partitions: 1, lag: 10 });
  }));

test('a switch names a topic that it leaves behind', () =>
  following(async ({ target, mirrors }) => {
    await target.admin.deleteTopic('a');
    expect((await mirrors.switch('old')).warnings.join()).toContain('"a" is left out');
  }));

test('deletions that are undone between the steps change nothing', () =>
  following(async (stage) => {
    const deleteAndUndo = async () => {
      for (const { admin } of [stage.source, stage.target]) {
        await admin.deleteTopic('a');
        await stage.world.sleep(3000);
        await admin.restoreTopic('a');
      }
    };
    await deleteAndUndo();
    await stage.untilMoment();
    await failOver(stage);
    await deleteAndUndo();
    const back = await stage.rejoin();
    await deleteAndUndo();
    await expectSwitch(back);
  }));

test.each(['deleted', 'replaced'])(
  'groups keep their place in a topic that the source has %s',
  (fate) =>
    following(async (stage) => {
      const { source, target } = stage;
      await source.admin.deleteTopic('a');
      if (fate === 'replaced') {
        await source.create('a', {});
        await source.write('a', 50, 60);
        await commit(source, 'a', 9);
      }
      await stage.untilMoment();
      await stage.mirrors.failover('old', { topics: ['a'] });
      expect(await target.read('a')).toEqual(numbers(0, 10));
      expect(await committed(target, 'a')).toBe(7);
    }),
);

test('a rejoin in parts warns before it stops the first part', () =>
  following(async (stage) => {
    await stage.mirrors.switch('old', { topics: ['a'], execute: true });
    const back = await stage.rejoin({ topics: ['a'] });
    await stage.target.write('a', 100, 110);
    await stage.mirrors.switch('old', { topics: ['b'], execute: true });
    const { warnings } = await back.mirrors.rejoin('old', back.definition({ topics: ['b'] }));
    expect(warnings).toContainEqual(expect.stringMatching(/no longer selected.*: a$/));
    await expectSwitch(await stage.rejoin({ topics: ['a', 'b'] }));
  }));

test('a failover in parts goes to one moment', () =>
  following(async (stage) => {
    stage.separate();
    const [a] = await stage.mirrors.failover('old', { topics: ['a'] });
    await commit(stage.target, 'a', 9);
    const [, b] = await stage.mirrors.failover('old');
    expect(b.handover.moment).toEqual(a.handover.moment);
    expect([await committed(stage.target, 'a'), await committed(stage.target, 'b')]).toEqual([
      9, 7,
    ]);
  }));

test('after a failover during the first copy, the old site saves the rest', () =>
  mirrored(async (stage) => {
    const { source, target } = stage;
    await fill(source);
    await source.write('a', 10, 400);
    await stage.create({ bytesPerSecond: 2048 });
    await stage.world.sleep(3000);
    const join = stage.separate();
    const [{ handover }] = await stage.mirrors.failover('old');
    expect(handover.moment).toBeUndefined();
    join();
    const { savedTopic } = (await (await stage.rejoin()).untilCopied('a')).handover;
    expect([...(await target.read('a')), ...(await source.read(savedTopic))]).toEqual(
      numbers(0, 400),
    );
  }));

async function untilPhase({ cluster, world }, phase) {
  const entries = () => [...cluster.parts(0).image().mirroredTopics.values()];
  while (!entries().some((one) => one.phase === phase)) await world.sleep(0.5);
}

test('a failover during a switch saves the last records, and the frozen site can rejoin', () =>
  following(async (stage) => {
    await stage.source.write('a', 100, 110);
    const switched = stage.mirrors.switch('old', EXECUTE).catch((error) => error);
    await untilPhase(stage.target, 'promoting');
    const join = stage.separate();
    const [{ handover }] = await stage.mirrors.failover('old');
    expect(await stage.target.read(handover.savedTopic)).toEqual(numbers(100, 110));
    await switched;
    join();
    await expectSwitch(await stage.rejoin(), numbers(0, 10));
  }));

test.each([
  ['rejoining', 7],
  ['mirroring', 0],
])('a second failover as soon as the old site is %s puts groups at %i', (phase, offset) =>
  following(async (stage) => {
    await failOver(stage);
    const rejoined = stage.rejoin().catch(() => undefined);
    await untilPhase(stage.source, phase);
    const join = stage.separate();
    const back = new MirrorStage(stage.target, stage.source);
    await back.mirrors.failover('old', { asCopied: phase === 'rejoining' });
    await rejoined;
    expect(await committed(stage.source, 'a')).toBe(offset);
    await commit(stage.source, 'a', 7);
    const values = await stage.source.read('a');
    join();
    await expectSwitch(await back.rejoin({}, phase === 'rejoining'), values);
  }),
);

async function thirdSite(source) {
  const stage = new MirrorStage(source, await startCluster(source.world, 'third', 1));
  await stage.create({ topics: ['a', 'b'] });
  await stage.untilMoment();
  return stage;
}

test('a third site that is ahead of the new one keeps its timeline, and can change sides', () =>
  following(async (stage) => {
    const third = await thirdSite(stage.source);
    const before = timelineOf(third.target, 'a');
    await failOver(stage);
    await stage.rejoin();
    await third.untilStopped('a');
    await stage.world.sleep(3000);
    expect(timelineOf(third.target, 'a')).toBe(before);
    const next = new MirrorStage(stage.target, third.target);
    expect((await next.mirrors.rejoin('new', next.definition())).blockers[0]).toContain(
      'mirror failover old',
    );
    await third.mirrors.failover('old');
    await third.mirrors.delete('old');
    await next.mirrors.rejoin('old', next.definition(), END_DRILL);
    await next.untilCopied('a');
    expect(await third.target.read('a')).toEqual(SURVIVORS);
  }));

test('the end of a chain follows the timeline through a drill in the middle', () =>
  following(async (stage) => {
    const third = await thirdSite(stage.target);
    await stage.mirrors.failover('old', { force: true });
    await third.untilMoment();
    await stage.mirrors.rejoin('old', {}, END_DRILL);
    await stage.source.write('a', 100, 110);
    await third.untilMoment();
    expect(await third.target.read('a')).toEqual(SURVIVORS);
    expect(timelineOf(third.target, 'a')).toBe(timelineOf(stage.target, 'a'));
  }));

test('a drill does not empty the compacted topics of the standby site', () =>
  following(
    async (stage) => {
      await stage.mirrors.failover('old', { force: true });
      const rejoined = stage.mirrors.rejoin('old', {}, END_DRILL);
      await untilPhase(stage.target, 'mirroring');
      stage.separate();
      await rejoined;
      expect(await stage.target.read('a')).toEqual(numbers(0, 10));
    },
    { config: { 'cleanup.policy': 'compact' } },
  ));

test('the way back names a right that only the old site still grants', () => {
  const [ann, eve] = [grant('ann'), grant('eve')];
  return following(
    async (stage) => {
      await stage.source.admin.security.alterAcls({ add: [ann, eve] });
      await stage.mirrors.switch('old', EXECUTE);
      await stage.target.admin.security.alterAcls({ remove: [eve] });
      const back = await stage.rejoin({ acls: true });
      await back.untilMoment();
      expect((await back.mirrors.switch('old')).warnings).toEqual([
        expect.stringMatching(/: User:eve may read topic a$/),
      ]);
    },
    { source: WITH_ACLS, target: WITH_ACLS, options: { acls: true } },
  );
});

async function reconfigure({ cluster, world }) {
  await cluster.stop(0);
  cluster.reconfigure(0);
  await cluster.start();
  await world.sleep(2000);
}

async function restored(site, point) {
  const fresh = await site.another('fresh', 1);
  await fresh.backups.restoreCluster(point.id);
  await site.world.sleep(3000);
  return fresh;
}

test('an old site rejoins from its backup', () =>
  following(
    async (stage) => {
      const point = await stage.source.backups.create();
      await stage.source.write('a', 20, 25);
      await stage.untilMoment();
      await failOver(stage);
      const fresh = await restored(stage.source, point);
      await fresh.write('a', 50, 60);
      const wrongWay = new MirrorStage(fresh, stage.target).definition();
      await expect(stage.mirrors.rejoin('new', wrongWay, EXECUTE)).rejects.toThrow('--end-drill');
      await expectSwitch(
        await new MirrorStage(fresh, stage.target).rejoin(),
        SURVIVORS.toSpliced(10, 0, ...numbers(20, 25)),
      );
    },
    { source: WITH_STORE },
  ));

test('a standby site fails over from its backup', () =>
  following(
    async ({ source, target }) => {
      const stage = new MirrorStage(source, await restored(target, await target.backups.create()));
      await failOver(stage);
      await expectSwitch(await stage.rejoin());
    },
    { target: WITH_STORE },
  ));

test('a standby site with a broker down takes over, also the transactions', () =>
  following(
    async (stage) => {
      const transact = ({ relevo }) =>
        relevo
          .producer({ transactionalId: 'x' })
          .transaction((tx) => tx.send({ topic: 'b', value: '50' }));
      await transact(stage.source);
      await stage.untilMoment();
      await stage.target.cluster.process(0).kill({ unsynced: 'lose' });
      await stage.world.sleep(4000);
      await failOver(stage);
      await transact(stage.target);
      await expectSwitch(await stage.rejoin());
    },
    { targetBrokers: 3 },
  ));

test('expired records are no reason to copy a partition whole', () =>
  mirrored(async (stage) => {
    const { source, world } = stage;
    await source.create('a', { 'retention.ms': 20_000 });
    await source.write('a', 0, 5);
    await world.sleep(15_000);
    await source.write('a', 5, 10);
    await stage.create();
    await stage.mirrors.switch('old', EXECUTE);
    await source.admin.alterTopicConfig({ topic: 'a', set: { 'topic.frozen': false } });
    await source.admin.deleteRecords({ topic: 'a', before: 5 });
    await world.sleep(6000);
    await (await stage.rejoin()).untilMoment();
    expect(await stage.target.read('a')).toEqual(numbers(0, 10));
    expect(await source.read('a')).toEqual(numbers(5, 10));
  }));

test('a copy that has lost a part of its moment does not call the failover exact', () =>
  following(
    async (stage) => {
      const { source, target, world } = stage;
      const { cluster } = target;
      const [{ leader, replicas }] = cluster.parts(0).image().topicsByName.get('a').partitions;
      const follower = replicas.find((id) => id !== leader);
      await target.admin.alterTopicConfig({
        topic: 'a',
        set: { 'unclean.leader.election.enable': true, 'min.insync.replicas': 1 },
      });
      await target.admin.alterTopicConfig({
        topic: 'b',
        set: { 'unclean.leader.election.enable': true, 'min.insync.replicas': 1 },
      });
      await cluster.stop(follower);
      await source.write('a', 10, 20);
      await commit(source, 'a', 17);
      await stage.untilMoment();
      stage.separate();
      await cluster.process(leader).kill({ unsynced: 'keep' });
      await cluster.start([follower]);
      await world.sleep(10_000);
      const topics = await stage.mirrors.failover('old');
      expect(await target.read('a')).toEqual(numbers(0, 10));
      expect(topics.map(({ handover }) => handover.moment.isExact)).toEqual([false, false]);
      expect(await committed(target, 'a')).toBe(10);
    },
    { targetBrokers: 3, options: { replicationFactor: 2 } },
  ));

test('a rejoin with an existing mirror cuts nothing if it may not read', () =>
  following(
    async (stage) => {
      const { source, mirrors } = stage;
      await mirrors.failover('old', { force: true });
      await source.admin.security.alterAcls({
        add: ['describe', 'describeConfigs'].map((action) => grant('ANONYMOUS', action)),
      });
      source.settings['super.users'] = 'User:root';
      await reconfigure(source);
      await expect(mirrors.rejoin('old', {}, END_DRILL)).rejects.toThrow(/Read/);
    },
    { source: WITH_ACLS, options: { excludedGroups: ['*'] } },
  ));

test('a rejoin ends although the new site deletes a topic meanwhile', () =>
  following(async (stage) => {
    await failOver(stage);
    const rejoined = stage.rejoin();
    await untilPhase(stage.source, 'rejoining');
    const join = stage.separate();
    await stage.target.admin.deleteTopic('b');
    join();
    const back = await rejoined;
    await back.untilCopied('a');
    await back.until('b', ({ problem }) => problem.includes('does not show the topic'));
    expect(await stage.source.read('b')).toEqual(numbers(0, 10));
  }));

test('a topic that is deleted during its failover finishes it after the undo', () =>
  following(async (stage) => {
    const { target, mirrors } = stage;
    stage.separate();
    const failed = mirrors.failover('old').catch((error) => error);
    await untilPhase(target, 'rewinding');
    await target.admin.deleteTopic('a');
    expect((await failed).message).toContain('deleted');
    await stage.until('b', ({ state }) => state === 'promoted');
    await target.admin.restoreTopic('a');
    await stage.until('a', ({ state }) => state === 'promoted');
    expect(await committed(target, 'a')).toBe(7);
  }));

test('a switch with a backlog is refused, and the source keeps taking writes', () =>
  following(
    async ({ source, mirrors }) => {
      await source.write('a', 10, 400);
      await expect(mirrors.switch('old', EXECUTE)).rejects.toThrow('caught up');
      await source.write('a', 400, 401);
    },
    { options: { bytesPerSecond: 2048 } },
  ));

test('a mirror names the topics and partitions that max.broker.partitions keeps out, and copies them later', () =>
  mirrored(async (stage) => {
    const { source, target, world } = stage;
    const limit = (value: number) =>
      target.admin.alterBrokerSettings({ set: { 'max.broker.partitions': value } });
    const expectRefused = async (topic: string) => {
      await world.sleep(4000);
      const { problems } = await stage.mirrors.status('old');
      expect(problems.join()).toMatch(new RegExp(`"${topic}".*max.broker.partitions`));
    };
    await limit(20);
    await source.create('big', {}, 21);
    await source.create('small', {});
    await source.write('small', 0, 5);
    await expect(stage.create()).rejects.toMatchObject({ code: 'POLICY_VIOLATION' });
    await source.admin.deleteTopic('big');
    await stage.create();
    await source.create('big', {}, 21);
    await source.write('big', 0, 5);
    await stage.untilCopied('small');
    await expectRefused('big');
    await source.admin.createPartitions('small', 21);
    await source.producer.send({ topic: 'small', partition: 20, value: '5' });
    await expectRefused('small');
    await expect(stage.mirrors.promote('old', { execute: true, quietMs: 1 })).rejects.toThrow(
      'nothing was changed',
    );
    await limit(100);
    for (const topic of ['big', 'small']) {
      await stage.untilCopied(topic);
      await stage.expectEqual(topic);
    }
  }));
