import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { ClassicMember } from './classic-member.ts';
import type { ClassicOptions } from './classic-member.ts';
import { Coordinator } from './coordinator.ts';

const NAMES = ['a', 'b', 'c', 's', 's2', 'old'] as const;
/** `s` and `s2` have the same instance id, and `old` has an old client. */
const optionsOf = (name: (typeof NAMES)[number]): ClassicOptions => ({
  ...(name.startsWith('s') && { instanceId: 'static' }),
  protocols: name === 'b' ? ['sticky', 'range'] : ['range', 'sticky'],
  rebalanceTimeoutMs: name === 'a' ? 8000 : 20_000,
  acceptsMemberId: name !== 'old',
  canSkipAssignment: name !== 's2',
});

const ACTIONS = ['join', 'rejoin', 'sync', 'heartbeat', 'leave', 'forget', 'fail over'] as const;
const step = fc.record({
  name: fc.constantFrom(...NAMES),
  action: fc.constantFrom(...ACTIONS),
  afterMs: fc.oneof(fc.constant(0), fc.nat(2000), fc.nat(12_000)),
});

test('every call of a member is answered once, whatever the others do', async () => {
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 40 }), (steps) => {
      const coordinator = new Coordinator();
      const members = new Map(
        NAMES.map((name) => [name, new ClassicMember(coordinator, name, optionsOf(name))]),
      );
      for (const { name, action, afterMs } of steps) {
        coordinator.advance(afterMs);
        act(coordinator, members.get(name), action);
      }
      // Longer than all timeouts.
      for (let minute = 0; minute < 15; minute++) coordinator.advance(60_000);
      expect(coordinator.unanswered).toBe(0);
      const group = coordinator
        .call('listGroups', undefined)
        .find(({ type }) => type === 'classic');
      expect(group?.memberCount ?? 0).toBe(0);
    }),
    { numRuns: 200 },
  );
});

function act(
  coordinator: Coordinator,
  member: ClassicMember | undefined,
  action: (typeof ACTIONS)[number],
): void {
  if (member === undefined) return;
  if (action === 'join') member.join();
  else if (action === 'rejoin') {
    member.join({
      protocols: [{ name: 'range', metadata: new Uint8Array([coordinator.nowMs % 256]) }],
    });
  } else if (action === 'sync' && member.joined !== undefined) member.sync();
  else if (action === 'heartbeat') member.heartbeat();
  else if (action === 'leave') member.leave();
  else if (action === 'forget') member.id = '';
  else if (action === 'fail over') coordinator.failOver();
}
