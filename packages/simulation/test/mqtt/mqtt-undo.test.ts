/** What MQTT sessions get from a topic whose deletion is undone, or that comes from a backup. */
import { expect, test } from 'vitest';
import { staged } from '../stages/archive-stage.ts';
import type { Stage } from '../stages/archive-stage.ts';
import { publish, subscribe, visit } from '../stages/mirror-devices.ts';

test('a subscription made while its topic is deleted gets only later messages', () =>
  staged({ 'archive.store': '', 'listener.mqtt': '0.0.0.0:1883' }, async (stage) => {
    const { admin, world } = stage;
    const { topicId } = await admin.createTopic({ topic: 'mqtt', assignment: [[1, 2, 0]] });
    await visit(stage, 'early', subscribe('door'));
    await visit(stage, 'wider', subscribe('window'));
    await visit(stage, 'sensor', publish('old'));
    await admin.deleteTopic('mqtt');
    for (const id of ['late', 'wider']) await visit(stage, id, subscribe('door'));
    await visit(stage, 'member', subscribe('$share/all/door'));
    const connected = visit(stage, 'connected', subscribe('door'));
    await world.sleep(500);
    // The subscriptions have created the topic again.
    await admin.deleteTopic('mqtt');
    await admin.restoreTopic('mqtt', { topicId });
    await visit(stage, 'sensor', publish('new'));

    expect(await connected).toEqual(['new', 'suback', 'new']);
    expect(await visit(stage, 'early')).toEqual(['resumed', 'old', 'new']);
    for (const id of ['late', 'wider', 'member'])
      expect(await visit(stage, id)).toEqual(['resumed', 'new']);
  }));

const MQTT = { 'listener.mqtt': '0.0.0.0:1883', 'mqtt.topics': 'sensors/#=sensors' };
const write = ({ producer }: Stage, value: string, topic = 'mqtt') =>
  producer.send({ topic, partition: 0, key: 'door', value });

test.each([
  ['undo', 'other'],
  ['undo', 'sensors'],
  ['backup', 'other'],
])('after the %s of topic %s under their name, sessions get only later messages', (how, topic) =>
  staged(MQTT, async (stage) => {
    const { admin, backups, world } = stage;
    await admin.createTopic({ topic, assignment: [[1, 2, 0]] });
    await visit(stage, 'reader', subscribe('sensors/#'));
    await visit(stage, 'away', subscribe('door'));
    await visit(stage, 'member', subscribe('$share/all/door'));
    await write(stage, 'old', topic);
    await backups.create();
    const connected = visit(stage, 'connected', subscribe('door'));
    await world.sleep(300);
    for (const name of ['mqtt', topic]) await admin.deleteTopic(name);
    if (how === 'undo') await admin.restoreTopic(topic, { as: 'mqtt' });
    else await backups.restoreTopic('latest', { topic, as: 'mqtt' });
    await world.sleep(500);
    await write(stage, 'later');

    expect(await connected).toEqual(['new', 'suback', 'later']);
    for (const id of ['away', 'member'])
      expect(await visit(stage, id)).toEqual(['resumed', 'later']);
  }),
);

test('sessions keep their places in a backup of their own topic', () =>
  staged(MQTT, async (stage) => {
    const { admin, backups } = stage;
    await stage.create('mqtt', {});
    await write(stage, 'old');
    for (const id of ['behind', 'ahead', 'silent']) await visit(stage, id, subscribe('door'));
    await write(stage, 'saved');
    await backups.create();
    await write(stage, 'lost');
    await visit(stage, 'ahead');
    await visit(stage, { clientId: 'silent', acknowledges: false });
    await admin.deleteTopic('mqtt');
    await backups.restoreTopic('latest', { topic: 'mqtt' });
    await visit(stage, 'sensor', publish('later'));

    expect(await visit(stage, 'ahead')).toEqual(['resumed', 'later']);
    for (const id of ['behind', 'silent']) {
      expect(await visit(stage, id)).toEqual(['resumed', 'saved', 'later']);
      expect(await visit(stage, id)).toEqual(['resumed']);
    }
  }));

