import { expect, test } from 'vitest';
import { ANONYMOUS_PRINCIPAL } from '@relevo/base/ports';
import { runScenario } from '#compiled/scenarios';
import { SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import { drawSwarmPlan } from '#compiled/swarm/draw-plan';
import {
  checkIdempotencyKeys,
  checkHttpConsumerLeasedReads,
  recordsNeverCommittedByHttpClients,
} from '#compiled/workloads/http/check-http';
import { SimulationWorld } from '@relevo/simulation/world';

const TOGETHER = ['transactions', 'queues', 'http'];
const CALLER = {
  principal: ANONYMOUS_PRINCIPAL,
  listener: '',
  address: '',
  clientId: '',
  protocol: 'http',
};

test('the ordinary swarm draws transactions, queues and HTTP together', () => {
  const drawn = Array.from({ length: 100 }, (_, seed) => drawSwarmPlan(seed).workloads);
  expect(drawn).toContainEqual(expect.arrayContaining(TOGETHER));
});

test('they share a cluster that loses power', async () => {
  const swarmPlan = {
    ...drawSwarmPlan(1, 'services'),
    nodes: 3,
    brokers: 3,
    voters: 3,
    durationMs: 1_000,
    topics: [],
    steps: [{ kind: 'powerCutAll', atMs: 600, lastsMs: 50, node: 0, seed: 1 }],
  };
  expect(swarmPlan.workloads).toEqual(TOGETHER);
  const { coverage } = await runScenario('swarm', 1, { swarmPlan });
  for (const name of ['send', 'take', 'commit', 'takeJobs'])
    expect(coverage[`http ${name}: NONE`], name).toBeGreaterThan(0);
});

test('a broker that has no metadata yet tells a worker to try again, not to upgrade', async () => {
  const world = new SimulationWorld({ seed: 1 });
  const cluster = new SimulatedCluster(world);
  const error = await world.run(async () => {
    cluster.boot(0);
    await world.sleep(100);
    const { signal } = new AbortController();
    const take = { group: 'crew', topic: 'jobs', limit: 1, waitMs: 0, signal };
    return cluster
      .parts(0)
      .stateless.jobTakes.take(CALLER, take)
      .catch((thrown) => thrown);
  });
  expect(error).toMatchObject({ code: 'LEADER_NOT_AVAILABLE', retriable: true });
});

const [A, B] = ['a', 'b'].map((value, offset) => ({ partition: 0, offset, value }));

test.each([
  [/^$/, [[A], [A]], [A]],
  [/H1: .* is a duplicate/, [[A]], [A, { ...A, partition: 1 }]],
  [/H1: .* the log has nothing/, [[A]], []],
  [/H1: the receipts/, [[A], [{ ...A, offset: 1 }]], [A]],
  [/H1: .* never sent/, [[A]], [A, B]],
])('the check of idempotency keys finds %s', (found, answers, log) => {
  expect([...checkIdempotencyKeys([{ key: 'k', values: ['a'], answers }], log)].join()).toMatch(
    found,
  );
});

const take = (records, askedMs, commitMs = Infinity, coordinatorEpoch = 0) => ({
  id: `t${askedMs}`,
  records,
  askedMs,
  answeredMs: askedMs + 1,
  leaseMs: 100,
  coordinatorEpoch,
  commitSentMs: commitMs,
  commitConfirmedMs: commitMs + 1,
});

test.each([
  [/^$/, [take([A], 0), take([A], 100, 110), take([B], 120), take([B], 130, 140, 1)]],
  [/H2: .* not a committed record/, [take([{ ...A, value: 'aborted' }], 0)]],
  [/H2: .* out of order/, [take([B, A], 0)]],
  [/H2: .* skipped/, [take([A], 0), take([B], 200)]],
  [/H2: a commit came between/, [take([A], 0, 10), take([A], 200)]],
  [/H2: .* both committed/, [take([A], 0, 300), take([A], 200, 210)]],
  [/H3/, [take([A], 0), take([A], 50)]],
])('the check of takes finds %s', (found, takes) => {
  expect([...checkHttpConsumerLeasedReads(takes, [A, B])].join()).toMatch(found);
});

test('a record whose take was forgotten is not processed', () => {
  expect(recordsNeverCommittedByHttpClients([take([A], 0, 10), take([B], 20)], [A, B])).toEqual([
    '"b" at 0@1',
  ]);
});
