import { IsrProposals } from '#compiled/replication/isr-proposals';
import { expect, test } from 'vitest';

test.each([
  ['running', 1],
  ['stopped', 0],
])('a request that fails in a %s broker logs %i warnings', async (state, count) => {
  const warnings: string[] = [];
  const failure = Promise.reject(new Error('no answer'));
  const proposals = new IsrProposals({
    timers: { after: () => undefined },
    turn: { defer: (send: () => void) => send() },
    logger: { warn: (event: string) => warnings.push(event) },
    brokerEpoch: () => 1,
    alterPartitions: () => failure,
  } as never);
  const replica = { pendingProposal: {} };
  proposals.propose(
    { leader: { replica } } as never,
    replica as never,
    replica.pendingProposal as never,
  );
  if (state === 'stopped') proposals.close();
  await failure.catch(() => undefined);
  expect(warnings).toHaveLength(count);
});
