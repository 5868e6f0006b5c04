/** Injects faults into brokers and clients. A fault can be timed to hit a leader as it writes a certain batch. */
import type { ObservedBatchAppend } from '../checkers/log-recorder.ts';
import type { InvariantCheckedCluster } from '../cluster/checked-cluster.ts';
import { LIVENESS_TIMEOUT_MS, simulatedBrokerHost } from '../cluster/simulated-cluster.ts';
import type { Prng } from '../world/prng.ts';
import type { SimulationWorld } from '../world/simulation-world.ts';

/** Named predicates on batches. A fault can wait until a batch is written that matches one of them. */
export type FaultTriggerBatchPredicates = Readonly<
  Record<string, (batch: ObservedBatchAppend) => boolean>
>;

const TRIGGER_MS = 700;
/** How long index writes fail. It is long enough for a segment roll, which writes the transaction index. */
const BAD_DISK_MS = 1_300;

const PROCESS_FAULTS = ['kill', 'power cut', 'freeze', 'cut off', 'cut one way'] as const;
const BROKER_FAULTS = [
  ...PROCESS_FAULTS,
  'power cut',
  'power cut of all',
  'stop',
  'broken connections',
  'failed index write',
] as const;

export class TargetedFaults {
  readonly #world: SimulationWorld;
  readonly #cluster: InvariantCheckedCluster;
  readonly #prng: Prng;

  constructor(cluster: InvariantCheckedCluster) {
    this.#world = cluster.world;
    this.#cluster = cluster;
    this.#prng = cluster.world.prng.split('faults');
  }

