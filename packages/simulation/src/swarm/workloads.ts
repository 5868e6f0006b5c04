/** Adapts the workloads of the scripted scenarios, with their checks, for use in randomized runs. */
import { LIVENESS_TIMEOUT_MS } from '../cluster/simulated-cluster.ts';
import { COMPACTED_PARTITION, CompactionWorkload } from '../workloads/compacted-keys.ts';
import { GroupWorkload } from '../workloads/group-workload.ts';
import { runHttpQueueWorker } from '../workloads/http/http-clients.ts';
import { startHttpWorkload } from '../workloads/http/http-workload.ts';
import { startMqttWorkload } from '../workloads/mqtt/mqtt-workload.ts';
import { startIntruder } from '../workloads/outsider.ts';
import { QueueWorkload } from '../workloads/queues/queue-workload.ts';
import { repeatUntilStopped } from '../workloads/rig.ts';
import { INPUT_TOPIC } from '../workloads/transactions/transaction-context.ts';
import { TransactionWorkload } from '../workloads/transactions/transaction-workload.ts';
import { TopicRestoreWorkload } from '../workloads/undo.ts';
import { startUncleanElectionWorkload } from './lossy.ts';
import { startIdleWorkload } from './quiet.ts';
import {
  ReceiptVerificationWorkload,
  verifyReceipts,
  verifyReceiptsUntilFinal,
} from './receipts.ts';
import { startSecurityWorkload } from './security.ts';
import type { SwarmContext } from './steps/step-context.ts';
import type { WorkloadName } from './swarm-plan.ts';

const PROBE_MS = 50;
/** The number of old receipts of the compacted topic that are verified during the faults. */
const OLDEST = 8;

/** Called when the faults are over. Stops the workload, and rejects if it finds an anomaly. */
export type FinishWorkload = () => Promise<unknown>;

/** The function that starts each workload, except `sdk`, `kafka` and `plain`, which `startRecordWorkload` starts. */
export const WORKLOAD_STARTERS: Readonly<
  Partial<Record<WorkloadName, (swarm: SwarmContext) => FinishWorkload | Promise<FinishWorkload>>>
> = {
  probes: ({ world, cluster }) =>
    repeatUntilStopped(async () => {
      await world.sleep(PROBE_MS);
      for (const id of cluster.members) {
        const { alive, paused } = cluster.process(id);
        if (alive && !paused) cluster.monitor.partitions.probe(id);
      }
    }),

  outsider: (swarm) => startIntruder(swarm, { isOpen: false, pauseMs: 150 }),

  lossy: startUncleanElectionWorkload,

  quiet: startIdleWorkload,

  security: startSecurityWorkload,

  mqtt: startMqttWorkload,

  undo: async (swarm) => {
    const mayFill = swarm.plan.steps.some(({ kind }) => kind === 'fullDisk');
    const workload = await TopicRestoreWorkload.start(swarm, { mayFill });
    const stop = repeatUntilStopped(() => workload.step());
    return () => stop().then(() => workload.finish());
  },

  http: (swarm) =>
    startHttpWorkload(swarm, {
      brokers: swarm.cluster.bootstrap,
      transactional: swarm.plan.workloads.includes('transactions') ? [INPUT_TOPIC] : [],
    }),

  compaction: async (swarm) => {
    const { world, plan, cluster, client } = swarm;
    const receiptTokens = plan.workloads.includes('receipts');
    const keys = new CompactionWorkload(world, world.prng.split('compaction'));
    // Accept timestamps in the future, because faults make the wall clocks jump.
    await keys.createTopic(client, { 'message.timestamp.after.max.ms': Number.MAX_SAFE_INTEGER });
    const producer = client.producer({ deliveryTimeoutMs: 2 * LIVENESS_TIMEOUT_MS, receiptTokens });
    const stop = repeatUntilStopped(async () => {
      await keys.write(producer, 4);
      if (receiptTokens)
        await verifyReceipts(swarm, {
          kept: keys.latestTokens,
          replaced: keys.tokens.slice(0, OLDEST),
        });
      await world.sleep(200);
    });
    return async () => {
      await stop();
      if (receiptTokens)
        await verifyReceiptsUntilFinal(swarm, { kept: keys.latestTokens, replaced: keys.tokens });
      const end = await keys.checkConsumer(swarm);
      for (const replica of cluster.intactReplicas(COMPACTED_PARTITION))
        await keys.checkReplica(replica, end);
      world.tally.acknowledged += keys.sent;
    };
  },

  receipts: async (swarm) => {
    const receipts = new ReceiptVerificationWorkload(swarm);
    await receipts.createTopic();
    const stops = [
      repeatUntilStopped(() => receipts.write()),
      repeatUntilStopped(() => receipts.verifyLatest()),
    ];
    return async () => {
      await Promise.all(stops.map((stop) => stop()));
      await receipts.verifyAll();
    };
  },

  groups: async ({ world, cluster, client, clientFaults }) => {
    const prng = world.prng.split('groups');
    const group = new GroupWorkload(world, prng, {
      topic: 'events',
      group: 'readers',
      brokers: cluster.bootstrap,
      partitions: prng.integer(1, 4),
      keys: 3,
      workMs: prng.pick([1, 20]),
      isGentle: false,
      speaksKafka: prng.chance(0.5),
    });
    await group.start(client);
    group.members[1]?.boot();
    clientFaults.push(async (own) => {
      const member = own.pick(group.members.slice(0, 3));
      const { process } = member;
      if (!process.alive) member.boot();
      else if (own.chance(0.5)) await process.kill({ unsynced: 'keep' });
      else {
        process.pause();
        await world.sleep(own.between(100, 3_000));
        process.resume();
      }
    });
    const stop = repeatUntilStopped(() =>
      world.sleep(500).then(() => group.checkCommitted(client)),
    );
    return async () => {
      await Promise.all([stop(), group.stopSending()]);
      await group.finish(client);
      world.tally.acknowledged += group.sent;
    };
  },

  transactions: async ({ world, cluster, client, clientFaults }) => {
    const workload = new TransactionWorkload(world, cluster, cluster.bootstrap);
    await workload.createTopics(client);
    const endOutage = workload.beginOutage();
    workload.start();
    clientFaults.push((prng) =>
      workload.faults.injectClientFault(...prng.pick([...workload.clients])),
    );
    return async () => {
      endOutage();
      await workload.finish();
    };
  },

  queues: async ({ world, plan, cluster, clientFaults }) => {
    const workload = new QueueWorkload(world, cluster, {
      prng: world.prng.split('queues'),
      brokers: cluster.bootstrap,
      hasRetention: false,
      moreWorkers: plan.workloads.includes('http') ? { http: runHttpQueueWorker } : {},
      clockJumpMs: plan.steps.some(({ kind }) => kind === 'clockJump') ? plan.clockJumpMs : 0,
    });
    await workload.start();
    workload.stage.phase = 'faults';
    clientFaults.push((prng) =>
      workload.faults.injectClientFault(...prng.pick([...workload.clients])),
    );
    return () => workload.finish();
  },
};
