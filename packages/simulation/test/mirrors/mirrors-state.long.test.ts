/** What groups, queues and MQTT sessions find at the other side of a mirror. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { SourceCoordinatorState } from '@relevo/mirrors/state/source-state';
import { numbers } from '../stages/archive-stage.ts';
import type { Stage } from '../stages/archive-stage.ts';
import { publish, subscribe, visit } from '../stages/mirror-devices.ts';
import { commit, offsetsOf, topic } from './mirror-offsets-history.ts';
import { MirrorStage, mirrored } from '../stages/mirrors-stage.ts';

const SETTINGS = { 'listener.mqtt': '0.0.0.0:1883' };
const BOTH = { source: SETTINGS, target: SETTINGS };
const PROMOTION = { execute: true, quietMs: 1 };
/** Longer than the coordinator of retained messages takes to start reading. */
const LATE_MS = 3000;
const DEAD_LETTERS = 'errors.deadletterqueue.topic.name';

const MOVES = {
  promotion: (stage: MirrorStage) => stage.mirrors.promote('old', PROMOTION),
  async failover(stage: MirrorStage) {
    const join = stage.separate();
    await stage.mirrors.failover('old', { force: true });
    join();
  },
};
const eachMove = test.each(Object.entries(MOVES));

/** Lets the old site follow the new one, and returns the stage of that mirror. */
async function rejoined({ source, target, world }: MirrorStage) {
  const back = new MirrorStage(target, source);
  await back.mirrors.rejoin('old', back.definition(), { execute: true });
  await world.sleep(5000);
  return back;
}

/** Starts a worker, which rejects the jobs that `fails`. */
function worker({ relevo }: Stage, options = {}, fails = (_job: number): unknown => false) {
  const queue = relevo.queue({ group: 'mailer', topics: [topic], ...options });
  const jobs: number[] = [];
  const ended = (async () => {
    for await (const job of queue) {
      const number = Number(String(job.value));
      jobs.push(number);
      await ((await fails(number)) ? job.reject('bad') : job.accept(`sent ${number}`));
    }
  })().catch((error: unknown) => error);
  return { jobs, ended, close: () => queue.close() };
}

async function work(stage: Stage, options = {}, fails?: (job: number) => boolean) {
  const { jobs, close } = worker(stage, options, fails);
  await stage.world.sleep(3000);
  await close();
  return jobs;
}

eachMove(
  'cancelled jobs, also those that the queue has not read, never run after a %s',
  (_, move) =>
    mirrored(async (stage) => {
      const { source, target, world } = stage;
      await source.create(topic, {});
      await source.write(topic, 0, 2);
      await source.admin.queues.create('mailer', { topics: [topic] });
      // An open transaction keeps the queue from reading the later jobs.
      await source.relevo.producer({ transactionalId: 'slow' }).transaction(async (tx) => {
        await tx.send({ topic, value: '2' });
        await source.write(topic, 3, 5);
        for (const offset of [0, 3])
          await source.admin.queues.cancel('mailer', { topic, partition: 0, offset });
        // The restart unloads the queue, so it does not read on after the commit.
        for (const id of source.cluster.ids) {
          await source.cluster.stop(id);
          await source.cluster.start([id]);
        }
      });
      await stage.create();
      await world.sleep(6000);
      await move(stage);
      expect(await work(target)).toEqual([1, 2, 4]);
    }),
);

eachMove('finished, delayed and dead jobs stay as they are after a %s', (_, move) =>
  mirrored(
    async (stage) => {
      const { source, target, world } = stage;
      for (const name of [topic, 'dead']) await source.create(name, {});
      const [first] = await source.write(topic, 0, 1);
      await source.write(topic, 1, 2, () => ({ deliverAt: first.timestamp + 40_000 }));
      await source.write(topic, 2, 10);
      await work(source, { deadLetterTopic: 'dead' }, (job) => job === 5);
      await source.write(topic, 10, 12);
      const { warnings } = await stage.create();
      expect(warnings.join()).not.toContain('queue');
      await world.sleep(6000);
      const early = worker(target, {}, (job) => job === 11);
      expect(await work(target, { group: 'local' })).toEqual([0, ...numbers(2, 12)]);
      await world.sleep(10_000);
      expect(early.jobs).toEqual([]);

      await move(stage);
      expect(await work(target, { group: 'local' })).toEqual([]);
      expect(early.jobs).toEqual([10, 11]);
      const { result } = await target.admin.queues.job('mailer', {
        topic,
        partition: 0,
        offset: 3,
      });
      expect(String(result)).toBe('sent 3');
      await world.sleep(20_000);
      expect(early.jobs).toEqual([10, 11, 1]);
      expect(await target.read('dead')).toEqual([5, 11]);
      await early.close();
    },
    { targetBrokers: 3 },
  ),
);

