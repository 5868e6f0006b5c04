import { GROUPS_TOPIC, coordinatorPartitionOfGroup } from '@relevo/domain/groups-topic';
import { CoordinatorLink } from '#compiled/group/coordinator-link';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { groupScenario, outcomeOf, upTo } from './group-world.ts';

describe('consumers of a group', () => {
  test(
    'share the partitions, also when one comes or leaves, and read each record once',
    groupScenario(async (scene) => {
      const a = await scene.instance('a');
      const reading = [scene.readAll(a)];
      await scene.write(0, 40);
      await scene.untilRead(40);
      const b = await scene.instance('b');
      reading.push(scene.readAll(b));
      await scene.untilAssigned([a, b], 4);
      expect(b.consumer.assignment()).toHaveLength(2);
      await scene.write(40, 80);
      await scene.untilRead(80);
      await a.consumer.close();
      await scene.untilAssigned([b], 4);
      await scene.write(80, 120);
      await scene.untilRead(120);
      await b.consumer.close();
      await Promise.all(reading);
      expect(scene.values()).toEqual(upTo(120));
      expect(scene.values('b').length).toBeGreaterThan(40);
      expect(a.told.map((line) => line.split(' ')[0])).toEqual(['assigned', 'revoked', 'revoked']);
    }),
  );

  test(
    'get the last record again after "break" and "throw", and nothing else',
    groupScenario(async (scene) => {
      await scene.write(0, 10, 1);
      const { consumer } = await scene.instance('a');
      for await (const record of consumer) {
        scene.note('a', record);
        if (record.offset === 3) break;
      }
      const second = await scene.instance('b');
      const failing = async (): Promise<void> => {
        for await (const record of second.consumer) {
          scene.note('b', record);
          if (record.offset === 6) throw new Error('no stock');
        }
      };
      await expect(failing()).rejects.toThrow('no stock');
      const third = await scene.instance('c');
      void scene.readAll(third);
      await scene.untilRead(10);
      expect(scene.values('a')).toEqual([0, 1, 2, 3]);
      expect(scene.values('b')).toEqual([3, 4, 5, 6]);
      expect(scene.values('c')).toEqual([6, 7, 8, 9]);
      await third.consumer.close();
    }),
  );

  test(
    'finish the current record when they are closed or aborted, so that nothing is read twice',
    groupScenario(async (scene) => {
      await scene.write(0, 90);
      const abort = new AbortController();
      const a = await scene.instance('a');
      const reading = scene.readAll(a, 20);
      await scene.untilRead(30);
      await a.consumer.close();
      await reading;
      const b = await scene.instance('b', { signal: abort.signal });
      const aborted = expect(scene.readAll(b, 20)).rejects.toMatchObject({ code: 'ABORTED' });
      await scene.untilRead(60);
      abort.abort();
      await aborted;
      await b.client.close();
      const c = await scene.instance('c');
      void scene.readAll(c);
      await scene.untilRead(90);
      expect(scene.values()).toEqual(upTo(90));
      await c.consumer.close();
    }),
  );

  test(
    'leave its partitions to a static member that is restarted, also after it was killed',
    groupScenario(async (scene) => {
      const a = await scene.instance('a', { instanceId: 'pod-a' });
      const b = await scene.instance('b', { instanceId: 'pod-b' });
      void scene.readAll(a);
      void scene.readAll(b);
      await scene.untilAssigned([a, b], 4);
      const before = a.told.length;
      const had = b.consumer.assignment().map(({ partition }) => partition);
      await b.consumer.close();
      const c = await scene.instance('c', { instanceId: 'pod-b' });
      void scene.readAll(c);
      await scene.untilAssigned([a, c], 4);
      await c.process.kill({ unsynced: 'keep' });
      const d = await scene.instance('d', { instanceId: 'pod-b' });
      void scene.readAll(d);
      await scene.untilAssigned([a, d], 4);
      expect(d.consumer.assignment().map(({ partition }) => partition)).toEqual(had);
      expect(a.told).toHaveLength(before);
    }),
  );

  test(
    'take over from one that was killed within 5 s',
    groupScenario(async (scene) => {
      const a = await scene.instance('a');
      const b = await scene.instance('b');
      void scene.readAll(a);
      void scene.readAll(b);
      await scene.untilAssigned([a, b], 4);
      const killedMs = scene.world.nowMs;
      await a.process.kill({ unsynced: 'keep' });
      await scene.write(0, 40);
      await scene.untilRead(40);
      expect(scene.world.nowMs - killedMs).toBeLessThan(5_000);
      expect(scene.values('b')).toEqual(upTo(40));
    }),
  );

  test(
    'one that misses pings within its session keeps its partitions',
    groupScenario(
      async (scene) => {
        const a = await scene.instance('a');
        void scene.readAll(a);
        await scene.untilAssigned([a], 4);
        a.process.pause();
        await scene.write(0, 40);
        await scene.world.sleep(30_000);
        a.process.resume();
        await scene.untilRead(40, 10_000);
        expect(a.told.filter((line) => line.startsWith('lost'))).toEqual([]);
      },
      { settings: { 'group.consumer.session.timeout.ms': '45000' } },
    ),
  );

  test(
    'one that was frozen for longer than its session returns nothing that others have',
    groupScenario(async (scene) => {
      const a = await scene.instance('a');
      const b = await scene.instance('b');
      void scene.readAll(a);
      void scene.readAll(b);
      await scene.untilAssigned([a, b], 4);
      a.process.pause();
      // More than it can read before it is frozen, so some wait in its buffers.
      await scene.write(0, 400);
      await scene.untilRead(400, 60_000);
      const before = scene.values('a').length;
      a.process.resume();
      await scene.world.until('it has noticed', () => a.told.length > 1, 10_000);
      expect(a.told[1]).toMatch(/^lost \d,\d: /);
      expect(scene.values('a')).toHaveLength(before);
      await scene.untilAssigned([a, b], 4);
      expect(scene.values()).toEqual(upTo(400));
    }),
  );

  test.each([
    ['lost its connections', 0],
    ['lost them while it was frozen, and wakes up before its session ends', 5_000],
  ])('one that %s returns nothing that others have', (_, frozenMs) =>
    groupScenario(async (scene) => {
      const [a, b] = [await scene.instance('a'), await scene.instance('b')];
      // It is slow, so it has unread records when it is cut off.
      const reading = scene.readAll(a, 100);
      void scene.readAll(b);
      await scene.untilAssigned([a, b], 4);
      await scene.write(0, 400);
      await scene.world.until('a reads', () => scene.values('a').length > 3, 10_000);
      if (frozenMs > 0) a.process.pause();
      await scene.world.sleep(500);
      const repair = await scene.cut(a);
      await scene.world.sleep(frozenMs);
      a.process.resume();
      await scene.untilRead(400, 20_000);
      repair();
      await scene.untilAssigned([a, b], 4);
      expect(a.told.filter((line) => line.startsWith('lost'))).toHaveLength(1);
      await a.consumer.close();
      await reading;
    })(),
  );

  test(
    'go on without a loss when their coordinator is killed',
    groupScenario(
      async (scene) => {
        const instances = [await scene.instance('a'), await scene.instance('b')];
        for (const each of instances) void scene.readAll(each);
        await scene.untilAssigned(instances, 4);
        await scene.write(0, 40);
        await scene.untilRead(40);
        const { partitions } = await scene.admin.admin.describeTopic(GROUPS_TOPIC);
        const { leader = 0 } =
          partitions[coordinatorPartitionOfGroup('billing', partitions.length)] ?? {};
        await scene.cluster.process(leader).kill({ unsynced: 'keep' });
        const [a] = instances;
        await a?.consumer.commit();
        await scene.write(40, 80);
        await scene.untilRead(80);
        await scene.world.sleep(10_000);
        expect(
          instances.flatMap(({ told }) => told).filter((line) => line.startsWith('lost')),
        ).toEqual([]);
        expect(scene.values()).toEqual(upTo(80));
      },
      { brokers: 3 },
    ),
  );
});

