/**
 * `npm run bench -- scale [--partitions 1000,5000,10000] [--quick] [--json FILE]`
 *
 * Measures the cost of many partitions. Three broker processes run on this machine, and one call
 * creates a topic with replication factor 3. The figures: the time from that call to an
 * acknowledged record on the first partition and on every partition, whether in-sync sets shrink or
 * brokers are fenced in that time, what idle brokers use, and how long the leaders of a killed
 * broker take to move.
 */
import { parseArgs } from 'node:util';
import { Relevo } from '@relevo/client';
import { printFigures, type Figures, type Bars } from '../lib/figures.ts';
import { writeJson } from '../lib/command.ts';
import { nowMs, processCost, TestCluster } from '../lib/cluster.ts';
import { pause, until } from '../lib/wait.ts';
import { leaderTable } from '../lib/workload.ts';

const { values } = parseArgs({
  options: {
    quick: { type: 'boolean', default: false },
    partitions: { type: 'string' },
    json: { type: 'string' },
    'idle-seconds': { type: 'string' },
  },
});

const sizes = values.partitions ?? (values.quick ? '30' : '1000,5000,10000');
const idleSeconds = Number(values['idle-seconds'] ?? (values.quick ? 0.2 : 10));

const MB = 1_000_000;
/** Longer than any bar, so that a late send is measured and only a lost one counts as a failure. */
const DELIVERY_TIMEOUT_MS = 120_000;

/** The bars for up to 1,000, 5,000 and 10,000 partitions. Sizes between two use the larger one. */
function barsFor(partitions: number): Bars {
  const size = partitions <= 1000 ? 0 : partitions <= 5000 ? 1 : 2;
  return {
    createdMs: 1000,
    firstAckMs: 1000,
    allAckedMs: [2000, 10_000, 20_000][size],
    unacknowledged: 0,
    inSyncSetsShrunk: 0,
    brokersFenced: 0,
    idleCpuPercentOfACore: [10, 15, 20][size],
    rssMbPerBrokerMax: [250, 600, 1000][size],
    leadersMovedMs: [500, 1000, 2000][size],
  };
}

async function measure(partitions: number): Promise<Figures> {
  const cluster = await TestCluster.start();
  try {
    const topic = 'wide';
    const acks = await produceToAll(cluster, topic, partitions);
    const lines = cluster.brokers.flatMap((broker) => broker.logLines());
    const countOf = (event: string): number =>
      lines.filter((line) => line['event'] === event).length;
    if (!values.quick) await pause(3000);
    const pids = cluster.brokers.flatMap(({ pid }) => (pid === undefined ? [] : [pid]));
    const idleCpuPercentOfACore = await idleCpu(pids);
    const rssMbPerBrokerMax = Math.max(...pids.map((pid) => processCost(pid).rssBytes / MB));
    return {
      ...acks,
      inSyncSetsShrunk: countOf('in-sync set shrunk'),
      brokersFenced: countOf('broker fenced'),
      idleCpuPercentOfACore,
      rssMbPerBrokerMax,
      leadersMovedMs: await killOne(cluster, topic),
    };
  } finally {
    await cluster.destroy();
  }
}

/**
 * Creates the topic and sends a record to each partition. All times are measured from the create
 * call.
 */
async function produceToAll(
  cluster: TestCluster,
  topic: string,
  partitions: number,
): Promise<Figures> {
  const relevo = await Relevo.connect({ brokers: cluster.bootstrap });
  const startMs = nowMs();
  const sinceStart = (): number => nowMs() - startMs;
  await relevo.admin.createTopic({ topic, partitions, replicationFactor: 3 });
  const createdMs = sinceStart();
  const producer = relevo.producer({ lingerMs: 0, deliveryTimeoutMs: DELIVERY_TIMEOUT_MS });
  let firstAckMs = Infinity;
  let unacknowledged = 0;
  const send = async (partition: number): Promise<void> => {
    try {
      await producer.send({ topic, partition, value: `first of ${partition}` });
      firstAckMs = Math.min(firstAckMs, sinceStart());
    } catch (error) {
      if (unacknowledged++ === 0) console.error(`not acknowledged: ${String(error)}`);
    }
  };
  await Promise.all(Array.from({ length: partitions }, (_, partition) => send(partition)));
  const allAckedMs = sinceStart();
  await producer.close();
  await relevo.close();
  return { createdMs, firstAckMs, allAckedMs, unacknowledged };
}

async function idleCpu(pids: readonly number[]): Promise<number> {
  const fromMs = nowMs();
  const before = pids.map((pid) => processCost(pid).cpuMs);
  await pause(idleSeconds * 1000);
  const cpuMs = pids.reduce((sum, pid, i) => sum + processCost(pid).cpuMs - (before[i] ?? 0), 0);
  return (cpuMs / (nowMs() - fromMs)) * 100;
}

async function killOne(cluster: TestCluster, topic: string): Promise<number> {
  const watching = await Relevo.connect({ brokers: cluster.bootstrap });
  const { controllerId } = await watching.admin.describeCluster();
  await watching.close();
  const victim =
    cluster.brokers.find(({ id }) => id !== controllerId) ?? cluster.broker(controllerId);
  const survivors = cluster.bootstrap.filter((address) => address !== victim.address);
  const relevo = await Relevo.connect({ brokers: survivors });
  const killedMs = nowMs();
  await victim.kill();
  await until(
    'the partitions of the killed broker to get new leaders',
    async () => {
      const { leaders } = await leaderTable(relevo, topic);
      return leaders.every((leader) => leader >= 0 && leader !== victim.id);
    },
    { deadlineMs: 60_000, everyMs: 10 },
  );
  const movedMs = nowMs() - killedMs;
  await relevo.close();
  return movedMs;
}

export async function run(): Promise<boolean> {
  const figures: Figures = {};
  let missed = 0;
  for (const partitions of sizes.split(',').map(Number)) {
    const cost = await measure(partitions);
    const bars = values.quick ? { unacknowledged: 0 } : barsFor(partitions);
    missed += printFigures(`${partitions} partitions`, cost, bars).length;
    for (const [name, value] of Object.entries(cost)) figures[`${name}With${partitions}`] = value;
  }
  writeJson(values.json, figures);
  return missed === 0;
}