eachMove('failed and deleted jobs keep their states without their errors after a %s', (_, move) =>
  mirrored(async (stage) => {
    const { source, target, world } = stage;
    await source.create(topic, {});
    await source.admin.queues.create('mailer', { topics: [topic] });
    await source.write(topic, 0, 5);
    await source.admin.deleteRecords({ topic, before: 2 });
    await work(source, { resultRetentionMs: 0 }, (job) => job === 3);
    await stage.create();
    await world.sleep(6000);
    await move(stage);
    const jobAt = (offset: number) => ({ topic, partition: 0, offset });
    const jobs = await Promise.all(
      numbers(0, 5).map((offset) => target.admin.queues.job('mailer', jobAt(offset))),
    );
    expect(jobs.map(({ state }) => state).join()).toBe('deleted,deleted,done,failed,done');
    expect((await target.admin.queues.failed('mailer')).total).toBe(3);
    await target.admin.queues.retry('mailer', jobAt(3));
    expect(await work(target)).toEqual([3]);
  }),
);

test.each([1])('a failover under load leaves one dead letter for each job (seed %i)', (seed) =>
  mirrored(
    async (stage) => {
      const { source, target, world } = stage;
      for (const name of [topic, 'dead']) await source.create(name, {}, 4);
      await stage.create();
      await source.write(topic, 0, 300, (job) => ({ partition: job % 4, value: `${job}` }));
      const busy = worker(source, { deadLetterTopic: 'dead' }, () =>
        world.sleep(20).then(() => true),
      );
      await world.sleep(3500);
      await MOVES.failover(stage);
      await busy.close();
      expect((await target.read('dead')).length).toBeGreaterThan(0);
      expect((await work(target, {}, () => true)).length).toBeGreaterThan(0);
      expect((await target.read('dead')).sort((a, b) => a - b)).toEqual(numbers(0, 300));
    },
    { seed },
  ),
);

test('what the old site did beyond the fork is forgotten on the way back', () =>
  mirrored(async (stage) => {
    const { source, target, world } = stage;
    await source.create(topic, {});
    await source.write(topic, 0, 5);
    await work(source);
    await commit(source, 'billing', 2);
    await stage.create();
    await world.sleep(6000);
    await MOVES.failover(stage);
    await source.write(topic, 100, 110);
    await work(source);
    await commit(source, 'billing', 15);
    await target.write(topic, 5, 8);
    expect(await work(target)).toEqual([5, 6, 7]);
    await target.write(topic, 8, 20);
    const back = await rejoined(stage);
    expect(await work(source)).toEqual([]);
    await MOVES.promotion(back);
    expect(await work(source)).toEqual(numbers(8, 20));
    expect((await source.admin.describeGroup('billing')).partitions).toMatchObject([{ offset: 2 }]);
  }));

