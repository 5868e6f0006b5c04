import { expect, test } from 'vitest';
import { staged } from '../stages/archive-stage.ts';

test('a frozen log gets the marker of an open transaction, and none for those that it refuses', () =>
  staged({}, async (stage) => {
    const producer = stage.relevo.producer();
    const write = (value) => producer.transaction((tx) => tx.send({ topic: 't', value }));
    const setFrozen = async (isFrozen) => {
      await stage.admin.alterTopicConfig({ topic: 't', set: { 'topic.frozen': isFrozen } });
      await stage.world.sleep(500);
    };
    await stage.create('t', {});
    await producer.transaction(async (tx) => {
      await tx.send({ topic: 't', value: '1' });
      await setFrozen(true);
    });
    for (const value of ['2', '3']) await expect(write(value)).rejects.toThrow('topic.frozen');
    await stage.world.sleep(500);
    expect(await stage.offset('t', 'latest')).toBe(2);

    await setFrozen(false);
    await write('4');
    await stage.world.sleep(500);
    expect(await stage.read('t')).toEqual([1, 4]);
  }));
