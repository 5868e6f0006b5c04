/** Programs that were written for earlier releases keep working. */
import * as sdk from '@relevo/client';
import { expect, test } from 'vitest';
import { groupScenario } from './group/group-world.ts';

test('errors are instances of ClientError, and OWN_ERRORS explains their codes', async () => {
  const error: unknown = await sdk.Relevo.connect({ brokers: [] }).catch(
    (thrown: unknown) => thrown,
  );
  expect(error).toBeInstanceOf(sdk.ClientError);
  expect(sdk.OWN_ERRORS).toHaveProperty((error as sdk.ClientError).code);
});

test(
  'a record without a value has the value null, and a consumed record can be sent on',
  groupScenario(async ({ admin: relevo }) => {
    const producer = relevo.producer();
    const first = async (topic: string) => {
      for await (const record of relevo.consumer({ topics: [topic], from: 'earliest' }))
        return record;
      throw new Error('no record');
    };
    await producer.send({ topic: 'orders', key: 'k1', headers: { source: 'web' } });
    const original = await first('orders');
    expect([String(original.key), original.value]).toEqual(['k1', null]);

    await relevo.admin.createTopic({ topic: 'copies', partitions: 4 });
    await producer.send({ ...original, topic: 'copies', offset: 7 } as typeof original);
    expect(await first('copies')).toEqual({ ...original, topic: 'copies' });
  }),
);

test(
  'a listed or created topic can be created again under another name',
  groupScenario(async ({ admin: { admin } }) => {
    const [listed] = await admin.listTopics();
    const created = await admin.createTopic({ ...listed, topic: 'second' });
    const third = await admin.createTopic({ ...created, topic: 'third' });
    expect(third).toMatchObject({ topic: 'third', partitions: 4 });
    expect(third.topicId).not.toBe(created.topicId);
  }),
);

test(
  'the description of a topic has compression.type',
  groupScenario(async ({ admin: { admin } }) => {
    const { config } = await admin.describeTopic('orders');
    const entry = config.find(({ name }) => name === 'compression.type');
    expect(entry).toMatchObject({ value: 'producer', isDefault: true });
  }),
);
