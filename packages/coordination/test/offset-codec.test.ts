import { expect, test } from 'vitest';
import { decodeCommittedOffset, encodeCommittedOffset } from '../src/groups/offset-codec.ts';

test.each([
  [7, 'client', 7],
  [-1, 'client', -1],
  [-2, 'mirror', -1],
  [-3, 'clientWhileMirrored', -1],
])('the stored leader epoch %i has the origin %s', (stored, origin, leaderEpoch) => {
  const value = {
    offset: 5,
    leaderEpoch: stored,
    metadata: 'm',
    commitTimestamp: 9,
    expireTimestamp: -1,
    topicId: 'id',
    lifetime: 0,
    user: '',
  };
  expect(decodeCommittedOffset(value)).toMatchObject({ origin, leaderEpoch });
  expect(encodeCommittedOffset(decodeCommittedOffset(value), 'id')).toEqual(value);
});
