import { NO_BROKER } from '@relevo/base/ids';
import { electLeader } from '#compiled/leaders/elections';
import type { BrokerLeaderEligibility } from '#compiled/leaders/elections';
import { describe, expect, test } from 'vitest';
import { id, ids } from './cluster.ts';

/** Conditions of brokers 1, 2 and 3: `e` eligible, `s` stopping, `g` gone. */
function elect(
  conditions: string,
  isr: number[],
  leader: number,
  more: { unclean?: boolean; preferred?: boolean } = {},
): string {
  const names: Record<string, BrokerLeaderEligibility> = {
    e: 'eligible',
    s: 'stopping',
    g: 'gone',
  };
  const elected = electLeader({
    replicas: ids(1, 2, 3),
    isr: ids(...isr),
    leader: id(leader),
    conditions: (broker) => names[conditions[broker - 1] ?? 'g'] ?? 'gone',
    uncleanAllowed: more.unclean ?? false,
    wantPreferred: more.preferred ?? false,
  });
  return `${elected.leader === NO_BROKER ? 'none' : elected.leader}${elected.unclean ? '!' : ''}`;
}

describe('who leads a partition', () => {
  test.each([
    ['the leader stays while it is live and in sync', 'eee', [1, 2, 3], 2, '2'],
    ['a dead leader is replaced by the first in assignment order', 'gee', [2, 3], 1, '2'],
    ['a replica that is not in sync does not lead', 'gee', [3], 1, '3'],
    ['a fenced replica does not lead', 'gge', [1, 2, 3], 1, '3'],
    ['there is no leader if no in-sync replica is live', 'gge', [1], 1, 'none'],
    ['a partition without a leader gets one', 'geg', [2], -1, '2'],
    ['a leader that left the in-sync set loses the leadership', 'eee', [2, 3], 1, '2'],
    ['a stopping leader hands over', 'see', [1, 2, 3], 1, '2'],
    ['a stopping leader stays if it is the only in-sync replica', 'see', [1], 1, '1'],
    ['a stopping replica can lead if there is no other', 'gsg', [2], 1, '2'],
    ['a replica that is not stopping is preferred', 'gse', [2, 3], 1, '3'],
  ] as const)('%s', (_, conditions, isr, leader, expected) => {
    expect(elect(conditions, [...isr], leader)).toBe(expected);
  });

  test('an unclean election happens only if it is allowed, and only as a last resort', () => {
    expect(elect('gge', [1], 1)).toBe('none');
    expect(elect('gge', [1], 1, { unclean: true })).toBe('3!');
    expect(elect('gee', [3], 1, { unclean: true })).toBe('3');
    expect(elect('ggs', [1], 1, { unclean: true })).toBe('none');
  });

  test('the preferred replica leads if requested and eligible', () => {
    expect(elect('eee', [1, 2, 3], 2, { preferred: true })).toBe('1');
    expect(elect('eee', [2, 3], 2, { preferred: true })).toBe('2');
    expect(elect('gee', [2, 3], 2, { preferred: true })).toBe('2');
    expect(elect('see', [1, 2, 3], 2, { preferred: true })).toBe('2');
  });
});
