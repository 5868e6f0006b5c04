/**
 * A simulated operator moves the applications between two sites, retries failed commands, and
 * checks the sites' records. If a site dies during a command, the operator fails over if a
 * consistent failover point is guaranteed, and otherwise waits for the site.
 */
import { defined } from '@relevo/base/assert';
import { topicTimelineOf } from '@relevo/controller/metadata/topic-image';
import type { MirroredTopic } from '@relevo/controller/parts/mirrors';
import type { FailoverMoment } from '@relevo/rpc/gen/client/mirrors';
import { assertInSimulation, failOnAnomalies } from '../../cluster/run.ts';
import { LIVENESS_TIMEOUT_MS } from '../../cluster/simulated-cluster.ts';
import { retryUntilClusterAnswers } from '../../workloads/archive/check-restored.ts';
import { SIMULATED_KAFKA_PORT } from '../../workloads/kafka/simulated-kafka-client-factory.ts';
import { bootActor, createWorkloadContext } from '../../workloads/workload-context.ts';
import type { SimulationWorld } from '../../world/simulation-world.ts';
import type { FailoverRound, SitePowerCutPlan, TwoSiteFailoverPlan } from '../swarm-plan.ts';
import { runSiteApplications } from './applications.ts';
import type { SiteWorkloadContext } from './applications.ts';
import { runSiteLocalClients } from './residents.ts';
import {
  checkSiteSchemas,
  readSiteContents,
  sitePartitionEndOffsets,
  readSiteTopicRecords,
  readStrandedRecords,
} from './site-checks.ts';
import { FailoverRoundFaults } from './site-faults.ts';
import type { SimulatedSite } from './site-faults.ts';
import { interruptCommandWithSitePowerCut } from './site-losses.ts';
import type { SiteOutage } from './site-losses.ts';
import {
  INVOICES_TOPIC,
  SITE_LOCAL_CLIENTS_TOPIC,
  ORDERS_TOPIC,
  SiteFailoverDataModel,
  SITE_COMPACTED_TOPIC,
  SITE_TOMBSTONE_RETENTION_MS,
  checkMirrorIsPrefixOfSource,
  siteTopicRecordKeys,
} from './site-failover-data-model.ts';
import type { SiteRecordsByTopic } from './site-failover-data-model.ts';

const MIRROR = 'other';
const APPS = 'apps';
/** The operator interrupts a command after this time, and repeats it. */
const CALL = { timeoutMs: 8_000 };
/** The timeout of the mirror commands `switch` and `rejoin`, which may have to wait for the schema registry. */
const SLOW_CALL = { timeoutMs: 30_000 };
const LOOK_MS = 500;

interface Handover {
  /** How the sites really changed roles: a planned switch may become a failover if the old site dies. */
  readonly kind: FailoverRound['kind'];
  /** The acknowledged writes that only the old site has. */
  readonly stranded: readonly string[];
}

export class SiteFailoverOperator {
  readonly #world: SimulationWorld;
  readonly #plan: TwoSiteFailoverPlan;
  readonly #model = new SiteFailoverDataModel();
  readonly #residents = new Map<SimulatedSite, SiteWorkloadContext>();
  #round = 0;
  #active: SimulatedSite;
  #standby: SimulatedSite;
  /** The shared state of the running applications, or undefined while they are stopped. */
  #stage: SiteWorkloadContext | undefined;

