/** A run of the swarm with two sites. An operator moves the applications between them, and repeats each command that fails. */
import { defined } from '@relevo/base/assert';
import { loadFormats } from '@relevo/server/services/schemas/parsed-schemas';
import { check, report, simulate } from '../../cluster/run.ts';
import type { RunFigures } from '../../cluster/run.ts';
import { WITHIN_MS } from '../../cluster/simulated-cluster.ts';
import { withRetries } from '../../workloads/archive/check-restored.ts';
import { KAFKA_PORT } from '../../workloads/kafka/kafka-clients.ts';
import { bootActor, stageOf } from '../../workloads/stage.ts';
import { connectClient } from '../../workloads/workload.ts';
import type { World, WorldOptions } from '../../world/world.ts';
import { topicsOf } from '../records.ts';
import { Cuts } from '../steps/cuts.ts';
import { Moments } from '../steps/moments.ts';
import { SwarmCluster } from '../swarm-cluster.ts';
import type { Round, SitesPlan, SwarmPlan } from '../swarm-plan.ts';
import { STARTERS } from '../workloads.ts';
import { runApplications } from './applications.ts';
import type { SiteStage } from './applications.ts';
import { checkSchemas, contentsOf, logsOf, watchMoments } from './site-checks.ts';
import { RoundFaults } from './site-faults.ts';
import type { Site } from './site-faults.ts';
import {
  INVOICES,
  ORDERS,
  PAYMENTS,
  SiteModel,
  TABLE,
  compareSites,
  keysOf,
} from './site-model.ts';
import type { Contents } from './site-model.ts';

const MIRROR = 'other';
const APPS = 'apps';
/** The operator interrupts a command after this time, and repeats it. */
const CALL = { timeoutMs: 8_000 };
/** A switch may wait for two rounds of schemas, and a rejoin reads the whole registry. */
const SLOW_CALL = { timeoutMs: 30_000 };
const LOOK_MS = 500;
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
  } as const;
  if (cluster.store)
    await world.until('the archive is ready', () => cluster.image.archive !== undefined, WITHIN_MS);
  await admin.createTopic({ topic: ORDERS, partitions: 2, config: { ...tiered, ...typed } });
  if (has('transactions') || has('table'))
    await admin.createTopic({ topic: PAYMENTS, partitions: 1 });
  if (has('table')) await admin.createTopic({ topic: TABLE, partitions: 1, config: compacted });
  if (has('pipeline')) await admin.createTopic({ topic: INVOICES, partitions: 1 });
  if (has('queue')) await admin.queues.alter({ group: 'queue', set: QUEUE_SETTINGS });
}

class Operator {
  readonly #world: World;
  readonly #plan: SitesPlan;
  readonly #model = new SiteModel();
  #active: Site;
  #standby: Site;
  /** Undefined while the applications are stopped. */
  #stage: SiteStage | undefined;

