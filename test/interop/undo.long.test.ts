/** A Kafka client deletes a topic by mistake, and an operator brings it back while the client keeps running. */
import { expect, test } from 'vitest';
import { relevo as run } from '../../packages/cli/test/host.ts';
import { untilMetadataIsCurrent } from '../lib/current-metadata.ts';
import { CONFLUENT_KAFKA, JAVA } from './clients.ts';
import { withCluster } from './suite.ts';

withCluster([JAVA, CONFLUENT_KAFKA], (stageOf) => {
  test('goes on with a restored topic, beside a new one of its name', async () => {
    const stage = stageOf();
    const { program, cluster, relevo } = stage;
    const command = async (...args: string[]): Promise<string> => {
      const { stdout, stderr } = await run([...args, '--bootstrap', cluster.bootstrap.join()]);
      await untilMetadataIsCurrent(cluster);
      return stdout + stderr;
    };
    const timestamp = Date.now();
    const recordsOf = (value: string) => [{ partition: 0, key: null, value, timestamp }];
    const produce = (to: string, value: string) =>
      program.ask('produce', { topic: to, records: recordsOf(value), idempotent: true });
    const topic = await stage.newTopic(1, { 'retention.ms': '7200000' });
    const [group, id, restored] = [topic, topic, `${topic}-restored`];
    const commit = (offset: number) =>
      relevo.admin.resetGroupOffsets({
        group,
        to: { offsets: [{ topic, partition: 0, offset }] },
        execute: true,
      });
    await produce(topic, 'before');
    await commit(1);
    await program.ask('beginTransaction', { id, topic, records: recordsOf('during') });

    await program.ask('deleteTopic', { topic });
    await untilMetadataIsCurrent(cluster);
    expect(await program.ask('topics', {})).not.toContain(topic);
    await program.ask('endTransaction', { id, commits: true });
    expect(await command('topic', 'list', '--deleted')).toContain(topic);
    expect(await command('doctor')).toContain('can be restored');
    await command('topic', 'create', topic);
    await produce(topic, 'misplaced');
    await commit(0);
    expect(await command('topic', 'restore', topic)).toContain('already exists');
    expect(await command('topic', 'restore', topic, '--as', restored)).toContain('restored topic');

    // The client numbers this batch like its first one, which the log remembers.
    await produce(restored, 'after');
    expect(await program.ask('getConfig', { topic: restored })).toMatchObject({
      'retention.ms': '7200000',
    });

    expect(await command('topic', 'delete', topic, '--purge')).not.toContain('undo');
    expect(await program.ask('committed', { topic: restored, group })).toEqual({ 0: 1 });
    expect(await command('topic', 'delete', restored)).toContain('undo until');
    await command('topic', 'restore', restored);
    await produce(restored, 'again');
    const read = await program.ask('read', { topic: restored, partition: 0, offset: 0, count: 4 });
    expect(read.map(({ value }) => value)).toEqual(['before', 'during', 'after', 'again']);

    // librdkafka ignores the lower leader epoch of a new topic, as it does with Kafka. So the leader must stay.
    const [{ replicas }] = (await relevo.admin.describeTopic(restored)).partitions;
    await command('topic', 'delete', restored, '--purge');
    await relevo.admin.createTopic({ topic: restored, assignment: [replicas] });
    await untilMetadataIsCurrent(cluster);
    expect(await produce(restored, 'anew')).toEqual([0]);

    // The usual repair: the topic that has taken the name makes way for the old one.
    const other = await stage.newTopic();
    await produce(other, 'first');
    const { topicId } = await relevo.admin.describeTopic(other);
    await command('topic', 'delete', other);
    await command('topic', 'create', other);
    await produce(other, 'misplaced');
    await command('topic', 'delete', other);
    await command('topic', 'restore', other, `--id=${topicId}`);
    expect(await produce(other, 'last')).toEqual([1]);
    await command('topic', 'purge', other);
    expect(await relevo.admin.listDeletedTopics()).toEqual([]);
  });
});
