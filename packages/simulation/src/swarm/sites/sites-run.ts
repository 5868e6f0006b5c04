/** A randomized run with two mirrored clusters: starts them, and lets the simulated operator switch between them. */
import { loadFormats } from '@relevo/services/schemas/parsed-schemas';
import { simulate } from '../../cluster/run.ts';
import type { RunFigures } from '../../cluster/run.ts';
import { WITHIN_MS } from '../../cluster/simulated-cluster.ts';
import { connectClient } from '../../workloads/workload.ts';
import type { World, WorldOptions } from '../../world/world.ts';
import { topicsOf } from '../records.ts';
import { Cuts } from '../steps/cuts.ts';
import { Moments } from '../steps/moments.ts';
import { SwarmCluster } from '../swarm-cluster.ts';
import type { SitesPlan, SwarmPlan } from '../swarm-plan.ts';
import { STARTERS } from '../workloads.ts';
import { Operator } from './operator.ts';
import { watchMoments } from './site-checks.ts';
import type { Site } from './site-faults.ts';
import { INVOICES, LEDGER, ORDERS, PAYMENTS, TABLE, TOMBSTONES_MS } from './site-model.ts';

const QUEUE_SETTINGS = {
  'share.auto.offset.reset': 'earliest',
  'share.isolation.level': 'read_committed',
  'share.delivery.count.limit': 100,
  'share.record.lock.duration.ms': 2_000,
};

export async function sitesRun(
  options: WorldOptions,
  plan: SwarmPlan,
  sites: SitesPlan,
): Promise<RunFigures> {
  await loadFormats();
  return simulate({ ...options, wallOffsetMaxMs: 0 }, async (world) => {
    const cuts = new Cuts(world);
    const [east, west] = await Promise.all([
      startSite(world, plan, cuts, 'east'),
      startSite(world, plan, cuts, 'west'),
    ]);
    for (const [one, other] of [
      [east.cluster, west.cluster],
      [west.cluster, east.cluster],
    ] as const) {
      watchMoments(one, other);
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
    await new Operator(sites, east, west).run();
  });
}

async function startSite(world: World, plan: SwarmPlan, cuts: Cuts, name: string): Promise<Site> {
  const cluster = new SwarmCluster(world, plan, name);
  const moments = new Moments(world, cluster);
  cluster.bootAll();
  await cluster.untilFeatures();
  const client = await connectClient(world, `operator-${name}`, cluster.bootstrap);
  const parts = { world, plan, cluster, client };
  const site: Site = {
    ...parts,
    moments,
    cuts,
    topics: topicsOf(parts),
    clientFaults: [],
    claimed: new Set(),
  };
  if (plan.workloads.includes('probes')) await STARTERS.probes?.(site);
  return site;
}

async function createTopics(
  { world, cluster, client: { admin } }: Site,
  { applications }: SitesPlan,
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
    'delete.retention.ms': TOMBSTONES_MS,
  } as const;
  if (cluster.store)
    await world.until('the archive is ready', () => cluster.image.archive !== undefined, WITHIN_MS);
  await admin.createTopic({ topic: ORDERS, partitions: 2, config: { ...tiered, ...typed } });
  if (has('transactions') || has('table'))
    await admin.createTopic({ topic: PAYMENTS, partitions: 1 });
  if (has('table')) await admin.createTopic({ topic: TABLE, partitions: 1, config: compacted });
  if (has('pipeline')) await admin.createTopic({ topic: INVOICES, partitions: 1 });
  if (has('residents')) await admin.createTopic({ topic: LEDGER, partitions: 2 });
  if (has('queue')) await admin.queues.alter({ group: 'queue', set: QUEUE_SETTINGS });
}
