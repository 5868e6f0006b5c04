/**
 * One of three brokers becomes slow, pauses repeatedly, or is marked as degraded by an operator.
 * Writes must become fast again. Then a second broker dies or loses its disk, and nothing may be
 * lost. Other profiles test when no broker may be marked as degraded, and how long the mark stays.
 */
import { defined } from '@relevo/base/assert';
import { brokerId } from '@relevo/base/ids';
import { degradedBrokers } from '@relevo/controller/brokers/degradation';
import type { BrokerDegradationDetails } from '@relevo/controller/parts/brokers';
import { assertInSimulation } from '../cluster/run.ts';
import type { Scenario } from '../cluster/run.ts';
import { LIVENESS_TIMEOUT_MS, simulatedBrokerHost } from '../cluster/simulated-cluster.ts';
import { repeatUntilStopped, scriptedScenario } from '../workloads/rig.ts';
import type { SimulatedClusterFixture } from '../workloads/rig.ts';
import { DEFAULT_WORKLOAD_TOPIC } from '../workloads/workload.ts';
import { TopicUnderWriteLoad } from '../workloads/written-topic.ts';
import type { Prng } from '../world/prng.ts';
import { DEFAULT_DISK_LATENCY } from '../world/simulated-disk.ts';

const NOTICED_WITHIN_MS = 10_000;
const FAST_WRITE_MS = 20;
/** How long the controller needs to learn the usual latencies, or to decide that a broker is slow. */
const WINDOW_MS = 5_000;
/** Topics that need the degraded broker in their in-sync sets, each for a different reason. */
const NEEDY = ['pair', 'strict', 'racks'];

interface Stage extends SimulatedClusterFixture {
  readonly prng: Prng;
  readonly topic: TopicUnderWriteLoad;
  readonly victim: number;
  readonly second: number;
}

export const BROKER_DEGRADATION_SCRIPTS: Readonly<Record<string, (stage: Stage) => Promise<void>>> =
  {
    'second-loss': secondLoss,
    'false-alarms': falseAlarms,
    probation,
    'unaware-leader': unawareLeader,
  };

export const degradedBrokersScenario: Scenario<{ readonly profile?: string | undefined }> = (
  seed,
  options,
) =>
  scriptedScenario('degraded', async ({ world, prng, start }) => {
    const script = defined(
      BROKER_DEGRADATION_SCRIPTS[options?.profile ?? 'second-loss'],
      'the profile',
    );
    const [victim = 0, second = 0, third = 0] = prng.shuffled([0, 1, 2]);
    if (script === falseAlarms)
      for (const id of [second, third])
        world.network.setDistance(simulatedBrokerHost(victim), simulatedBrokerHost(id), 40);
    const rig = await start({ settings: (id) => ({ 'broker.rack': id === victim ? 'a' : 'b' }) });
    const { admin } = rig.client;
    const all = [victim, second, third];
    const topic = await TopicUnderWriteLoad.create(rig, {
      topic: DEFAULT_WORKLOAD_TOPIC,
      assignment: [all, [second, third, victim], [third, victim, second]],
      config: { 'min.insync.replicas': prng.pick([1, 2, 2]) },
    });
    await admin.createTopic({
      topic: 'pair',
      assignment: [[victim, second]],
      config: { 'min.insync.replicas': 1 },
    });
    await admin.createTopic({
      topic: 'strict',
      assignment: [all],
      config: { 'min.insync.replicas': 3 },
    });
    await admin.createTopic({
      topic: 'racks',
      assignment: [all],
      config: { 'min.insync.racks': 2 },
    });
    const untilRead = topic.follow();
    const stop = repeatUntilStopped(async () => {
      await topic.writeSome(prng, 1);
      await world.sleep(prng.between(20, 400));
    });
    await world.sleep(WINDOW_MS);
    await script({ ...rig, prng, topic, victim, second });
    await rig.cluster.untilFullyHealthy();
    await stop();
    await untilRead();
    await topic.untilCopied();
  })(seed, options);

