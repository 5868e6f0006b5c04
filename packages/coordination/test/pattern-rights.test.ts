import { expect, test } from 'vitest';
import { Coordinator } from './coordinator.ts';

test('each member gets the matching topics that it may describe, also after a failover', () => {
  const coordinator = new Coordinator();
  for (const topic of ['a.jobs', 'b.jobs']) coordinator.topics.set(topic, 4);
  const allow = (mayDescribe: Coordinator['mayDescribe']) => {
    coordinator.mayDescribe = mayDescribe;
    coordinator.shard.rightsChanged();
  };
  const targets = () => {
    coordinator.advance(100);
    return coordinator
      .describe('g')
      .members.map(({ target }) => target.map(({ topic }) => topic).join());
  };
  allow((user, topic) => topic.startsWith(user));
  for (const user of ['a', 'b']) {
    coordinator.call('consumerHeartbeat', {
      group: 'g',
      memberId: user,
      memberEpoch: 0,
      rebalanceTimeoutMs: 1000,
      owned: [],
      subscription: { topics: [], topicPattern: '.*jobs' },
      caller: { clientId: '', host: '' },
      actor: { user, roles: [], isAdmin: false, host: '' },
    });
  }
  expect(targets()).toEqual(['a.jobs', 'b.jobs']);

  const { epoch } = coordinator.describe('g');
  coordinator.failOver();
  allow(coordinator.mayDescribe);
  expect(targets()).toEqual(['a.jobs', 'b.jobs']);
  expect(coordinator.describe('g').epoch).toBe(epoch);

  // The group as a whole reads the same topics as before.
  allow((user, topic) => !topic.startsWith(user));
  expect(targets()).toEqual(['b.jobs', 'a.jobs']);
});