test('queues and sessions go back to the switch, if the old site has not caught up', () =>
  mirrored(async (stage) => {
    const { source, target, world } = stage;
    for (const name of [topic, 'slow']) await source.create(name, {});
    const [first] = await source.write(topic, 0, 1);
    await source.write(topic, 1, 2, () => ({ deliverAt: first.timestamp + 40_000 }));
    await source.write(topic, 2, 5);
    await work(source);
    await source.write(topic, 5, 7);
    await visit(source, 'lamp', subscribe('door'));
    await visit(source, 'sensor', publish('one', { retain: true }));
    await stage.create();
    await stage.mirrors.switch('old', { execute: true });
    await target.write('slow', 0, 500);
    expect(await work(target)).toEqual([5, 6]);
    const back = await stage.rejoin({ bytesPerSecond: 1024 });
    await world.sleep(5000);
    await MOVES.failover(back);
    expect.soft(await work(source)).toEqual([5, 6]);
    expect(await visit(source, 'lamp')).toEqual(['resumed', 'one']);
    expect(await visit(source, 'late', subscribe('door'))).toEqual(['new', 'suback', 'one']);
    await world.sleep(40_000);
    expect(await work(source)).toEqual([1]);
  }, BOTH));

test('a failover lowers copied offsets to its moment, and cuts those of readers here', () =>
  mirrored(async (stage) => {
    const { source, target, world, mirrors } = stage;
    for (const name of [topic, 'slow']) await source.create(name, {});
    await source.write(topic, 0, 10);
    await commit(source, 'billing', 4);
    await stage.create({ bytesPerSecond: 100_000 });
    await world.sleep(6000);
    await source.write('slow', 0, 100, () => ({ value: 'x'.repeat(50_000) }));
    await source.write(topic, 10, 20);
    for (const group of ['billing', 'new']) await commit(source, group, 20);
    await stage.untilCopied(topic);
    await world.sleep(2000);
    await commit(target, 'behind', 7);
    await commit(target, 'ahead', 18);
    expect(await offsetsOf(target)).toEqual({ billing: 20, new: 20, behind: 7, ahead: 18 });
    await MOVES.failover(stage);
    expect(await offsetsOf(target)).toEqual({ billing: 4, new: 0, behind: 7, ahead: 10 });
    expect(JSON.stringify(await mirrors.status('old'))).toContain('orders-0 at 4');
  }));

test('copied offsets go when their group is deleted, and are named when they may have expired', () =>
  mirrored(
    async (stage) => {
      const { source, target, world, mirrors } = stage;
      await source.create(topic, {});
      await source.write(topic, 0, 10);
      for (const group of ['deleted', 'expired', 'moved']) await commit(source, group, 5, true);
      await stage.create();
      await world.sleep(5000);
      await commit(target, 'moved', 8);
      for (const group of ['deleted', 'moved']) await source.admin.deleteGroup(group);
      await world.sleep(65_000);
      expect([await offsetsOf(source), await offsetsOf(target)]).toEqual([
        {},
        { expired: 5, moved: 8 },
      ]);
      expect((await mirrors.promote('old', { quietMs: 1 })).warnings).toEqual([
        expect.stringMatching(/may have expired.*: expired$/),
      ]);
    },
    { source: { 'offsets.retention.minutes': '1', 'offsets.retention.check.interval.ms': '1000' } },
  ));

test('a queue of an older source keeps its start offset, and the plan says so', () =>
  mirrored(
    async (stage) => {
      const { source, target } = stage;
      await source.create(topic, {});
      await source.write(topic, 0, 5);
      await work(source);
      await source.write(topic, 5, 7);
      expect((await stage.create()).warnings.join()).toMatch(/only their start offsets.*mailer/);
      await MOVES.promotion(stage);
      expect(await work(target)).toEqual([5, 6]);
    },
    { hasMoments: false },
  ));

eachMove('MQTT sessions, shares and retained messages survive a %s, and the way back', (_, move) =>
  mirrored(async (stage) => {
    const { source, target, world } = stage;
    await visit(source, 'lamp', subscribe('door'));
    await visit(source, 'member', subscribe('$share/all/door'));
    await visit(source, 'sensor', publish('one', { retain: true }));
    for (const id of ['lamp', 'member'])
      expect(await visit(source, id)).toEqual(['resumed', 'one']);
    await visit(source, 'sensor', publish('two'));
    await stage.create();
    await world.sleep(6000);
    await move(stage);
    for (const id of ['lamp', 'member'])
      expect(await visit(target, id)).toEqual(['resumed', 'two']);
    expect(await visit(target, 'late', subscribe('door'))).toEqual(['new', 'suback', 'one']);

    await visit(source, 'stray', publish('stranded', { retain: true }));
    await visit(target, 'sensor', publish('three'));
    await move(await rejoined(stage));
    for (const id of ['lamp', 'member', 'late'])
      expect(await visit(source, id)).toEqual(['resumed', 'three']);
    expect(await visit(source, 'last', subscribe('door'))).toEqual(['new', 'suback', 'one']);
  }, BOTH),
);

