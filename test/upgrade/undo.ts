/** Two hidden topics that had the same name, for the recorded data directories. One was restored once before. */
import type { Relevo } from '@relevo/client';

const [topic, group] = ['hidden', 'hidden-readers'];

/** What `readUndo` must return. */
export const UNDO: readonly string[] = ['first unread', 'second unread'];

export async function recordUndo(relevo: Relevo): Promise<void> {
  const { admin } = relevo;
  await admin.alterBrokerSettings({ set: { 'deleted.topic.retention.ms': '3650d' } });
  for (const value of UNDO) {
    await admin.createTopic({ topic, partitions: 1 });
    for (const each of ['read', value]) await relevo.producer().send({ topic, value: each });
    await admin.resetGroupOffsets({
      group,
      to: { offsets: [{ topic, partition: 0, offset: 1 }] },
      execute: true,
    });
    await admin.deleteTopic(topic);
    if (value === UNDO[0]) await admin.restoreTopic(topic).then(() => admin.deleteTopic(topic));
  }
}

/** Restores the topics, and returns the group's next record in each. */
export async function readUndo(relevo: Relevo): Promise<string[]> {
  const values: string[] = [];
  for (const { topicId } of await relevo.admin.listDeletedTopics()) {
    const as = `restored-${values.length}`;
    await relevo.admin.restoreTopic(topic, { topicId, as });
    for await (const { value } of relevo.consumer({ group, topics: [as], from: 'earliest' })) {
      values.push(String(value));
      break;
    }
  }
  return values;
}