  /** Picks a predicate, and waits for a matching batch. Returns the broker that wrote it, or any after a timeout. */
  async waitForTrigger(triggers: FaultTriggerBatchPredicates): Promise<number> {
    const world = this.#world;
    const [trigger, matches] = this.#prng.pick(Object.entries(triggers));
    const written = new Promise<number>((resolve) => {
      this.#cluster.recorder.listeners.add((batch) => {
        if (matches(batch)) resolve(batch.leader);
      });
    });
    const leader = await Promise.race([written, world.sleep(TRIGGER_MS).then(() => undefined)]);
    if (leader === undefined) return this.#prng.pick(this.#cluster.ids);
    world.count(`fault when ${trigger}`);
    if (this.#prng.chance(0.7)) await world.sleep(this.#prng.exponential(3));
    return leader;
  }

  /** Applies a random fault to a broker, or to all of them. Resolves when the fault is over. */
  async injectBrokerFault(id: number): Promise<void> {
    const world = this.#world;
    const cluster = this.#cluster;
    const fault = this.#prng.pick(BROKER_FAULTS);
    world.count(`fault of a broker: ${fault}`);
    if (fault === 'power cut of all') {
      await Promise.all(
        cluster.ids.map((each) =>
          this.#injectFault(simulatedBrokerHost(each), 'power cut', () => cluster.boot(each)),
        ),
      );
    } else if (fault === 'stop') {
      await world.within(`broker ${id} has stopped`, LIVENESS_TIMEOUT_MS, cluster.stop(id));
      cluster.boot(id);
    } else if (fault === 'failed index write') {
      const { disk } = cluster.process(id);
      cluster.damage.add(id);
      disk.fail({ operation: 'write', path: /\.txnindex/, times: 2 });
      await world.sleep(BAD_DISK_MS);
      disk.clearFaults();
      await this.#injectFault(simulatedBrokerHost(id), 'kill', () => cluster.boot(id));
    } else if (fault === 'broken connections') {
      for (const { name } of world.processes)
        world.network.breakConnections(simulatedBrokerHost(id), name);
    } else await this.#injectFault(simulatedBrokerHost(id), fault, () => cluster.boot(id));
  }

  /**
   * Restarts a partition's preferred leader, and cuts off the interim leader just before leadership
   * moves back. The interim leader still has clients, and does not know that it was replaced.
   */
  async hideElection(preferred: number, standIn: () => number | undefined): Promise<void> {
    const world = this.#world;
    const cluster = this.#cluster;
    await world.within(
      `broker ${preferred} has stopped`,
      LIVENESS_TIMEOUT_MS,
      cluster.stop(preferred),
    );
    cluster.boot(preferred);
    await world.until(
      'all replicas are in sync',
      () => standIn() !== undefined,
      LIVENESS_TIMEOUT_MS,
    );
    world.count('fault of a broker: hidden election');
    await world.sleep(this.#prng.between(0, cluster.config(preferred)['leader.handback.delay.ms']));
    const id = standIn() ?? preferred;
    const controller = cluster.node(id)?.quorum()?.controllerId ?? id;
    // In most runs, cut the leader off from the controller alone, so that it still reaches
    // coordinators.
    const others =
      controller >= 0 && controller !== id && this.#prng.chance(0.7)
        ? [simulatedBrokerHost(controller)]
        : cluster.hosts;
    const undo = world.cut(simulatedBrokerHost(id), others);
    await world.sleep(this.#prng.between(400, 1_200));
    undo();
  }

  /** Isolates broker `id` until it is deposed. Then lets its stale requests reach `receiver` before anyone else. */
  async delayRequests(id: number, receiver: number): Promise<void> {
    const world = this.#world;
    world.count('fault of a broker: late requests');
    const others = world.processes
      .map(({ name }) => name)
      .filter((name) => name !== simulatedBrokerHost(receiver));
    const undoOthers = world.cut(simulatedBrokerHost(id), others);
    const undoReceiver = world.cut(simulatedBrokerHost(id), [simulatedBrokerHost(receiver)]);
    await world.sleep(this.#prng.between(2_000, 3_500));
    undoReceiver();
    await world.sleep(1_000);
    undoOthers();
  }

  /** Moves the wall clock of a broker forward or back, and corrects it later. */
  async jumpClock(id: number, byMs: number): Promise<void> {
    const { clock } = this.#cluster.process(id);
    const before = clock.wallOffsetMs;
    this.#world.count('fault of a broker: clock jump');
    clock.wallOffsetMs += this.#prng.pick([-byMs, byMs]);
    await this.#world.sleep(this.#prng.between(300, 2_000));
    clock.wallOffsetMs = before;
  }

  /** Applies a random fault to a client's process. Resolves when the fault is over. */
  injectClientFault(name: string, boot: () => void): Promise<void> {
    const fault = this.#prng.pick(PROCESS_FAULTS);
    this.#world.count(`fault of a client: ${fault}`);
    return this.#injectFault(name, fault, boot);
  }

  async #injectFault(
    name: string,
    fault: (typeof PROCESS_FAULTS)[number],
    boot: () => void,
  ): Promise<void> {
    const world = this.#world;
    const process = world.process(name);
    let undo = boot;
    if (fault === 'kill') await process.kill({ unsynced: 'keep' });
    else if (fault === 'power cut')
      await process.kill({ unsynced: 'lose', silent: this.#prng.chance(0.3) });
    else if (fault === 'freeze') {
      process.pause();
      undo = () => process.resume();
    } else
      undo = this.#isolateProcess(
        name,
        fault === 'cut off' ? 'both' : this.#prng.pick(['out', 'in']),
      );
    await world.sleep(this.#prng.pick([100, 1_200, 2_500]) * this.#prng.between(0.7, 1.3));
    world.note('undo', name, fault);
    undo();
  }

  /** Cuts a process off from all others, or only from the brokers, so that clients still reach it. */
  #isolateProcess(name: string, direction: 'both' | 'out' | 'in'): () => void {
    const all = this.#world.processes.map((each) => each.name);
    const directions = { out: direction !== 'in', into: direction !== 'out' };
    return this.#world.cut(name, this.#prng.chance(0.5) ? this.#cluster.hosts : all, directions);
  }
}