test('a rejoin brings back a retained record that is older than the first device', () =>
  mirrored(async (stage) => {
    const { source, world } = stage;
    await source.create('mqtt', {});
    const headers = { 'mqtt-retain': 'true' };
    await source.producer.send({ topic: 'mqtt', key: 'door', value: 'early', headers });
    await stage.create();
    await stage.untilMoment();
    await MOVES.failover(stage);
    await visit(source, 'stray', publish('stranded', { retain: true }));
    await rejoined(stage);
    await world.sleep(LATE_MS);
    expect(await visit(source, 'lamp', subscribe('door'))).toEqual(['new', 'suback', 'early']);
  }, BOTH));

test.each(['failover', 'rejoin'])(
  'a %s removes a retained message, also if the leader hears late of the rewind',
  (step) =>
    mirrored(async (stage) => {
      const { source, target, world } = stage;
      await source.create('slow', {});
      await visit(source, 'sensor', publish('kept', { retain: true }));
      await stage.create();
      await stage.untilMoment();
      await stage.stopCopy('slow');
      await visit(source, 'sensor', publish('removed', { retain: true }));
      await stage.untilCopied('mqtt');

      if (step === 'rejoin') await MOVES.failover(stage);
      const site = step === 'rejoin' ? source : target;
      const late = delayRewind(site, 'mqtt');
      await (step === 'rejoin' ? rejoined(stage) : MOVES.failover(stage));
      await world.sleep(LATE_MS);
      expect(late.changes).toBeGreaterThan(0);
      expect(await visit(site, 'lamp', subscribe('door'))).toEqual(['new', 'suback', 'kept']);

      // This one gets the offset of the removed message.
      await visit(target, 'sensor', publish('later', { retain: true }));
      await world.sleep(LATE_MS);
      expect(await visit(site, 'bell', subscribe('door'))).toEqual(['new', 'suback', 'later']);
    }, BOTH),
);

/** Once the topic is rewound, the site's replicas get their metadata later than its coordinators. */
function delayRewind({ cluster, world }: Stage, name: string) {
  const { partitions } = cluster.parts(0);
  const applyImage = partitions.applyImage.bind(partitions);
  const late = { changes: 0 };
  partitions.applyImage = (delta, image) => {
    if (!image.topicsByName.get(name)?.history.rewinds.length) return applyImage(delta, image);
    late.changes++;
    void world.sleep(LATE_MS).then(() => applyImage(delta, image));
  };
  return late;
}

test('a QoS 2 message that is repeated after a promotion is in the log once', () =>
  mirrored(async (stage) => {
    const message = publish('1', { qos: 2 });
    await visit(stage.source, 'sensor', message);
    await stage.create();
    await MOVES.promotion(stage);
    expect(await visit(stage.target, 'sensor', message)).toEqual(['resumed', 'pubrec']);
    expect(await stage.target.read('mqtt')).toEqual([1]);
  }, BOTH));

test('groups, queues and sessions stand still while their topic is frozen', () =>
  mirrored(async ({ source }) => {
    const freeze = (value: boolean) =>
      Promise.all(
        [topic, 'mqtt'].map((name) =>
          source.admin.alterTopicConfig({ topic: name, set: { 'topic.frozen': value } }),
        ),
      );
    await source.create(topic, {});
    await source.write(topic, 0, 1);
    await visit(source, 'lamp', subscribe('door'));
    await visit(source, 'sensor', publish('1'));
    const queue = source.relevo.queue({ group: 'mailer', topics: [topic] });
    const { value: job } = await queue[Symbol.asyncIterator]().next();
    await freeze(true);
    await expect(job.accept()).rejects.toThrow('topic.frozen');
    await queue.close();
    expect(await commit(source, 'billing', 1)).toMatchObject([
      { error: { code: 'POLICY_VIOLATION' } },
    ]);
    expect(await work(source)).toEqual([]);
    expect(await visit(source, 'lamp')).not.toContain('1');
    expect(await visit(source, 'sensor', publish('2', { qos: 2 }))).toEqual(['resumed']);
    await freeze(false);
    expect(await work(source)).toEqual([0]);
    expect(await visit(source, 'lamp')).toEqual(['resumed', '1']);
  }, BOTH));

