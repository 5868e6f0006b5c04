/** A randomized run with two mirrored clusters: starts them, and lets the simulated operator switch between them. */
import { loadSchemaParsers } from '@relevo/services/schemas/parsed-schemas';
import { simulate } from '../../cluster/run.ts';
import type { SimulationRunStats } from '../../cluster/run.ts';
import { LIVENESS_TIMEOUT_MS } from '../../cluster/simulated-cluster.ts';
import { bootSimulatedClient } from '../../workloads/workload.ts';
import type { SimulationWorld, SimulationWorldOptions } from '../../world/simulation-world.ts';
import { createTopicsWorkload } from '../records.ts';
import { NetworkCuts } from '../steps/cuts.ts';
import { FaultTriggerEvents } from '../steps/trigger-events.ts';
import { SwarmCluster } from '../swarm-cluster.ts';
import type { TwoSiteFailoverPlan, SwarmPlan } from '../swarm-plan.ts';
import { WORKLOAD_STARTERS } from '../workloads.ts';
import { SiteFailoverOperator } from './operator.ts';
import { checkFailoverPointsContinuously } from './site-checks.ts';
import type { SimulatedSite } from './site-faults.ts';
import {
  INVOICES_TOPIC,
  SITE_LOCAL_CLIENTS_TOPIC,
  ORDERS_TOPIC,
  PAYMENTS_TOPIC,
  SITE_COMPACTED_TOPIC,
  SITE_TOMBSTONE_RETENTION_MS,
} from './site-failover-data-model.ts';

const QUEUE_SETTINGS = {
  'share.auto.offset.reset': 'earliest',
  'share.isolation.level': 'read_committed',
  'share.delivery.count.limit': 100,
  'share.record.lock.duration.ms': 2_000,
};

export async function runTwoSiteSimulation(
  options: SimulationWorldOptions,
  plan: SwarmPlan,
  sites: TwoSiteFailoverPlan,
): Promise<SimulationRunStats> {
  await loadSchemaParsers();
  return simulate({ ...options, wallOffsetMaxMs: 0 }, async (world) => {
    const cuts = new NetworkCuts(world);
    const [east, west] = await Promise.all([
      startSite(world, plan, cuts, 'east'),
      startSite(world, plan, cuts, 'west'),
    ]);
    for (const [one, other] of [
      [east.cluster, west.cluster],
      [west.cluster, east.cluster],
    ] as const) {
      checkFailoverPointsContinuously(one, other);
      for (const from of one.hosts)
        for (const to of other.hosts) world.network.setDistance(from, to, sites.distanceMs);
    }
    for (const name of [
      ...sites.applications,
      ...plan.workloads,
      ...(plan.rackDistanceMs ? ['zones'] : []),
    ])
      world.count(`workload: ${name}`);
    await createTopics(east, sites);
    await new SiteFailoverOperator(sites, east, west).run();
  });
}

async function startSite(
  world: SimulationWorld,
  plan: SwarmPlan,
  cuts: NetworkCuts,
  name: string,
): Promise<SimulatedSite> {
  const cluster = new SwarmCluster(world, plan, name);
  const moments = new FaultTriggerEvents(world, cluster);
  cluster.bootAll();
  await cluster.untilFeatures();
  const client = await bootSimulatedClient(world, `operator-${name}`, cluster.bootstrap);
  const parts = { world, plan, cluster, client };
  const site: SimulatedSite = {
    ...parts,
    moments,
    cuts,
    topics: createTopicsWorkload(parts),
    clientFaults: [],
    claimed: new Set(),
  };
  if (plan.workloads.includes('probes')) await WORKLOAD_STARTERS.probes?.(site);
  return site;
}

async function createTopics(
  { world, cluster, client: { admin } }: SimulatedSite,
  { applications }: TwoSiteFailoverPlan,
): Promise<void> {
  const has = (name: string): boolean => applications.some((one) => one === name);
  const tiered = cluster.store && {
    'remote.storage.enable': true,
    'segment.ms': 1_000,
    'local.retention.bytes': 0,
  };
  const typed = has('schemas') && ({ 'value.schema.validation': 'refuse' } as const);
  const compacted = {
    'cleanup.policy': 'compact',
    'segment.ms': 1_000,
    'min.cleanable.dirty.ratio': 0.01,
    'delete.retention.ms': SITE_TOMBSTONE_RETENTION_MS,
  } as const;
  if (cluster.store)
    await world.until(
      'the archive is ready',
      () => cluster.image.archive !== undefined,
      LIVENESS_TIMEOUT_MS,
    );
  await admin.createTopic({ topic: ORDERS_TOPIC, partitions: 2, config: { ...tiered, ...typed } });
  if (has('transactions') || has('table'))
    await admin.createTopic({ topic: PAYMENTS_TOPIC, partitions: 1 });
  if (has('table'))
    await admin.createTopic({ topic: SITE_COMPACTED_TOPIC, partitions: 1, config: compacted });
  if (has('pipeline')) await admin.createTopic({ topic: INVOICES_TOPIC, partitions: 1 });
  if (has('residents')) await admin.createTopic({ topic: SITE_LOCAL_CLIENTS_TOPIC, partitions: 2 });
  if (has('queue'))
    await admin.queues.alter({ group: 'queue', mustExist: false, set: QUEUE_SETTINGS });
}
