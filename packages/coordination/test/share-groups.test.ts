import type { GroupCoordinatorSettings } from '#compiled/groups/group-settings';
import type { ShareHeartbeat } from '#compiled/groups/share-calls';
import { expect, test } from 'vitest';
import { Coordinator, SETTINGS, compacted } from './coordinator.ts';

const group = 'mail';

function started(settings: Partial<GroupCoordinatorSettings> = {}): Coordinator {
  const coordinator = new Coordinator(settings);
  coordinator.topics.set('jobs', 2);
  return coordinator;
}

const beat = (
  memberId: string,
  memberEpoch = 0,
  more: Partial<ShareHeartbeat> = {},
): ShareHeartbeat => ({
  group,
  memberId,
  memberEpoch,
  rack: undefined,
  topics: memberEpoch === 0 ? ['jobs'] : undefined,
  caller: { clientId: 'worker', host: '10.0.0.1' },
  ...more,
});

const membersOf = (coordinator: Coordinator): string[] =>
  coordinator.call('describeShareGroup', { group }).members.map(({ memberId }) => memberId);

test('eight members all get both partitions, and a join changes nothing for the others', () => {
  const coordinator = started();
  for (const id of 'abcdefgh') {
    expect(coordinator.call('shareHeartbeat', beat(id)).assignment).toMatchObject([
      { topic: 'jobs', partitions: [0, 1] },
    ]);
  }
  const written = coordinator.log.length;
  expect(coordinator.call('shareHeartbeat', beat('a', 1))).toMatchObject({
    memberEpoch: 1,
    assignment: undefined,
  });
  expect(coordinator.call('shareHeartbeat', beat('a')).assignment).toHaveLength(1);
  expect(coordinator.log).toHaveLength(written);
  expect(coordinator.call('listGroups', undefined)).toMatchObject([
    { group, type: 'share', state: 'Stable', memberCount: 8 },
  ]);
});

test('a member follows its topics, even if answers are lost and the coordinator changes', () => {
  const coordinator = started();
  const counts = (epoch: number): number[] | undefined =>
    coordinator
      .call('shareHeartbeat', beat('a', epoch))
      .assignment?.map(({ partitions }) => partitions.length);
  coordinator.call('shareHeartbeat', beat('a', 0, { topics: ['later', 'jobs'] }));
  coordinator.topics.set('jobs', 3);
  expect(counts(1)).toEqual([3]);
  coordinator.topics.set('later', 1);
  expect(counts(1)).toEqual([3, 1]);
  coordinator.failOver();
  expect([counts(1), counts(3)]).toEqual([[3, 1], undefined]);
  coordinator.topics.delete('jobs');
  expect(counts(3)).toEqual([1]);
  expect(coordinator.refusal('shareHeartbeat', beat('a', 1))).toMatch(/^FENCED_MEMBER_EPOCH/);
});

test('silent members are removed after the timeout of their group; a failover starts it again', () => {
  const coordinator = started();
  coordinator.shareTimes = { sessionTimeoutMs: 6000, heartbeatIntervalMs: 60_000 };
  expect(coordinator.call('shareHeartbeat', beat('a')).heartbeatIntervalMs).toBe(2000);
  for (let at = 0; at < 250; at++) coordinator.call('shareHeartbeat', beat(`m${at}`));
  coordinator.advance(5000);
  coordinator.failOver();
  coordinator.advance(5999);
  coordinator.call('shareHeartbeat', beat('a', 1));
  expect(membersOf(coordinator)).toHaveLength(251);
  coordinator.advance(1);
  expect(membersOf(coordinator)).toEqual(['a']);
  expect(coordinator.refusal('shareHeartbeat', beat('m0', 2))).toMatch(/^UNKNOWN_MEMBER_ID/);
  expect(coordinator.refusal('shareHeartbeat', beat('m0', -1))).toBe('accepted');
});