test('a clean start does not end a session that a switch carries', () =>
  mirrored(async ({ source }) => {
    await visit(source, 'lamp', subscribe('door'));
    await visit(source, 'member', subscribe('$share/all/door'));
    await visit(source, 'sensor', publish('1', { qos: 2 }));
    for (const isFrozen of [true, false]) {
      await source.admin.alterTopicConfig({ topic: 'mqtt', set: { 'topic.frozen': isFrozen } });
      for (const clientId of ['lamp', 'member', 'sensor'])
        expect(await visit(source, { clientId, clean: true })).toEqual([
          isFrozen ? 'refused' : 'new',
        ]);
      expect(await visit(source, { clientId: 'guest', clean: true })).toEqual(['new']);
    }
  }, BOTH));

const freeze = ({ admin }: Stage, isFrozen = true) =>
  admin.alterTopicConfig({ topic: 'mqtt', set: { 'topic.frozen': isFrozen } });

test('an operator cannot delete a session that a switch carries', () =>
  mirrored(async ({ source, world }) => {
    const { mqtt } = source.admin;
    await visit(source, 'lamp', subscribe('door'));
    await visit(source, 'member', subscribe('$share/all/door'));
    const guest = visit(source, { clientId: 'guest', clean: true }, subscribe('$share/all/door'));
    await world.sleep(500);
    await freeze(source);
    for (const id of ['lamp', 'member'])
      await expect(mqtt.delete(id)).rejects.toThrow('topic.frozen');
    await mqtt.delete('guest');
    await guest;
    await freeze(source, false);
    await mqtt.delete('lamp');
    expect(await visit(source, 'lamp')).toEqual(['new']);
  }, BOTH));

test('an expiry of 0 does not end a session that a switch carries', () =>
  mirrored(async ({ source }) => {
    const sensor = { clientId: 'sensor', expirySeconds: 600 };
    const farewell = { cmd: 'disconnect', reasonCode: 0, properties: { sessionExpiryInterval: 0 } };
    await visit(source, sensor, publish('1', { qos: 2 }));
    await freeze(source);
    await visit(source, sensor, farewell);
    expect(await source.admin.mqtt.describe('sensor')).toMatchObject({
      state: 'offline',
      lastLeft: { reason: expect.stringContaining('topic.frozen') },
    });
    expect(await visit(source, { ...sensor, expirySeconds: 0 })).toEqual(['refused']);
    await freeze(source, false);
    expect(await visit(source, sensor, farewell)).toEqual(['resumed']);
    expect(await visit(source, sensor)).toEqual(['new']);
  }, BOTH));

test('a freeze disconnects an idle device before it can end its session', () =>
  mirrored(async ({ source, world }) => {
    await visit(source, 'guest', subscribe('door'));
    const lamp = visit(source, { clientId: 'lamp', expirySeconds: 600 }, subscribe('door'));
    const guest = visit(source, { clientId: 'guest', expirySeconds: 0 });
    await world.sleep(2000);
    await freeze(source);
    expect(await lamp).toEqual(['new', 'suback', 'disconnect']);
    expect(await guest).toEqual(['resumed']);
  }, BOTH));

const BRIEF_OFFSETS = {
  'offsets.retention.minutes': '1',
  'offsets.retention.check.interval.ms': '1000',
};