  constructor(plan: TwoSiteFailoverPlan, active: SimulatedSite, standby: SimulatedSite) {
    this.#world = active.world;
    this.#plan = plan;
    [this.#active, this.#standby] = [active, standby];
    for (const { clientFaults } of [active, standby])
      clientFaults.push(() => this.#killApplications().then(() => this.#bootApplications()));
  }

  async run(): Promise<void> {
    this.#startApplications();
    await (await this.#runWithSiteFailure('create', (signal) => this.#create(signal)))?.end();
    await this.#create();
    await this.#untilFailoverPoint();
    for (const round of this.#plan.rounds) {
      await this.#runRound(round);
      this.#round++;
    }
    await this.#finish();
    this.#world.count(`sites: rounds in a run: ${this.#round}`);
  }

  async #runRound(round: FailoverRound): Promise<void> {
    const { kind, loadMs, disaster, isLate } = round;
    const faults = new FailoverRoundFaults(this.#round, this.#active, this.#standby);
    faults.begin('load');
    await this.#world.sleep(loadMs);
    faults.begin('handover');
    let handover = await faults.during(disaster, () => this.#handOver(round));
    if (isLate) this.#skipTime(SITE_TOMBSTONE_RETENTION_MS / 2);
    faults.begin('rejoin');
    const outage = await this.#runWithSiteFailure('rejoin', (signal) => this.#rejoin(signal));
    if (outage?.site === this.#active) handover = await this.#fallBack(round, handover);
    await outage?.end();
    await this.#rejoin();
    await this.#checkSaved(handover);
    await faults.end();
    await this.#untilFailoverPoint();
    const copy = await readSiteContents(this.#standby);
    await checkSiteSchemas(this.#standby, this.#model, copy);
    failOnAnomalies(checkMirrorIsPrefixOfSource(copy, await readSiteContents(this.#active)));
    this.#world.count(`sites: ${kind}, disaster: ${disaster}`);
  }

  async #handOver({ kind, loadMs }: FailoverRound): Promise<Handover> {
    const outage = await (kind === 'switch'
      ? this.#runWithSiteFailure('switch', (signal) => this.#switch(signal))
      : this.#runWithSiteFailure('failover', (signal) => this.#failOver({ signal })));
    const hasSource = outage?.site !== this.#active;
    if (hasSource) await outage?.end();
    let timeMs = Infinity;
    if (kind === 'switch' && hasSource) await this.#switch();
    else {
      const moment = await this.#failOver();
      // The failover must roll back to one consistent point, unless a planned switch had copied
      // everything.
      if (kind !== 'switch' || this.#copyOfOrders()?.cut?.savedTopic) {
        assertInSimulation(
          moment?.isExact === true,
          'no-moment: the mirror had a moment, but the failover is not exact',
        );
        timeMs = defined(moment, 'the moment').timeMs;
      }
    }
    let handover: Handover = { kind, stranded: [] };
    if (kind === 'drill') await this.#check(this.#standby, timeMs);
    // Let the applications keep using the old cluster for a while, and only then move them.
    else handover = await this.#world.sleep(loadMs / 10).then(() => this.#moveApplications(timeMs));
    await outage?.end();
    return handover;
  }

  /**
   * Called if the new active cluster dies while the old one is becoming its mirror. Fails back to
   * the old cluster if its data is sure to be consistent. Returns that handover, or else the `last`
   * one.
   */
  async #fallBack({ isLate }: FailoverRound, last: Handover): Promise<Handover> {
    const site = this.#standby;
    if (last.kind === 'switch')
      failOnAnomalies(
        this.#model.checkKeys([
          ...(await readSiteTopicRecords(site, SITE_COMPACTED_TOPIC)),
          ...(await readStrandedRecords(site, SITE_COMPACTED_TOPIC)),
        ]),
      );
    const phase = this.#copyOfOrders()?.phase;
    if (phase !== 'rejoining' && phase !== 'mirroring') return last;
    const { moment } = await this.#command('status', (mirrors) => mirrors.status(MIRROR));
    const isCopiedWhole = isLate && this.#plan.applications.includes('table');
    if (moment?.isExact !== true && (last.kind !== 'switch' || isCopiedWhole)) return last;
    if (phase === 'mirroring') await this.#checkSaved(last);
    const reached = await this.#failOver({ asCopied: phase === 'rejoining' });
    this.#world.count(`sites: a failover while ${phase} after a ${last.kind}`);
    return this.#moveApplications(reached?.timeMs ?? -Infinity);
  }

  /** Moves the applications to the standby cluster, which must have everything acknowledged before `timeMs`. */
  async #moveApplications(timeMs: number): Promise<Handover> {
    this.#stage = undefined;
    await this.#killApplications();
    const stranded = this.#model.handOver(await this.#check(this.#standby, timeMs), timeMs);
    [this.#active, this.#standby] = [this.#standby, this.#active];
    this.#startApplications();
    return { kind: timeMs === Infinity ? 'switch' : 'failover', stranded };
  }

  /** If the plan has a site failure for this command, runs the command with that failure. Otherwise does nothing. */
  async #runWithSiteFailure(
    name: SitePowerCutPlan['command'],
    command: (signal: AbortSignal) => Promise<unknown>,
  ): Promise<SiteOutage | undefined> {
    const loss = this.#plan.losses.find((one) => one.round === this.#round && one.command === name);
    return (
      loss &&
      interruptCommandWithSitePowerCut(loss, { source: this.#active, copy: this.#standby }, command)
    );
  }

  /** Lets `ms` pass by setting all wall clocks forward. Simulating minutes of idle time would be too slow. */
  #skipTime(ms: number): void {
    this.#world.note('phase', 'scenario', `${ms} ms pass`);
    const hosts = [this.#active, this.#standby].flatMap((site) => [
      ...site.cluster.hosts,
      residentsOf(site),
    ]);
    for (const host of [APPS, ...hosts]) this.#world.process(host).clock.wallOffsetMs += ms;
  }

  #copyOfOrders(): MirroredTopic | undefined {
    return [...this.#standby.cluster.image.mirroredTopics.values()].find(
      ({ name }) => name === ORDERS_TOPIC,
    );
  }

  /**
   * Whether a rejoin needs `endDrill`, because the active site has not taken over from the standby
   * site. That is so after a drill, and after a failover that has ended a rejoin halfway.
   */
  #endsDrill(): boolean {
    const [own, theirs] = [this.#standby, this.#active].map(({ cluster }) => {
      const orders = cluster.image.topicsByName.get(ORDERS_TOPIC);
      return orders && topicTimelineOf(orders);
    });
    return theirs?.ancestors.some(({ id }) => id === own?.id) !== true;
  }

  #create(signal?: AbortSignal): Promise<unknown> {
    return this.#command(
      'create',
      (mirrors) => mirrors.create(MIRROR, this.#definition(), signal && { signal }),
      signal,
    );
  }

  #switch(signal?: AbortSignal): Promise<unknown> {
    const options = { ...SLOW_CALL, execute: true, ...(signal && { signal }) };
    return this.#command('switch', (mirrors) => mirrors.switch(MIRROR, options), signal);
  }

  async #failOver(
    given: Parameters<Mirrors['failover']>[1] = {},
  ): Promise<FailoverMoment | undefined> {
    const options = { ...CALL, force: true, ...given };
    const topics = await this.#command(
      'failover',
      (mirrors) => mirrors.failover(MIRROR, options),
      given.signal,
    );
    return topics.find(({ name }) => name === ORDERS_TOPIC)?.handover?.moment;
  }

  #rejoin(signal?: AbortSignal): Promise<unknown> {
    const limit = this.#plan.applications.includes('schemas') ? SLOW_CALL : CALL;
    const options = { ...limit, execute: true, ...(signal && { signal }) };
    return this.#command(
      'rejoin',
      (mirrors) =>
        mirrors.rejoin(MIRROR, this.#definition(), { ...options, endDrill: this.#endsDrill() }),
      signal,
    );
  }

  async #check(site: SimulatedSite, timeMs: number): Promise<SiteRecordsByTopic> {
    const contents = await readSiteContents(site);
    failOnAnomalies(this.#model.check(contents, timeMs));
    await checkSiteSchemas(site, this.#model, contents);
    return contents;
  }

  async #checkSaved({ kind, stranded }: Handover): Promise<void> {
    if (kind === 'drill') return;
    const { topics } = await this.#command('status', (mirrors) => mirrors.status(MIRROR));
    const saved = await readSiteContents(
      this.#standby,
      (topic) => topics.find(({ name }) => name === topic)?.handover?.savedTopic ?? '',
    );
    failOnAnomalies(this.#model.checkSaved(stranded, saved));
    await checkSiteSchemas(this.#standby, this.#model, saved);
    this.#world.count('sites: stranded writes found among the saved', stranded.length);
  }

  /** Ends the run: stops the producers, waits until all records are consumed, and compares the two sites. */
  async #finish(): Promise<void> {
    const [active, standby] = [this.#active, this.#standby];
    const stages = [defined(this.#stage, 'the applications run'), ...this.#residents.values()];
    for (const stage of stages) stage.phase = 'ending';
    await active.cluster.until(() =>
      stages.some(({ writers }) => writers > 0) ? ['a writer does not end'] : this.#unsettled(),
    );
    const deadlineMs = this.#world.nowMs + LIVENESS_TIMEOUT_MS / 2;
    for (let left; (left = this.#unread(await readSiteContents(active))).length > 0;) {
      if (this.#world.nowMs > deadlineMs) failOnAnomalies(left);
      await this.#world.sleep(LOOK_MS);
    }
    await active.cluster.until(() => [
      ...this.#unsettled(),
      ...active.cluster.healthProblems(),
      ...standby.cluster.healthProblems(),
    ]);
    for (const { cluster } of [active, standby])
      for (const { topic, partition, end } of sitePartitionEndOffsets(cluster))
        if (topic !== SITE_COMPACTED_TOPIC)
          failOnAnomalies(cluster.replicaDifferences(topic, partition, end));
    const [source, copy] = await Promise.all([
      this.#check(active, Infinity),
      this.#check(standby, Infinity),
    ]);
    failOnAnomalies([
      ...checkMirrorIsPrefixOfSource(copy, source),
      ...checkMirrorIsPrefixOfSource(source, copy),
    ]);
    const saved = await Promise.all(
      [active, standby].map((site) => readStrandedRecords(site, SITE_LOCAL_CLIENTS_TOPIC)),
    );
    failOnAnomalies(
      this.#model.ledger.check(source.get(SITE_LOCAL_CLIENTS_TOPIC) ?? [], saved.flat()),
    );
  }

  #unsettled(): string[] {
    const copies = sitePartitionEndOffsets(this.#standby.cluster);
    return sitePartitionEndOffsets(this.#active.cluster).flatMap(
      ({ topic, partition, stable, end }, at) =>
        stable === end && copies[at]?.stable === end
          ? []
          : `${topic}-${partition} ends at ${end}, but is stable up to ${stable}, and its copy up to ${copies[at]?.stable}`,
    );
  }

  #unread(contents: SiteRecordsByTopic): string[] {
    const seen = {
      ...this.#model.seen,
      pipeline: new Set(siteTopicRecordKeys(contents, INVOICES_TOPIC)),
    };
    return Object.entries(seen)
      .filter(([reader]) => this.#plan.applications.some((one) => one === reader))
      .flatMap(([reader, ids]) =>
        siteTopicRecordKeys(contents, ORDERS_TOPIC).flatMap((id) =>
          ids.has(id) ? [] : `skipped: the ${reader} never gets ${id}`,
        ),
      )
      .concat(...this.#model.ledger.unread(contents.get(SITE_LOCAL_CLIENTS_TOPIC) ?? []));
  }

  async #untilFailoverPoint(): Promise<void> {
    const { cluster } = this.#standby;
    await cluster.until(() =>
      this.#copyOfOrders() ? [] : [`the mirror does not add ${ORDERS_TOPIC}`],
    );
    await cluster.until(() =>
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
      source: {
        bootstrap: cluster.members.map((id) => `${cluster.hostOf(id)}:${SIMULATED_KAFKA_PORT}`),
      },
      options: { topics: ['*'], refreshMs: 2_000 },
      // Without a URL, the mirror reads the source's own registry.
      ...(this.#plan.applications.includes('schemas') &&
        this.#plan.distanceMs === 2 && {
          registry: { url: `http://${cluster.addressOf(0)}` },
        }),
    };
  }

  /** Runs a mirror command at the standby site, and retries it until it succeeds. */
  #command<Result>(
    name: string,
    call: (mirrors: Mirrors) => Promise<Result>,
    signal?: AbortSignal,
  ): Promise<Result> {
    const { cluster, client } = this.#standby;
    this.#world.note('phase', 'scenario', `mirror ${name} at ${cluster.name}`);
    return retryUntilClusterAnswers(this.#world, `mirror ${name} succeeds`, () => {
      signal?.throwIfAborted();
      return call(client.admin.mirrors);
    });
  }

  #startApplications(): void {
    const { applications } = this.#plan;
    this.#stage = {
      ...createWorkloadContext(this.#world, this.#active.cluster.bootstrap),
      applications,
      model: this.#model,
      writers: 1,
    };
    this.#bootApplications();
    const site = this.#active;
    if (!applications.includes('residents') || this.#residents.has(site)) return;
    const stage = { ...this.#stage, writers: 1 };
    this.#residents.set(site, stage);
    bootActor({ stage, name: residentsOf(site), prng: this.#world.prng }, (actor) =>
      runSiteLocalClients(actor, () => site === this.#active),
    );
  }

  #bootApplications(): void {
    if (this.#stage === undefined || this.#world.process(APPS).alive) return;
    bootActor({ stage: this.#stage, name: APPS, prng: this.#world.prng }, runSiteApplications);
  }

  #killApplications(): Promise<void> {
    return this.#world.process(APPS).kill({ unsynced: 'keep' });
  }
}

const residentsOf = ({ cluster }: SimulatedSite): string => `residents-${cluster.name}`;

type Mirrors = SimulatedSite['client']['admin']['mirrors'];
