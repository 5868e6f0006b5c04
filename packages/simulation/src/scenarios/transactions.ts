/**
 * Runs transactional producers and read_committed consumers, over gRPC and Kafka's protocol, while
 * brokers and clients fail. Afterwards each producer must commit again, and no transaction may stay
 * open. `../workloads/transactions/README.md` lists what is checked.
 */
import { GROUPS_TOPIC } from '@relevo/domain/groups-topic';
import type { Scenario } from '../cluster/run.ts';
import type { FaultTriggerBatchPredicates } from '../faults/aimed-faults.ts';
import { TransactionWorkload } from '../workloads/transactions/transaction-workload.ts';
import { bootSimulatedClient } from '../workloads/workload.ts';
import { bootCluster, scenarioWithRandomNetwork } from './staged.ts';

const TRIGGERS: FaultTriggerBatchPredicates = {
  'a partition is added': ({ states }) => states.some(({ state }) => state === 'Ongoing'),
  'records are written': ({ sequence }) => sequence >= 0,
  'offsets are written': ({ partition, producerId }) =>
    partition.startsWith(GROUPS_TOPIC) && producerId >= 0,
  'a decision is written': ({ states }) => states.some(({ state }) => state.startsWith('Prepare')),
  'a marker is written': ({ marker }) => marker !== undefined,
};

export const transactionsScenario: Scenario = scenarioWithRandomNetwork(async (world) => {
  const cluster = bootCluster(world);
  const workload = new TransactionWorkload(world, cluster, cluster.addresses);
  const { prng, stage } = workload;
  await workload.untilHealthy();
  const client = await bootSimulatedClient(stage.world, 'operator', stage.brokers);
  await workload.createTopics(client);
  if (prng.chance(0.15)) await workload.useUpEpochs(client);
  await client.close();
  workload.start();
  await stage.world.sleep(prng.between(500, 2_000));
  for (let round = prng.integer(1, 3); round > 0; round--) await disturb(workload);
  await workload.finish();
});

async function disturb(workload: TransactionWorkload): Promise<void> {
  const { prng, faults, stage, clients } = workload;
  const broker = await faults.waitForTrigger(TRIGGERS);
  stage.phase = 'faults';
  const hurt = [...clients].filter(() => prng.chance(0.25));
  const running = hurt.map(([name, boot]) => faults.injectClientFault(name, boot));
  if (prng.chance(0.85)) {
    const endOutage = workload.beginOutage();
    await faults.injectBrokerFault(broker);
    await workload.untilHealthy();
    endOutage();
  }
  await Promise.all(running);
}