test.each(
  Object.entries({
    ...MOVES,
    switch: ({ mirrors }: MirrorStage) => mirrors.switch('old', { execute: true }),
    'failover as copied': ({ mirrors }: MirrorStage) =>
      mirrors.failover('old', { force: true, asCopied: true }),
  }),
)(
  'the offsets of a group and the position of a redrive do not expire after a %s, or the way back',
  (how, move) =>
    mirrored(
      async (stage) => {
        const { source, target, world } = stage;
        for (const name of [topic, 'dead']) await source.create(name, {});
        await source.write(topic, 0, 1);
        await work(source, { deadLetterTopic: 'dead' }, () => true);
        expect(await source.admin.queues.redrive('mailer')).toMatchObject({ redriven: 1 });
        await commit(source, 'billing', 1);
        await commit(source, 'cache', 1, true);
        await stage.create();
        await stage.untilMoment();
        const expectKept = async ({ admin }: Stage) => {
          await world.sleep(65_000);
          const groups = (await admin.listGroups()).groups.map(({ group }) => group);
          expect(groups).toContain('billing');
          expect(groups).not.toContain('cache');
          expect((await admin.describeGroup('mailer.redrive')).partitions).toHaveLength(1);
          // Without a moment of the source, a queue keeps only its start offsets.
          if (how === 'failover as copied') return;
          const first = { topic, partition: 0, offset: 0 };
          expect(await admin.queues.job('mailer', first)).toMatchObject({ offset: 1 });
        };
        await move(stage);
        await expectKept(target);
        await move(await rejoined(stage));
        await expectKept(source);
        expect(await source.admin.queues.redrive('mailer')).toMatchObject({ redriven: 0 });
      },
      { source: BRIEF_OFFSETS, target: BRIEF_OFFSETS },
    ),
);

/** Groups and the metadata of their offsets, as the release with metadata.version 15 commits them. */
const PERMANENT = {
  'sink.connect': 'AAAAAAAAAAAAAAAAAAAAAQ ',
  'source.connect': '',
  'mailer.redrive': 'AAAAAAAAAAAAAAAAAAAAAQ',
  counts: '{"time":-1,"last":5,"lastRead":6,"delay":0,"order":5,"highest":5,"run":1,"stores":"a"}',
  repartitioned: '{"time":5,"caughtUp":"1","legacy":"","ahead":[0]}',
};

eachMove('permanent offsets that an older source does not mark outlast a %s', (_, move) =>
  mirrored(
    async (stage) => {
      const { source, target, world } = stage;
      await source.create(topic, {});
      await source.write(topic, 0, 1);
      for (const [group, metadata] of Object.entries({ ...PERMANENT, billing: '{"time":5}' })) {
        const offsets = [{ topic, partition: 0, offset: 1, metadata }];
        await source.admin.resetGroupOffsets({
          group,
          to: { offsets },
          temporary: true,
          execute: true,
        });
      }
      await stage.create();
      await world.sleep(10_000);
      await move(stage);
      await world.sleep(65_000);
      // The position of a redrive is not listed.
      const { partitions } = await target.admin.describeGroup('mailer.redrive');
      expect({ ...(await offsetsOf(target)), 'mailer.redrive': partitions[0]?.offset }).toEqual(
        Object.fromEntries(Object.keys(PERMANENT).map((group) => [group, 1])),
      );
    },
    { hasMoments: false, target: BRIEF_OFFSETS },
  ),
);

test('the settings of a queue carry over before its first read', () =>
  mirrored(async (stage) => {
    await stage.source.create(topic, {});
    await stage.source.admin.queues.alter({
      group: 'mailer',
      mustExist: false,
      set: { [DEAD_LETTERS]: 'dead' },
    });
    await stage.create();
    await MOVES.promotion(stage);
    await work(stage.target);
    expect((await stage.target.admin.queues.describe('mailer')).deadLetterTopic).toBe('dead');
  }));