describe('offsets', () => {
  test(
    'can be chosen in "onAssigned"; paused partitions return nothing until they are resumed',
    groupScenario(async (scene) => {
      await scene.write(0, 40);
      const ends = upTo(4).map((partition) => ({ topic: 'orders', partition, offset: 8 }));
      const a = await scene.instance('a', {
        onAssigned: async () => {
          for (const end of ends) await a.consumer.seek(end);
          a.consumer.pause(ends.slice(2));
        },
      });
      for (const { partition } of ends) scene.owners.set(partition, 'a');
      void scene.readAll(a);
      await scene.untilRead(4);
      await scene.world.sleep(2_000);
      expect(scene.values()).toEqual([32, 33, 36, 37]);
      a.consumer.resume();
      await scene.untilRead(8);
      expect(scene.values()).toEqual(upTo(8).map((index) => 32 + index));
      expect(ends.map((end) => a.consumer.lag(end))).toEqual([0, 0, 0, 0]);
      await a.consumer.close();
    }),
  );

  test(
    'of a deleted topic do not count for a new one with its name',
    groupScenario(async (scene) => {
      const { admin } = scene.admin;
      await scene.write(0, 10, 1);
      const a = await scene.instance('a', { autoCommitIntervalMs: 60_000 });
      const reading = scene.readAll(a, 1_000);
      await scene.untilRead(10);
      // While the last record is processed.
      await admin.deleteTopic('orders');
      await admin.createTopic({ topic: 'orders', partitions: 4 });
      await scene.write(100, 130, 1);
      await scene.untilRead(40, 60_000);
      await a.consumer.close();
      await reading;
    }),
  );

  test(
    'are there before the first record, so that nothing is skipped if a partition without any moves',
    groupScenario(async (scene) => {
      const options = { from: 'latest', autoCommit: false } as const;
      await scene.write(0, 4);
      const a = await scene.instance('a', {
        ...options,
        onRevoked: () => scene.write(4, 8),
      });
      void scene.readAll(a);
      await a.consumer.start();
      await scene.world.sleep(1_000);
      const b = await scene.instance('b', options);
      void scene.readAll(b);
      await scene.untilRead(4);
      expect(scene.values()).toEqual([4, 5, 6, 7]);
      await a.process.kill({ unsynced: 'keep' });
      await b.consumer.close();
    }),
  );

  test(
    'committed by hand do not go back when the loop ends',
    groupScenario(async (scene) => {
      await scene.write(0, 4);
      const a = await scene.instance('a');
      for await (const { topic, partition, offset } of a.consumer) {
        await a.consumer.commit([{ topic, partition, offset: offset + 1 }]);
        if (partition === 3) break;
      }
      const { partitions } = await a.client.admin.describeGroup(a.consumer.group);
      expect(partitions.find(({ partition }) => partition === 3)?.offset).toBe(1);
    }),
  );

  test(
    'are refused when the consumer is closed meanwhile, and the coordinator is away',
    groupScenario(async (scene) => {
      await scene.write(0, 4);
      const a = await scene.instance('a', { autoCommit: false, rebalanceTimeoutMs: 1_000 });
      for await (const { topic, partition, offset } of a.consumer) {
        await scene.cluster.process(0).kill({ unsynced: 'keep' });
        const closed = a.consumer.close();
        await a.sleep(2_500);
        const commit = a.consumer.commit([{ topic, partition, offset: offset + 1 }]);
        await expect(commit).rejects.toMatchObject({ code: 'TIMED_OUT' });
        await closed;
        break;
      }
    }),
  );

  test(
    'are refused, not ignored, if the current record was lost while it was worked on',
    groupScenario(async (scene) => {
      await scene.write(0, 4, 1);
      const a = await scene.instance('a', { autoCommit: false });
      const outcomes: string[] = [];
      const reading = (async () => {
        for await (const { offset } of a.consumer) {
          if (offset === 1 && outcomes.length === 1) {
            a.process.pause();
            await scene.world.until('it is lost', () => a.told.length > 1, 30_000);
          }
          outcomes.push(`${offset}: ${await outcomeOf(a.consumer.commit())}`);
        }
      })();
      await scene.world.until('it works on a record', () => outcomes.length === 1, 10_000);
      await scene.world.sleep(20_000);
      a.process.resume();
      await scene.world.until('it has gone on', () => outcomes.length === 5, 10_000);
      expect(a.told[1]).toMatch(/^lost /);
      const refused = '1: FENCED_MEMBER_EPOCH';
      expect(outcomes).toEqual(['0: ok', refused, '1: ok', '2: ok', '3: ok']);
      await a.consumer.close();
      await reading;
      expect(await outcomeOf(a.consumer.commit())).toBe('ok');
    }),
  );

  test(
    'are refused if the consumer was closed before the record was finished',
    groupScenario(async (scene) => {
      await scene.write(0, 4, 1);
      const options = { autoCommit: false, rebalanceTimeoutMs: 1_000 };
      const { consumer } = await scene.instance('a', options);
      for await (const record of consumer) {
        scene.note('a', record);
        await consumer.close();
        expect(await outcomeOf(consumer.commit())).toBe('FENCED_MEMBER_EPOCH');
      }
      expect(scene.values()).toEqual([0]);
    }),
  );

  test(
    'are refused if the record took so long that its partition was given up',
    groupScenario(async (scene) => {
      await scene.write(0, 4);
      const options = { autoCommit: false, rebalanceTimeoutMs: 1_000 };
      const { consumer } = await scene.instance('a', options);
      for await (const { partition } of consumer) {
        if (partition < 3) continue;
        const others = [await scene.instance('b'), await scene.instance('c')];
        for (const other of others) await other.consumer.start();
        const has = (): boolean => consumer.assignment().some((each) => each.partition === 3);
        await scene.world.until('the partition moves', () => !has(), 10_000);
        await scene.world.sleep(2_000);
        expect(await outcomeOf(consumer.commit())).toBe('FENCED_MEMBER_EPOCH');
        for (const other of others) await other.consumer.close();
        break;
      }
    }),
  );

  test(
    'of records from before a loss do not undo what another consumer has committed since',
    groupScenario(async (scene) => {
      await scene.write(0, 10, 1);
      const a = await scene.instance('a', { autoCommit: false });
      const outcomes: string[] = [];
      const reading = (async () => {
        for await (const { topic, partition, offset } of a.consumer) {
          if (offset === 0) {
            a.process.pause();
            // Assigned, lost, and assigned again.
            await scene.world.until('it is back', () => a.told.length === 3, 60_000);
            await scene.world.sleep(1_000);
          }
          const next = { topic, partition, offset: offset + 1 };
          outcomes.push(await outcomeOf(a.consumer.commit([next])));
        }
      })();
      await scene.world.until('a has the partitions', () => a.told.length === 1, 10_000);
      const b = await scene.instance('b');
      void scene.readAll(b);
      await scene.untilRead(10, 60_000);
      await b.consumer.close();
      a.process.resume();
      await scene.world.until('a has tried to commit', () => outcomes.length === 1, 60_000);
      const committed = async (): Promise<number | undefined> => {
        const { partitions } = await scene.admin.admin.describeGroup('billing');
        return partitions.find(({ partition }) => partition === 0)?.offset;
      };
      expect(await committed()).toBe(10);
      await scene.write(10, 11, 1);
      await scene.world.until('a commits again', () => outcomes.length === 2, 10_000);
      expect(await committed()).toBe(11);
      expect(outcomes).toEqual(['FENCED_MEMBER_EPOCH', 'ok']);
      await a.consumer.close();
      await reading;
    }),
  );

  test(
    'that are repeated after their partition has moved do not undo what its new owner has committed',
    groupScenario(async (scene) => {
      await scene.write(0, 40);
      const a = await scene.instance('a', { autoCommit: false, rebalanceTimeoutMs: 1_000 });
      void scene.readAll(a);
      await scene.untilRead(40);
      // Only this commit is lost, while heartbeats on the same stream arrive. No network fault does that.
      const send = Reflect.get(CoordinatorLink.prototype, 'send');
      const loss = vi.spyOn(CoordinatorLink.prototype, 'send');
      onTestFinished(() => loss.mockRestore());
      loss.mockImplementation(function (this: CoordinatorLink, request, onAnswer) {
        if (request.case === 'commit' && request.value.offsets[0]?.offset === 1)
          onAnswer(undefined);
        else send.call(this, request, onAnswer);
      });
      const old = upTo(4).map((partition) => ({ topic: 'orders', partition, offset: 1 }));
      const outcome = outcomeOf(a.consumer.commit(old));
      const b = await scene.instance('b');
      void scene.readAll(b);
      await scene.world.until('b has read its part', () => scene.values('b').length === 20, 20_000);
      await b.consumer.commit();
      loss.mockRestore();
      expect(await outcome).toBe('FENCED_MEMBER_EPOCH');
      const { partitions } = await scene.admin.admin.describeGroup('billing');
      for (const { partition, offset } of partitions) {
        expect(offset).toBe(scene.owners.get(partition) === 'b' ? 10 : 1);
      }
    }),
  );

  test(
    'committed by hand are where the next consumer starts; "from" is for the others',
    groupScenario(async (scene) => {
      await scene.write(0, 40);
      const { consumer } = await scene.instance('a', { autoCommit: false });
      const seen: number[] = [];
      for await (const record of consumer) {
        seen.push(record.partition);
        if (seen.length < 40) continue;
        const offset = { topic: 'orders', partition: 1, offset: 7, metadata: 'half' };
        await consumer.commit([offset]);
        expect(await consumer.committed()).toContainEqual(expect.objectContaining(offset));
        const wrong = { topic: 'orders', partition: 9, offset: 1 };
        await expect(consumer.commit([wrong])).rejects.toMatchObject({
          code: 'FENCED_MEMBER_EPOCH',
        });
        break;
      }
      const others = [{ topic: 'orders', partitions: [0, 2, 3] }];
      await scene.admin.admin.deleteGroupOffsets({ group: 'billing', topics: others });
      const next = await scene.instance('b', { from: 'latest' });
      void scene.readAll(next);
      await scene.untilAssigned([next], 4);
      await scene.untilRead(3);
      expect(scene.reads.map(({ partition, offset }) => [partition, offset])).toEqual([
        ...[
          [1, 7],
          [1, 8],
          [1, 9],
        ],
      ]);
      await next.consumer.close();
    }),
  );
});

