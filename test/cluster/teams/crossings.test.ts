/** The ways by which data could cross between two teams, although each direct call is refused. */
import { MirroredStateBuilder } from '@relevo/coordination/carried/mirrored-state-builder';
import { MirrorSourceKafkaExtensionApi } from '@relevo/kafka-protocol/mirror-source-api';
import { readBatchHeader } from '@relevo/record/batch-header';
import { RecordCursor } from '@relevo/record/records';
import { batchesOf } from '@relevo/record/validate';
import {
  SourceAnswerCodec,
  SourceQuestionCodec,
  sourceQuestion,
} from '@relevo/rpc/gen/cluster/mirror-source';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { KafkaConnection } from '../../lib/kafka-connection.ts';
import { PERSISTENT } from '../../lib/mqtt-inbox.ts';
import {
  BY_RECORD_NAME,
  CONTEXT,
  avro,
  cutValue,
  letterHeaders,
  mirror,
  password,
  rulesOf,
  setDeadLetters,
  startSites,
  statusOf,
  teamTasks,
  type Site,
} from './site.ts';

const SOON = { timeout: 10_000 };
let old: Site, east: Site, west: Site, a, b;

beforeAll(async () => {
  [old, east, west] = await startSites();
  for (const team of ['a', 'b']) await east.addUser(team, teamTasks(`${team}.`));
  [a, b] = await Promise.all([east.connect('a'), east.connect('b')]);
});
afterAll(() => Promise.all([old, east, west].map((site) => site?.stop())));

describe("the cluster acts with a user's rights", () => {
  test('an imported dead-letter topic without an owner waits until a user confirms one', async () => {
    await old.create('a.mails');
    await setDeadLetters(old, 'a.mailer', 'b.payments');
    await old.work('a', 'a.mailer', 'a.mails', 'first', 'accept');
    await east.create('b.payments', 'a.bounced');
    await east.admin.security.allow({ user: '*', produce: 'b.payments' });
    await east.admin.security.deny({ user: 'a', produce: 'b.payments' });
    const reports = await mirror(east, 'mails', old.asSource({ topics: ['a.mails'] }));
    await east.promote('mails');
    await east.work('a', 'a.mailer', 'a.mails', 'bad', 'reject');
    expect
      .soft(await east.run('doctor').catch(({ stdout }) => stdout))
      .toMatch(/a.mailer[^]*confirmed/);
    expect(await east.values('b.payments')).toEqual([]);
    for (const report of reports) expect(report).toMatch(/unfinished, until a user.*a.mailer/);
    await setDeadLetters(a, 'a.mailer', 'a.bounced');
    await expect.poll(() => east.values('a.bounced'), SOON).toEqual(['bad']);
  });

  test.each(['command', 'http'])(
    'a redrive by %s withholds a letter for a topic that the queue does not read',
    async (way) => {
      const [queue, dead, theirs] = [`a.${way}`, `a.${way}-dead`, `b.${way}`];
      await east.create(queue, dead, theirs);
      await setDeadLetters(a, queue, dead);
      await a
        .producer()
        .send({ topic: dead, value: 'forged', headers: letterHeaders(queue, theirs) });
      await east.work('a', queue, queue, 'real', 'reject');
      await expect.poll(() => east.values(dead), SOON).toHaveLength(2);
      const redrive = async (to?: string) =>
        way === 'command'
          ? east.run(`queue redrive ${queue}${to ? ` --to ${to}` : ''}`)
          : (
              await east.http().send(`POST /v1/topics/${dead}/dead-letters/redrive`, {
                group: queue,
                to: to && [to],
                execute: true,
              })
            ).text;
      const printed = await redrive();
      expect(await east.values(theirs)).toEqual([]);
      expect(printed).toMatch(new RegExp(`(to |")${queue}[^]*withheld.*${theirs}`));
      await redrive(theirs);
      await expect.poll(() => east.values(theirs), SOON).toEqual(['forged']);
      expect(await east.values(queue)).toHaveLength(2);
    },
  );

  test("a consumer group's dead letters go back to the topics that it reads", async () => {
    await east.create('a.clicks', 'a.failed');
    await a.admin.resetGroupOffsets({
      group: 'a.app',
      topics: [{ topic: 'a.clicks' }],
      to: 'earliest',
      execute: true,
    });
    for (const topic of ['b.clicks', 'a.clicks'])
      await east.write('a.failed', 'click', { headers: letterHeaders('a.app', topic) });
    expect(
      await east.http().ok('POST /v1/topics/a.failed/dead-letters/redrive', { group: 'a.app' }),
    ).toMatchObject({
      topics: [{ topic: 'a.clicks' }],
      withheld: [{ topic: 'b.clicks' }],
    });
  });

  test("a deleted user's rules do not return at a standby", async () => {
    await east.create('c.log');
    await east.admin.security.allow({ user: 'carl', consume: 'c.log' });
    await west.addUser('carl');
    await west.admin.mirrors.create(
      'log',
      east.asSource({ topics: ['c.log'], acls: true, refreshMs: 200 }),
    );
    await expect.poll(() => rulesOf(west, 'carl'), SOON).toHaveLength(1);
    await west.admin.security.deleteUser({ user: 'carl' });
    await west.addUser('carl');
    const { warnings } = await west.promote('log');
    expect(await rulesOf(west, 'carl')).toEqual([]);
    expect(warnings.join('\n')).toMatch(/deleted here.*carl/);
  });
});

