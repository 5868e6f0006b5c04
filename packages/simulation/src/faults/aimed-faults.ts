/** Faults of brokers and clients. Most wait for a step of the workload, and hit the broker that has just written it. */
import type { Prng } from '../world/prng.ts';
import { hostOf } from '../cluster/simulated-cluster.ts';
import type { SimulatedCluster } from '../cluster/simulated-cluster.ts';
import type { Appended, LogRecorder } from '../checkers/log-recorder.ts';
import { HAND_BACK_MS } from '../workloads/stage.ts';
import type { Stage } from '../workloads/stage.ts';

/** The steps that faults wait for, by their names in the coverage table. */
export type Triggers = Readonly<Record<string, (batch: Appended) => boolean>>;

const TRIGGER_MS = 700;
/** Long enough for a new segment, with which the index is written. */
const BAD_DISK_MS = 1_300;
const STOP_WITHIN_MS = 60_000;

const PROCESS_FAULTS = ['kill', 'power cut', 'freeze', 'cut off', 'cut one way'] as const;
const BROKER_FAULTS = [
  ...PROCESS_FAULTS,
  'power cut',
  'power cut of all',
  'stop',
  'broken connections',
  'failed index write',
] as const;

export class Faults {
  readonly #stage: Stage;
  readonly #cluster: SimulatedCluster;
  readonly #recorder: LogRecorder;
  readonly #prng: Prng;
  readonly #badDisks = new Set<string>();

  constructor(stage: Stage, cluster: SimulatedCluster, recorder: LogRecorder) {
    this.#stage = stage;
    this.#cluster = cluster;
    this.#recorder = recorder;
    this.#prng = stage.world.prng.split('faults');
  }

  /** No other fault is a reason to log an error. */
  hadBadDisk(host: string): boolean {
    return this.#badDisks.has(host);
  }