test(
  'what the coordinator refuses ends the consumer with one clear error',
  groupScenario(async (scene) => {
    const long = 'g'.repeat(10_240);
    const cases = [
      [{ group: long }, 'INVALID_GROUP_ID', 'the group id has 10240 characters'],
      [{ topics: [/(?=x)/] }, 'INVALID_REGULAR_EXPRESSION', 'RE2'],
      [{ topics: ['a/b'] }, 'INVALID_TOPIC_EXCEPTION', '"a/b"'],
    ] as const;
    for (const [options, code, message] of cases) {
      const { consumer } = await scene.instance(code, options);
      const refusal = { code, message: expect.stringContaining(message) };
      await expect(consumer.start()).rejects.toMatchObject(refusal);
      await expect(consumer[Symbol.asyncIterator]().next()).rejects.toMatchObject(refusal);
    }
  }),
);

test(
  'a topic that is created later is read from its beginning, also by its pattern',
  groupScenario(async (scene) => {
    const topics = ['late', /^audit-/];
    const instance = await scene.instance('a', { topics, from: 'latest' });
    void scene.readAll(instance);
    await instance.consumer.start();
    const producer = scene.admin.producer();
    for (const topic of ['late', 'audit-eu']) {
      await scene.admin.admin.createTopic({ topic, partitions: 1 });
      await producer.send({ topic, value: topic });
    }
    await scene.untilRead(2);
    expect(new Set(scene.reads.map(({ value }) => value))).toEqual(new Set(['audit-eu', 'late']));
    await instance.consumer.close();
  }),
);

test(
  'a topic that is deleted and created again is read from its beginning too',
  groupScenario(async (scene) => {
    const { admin } = scene.admin;
    const a = await scene.instance('a', { from: 'latest' });
    void scene.readAll(a);
    await scene.untilAssigned([a], 4);
    await admin.deleteTopic('orders');
    await scene.world.until('it is gone', () => a.consumer.assignment().length === 0, 10_000);
    await admin.createTopic({ topic: 'orders', partitions: 4 });
    await scene.write(0, 40);
    await scene.untilRead(40);
    expect(scene.values()).toEqual(upTo(40));
    await a.consumer.close();
  }),
);