test('a later part keeps the settings of a queue that has moved, and brings those of others', () =>
  mirrored(async (stage) => {
    const { source, target, mirrors } = stage;
    for (const name of [topic, 'later']) await source.create(name, {});
    await work(source, { topics: [topic, 'later'] });
    await work(source, { group: 'other', topics: ['later'] });
    await source.admin.queues.pause('mailer');
    await stage.create();
    await mirrors.promote('old', { ...PROMOTION, topics: [topic] });
    await target.admin.queues.resume('mailer');
    await source.admin.queues.pause('other');
    await mirrors.promote('old', { ...PROMOTION, topics: ['later'] });
    expect((await target.admin.queues.describe('mailer')).isPaused).toBe(false);
    expect((await target.admin.queues.describe('other')).isPaused).toBe(true);
    expect(JSON.stringify(await mirrors.status('old'))).toMatch(/keep their settings[^"]*mailer/);
  }));

test('a reset at the copy releases a queue before the promotion', () =>
  mirrored(async (stage) => {
    const { source, target, world } = stage;
    await source.create(topic, {});
    await source.write(topic, 0, 3);
    await work(source);
    await source.write(topic, 3, 5);
    await stage.create();
    await world.sleep(4000);
    expect(await work(target)).toEqual([]);
    await target.admin.queues.reset({ group: 'mailer', to: { offset: 2 }, execute: true });
    await world.sleep(3000);
    expect(await work(target)).toEqual([2, 3, 4]);
  }));

test('a packet id is not released once its coordinator knows of the freeze', () =>
  mirrored(
    async ({ source }) => {
      await visit(source, 'sensor', publish('1', { qos: 2 }));
      for (const isFrozen of [true, false]) {
        await source.admin.alterTopicConfig({ topic: 'mqtt', set: { 'topic.frozen': isFrozen } });
        const seen = await visit(source, 'sensor', { cmd: 'pubrel' });
        expect(seen).toEqual(isFrozen ? ['resumed'] : ['resumed', 'pubcomp']);
      }
    },
    { source: SETTINGS, sourceBrokers: 3 },
  ));

test('a moment is not exact if the source compacts its state before that is read', () => {
  const advance = vi.spyOn(SourceCoordinatorState.prototype, 'advance');
  onTestFinished(() => advance.mockRestore());
  return mirrored(
    async (stage) => {
      const { source, world } = stage;
      // The long name fills a segment with few commits.
      const reset = {
        group: 'g'.repeat(240),
        to: { offset: 0 },
        topics: [{ topic, partitions: numbers(0, 10) }],
        execute: true,
      };
      await source.create(topic, {}, 10);
      await commit(source, 'billing', 0);
      await source.admin.resetGroupOffsets(reset);
      advance.mockImplementationOnce(async function (moment) {
        for (let round = 0; round < 100; round++) await source.admin.resetGroupOffsets(reset);
        await world.sleep(8000);
        return this.advance(moment);
      });
      await stage.create();
      await stage.untilMoment();
      const steps = advance.mock.settledResults.map(({ value }) => value?.isExact ?? value);
      expect([steps[0], steps.at(-1)]).toEqual([false, true]);
    },
    { source: { 'offsets.topic.segment.bytes': '65536' } },
  );
});

test('a switch does not begin again when compaction overtakes its last read', () => {
  const advance = vi.spyOn(SourceCoordinatorState.prototype, 'advance');
  onTestFinished(() => advance.mockRestore());
  return mirrored(
    async (stage) => {
      const { source, target, world, mirrors } = stage;
      const topics = [{ topic: 'local', partitions: numbers(0, 10) }];
      const reset = { group: 'g'.repeat(240), to: { offset: 0 }, topics, execute: true };
      for (const name of [topic, 'local']) await source.create(name, {}, 10);
      await commit(source, 'billing', 0);
      await stage.create({ excludedTopics: ['local'] });
      await stage.untilMoment();
      await source.admin.resetGroupOffsets(reset);
      advance.mockClear().mockImplementationOnce(async function (moment) {
        for (let round = 0; round < 100; round++) await source.admin.resetGroupOffsets(reset);
        await world.sleep(8000);
        return this.advance(moment);
      });
      const problems = [];
      world.logListeners.add(({ event, fields }) => {
        if (event.startsWith('a mirror has a problem')) problems.push(fields.why);
      });
      await mirrors.switch('old', { execute: true });
      expect(advance.mock.settledResults[0].value.isExact).toBe(false);
      expect(problems).toEqual([]);
      expect(await offsetsOf(target)).toEqual({ billing: 0 });
    },
    { source: { 'offsets.topic.segment.bytes': '65536' } },
  );
});