async function secondLoss(stage: Stage): Promise<void> {
  const { world, cluster, client, prng, topic, victim, second } = stage;
  const cause = prng.pick(['disk', 'disk', 'link', 'fencings', 'operator']);
  const role = cluster.controller === victim ? 'the active controller' : 'another broker';
  world.count(`degraded by ${cause}: ${role}`);
  if (cause === 'disk') slowDisk(stage, victim, prng.pick([50, 400]));
  if (cause === 'link') slowLink(stage, victim, prng.pick([25, 100]));
  if (cause === 'fencings') await pauseUntilDegraded(stage);
  if (cause === 'operator') await client.admin.brokers.degrade(victim);
  await untilSpared(stage);
  const tookMs: number[] = [];
  for (const partition of [0, 1, 2, 0, 1, 2, 0]) {
    const sinceMs = world.nowMs;
    await topic.write(partition);
    tookMs.push(Math.round(world.nowMs - sinceMs));
  }
  assertInSimulation(
    tookMs.filter((ms) => ms > FAST_WRITE_MS).length <= 3,
    `slow-write: ${tookMs.join()} ms`,
  );

  // Kill a second broker during a burst of writes, which the slow broker has not copied yet.
  const burst = topic.writeSome(prng, 8);
  await world.sleep(prng.between(0, 20));
  await cluster.process(second).kill({ unsynced: prng.pick(['keep', 'lose']) });
  if (prng.chance(0.5)) cluster.wipe(second);
  await burst;
  const hasRejoined = (): boolean =>
    cluster.partitions(DEFAULT_WORKLOAD_TOPIC).every(({ isr }) => isr.includes(brokerId(victim)));
  await world.until('the degraded broker has rejoined', hasRejoined, LIVENESS_TIMEOUT_MS);
  slowDisk(stage, victim, 0);
  slowLink(stage, victim, 0);
  await cluster.start([second]);
  if (cause === 'operator') await client.admin.brokers.endDegradation(victim);
}

/** A broker must not be marked as degraded for being far away, if all disks are slow, or if another already is. */
async function falseAlarms(stage: Stage): Promise<void> {
  const { world, cluster, client, second } = stage;
  const staysCalm = async (what: string): Promise<void> => {
    await world.sleep(WINDOW_MS);
    assertInSimulation(degradedBrokers(cluster.image).length === 0, `false-alarm: ${what}`);
  };
  await staysCalm('a distant zone');
  for (const id of cluster.ids) slowDisk(stage, id, 100);
  await staysCalm('all disks are slow');
  for (const id of cluster.ids) slowDisk(stage, id, 0);
  await client.admin.brokers.degrade(second);
  slowDisk(stage, stage.victim, 200);
  await world.sleep(2 * WINDOW_MS);
  assertInSimulation(
    degradedBrokers(cluster.image).length === 1,
    'false-alarm: two brokers are degraded',
  );
  slowDisk(stage, stage.victim, 0);
  await world.sleep(WINDOW_MS);
  await client.admin.brokers.endDegradation(second);
  for (let left = 2; left > 0; left--) {
    await cluster.process(second).kill({ unsynced: 'keep' });
    await world.sleep(1_000);
    await cluster.start([second]);
    await staysCalm('a restart');
  }
}

async function probation(stage: Stage): Promise<void> {
  const { world, cluster, victim } = stage;
  await pauseUntilDegraded(stage);
  const firstMs = defined(degradationOf(stage), 'the degradation').probationMs;
  for (let left = 3; left > 0; left--) {
    await untilSpared(stage);
    await pause(stage);
    assertInSimulation(
      degradationOf(stage)?.probationMs === firstMs,
      'probation: it ended amid the pauses',
    );
  }
  await cluster.untilFullyHealthy();
  slowDisk(stage, victim, 100);
  await untilSpared(stage);
  assertInSimulation(
    degradationOf(stage)?.probationMs === 2 * firstMs,
    'probation: a relapse did not double it',
  );
  await world.sleep(3 * firstMs);
  assertInSimulation(
    degradationOf(stage)?.probationMs === 2 * firstMs,
    'probation: it ended with a slow disk',
  );
  await stage.client.admin.alterBrokerSettings({ set: { 'broker.auto.degrade.enable': 'false' } });
  await cluster.untilFullyHealthy();
  slowDisk(stage, victim, 0);
}