test.each(['deleted', 'purged'])('a backup brings back the retained message of a %s topic', (how) =>
  staged(MQTT, async (stage) => {
    const { admin, backups } = stage;
    await stage.create('mqtt', {});
    await visit(stage, 'sensor', publish('saved', { retain: true }));
    await backups.create();
    await visit(stage, 'sensor', publish('lost', { retain: true }));
    await admin.deleteTopic('mqtt', { purge: how === 'purged' });
    await backups.restoreTopic('latest', { topic: 'mqtt' });
    expect(await visit(stage, 'lamp', subscribe('door'))).toEqual(['new', 'suback', 'saved']);
  }),
);

test('sessions keep their places in a topic that had another name in between', () =>
  staged(MQTT, async (stage) => {
    const { admin } = stage;
    await visit(stage, 'early', subscribe('door'), publish('old'));
    await admin.deleteTopic('mqtt');
    await admin.restoreTopic('mqtt', { as: 'aside' });
    await visit(stage, 'early');
    await visit(stage, 'late', subscribe('door'));
    for (const name of ['mqtt', 'aside']) await admin.deleteTopic(name);
    await admin.restoreTopic('aside', { as: 'mqtt' });
    await write(stage, 'later');
    for (const id of ['early', 'late'])
      expect(await visit(stage, id)).toEqual(['resumed', 'later']);
  }));

test('a session misses nothing that was published under its name while it was away', () =>
  staged(MQTT, async (stage) => {
    const { admin } = stage;
    const { topicId } = await stage.create('other', {});
    await write(stage, 'old', 'other');
    await visit(stage, 'away', subscribe('door'));
    for (const name of ['mqtt', 'other']) await admin.deleteTopic(name);
    await admin.restoreTopic('other', { as: 'mqtt' });
    await visit(stage, 'sensor', publish('first'));
    await admin.deleteTopic('mqtt');
    await admin.restoreTopic('mqtt', { topicId });
    await write(stage, 'second');
    expect(await visit(stage, 'away')).toEqual(['resumed', 'first', 'second']);
  }));

test.each([
  ['creation', 'other'],
  ['undo', 'other'],
  ['undo', 'sensors'],
  ['backup', 'other'],
])('absent sessions miss nothing of a topic that took the name by %s (%s)', (how, topic) =>
  staged(MQTT, async (stage) => {
    const { admin, backups } = stage;
    const original = await stage.create('mqtt', {});
    await stage.create(topic, {});
    await visit(stage, 'reader', subscribe('sensors/#'));
    await write(stage, 'old', topic);
    for (const id of ['away', 'longer']) await visit(stage, id, subscribe('door'));
    await visit(stage, 'member', subscribe('$share/all/door'));
    await write(stage, 'unread');
    if (how === 'backup') await backups.create();
    for (const name of ['mqtt', topic]) await admin.deleteTopic(name);
    if (how === 'creation') await stage.create('mqtt', {});
    else if (how === 'undo') await admin.restoreTopic(topic, { as: 'mqtt' });
    else await backups.restoreTopic('latest', { topic, as: 'mqtt' });
    const { topicId } = await admin.describeTopic('mqtt');
    for (const value of ['first', 'second']) {
      await write(stage, value);
      await admin.deleteTopic('mqtt');
      await admin.restoreTopic('mqtt', { topicId });
    }
    for (const id of ['away', 'member'])
      expect(await visit(stage, id)).toEqual(['resumed', 'first', 'second']);

    await admin.deleteTopic('mqtt');
    await admin.restoreTopic('mqtt', { topicId: original.topicId });
    for (const id of ['away', 'longer', 'member'])
      expect(await visit(stage, id)).toEqual(['resumed', 'unread']);
  }),
);