  /** Waits for a step of the workload. Returns the broker to hit. */
  async aim(triggers: Triggers): Promise<number> {
    const { world, count } = this.#stage;
    const [trigger, matches] = this.#prng.pick(Object.entries(triggers));
    const written = new Promise<number>((resolve) => {
      this.#recorder.listeners.add((batch) => {
        if (matches(batch)) resolve(batch.leader);
      });
    });
    const leader = await Promise.race([written, world.sleep(TRIGGER_MS).then(() => undefined)]);
    if (leader === undefined) return this.#prng.pick(this.#cluster.ids);
    count(`fault when ${trigger}`);
    if (this.#prng.chance(0.7)) await world.sleep(this.#prng.exponential(3));
    return leader;
  }

  /** Resolves when the fault is over. */
  async hurtBroker(id: number): Promise<void> {
    const { world, count } = this.#stage;
    const cluster = this.#cluster;
    const fault = this.#prng.pick(BROKER_FAULTS);
    count(`fault of a broker: ${fault}`);
    if (fault === 'power cut of all') {
      await Promise.all(
        cluster.ids.map((each) => this.#hurt(hostOf(each), 'power cut', () => cluster.boot(each))),
      );
    } else if (fault === 'stop') {
      await world.within(`broker ${id} has stopped`, STOP_WITHIN_MS, cluster.stop(id));
      cluster.boot(id);
    } else if (fault === 'failed index write') {
      const { disk } = cluster.process(id);
      this.#badDisks.add(hostOf(id));
      disk.fail({ operation: 'write', path: /\.txnindex/, times: 2 });
      await world.sleep(BAD_DISK_MS);
      disk.clearFaults();
      await this.#hurt(hostOf(id), 'kill', () => cluster.boot(id));
    } else if (fault === 'broken connections') {
      for (const { name } of world.processes) world.network.breakConnections(hostOf(id), name);
    } else await this.#hurt(hostOf(id), fault, () => cluster.boot(id));
  }

  /**
   * Restarts the preferred leader of a partition, and cuts its stand-in off from other brokers just before the
   * hand-back. The stand-in then has a lease and clients, but does not know that it was replaced.
   */
  async hideElection(preferred: number, standIn: () => number | undefined): Promise<void> {
    const { world, count } = this.#stage;
    const cluster = this.#cluster;
    await world.within(`broker ${preferred} has stopped`, STOP_WITHIN_MS, cluster.stop(preferred));
    cluster.boot(preferred);
    await world.until('all replicas are in sync', () => standIn() !== undefined, STOP_WITHIN_MS);
    count('fault of a broker: hidden election');
    await world.sleep(this.#prng.between(0, HAND_BACK_MS));
    const id = standIn() ?? preferred;
    const controller = cluster.node(id)?.quorum()?.controllerId ?? id;
    // If it loses only the controller, it may still reach the coordinators.
    const others =
      controller >= 0 && controller !== id && this.#prng.chance(0.7)
        ? [hostOf(controller)]
        : cluster.hosts;
    const undo = this.#block(hostOf(id), others, 'both');
    await world.sleep(this.#prng.between(400, 1_200));
    undo();
  }

  /** Cuts a broker off until it is replaced. Its requests then reach `receiver` before it hears from the others. */
  async delayRequests(id: number, receiver: number): Promise<void> {
    const { world, count } = this.#stage;
    count('fault of a broker: late requests');
    const others = world.processes
      .map(({ name }) => name)
      .filter((name) => name !== hostOf(receiver));
    const undoOthers = this.#block(hostOf(id), others, 'both');
    const undoReceiver = this.#block(hostOf(id), [hostOf(receiver)], 'both');
    await world.sleep(this.#prng.between(2_000, 3_500));
    undoReceiver();
    await world.sleep(1_000);
    undoOthers();
  }

  /** Moves the wall clock of a broker forward or back, and corrects it later. */
  async jumpClock(id: number, byMs: number): Promise<void> {
    const { clock } = this.#cluster.process(id);
    const before = clock.wallOffsetMs;
    this.#stage.count('fault of a broker: clock jump');
    clock.wallOffsetMs += this.#prng.pick([-byMs, byMs]);
    await this.#stage.world.sleep(this.#prng.between(300, 2_000));
    clock.wallOffsetMs = before;
  }

  /** Resolves when the fault is over. */
  hurtClient(name: string, boot: () => void): Promise<void> {
    const fault = this.#prng.pick(PROCESS_FAULTS);
    this.#stage.count(`fault of a client: ${fault}`);
    return this.#hurt(name, fault, boot);
  }

  async #hurt(
    name: string,
    fault: (typeof PROCESS_FAULTS)[number],
    boot: () => void,
  ): Promise<void> {
    const { world } = this.#stage;
    const process = world.process(name);
    let undo = boot;
    if (fault === 'kill') await process.kill({ unsynced: 'keep' });
    else if (fault === 'power cut')
      await process.kill({ unsynced: 'lose', silent: this.#prng.chance(0.3) });
    else if (fault === 'freeze') {
      process.pause();
      undo = () => process.resume();
    } else undo = this.#cut(name, fault === 'cut off' ? 'both' : this.#prng.pick(['out', 'in']));
    await world.sleep(this.#prng.pick([100, 1_200, 2_500]) * this.#prng.between(0.7, 1.3));
    world.note('undo', name, fault);
    undo();
  }

  /** Clients may still reach a broker that is cut off from the others. */
  #cut(name: string, direction: 'both' | 'out' | 'in'): () => void {
    const { processes } = this.#stage.world;
    const others = this.#prng.chance(0.5)
      ? this.#cluster.hosts
      : processes.map((each) => each.name);
    return this.#block(name, others, direction);
  }

  #block(name: string, others: readonly string[], direction: 'both' | 'out' | 'in'): () => void {
    const { network } = this.#stage.world;
    const block = (isBlocked: boolean): void => {
      for (const other of others.filter((each) => each !== name)) {
        if (direction !== 'in') network.setBlocked(name, other, isBlocked);
        if (direction !== 'out') network.setBlocked(other, name, isBlocked);
      }
    };
    block(true);
    return () => block(false);
  }
}