  constructor(plan: SitesPlan, active: Site, standby: Site) {
    this.#world = active.world;
    this.#plan = plan;
    [this.#active, this.#standby] = [active, standby];
    for (const { clientFaults } of [active, standby])
      clientFaults.push(() => this.#killApplications().then(() => this.#bootApplications()));
  }

  async run(): Promise<void> {
    this.#startApplications();
    await this.#command('create', (mirrors) => mirrors.create(MIRROR, this.#definition()));
    await this.#untilMoment();
    for (const [number, round] of this.#plan.rounds.entries()) await this.#runRound(number, round);
    await this.#finish();
  }

  async #runRound(number: number, { kind, loadMs, disaster }: Round): Promise<void> {
    const faults = new RoundFaults(number, this.#active, this.#standby);
    let stranded: readonly string[] = [];
    faults.begin('load');
    await this.#world.sleep(loadMs);
    faults.begin('handover');
    await faults.during(disaster, async () => {
      const timeMs = await (kind === 'switch' ? this.#switch() : this.#failOver());
      if (kind === 'drill') return void (await this.#check(this.#standby, timeMs));
      // Forgotten clients go on at the old site for a while.
      await this.#world.sleep(loadMs / 10);
      this.#stage = undefined;
      await this.#killApplications();
      stranded = this.#model.handOver(await this.#check(this.#standby, timeMs), timeMs);
      [this.#active, this.#standby] = [this.#standby, this.#active];
      this.#startApplications();
    });
    faults.begin('rejoin');
    const limit = this.#plan.applications.includes('schemas') ? SLOW_CALL : CALL;
    await this.#command('rejoin', (mirrors) =>
      mirrors.rejoin(MIRROR, this.#definition(), { ...limit, execute: true }),
    );
    if (kind !== 'drill') await this.#checkSaved(stranded);
    await faults.end();
    await this.#untilMoment();
    const copy = await contentsOf(this.#standby);
    await checkSchemas(this.#standby, this.#model, copy);
    report(compareSites(copy, await contentsOf(this.#active)));
    this.#world.count(`sites: ${kind}, disaster: ${disaster}`);
  }

  /** Returns the time up to which the new site has all acknowledged work, as `#failOver` does. */
  async #switch(): Promise<number> {
    await this.#command('switch', (mirrors) =>
      mirrors.switch(MIRROR, { ...SLOW_CALL, execute: true }),
    );
    return Infinity;
  }

  async #failOver(): Promise<number> {
    const topics = await this.#command('failover', (mirrors) =>
      mirrors.failover(MIRROR, { ...CALL, force: true }),
    );
    const moment = topics.find(({ name }) => name === ORDERS)?.handover?.moment;
    check(
      moment?.isExact === true,
      'no-moment: the mirror had a moment, but the failover is not exact',
    );
    return defined(moment, 'the moment').timeMs;
  }

  async #check(site: Site, timeMs: number): Promise<Contents> {
    const contents = await contentsOf(site);
    report(this.#model.check(contents, timeMs));
    await checkSchemas(site, this.#model, contents);
    return contents;
  }

  async #checkSaved(stranded: readonly string[]): Promise<void> {
    const { topics } = await this.#command('status', (mirrors) => mirrors.status(MIRROR));
    const saved = await contentsOf(
      this.#standby,
      (topic) => topics.find(({ name }) => name === topic)?.handover?.savedTopic ?? '',
    );
    report(this.#model.checkSaved(stranded, saved));
    await checkSchemas(this.#standby, this.#model, saved);
    this.#world.count('sites: stranded writes found among the saved', stranded.length);
  }

  /** The writers stop, the readers must get all orders, and the sites must become equal. */
  async #finish(): Promise<void> {
    const [active, standby] = [this.#active, this.#standby];
    const stage = defined(this.#stage, 'the applications run');
    stage.phase = 'ending';
    await active.cluster.until(() =>
      stage.writers > 0 ? ['a writer does not end'] : this.#unsettled(),
    );
    const deadlineMs = this.#world.nowMs + WITHIN_MS / 2;
    for (let left; (left = this.#unread(await contentsOf(active))).length > 0;) {
      if (this.#world.nowMs > deadlineMs) report(left);
      await this.#world.sleep(LOOK_MS);
    }
    await active.cluster.until(() => [
      ...this.#unsettled(),
      ...active.cluster.unhealthy(),
      ...standby.cluster.unhealthy(),
    ]);
    for (const { cluster } of [active, standby])
      for (const { topic, partition, end } of logsOf(cluster))
        if (topic !== TABLE) report(cluster.differences(topic, partition, end));
    const [source, copy] = await Promise.all([
      this.#check(active, Infinity),
      this.#check(standby, Infinity),
    ]);
    report([...compareSites(copy, source), ...compareSites(source, copy)]);
  }

  #unsettled(): string[] {
    const copies = logsOf(this.#standby.cluster);
    return logsOf(this.#active.cluster).flatMap(({ topic, partition, stable, end }, at) =>
      stable === end && copies[at]?.stable === end
        ? []
        : `${topic}-${partition} ends at ${end}, but is stable up to ${stable}, and its copy up to ${copies[at]?.stable}`,
    );
  }

  #unread(contents: Contents): string[] {
    const seen = { ...this.#model.seen, pipeline: new Set(keysOf(contents, INVOICES)) };
    return Object.entries(seen)
      .filter(([reader]) => this.#plan.applications.some((one) => one === reader))
      .flatMap(([reader, ids]) =>
        keysOf(contents, ORDERS).flatMap((id) =>
          ids.has(id) ? [] : `skipped: the ${reader} never gets ${id}`,
        ),
      );
  }

  #untilMoment(): Promise<void> {
    const { cluster } = this.#standby;
    return cluster.until(() =>
      [...cluster.image.mirroredTopics.values()].flatMap(({ name, phase, moment }) =>
        phase === 'promoted' || moment?.isReached === true
          ? []
          : `the copy of ${name} reaches no moment`,
      ),
    );
  }

  #definition(): Parameters<Mirrors['create']>[1] {
    const { cluster } = this.#active;
    return {
      source: { bootstrap: cluster.members.map((id) => `${cluster.hostOf(id)}:${KAFKA_PORT}`) },
      options: { topics: ['*'], refreshMs: 2_000 },
      ...(this.#plan.applications.includes('schemas') && {
        registry: { url: `http://${cluster.addressOf(0)}` },
      }),
    };
  }

  /** All commands go to the standby site. */
  #command<Result>(name: string, call: (mirrors: Mirrors) => Promise<Result>): Promise<Result> {
    const { cluster, client } = this.#standby;
    this.#world.note('phase', 'scenario', `mirror ${name} at ${cluster.name}`);
    return withRetries(this.#world, `mirror ${name} succeeds`, () => call(client.admin.mirrors));
  }

  #startApplications(): void {
    const { applications } = this.#plan;
    this.#stage = {
      ...stageOf(this.#world, this.#active.cluster.bootstrap),
      applications,
      model: this.#model,
      writers: 1,
    };
    this.#bootApplications();
  }

  #bootApplications(): void {
    if (this.#stage === undefined || this.#world.process(APPS).alive) return;
    bootActor({ stage: this.#stage, name: APPS, prng: this.#world.prng }, runApplications);
  }

  #killApplications(): Promise<void> {
    return this.#world.process(APPS).kill({ unsynced: 'keep' });
  }
}

type Mirrors = Site['client']['admin']['mirrors'];
