/** Injects the faults that are planned for each phase of a switchover or failover between two clusters. */
import type { FaultTriggerEvents } from '../steps/trigger-events.ts';
import { runSwarmStep } from '../steps/run-steps.ts';
import type { SwarmContext } from '../steps/step-context.ts';
import type { FailoverRound, FailoverRoundPhase, SwarmStep } from '../swarm-plan.ts';
import { cutSitePower, onMirrorPhase } from './site-losses.ts';

export interface SimulatedSite extends SwarmContext {
  readonly moments: FaultTriggerEvents;
}

export class FailoverRoundFaults {
  readonly #old: SimulatedSite;
  readonly #next: SimulatedSite;
  readonly #waiting: Set<SwarmStep>;
  readonly #started: Promise<void>[] = [];
  readonly #running: Promise<void>[] = [];

  constructor(round: number, old: SimulatedSite, next: SimulatedSite) {
    this.#old = old;
    this.#next = next;
    this.#waiting = new Set(old.plan.steps.filter(({ during }) => during?.round === round));
    for (const { cluster } of [old, next]) onMirrorPhase(cluster, (phase) => this.begin(phase));
  }

  begin(phase: FailoverRoundPhase): void {
    const { world } = this.#old;
    for (const step of this.#waiting) {
      if (step.during?.phase !== phase) continue;
      const { place } = step.during;
      const site = place === 'old site' ? this.#old : this.#next;
      const start = (): void => {
        world.count(`sites: fault at the ${place} during ${phase}`);
        this.#running.push(
          place === 'link' ? this.#injectLinkFault(step) : runSwarmStep(site, step, site.moments),
        );
      };
      this.#waiting.delete(step);
      this.#started.push(world.sleep(step.atMs).then(start));
    }
  }

  /** Runs `work` while the old site is cut off or without power, as `disaster` says. */
  async during<Result>(
    disaster: FailoverRound['disaster'],
    work: () => Promise<Result>,
  ): Promise<Result> {
    const { cluster } = this.#old;
    const join =
      disaster === 'cut off'
        ? this.#partitionNetwork(cluster.hosts, this.#next.cluster.hosts)
        : undefined;
    const outage = disaster === 'power cut' ? cutSitePower(this.#old) : undefined;
    const result = await work();
    await outage?.end();
    join?.();
    return result;
  }

  async end(): Promise<void> {
    this.#waiting.clear();
    await Promise.all(this.#started);
    for (const { moments } of [this.#old, this.#next]) moments.close();
    await Promise.all(this.#running);
  }

  async #injectLinkFault({ kind, lastsMs, seed }: SwarmStep): Promise<void> {
    const { world, cuts, plan } = this.#old;
    const prng = world.prng.split(`step/${seed}`);
    const [one = [], other = []] = prng
      .shuffled([this.#old, this.#next])
      .map(({ cluster }) => cluster.hosts.slice(0, plan.nodes));
    if (kind === 'brokenConnections') {
      for (const from of one) for (const to of other) world.network.breakConnections(from, to);
      return;
    }
    // With one broker cut off, some partitions of the copy fall behind the others.
    const side = kind === 'isolate' ? [prng.pick(one)] : one;
    const join = kind === 'oneWay' ? cuts.block(side, other) : this.#partitionNetwork(side, other);
    await world.sleep(lastsMs).then(join);
  }

  #partitionNetwork(one: readonly string[], other: readonly string[]): () => void {
    const { cuts } = this.#old;
    const ends = [cuts.block(one, other), cuts.block(other, one)];
    return () => ends.forEach((end) => end());
  }
}