describe('an import leaves alone what lives here', () => {
  test('a failover keeps the rules for subjects, and the reports name those that it lacks', async () => {
    const { security } = east.admin;
    await east.create('d.events');
    await west.create('e.own');
    for (const subject of ['d.events-value', 'd.shared'])
      await east.register(subject, avro('Event', 'id'));
    await security.allow({
      user: 'dora',
      consume: 'd.events',
      readSchema: ['d.*', 'e.*', 'gone*'],
    });
    await security.deny({ user: 'dora', readSchema: 'd.events-value', mqttSubscribe: 'd/#' });
    await west.addUser('dora');
    const definition = east.asSource(
      { topics: ['d.events'], acls: true, refreshMs: 200 },
      { registry: true },
    );
    const reports = await mirror(west, 'events', definition);
    await expect.poll(() => rulesOf(west, 'dora'), SOON).toContain('read subject gone');
    await security.revoke({ user: 'dora', readSchema: 'gone*' });
    await expect.poll(() => rulesOf(west, 'dora'), SOON).not.toContain('read subject gone');
    await west.admin.mirrors.failover('events', { force: true });
    const read = async (subject: string) =>
      (await west.http('dora').send(`GET /subjects/${subject}/versions`)).status;
    expect(await Promise.all(['d.shared', 'd.events-value', 'e.own-value'].map(read))).toEqual([
      200, 403, 403,
    ]);
    for (const report of reports) {
      expect(report).toMatch(/MQTT.*dora may not read mqttTopic d\/#/);
      expect(report).toMatch(/own subjects.*dora may read subject e\./);
    }
  });

  test("a promotion keeps the settings of another team's queues", async () => {
    await old.create('a.jobs', 'a.dead');
    await east.create('b.jobs', 'b.dead');
    const queues = ['b.idle', 'b.plain', 'b.q'];
    for (const queue of queues) {
      await setDeadLetters(old, queue, 'a.dead');
      await old.work('a', queue, 'a.jobs', 'of A', 'accept');
      if (queue !== 'b.plain') await setDeadLetters(b, queue, 'b.dead');
      if (queue !== 'b.idle') await east.work('b', queue, 'b.jobs', 'of B', 'accept');
    }
    const reports = await mirror(east, 'jobs', old.asSource({ topics: ['a.jobs', 'a.dead'] }));
    await east.promote('jobs');
    const after = await Promise.all(queues.map((queue) => east.admin.queues.describe(queue)));
    expect(after.map((one) => one.deadLetterTopic)).toEqual(['b.dead', undefined, 'b.dead']);
    for (const report of reports)
      expect(report).toMatch(/keep their settings.*b.idle, b.plain, b.q/);
  });

  test("a source grants nothing on a queue that reads this cluster's own topics", async () => {
    await Promise.all([east.create('f.in'), west.create('g.in')]);
    await west.work('admin', 'crew', 'g.in', 'job', 'accept');
    await east.admin.security.allow({ user: 'fay', consume: 'f.in', group: ['crew', 'fays'] });
    const reports = await mirror(west, 'crew', east.asSource({ topics: ['f.in'], acls: true }));
    await west.promote('crew');
    expect(await rulesOf(west, 'fay')).toEqual(['read group fays', 'read topic f.in']);
    for (const report of reports) expect(report).toMatch(/own topics.*fay may read group crew/);
  });

  test("an MQTT session stays its user's, whoever connects or is imported with its client id", async () => {
    await Promise.all([old.create('a.mqtt'), east.create('b.mqtt')]);
    const session = { clientId: 'gateway', ...PERSISTENT };
    for (const [site, team] of [
      [east, 'b'],
      [old, 'a'],
    ] as const) {
      const device = await site.device(team, session);
      await device.subscribe(`${team}/#`);
      await device.publish(`${team}/door`, 'open', true);
      await device.takeThrough(`${team}/door=open`);
      await device.client.endAsync();
    }
    await mirror(east, 'devices', old.asSource({ topics: ['a.mqtt'] }));
    await east.promote('devices');
    for (const clean of [false, true])
      await expect(east.device('a', { ...session, clean })).rejects.toThrow('refused');
    await east.admin.security.deny({ user: 'b', mqttSubscribe: 'b/safe' });
    for (const key of ['b/safe', 'b/door']) await east.write('b.mqtt', 'shut', { key });
    const device = await east.device('b', session);
    expect(await device.takeThrough('b/door=shut')).not.toContain('b/safe=shut');
    await device.client.endAsync();
  });
});

describe('derived data has the rights of its origin', () => {
  beforeAll(async () => {
    for (const user of ['most', 'all']) await west.addUser(user, { consume: '*' });
    await west.admin.security.deny({ user: 'most', consume: 'b.*' });
  });

  test('results and offsets', async () => {
    await west.create('b.tasks');
    await west.work('admin', 'b.tasks', 'b.tasks', 'secret', 'accept');
    await west.admin.resetGroupOffsets({
      group: 'b.app',
      topics: [{ topic: 'b.tasks' }],
      to: 'earliest',
      execute: true,
    });
    for (const topic of ['__share_group_state', '__consumer_offsets'])
      expect([await statusOf(west, 'most', topic), await statusOf(west, 'all', topic)]).toEqual([
        403, 200,
      ]);
    await west.admin.security.allow({ user: 'most', consume: '__share_group_state' });
    expect(await statusOf(west, 'most', '__share_group_state')).toBe(200);
  });

  test('saved records', async () => {
    const { mirrors } = west.admin;
    await east.create('b.orders');
    await mirrors.create('orders', east.asSource({ topics: ['b.orders'] }));
    await west.promote('orders');
    await west.write('b.orders', 'secret');
    await mirrors.rejoin('orders', {}, { execute: true, endDrill: true });
    const [{ handover }] = (await mirrors.status('orders')).topics;
    for (const user of ['b', 's', 'stranded']) await west.addUser(user, { consume: `${user}*` });
    const answers = ['most', 's', 'b', 'all', 'stranded'].map((user) =>
      statusOf(west, user, handover.savedTopic),
    );
    expect(await Promise.all(answers)).toEqual([403, 403, 200, 200, 200]);
  });

  test('the refusal of a schema id', async () => {
    const id = await east.register('b.secret-value', avro('Plan', 'price'));
    for (const path of ['', '/schema', '/subjects', '/versions']) {
      const { status, text } = await east.http('a').send(`GET /schemas/ids/${id}${path}`);
      expect([status, text]).toEqual([403, expect.not.stringContaining('secret')]);
    }
  });

  test('the refusal of a record', async () => {
    await a.admin.createTopic({ topic: 'a.typed', partitions: 1, config: BY_RECORD_NAME });
    const refusal = async (subject: string, schema: string) =>
      a
        .producer()
        .send({ topic: 'a.typed', value: cutValue(await east.register(subject, schema)) })
        .catch(String);
    const hidden = [
      await refusal('b.Pay', avro('b.Pay', 'secret')),
      await refusal('b.pay-value', avro('secret', 'id')),
    ];
    expect(
      JSON.stringify([hidden, await east.http('a').ok('GET /v1/topics/a.typed/violations')]),
    ).not.toContain('secret');
    expect(hidden[0]).toContain('right to read');
    expect(await refusal('a.Own', avro('a.Own', 'colour'))).toContain('colour');
  });

  test('a context', async () => {
    await east.create('a.notes');
    await east.register(':.b:a.notes-value', avro('Note', 'secret'));
    const enter = (context: string) =>
      east.http('a').send('PATCH /v1/topics/a.notes/settings', { set: { [CONTEXT]: context } });
    expect((await enter('.b')).status).toBe(403);
    await expect(
      a.admin.createTopic({ topic: 'a.later', config: { [CONTEXT]: '.b' } }),
    ).rejects.toThrow('"read" on subject');
    expect((await enter('.fresh')).status).toBe(200);
    await east.admin.security.allow({ user: 'a', readSchema: ':.b:a.*' });
    expect((await enter('.b')).status).toBe(200);
  });

  test('what a schema refers to', async () => {
    await east.create('a.outer');
    await east.register('b.inner', avro('Inner', 'secret'));
    const references = [{ name: 'Inner', subject: 'b.inner', version: 1 }];
    const id = await east.register('a.outer-value', avro('Outer', 'inner', 'Inner'), {
      references,
    });
    const api = east.http('a');
    await api.ok(`GET /schemas/ids/${id}`);
    const ask = () => [
      api.send(`GET /schemas/ids/${id}?format=resolved`),
      api.send('POST /v1/topics/a.outer/records?encode=true', {
        records: [{ value: { inner: {} } }],
      }),
    ];
    for (const { text } of await Promise.all(ask())) expect(text).not.toContain('secret');
    await east.admin.security.allow({ user: 'a', readSchema: 'b.inner' });
    for (const { text } of await Promise.all(ask())) expect(text).toContain('secret');
  });
});

test('restoring a topic under another name needs the right to delete it', async () => {
  await east.create('b.feed');
  await east.admin.security.allow({ user: 'a', consume: 'b.feed' });
  await b.admin.deleteTopic('b.feed');
  await expect(a.admin.restoreTopic('b.feed', { as: 'a.mine' })).rejects.toThrow(
    '"delete" on topic "b.feed"',
  );
  await b.admin.restoreTopic('b.feed', { as: 'b.back' });
});

test("one team's mirror gets that team's offsets and results, and only the decisions of transactions", async () => {
  for (const name of ['h.shown', 'i.secret']) {
    await west.create(name);
    await west.work('admin', name, name, `result of ${name}`, 'accept');
    for (const group of ['h.app', 'i.secret-app'])
      await west.admin.resetGroupOffsets({
        group,
        topics: [{ topic: name }],
        to: 'latest',
        execute: true,
      });
  }
  await west.work('admin', 'h.shown', 'i.secret', 'secret', 'accept');
  await (
    await west.connect('admin')
  )
    .producer({ transactionalId: 'secret' })
    .transaction((open) => open.send({ topic: 'i.secret' }));
  await west.addUser('h');
  await west.run('acl allow h --mirror --consume h.* --right-prefix describe:group:h.');
  const kafka = await KafkaConnection.open(west.kafka);
  await kafka.logIn('h', password);
  const send = (question) =>
    kafka.call(MirrorSourceKafkaExtensionApi, {
      authBytes: SourceQuestionCodec.encode(sourceQuestion(question)),
    });
  const ask = async (question) => SourceAnswerCodec.decode((await send(question)).authBytes);
  const { stateTopics } = await ask({
    topics: ['h.shown'],
    wantsMoment: true,
    takesMasked: true,
    isFinal: true,
  });
  const positions = stateTopics.map(({ id }) => ({
    topicId: id,
    partition: 0,
    offset: 0,
    lastEpoch: -1,
  }));
  const text = Buffer.from((await send({ positions })).authBytes).toString('latin1');
  expect(['h.app', 'result of h.shown', 'secret'].map((part) => text.includes(part))).toEqual([
    true,
    true,
    false,
  ]);

  const committing = async () => {
    const at = stateTopics.findIndex(({ name }) => name === '__transaction_state');
    const { batches } = (await ask({ positions })).reads[at];
    const [fold, counts] = [new MirroredStateBuilder(() => true), []];
    const reader = fold.readerOf('__transaction_state', 0);
    for (const batch of batchesOf(batches))
      for (
        const cursor = new RecordCursor(batches, batch.at, readBatchHeader(batches, batch.at));
        cursor.next();
      ) {
        reader.replay(cursor);
        counts.push(fold.committing.length);
      }
    return counts.join('');
  };
  await expect.poll(committing, SOON).toMatch(/^0+1+0+$/);
  await west.admin.security.revoke({ user: 'h', mirror: true });
  expect((await send({ positions })).errorMessage).toContain('clusterAction');
  kafka.close();
});
