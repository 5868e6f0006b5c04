/** Cases about topics, settings and groups that a client manages. */
import { expect } from 'vitest';
import { untilMetadataIsCurrent } from '../lib/current-metadata.ts';
import { until } from '../lib/wait.ts';
import { Member } from './member.ts';
import type { Stage } from './stage.ts';

export async function itFindsTopics(stage: Stage): Promise<void> {
  const topic = await stage.newTopic(2);
  expect(await stage.program.ask('topics', {})).toContain(topic);
  const { partitions } = await stage.relevo.admin.describeTopic(topic);
  const wanted = partitions.map(({ partition, leader, replicas }) => ({
    partition,
    leader,
    replicas,
  }));
  expect(await stage.program.ask('describeTopic', { topic })).toEqual(wanted);
}

export async function itManagesTopics(stage: Stage): Promise<void> {
  const { program, relevo } = stage;
  const topic = stage.newName();
  const config = { 'retention.ms': '3600000', 'cleanup.policy': 'delete' };
  await program.ask('createTopic', { topic, partitions: 2, replicas: stage.replicas, config });
  const configOf = async (): Promise<Readonly<Record<string, string>>> => {
    const described = await relevo.admin.describeTopic(topic);
    return Object.fromEntries(described.config.map(({ name, value }) => [name, value]));
  };
  expect(await configOf()).toMatchObject(config);
  await program.ask('setConfig', { topic, config: { 'retention.ms': '7200000' } });
  expect(await configOf()).toMatchObject({ 'retention.ms': '7200000' });
  expect(await program.ask('getConfig', { topic })).toMatchObject({
    'retention.ms': '7200000',
    'cleanup.policy': 'delete',
    'min.insync.replicas': '2',
  });
  await program.ask('addPartitions', { topic, partitions: 5 });
  expect((await relevo.admin.describeTopic(topic)).partitions).toHaveLength(5);
  await untilMetadataIsCurrent(stage.cluster);

  const records = Array.from({ length: 10 }, (_, at) => ({
    partition: 1,
    key: 'k',
    value: `${at}`,
  }));
  await program.ask('produce', { topic, records });
  await program.ask('deleteRecords', { topic, partition: 1, offset: 7 });
  const starts = await relevo.admin.listOffsets({ topic, partitions: [1], at: 'earliest' });
  expect(starts.map(({ offset }) => offset)).toEqual([7]);

  await program.ask('deleteTopic', { topic });
  await expect(relevo.admin.describeTopic(topic)).rejects.toThrow('does not exist');
  const ofTheSdk = await stage.newTopic();
  await program.ask('deleteTopic', { topic: ofTheSdk });
  await expect(relevo.admin.describeTopic(ofTheSdk)).rejects.toThrow('does not exist');
}

export async function itManagesGroups(stage: Stage): Promise<void> {
  const { program, relevo } = stage;
  const topic = await stage.newTopic();
  const group = `group-of-${topic}`;
  await stage.write(topic, [{ partition: 0, key: null, value: 'only' }]);
  const member = await Member.join(stage.start(), { topic, group, protocol: 'eager' });
  await until('the record', async () => {
    await member.check();
    return member.records.length > 0;
  });
  expect(await program.ask('groups', {})).toContain(group);
  expect(await program.ask('describeGroup', { group })).toEqual({ state: 'Stable', members: 1 });
  await member.leave();
  expect(await program.ask('describeGroup', { group })).toEqual({ state: 'Empty', members: 0 });
  expect(await program.ask('committed', { topic, group })).toEqual({ 0: 1 });
  await program.ask('deleteGroup', { group });
  const { groups } = await relevo.admin.listGroups();
  expect(groups.map((each) => each.group)).not.toContain(group);
  await member.program.kill();
}