/**
 * An isolated leader is marked as degraded. It must stay in the ISR until it is fenced. Otherwise a
 * new leader could commit without it, while it still reports its old end offset to clients.
 */
async function unawareLeader({ world, cluster, client }: Stage): Promise<void> {
  const id = brokerId((cluster.controller + 1) % 3);
  const led = cluster.partitions(DEFAULT_WORKLOAD_TOPIC).findIndex(({ leader }) => leader === id);
  const heal = world.cut(
    simulatedBrokerHost(id),
    cluster.hosts.filter((host) => host !== simulatedBrokerHost(id)),
  );
  const degraded = client.admin.brokers.degrade(id);
  while (cluster.image.brokers.get(id)?.fenced === false) {
    const isInSync = cluster.partitions(DEFAULT_WORKLOAD_TOPIC)[led]?.isr.includes(id) === true;
    assertInSimulation(
      isInSync,
      `P7: broker ${id} has left the in-sync set, and believes that it leads`,
    );
    await world.sleep(20);
  }
  heal();
  await degraded;
  await client.admin.brokers.endDegradation(id);
}

/** Waits until the slow broker leads nothing, and is in the ISR only of the topics that cannot do without it. */
function untilSpared({ cluster, victim }: Stage): Promise<void> {
  return cluster.until(() => {
    const wrong = cluster.controller === victim ? ['the slow broker leads the quorum'] : [];
    for (const name of [DEFAULT_WORKLOAD_TOPIC, ...NEEDY]) {
      for (const { leader, isr } of cluster.partitions(name)) {
        const isInSync = isr.includes(brokerId(victim));
        if (leader === victim) wrong.push(`the slow broker leads ${name}`);
        else if (isInSync !== NEEDY.includes(name))
          wrong.push(`the slow broker is ${isInSync ? 'in' : 'out of'} sync in ${name}`);
      }
    }
    return wrong;
  }, NOTICED_WITHIN_MS);
}

const degradationOf = ({ cluster, victim }: Stage): BrokerDegradationDetails | undefined =>
  cluster.image.brokers.get(brokerId(victim))?.degradation;

async function pauseUntilDegraded(stage: Stage): Promise<void> {
  for (let pauses = 0; degradationOf(stage) === undefined; pauses++) {
    assertInSimulation(pauses < 3, 'probation: three pauses have not degraded the broker');
    await pause(stage);
  }
}

async function pause({ world, cluster, victim }: Stage): Promise<void> {
  cluster.process(victim).pause();
  await world.sleep(2_500);
  cluster.process(victim).resume();
  await world.sleep(5_000);
}

function slowDisk({ world, cluster }: Stage, id: number, minMs: number): void {
  world.note('fault', simulatedBrokerHost(id), `syncs take ${minMs} ms longer`);
  const { sync, read } = DEFAULT_DISK_LATENCY;
  cluster.process(id).disk.latency = { sync: { ...sync, minMs }, read };
}

function slowLink({ world, cluster }: Stage, id: number, delayMs: number): void {
  world.note('fault', simulatedBrokerHost(id), `its link takes ${delayMs} ms longer each way`);
  for (const other of cluster.hosts.filter((host) => host !== simulatedBrokerHost(id))) {
    world.network.setDistance(simulatedBrokerHost(id), other, delayMs);
    world.network.setDistance(other, simulatedBrokerHost(id), delayMs);
  }
}