test.each([
  ['INVALID_REQUEST', beat('')],
  ['INVALID_REQUEST', beat('a', -2)],
  ['INVALID_REQUEST', beat('a', 0, { topics: undefined })],
  ['INVALID_TOPIC_EXCEPTION', beat('a', 1, { topics: ['a b'] })],
  ['INVALID_GROUP_ID', beat('a', 0, { group: '' })],
  ['UNKNOWN_MEMBER_ID', beat('a', 1, { group: 'other' })],
  ['GROUP_MAX_SIZE_REACHED', beat('b')],
])('a wrong heartbeat gets %s (%#)', (code, request) => {
  const coordinator = started({ shareMaxSize: 1 });
  coordinator.call('shareHeartbeat', beat('a'));
  expect(coordinator.refusal('shareHeartbeat', request)).toMatch(code);
});

test('a member can join without topics, and name some later', () => {
  const coordinator = started();
  const joined = coordinator.call('shareHeartbeat', beat('a', 0, { topics: [] }));
  expect(joined).toMatchObject({ memberEpoch: 1, assignment: [] });
  const later = coordinator.call('shareHeartbeat', beat('a', 1, { topics: beat('a').topics }));
  expect(later.assignment).toHaveLength(1);
});

test('a group id is either a share group or a consumer group', () => {
  const coordinator = started();
  coordinator.call('shareHeartbeat', beat('a'));
  coordinator.call('shareHeartbeat', beat('a', -1));
  const offsets = [{ topic: 'jobs', partition: 0, offset: 1, leaderEpoch: -1, metadata: '' }];
  const commit = { group, memberId: '', memberEpoch: -1, instanceId: undefined, offsets };
  const subscription = { topics: ['jobs'], topicPattern: '' };
  const join = {
    ...beat('c'),
    subscription,
    instanceId: undefined,
    assignor: undefined,
    rebalanceTimeoutMs: 1000,
    owned: [],
  };
  const isQueue = /^GROUP_ID_NOT_FOUND: group "mail" is a share group/;
  expect(coordinator.refusal('commitOffsets', commit)).toMatch(isQueue);
  expect(coordinator.refusal('consumerHeartbeat', join)).toMatch(isQueue);
  expect(coordinator.refusal('deleteGroup', { group })).toMatch(isQueue);
  coordinator.call('commitOffsets', { ...commit, group: 'offsets' });
  coordinator.call('consumerHeartbeat', { ...join, group: 'consumers' });
  for (const other of ['offsets', 'consumers']) {
    expect(coordinator.refusal('shareHeartbeat', beat('a', 0, { group: other }))).toMatch(
      'is a consumer group',
    );
  }
});

test('nobody joins while an operator changes the group, and a deleted group leaves no records', () => {
  const coordinator = started();
  const lock = { group, topicIds: [] };
  coordinator.call('lockShareGroup', lock);
  coordinator.call('lockShareGroup', lock);
  coordinator.call('unlockShareGroup', { group, deletes: false });
  expect(coordinator.refusal('shareHeartbeat', beat('a'))).toMatch(/^COORDINATOR_LOAD_IN_PROGRESS/);
  coordinator.advance(30_000);
  coordinator.call('shareHeartbeat', beat('a'));
  expect(coordinator.refusal('lockShareGroup', lock)).toMatch(/^NON_EMPTY_GROUP/);
  expect(coordinator.refusal('unlockShareGroup', { group, deletes: true })).toMatch(
    /^NON_EMPTY_GROUP/,
  );
  coordinator.call('shareHeartbeat', beat('a', -1));
  expect(coordinator.call('lockShareGroup', lock)).toEqual({ exists: true });
  coordinator.call('unlockShareGroup', { group, deletes: true });
  expect(compacted(coordinator.log)).toEqual([]);
});

test('an empty group expires only when its topics are deleted', () => {
  const coordinator = started();
  coordinator.call('shareHeartbeat', beat('a'));
  coordinator.failOver();
  coordinator.advance(2 * SETTINGS.offsetsRetentionMs);
  expect(membersOf(coordinator)).toEqual([]);
  coordinator.topics.delete('jobs');
  coordinator.advance(SETTINGS.offsetsRetentionCheckIntervalMs);
  expect(coordinator.call('listGroups', undefined)).toEqual([]);
  expect(compacted(coordinator.log)).toEqual([]);
});
