/**
 * Counts the work that a load causes in a cluster of three nodes.
 *
 * Only a change of that work may move a count. So each load has a cluster of its own, no delay is
 * random, and a first round warms up. The second round is counted for a fixed time, which includes
 * the work that it leaves for later. What the cluster does anyway in such a time is subtracted.
 */
import { SIMULATED_KAFKA_LISTENER_SETTINGS } from '@relevo/simulation/kafka/kafka-clients';
import { SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { SimulationWorld } from '@relevo/simulation/world';
import type { Load } from './loads.ts';

export const COUNTS = [
  'writes',
  'written bytes',
  'syncs',
  'reads',
  'messages',
  'message bytes',
  'client messages',
  'timers',
  'turns',
] as const;
export type Count = (typeof COUNTS)[number];
export type Counts = Record<Count, number>;

/** A multiple of the usual periods, so that each window has the same number of heartbeats. */
const WINDOW_MS = 6_000;

const settings = (id: number) => ({
  // Otherwise chance would decide whether a coordinator is on the node that leads "t".
  'broker.rack': `rack-${id}`,
  'leader.preferred.racks': 'rack-1',
  'share.coordinator.state.topic.num.partitions': '1',
  ...SIMULATED_KAFKA_LISTENER_SETTINGS,
  'listener.mqtt': '0.0.0.0:1883',
  'mqtt.topics': 'sensors/#=t',
  'offsets.topic.num.partitions': '1',
  'transaction.state.log.num.partitions': '1',
});

const fixed = (minMs: number) => ({ minMs, meanMs: 0, tailChance: 0, tailMs: 0 });

export const countsFrom = (value: (count: Count) => number): Counts =>
  Object.fromEntries(COUNTS.map((count) => [count, value(count)])) as Counts;

/** The counts for each of the load's records. Those of a load without work are for each second. */
export function countWork(load: Load, seed: number): Promise<Counts> {
  const world = new SimulationWorld({
    seed,
    clockDrift: 0,
    wallOffsetMaxMs: 0,
    timerSlackUs: 0,
    disk: { latency: { sync: fixed(0.23), read: fixed(0.05) } },
    network: { profile: { ...fixed(0.1), breakChance: 0, bytesPerMs: 1e6 }, steadySockets: true },
  });
  const cluster = new SimulatedCluster(world, { settings });
  const totals = watch(cluster);
  const windowMs = load.start === undefined ? 1_000 * load.records : WINDOW_MS;
  const countWindow = async (work?: () => Promise<void>): Promise<Counts> => {
    const before = { ...totals };
    const done = world.within(load.name, windowMs, work?.() ?? Promise.resolve());
    await Promise.all([done, world.sleep(windowMs)]);
    return countsFrom((count) => totals[count] - before[count]);
  };
  return world.run(async () => {
    await cluster.start();
    const relevo = await bootSimulatedClient(world, 'client', cluster.addresses);
    const assignment = Array.from({ length: load.partitions ?? 1 }, () => [...cluster.ids]);
    await relevo.admin.createTopic({
      topic: 't',
      assignment,
      config: { 'leader.preferred.racks': 'rack-0' },
    });
    await load.wait?.({ world, cluster, relevo });
    const send = await load.start?.({ world, cluster, relevo });
    const round = async (records: number): Promise<void> => {
      for (let sent = 0; sent < records; sent += load.together ?? 1) await send?.();
    };
    await round(3 * (load.together ?? 1));
    await world.sleep(WINDOW_MS);
    const busy = await countWindow(() => round(load.records));
    if (send === undefined) return countsFrom((count) => busy[count] / load.records);
    const idle = await countWindow();
    return countsFrom((count) => Math.max(0, busy[count] - idle[count]) / load.records);
  });
}

/** Returns totals that grow while the world runs. */
function watch(cluster: SimulatedCluster): Counts {
  const { network, scheduler } = cluster.world;
  const totals = countsFrom(() => 0);
  const nodes = new Set(cluster.hosts);
  for (const id of cluster.ids) {
    const { disk } = cluster.process(id);
    disk.writeListeners.add((_path, bytes) => (totals['written bytes'] += bytes.length));
    disk.operationListeners.add((operation) => {
      if (operation === 'write') totals.writes++;
      else if (operation === 'read') totals.reads++;
      else if (/sync/i.test(operation)) totals.syncs++;
    });
  }
  network.overhear = (from, to, packet) => {
    if (packet.kind === 'credit') return;
    if (nodes.has(from) && nodes.has(to)) {
      totals.messages++;
      if ('body' in packet) totals['message bytes'] += packet.body?.length ?? 0;
    } else totals['client messages']++;
  };
  // The Kafka client and the MQTT device are not part of the product, but the SDK is.
  const product = new Set([...nodes, 'client']);
  scheduler.onSchedule = ({ kind, target }) => {
    if (kind === 'timer' && product.has(target)) totals.timers++;
  };
  scheduler.afterEvent = ({ name }) => {
    if (product.has(name)) totals.turns++;
  };
  return totals;
}
