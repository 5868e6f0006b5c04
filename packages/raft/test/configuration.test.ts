import { utf8Encode } from '@relevo/base/bytes';
import { brokerId } from '@relevo/base/ids';
import {
  applyMembershipChange,
  decodeRaftConfiguration,
  encodeRaftConfiguration,
  makeRaftConfiguration,
  highestValueReachedByMajority,
  type MembershipChange,
} from '#compiled/configuration';
import { describe, expect, test } from 'vitest';
import { directoryOf, memberOf } from './replica.ts';

const id = brokerId;
const three = makeRaftConfiguration([memberOf(1), memberOf(2), memberOf(3)], [memberOf(4)]);

describe('changes', () => {
  test.each<[string, MembershipChange, number[], number[]]>([
    ['add', { kind: 'addLearner', member: memberOf(5) }, [1, 2, 3], [4, 5]],
    ['promote', { kind: 'promote', id: id(4) }, [1, 2, 3, 4], []],
    ['demote', { kind: 'demote', id: id(1) }, [2, 3], [1, 4]],
    ['remove a voter', { kind: 'remove', id: id(2) }, [1, 3], [4]],
    ['remove a learner', { kind: 'remove', id: id(4) }, [1, 2, 3], []],
  ])('%s', (_name, change, voters, learners) => {
    const result = applyMembershipChange(three, change);
    if (!result.ok) throw new Error(result.problem);
    expect(result.configuration.voters.map((member) => member.id)).toEqual(voters);
    expect(result.configuration.learners.map((member) => member.id)).toEqual(learners);
  });

  test.each<[string, MembershipChange, RegExp]>([
    ['a member', { kind: 'addLearner', member: memberOf(1) }, /node 1 is already a voter/],
    [
      'the new disk of a member',
      { kind: 'addLearner', member: { ...memberOf(1), directoryId: directoryOf(1, 2) } },
      /remove it first/,
    ],
    [
      'a member without a directory',
      { kind: 'addLearner', member: memberOf(9, false) },
      /directory id of node 9 is missing/,
    ],
    ['promote a voter', { kind: 'promote', id: id(1) }, /node 1 is not a learner/],
    ['demote a learner', { kind: 'demote', id: id(4) }, /node 4 is not a voter/],
    ['remove a node that is not a member', { kind: 'remove', id: id(9) }, /node 9 is not a member/],
    [
      'another directory by update',
      { kind: 'update', members: [{ ...memberOf(2), directoryId: directoryOf(2, 2) }] },
      /not node2-disk2/,
    ],
  ])('refused: %s', (_name, change, problem) => {
    const result = applyMembershipChange(three, change);
    expect(result.ok ? '' : result.problem).toMatch(problem);
  });

  test('the last voter cannot be removed', () => {
    const alone = makeRaftConfiguration([memberOf(1)]);
    expect(applyMembershipChange(alone, { kind: 'remove', id: id(1) }).ok).toBe(false);
    expect(applyMembershipChange(alone, { kind: 'demote', id: id(1) }).ok).toBe(false);
  });

  test('an update adds a missing directory id and changes an address', () => {
    const unpinned = makeRaftConfiguration([memberOf(1, false), memberOf(2)]);
    const members = [memberOf(1), { ...memberOf(2), address: 'elsewhere:9' }];
    const result = applyMembershipChange(unpinned, { kind: 'update', members });
    expect(result).toEqual({ ok: true, configuration: makeRaftConfiguration(members) });
  });

  test('an id appears only once', () => {
    expect(() => makeRaftConfiguration([memberOf(1)], [memberOf(1)])).toThrow('once');
  });
});

describe('majorities', () => {
  test.each([
    { values: [7], reached: 7 },
    { values: [1, 9], reached: 1 },
    { values: [1, 5, 9], reached: 5 },
    { values: [1, 5, 9, 9], reached: 5 },
    { values: [0, 0, 3, 4, 5], reached: 3 },
  ])('of $values: $reached', ({ values, reached }) => {
    const voters = makeRaftConfiguration(values.map((_, at) => memberOf(at + 1)));
    expect(highestValueReachedByMajority(voters, (voter) => values[voter - 1] ?? 0)).toBe(reached);
  });
});

describe('encoding', () => {
  test('round trip', () => {
    expect(decodeRaftConfiguration(encodeRaftConfiguration(three))).toEqual(three);
  });

  test.each([
    '',
    'null',
    '{}',
    '{"voters":[],"learners":3}',
    '{"voters":[{"id":1}],"learners":[]}',
    '{"voters":[{"id":1.5,"directoryId":"","address":""}],"learners":[]}',
    '{"voters":[{"id":1,"directoryId":"short","address":""}],"learners":[]}',
  ])('refused: %s', (text) => {
    expect(() => decodeRaftConfiguration(utf8Encode(text))).toThrow();
  });
});
