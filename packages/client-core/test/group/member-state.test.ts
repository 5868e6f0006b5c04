/** Conversations of one member with its coordinator. The rules are those of KIP-848. */
import { GroupMemberStateMachine } from '@relevo/client-core/group/group-member-state-machine';
import type {
  HeartbeatResult,
  GroupMemberConfig,
} from '@relevo/client-core/group/group-member-state-machine';
import { describe, expect, test } from 'vitest';

const FACTS: GroupMemberConfig = {
  group: 'billing',
  memberId: 'm1',
  instanceId: undefined,
  rack: 'a',
  rebalanceTimeoutMs: 60_000,
  subscription: { topics: ['orders'], topicPattern: '' },
  assignor: 'uniform',
};

/** Without partitions: the assignment has not changed. */
function answer(memberEpoch: number, ...partitions: number[][]): HeartbeatResult {
  const topics = partitions.map((each) => ({ topicId: 't', topic: 'orders', partitions: each }));
  const assignment = partitions.length === 0 ? undefined : { topics };
  return {
    memberEpoch,
    assignment,
    heartbeatIntervalMs: 1,
    sessionTimeoutMs: 9,
    disconnectGraceMs: 9,
  };
}

const steps = (state: GroupMemberStateMachine): string[] => {
  const found: string[] = [];
  for (let step = state.nextStep(); step !== undefined; step = state.nextStep()) {
    found.push(`${step.kind} ${step.partitions.map(({ partition }) => partition).join()}`);
    state.completeStep(step);
  }
  return found;
};

describe('a member', () => {
  test('joins with everything, and then says only what has changed', () => {
    const state = new GroupMemberStateMachine(FACTS);
    expect(state.heartbeat(true)).toMatchObject({
      memberEpoch: 0,
      rebalanceTimeoutMs: 60_000,
      assignor: 'uniform',
      rack: 'a',
      subscription: FACTS.subscription,
      owned: { topics: [] },
    });
    state.applyResponse(answer(1, [0, 1]), 0);
    expect(steps(state)).toEqual(['take 0,1']);
    expect(state.heartbeat(false)).toEqual({
      group: 'billing',
      memberId: 'm1',
      memberEpoch: 1,
      instanceId: '',
      owned: { topics: [{ topicId: 't', topic: 'orders', partitions: [0, 1] }] },
    });
    expect(state.heartbeat(false).owned).toBeUndefined();
    expect(state.heartbeat(true)).toMatchObject({ subscription: FACTS.subscription });
  });

  test('gives up partitions before it takes others', () => {
    const state = new GroupMemberStateMachine(FACTS);
    state.applyResponse(answer(1, [0, 1]), 0);
    steps(state);
    state.applyResponse(answer(1, [1, 2]), 0);
    expect(steps(state)).toEqual(['give up 0', 'take 2']);
    state.applyResponse(answer(2), 0);
    expect(steps(state)).toEqual([]);
  });

  test('reports what it may begin to read, also if it never does', () => {
    const state = new GroupMemberStateMachine(FACTS);
    state.applyResponse(answer(1, [0]), 0);
    steps(state);
    state.heartbeat(false);
    expect(state.hasUnreportedChanges).toBe(false);
    // It is still busy when it gets partition 1, and when that is taken away again.
    state.applyResponse(answer(2, [0, 1]), 0);
    expect(state.hasUnreportedChanges).toBe(true);
    expect(state.heartbeat(false).owned?.topics[0]?.partitions).toEqual([0, 1]);
    state.applyResponse(answer(2, [0]), 0);
    expect(steps(state)).toEqual([]);
    expect(state.hasUnreportedChanges).toBe(true);
    expect(state.heartbeat(false).owned?.topics[0]?.partitions).toEqual([0]);
  });

  test('that has lost everything joins again without partitions', () => {
    const state = new GroupMemberStateMachine(FACTS);
    state.applyResponse(answer(7, [0]), 0);
    steps(state);
    state.lose();
    expect([state.nextStep(), state.lease.stateAt(0)]).toEqual([undefined, 'over']);
    expect(state.heartbeat(false)).toMatchObject({ memberEpoch: 0, owned: { topics: [] } });
  });

  test('leaves for good, or for a while if it is static', () => {
    expect(new GroupMemberStateMachine(FACTS).leave().memberEpoch).toBe(-1);
    const away = new GroupMemberStateMachine({ ...FACTS, instanceId: 'pod-1' }).leave();
    expect(away).toMatchObject({ memberEpoch: -2, instanceId: 'pod-1' });
  });
});
