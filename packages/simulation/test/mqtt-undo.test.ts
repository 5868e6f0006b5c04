/** What MQTT sessions get from a topic whose deletion is undone. */
import { expect, test } from 'vitest';
import { staged } from './archive-stage.ts';
import { publish, subscribe, visit } from './mirror-devices.ts';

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
