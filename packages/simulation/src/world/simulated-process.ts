/**
 * A process on its own host. Each boot creates a new incarnation with new ports. After a kill,
 * nothing of the old incarnation runs: no timer, no I/O completion, no message. Pausing (SIGSTOP)
 * holds its events back while the host still accepts connections. Freezing also takes the host off
 * the network.
 */
import { assert } from '@relevo/base/assert';
import type {
  Clock,
  Crc32c,
  HmacSha256,
  Logger,
  ByteArrayPool,
  InjectableIoPorts,
  TimerHandle,
  Timers,
} from '@relevo/base/ports';
import { EventLoopTimeBudget } from '@relevo/base/event-loop-time-budget';
import type { Prng } from './prng.ts';
import type { SimulatedEventOwner, VirtualTimeScheduler } from './scheduler.ts';
import { simulatedCryptography } from './simulated-cryptography.ts';
import type { SimulatedDisk } from './simulated-disk.ts';
import { SimulatedMetrics } from './simulated-metrics.ts';
import type { SimulatedNetwork } from './simulated-network.ts';
import { SimulatedSockets } from './simulated-sockets.ts';
import { SimulatedTransport } from './simulated-transport.ts';

export interface SimulatedProcessDeps {
  readonly scheduler: VirtualTimeScheduler;
  readonly network: SimulatedNetwork;
  readonly prng: Prng;
  readonly crc32c: Crc32c;
  readonly hmacSha256: HmacSha256;
  readonly logger: (owner: SimulatedEventOwner, clock: Clock) => Logger;
  readonly timerSlackUs?: number | undefined;
  readonly count: (what: string) => void;
  readonly note: (kind: string, target: string, text: string) => void;
}

export interface SimulatedClockSkew {
  /** The speed of this process's monotonic clock relative to simulated time. 1.0001 gains 0.1 ms per second. */
  rate: number;
  /** Wall clock minus the world's true time, in ms. Can be changed at any time. */
  wallOffsetMs: number;
}

export interface KillOptions {
  /**
   * `keep`: only the process dies (SIGKILL) and the page cache stays. `lose`: a power cut; the seed
   * decides whether unsynced data is kept, lost or torn.
   */
  readonly unsynced: 'keep' | 'lose';
  /** If true, the host stops answering too: peers get no resets and no "connection refused". Default: false. */
  readonly silent?: boolean;
}

/** The wall-clock time at the world's time 0. */
export const SIMULATION_START_WALL_CLOCK_MS = 1_750_000_000_000;
/** Each timer fires late by a random time of up to this many microseconds. */
const TIMER_SLACK_US = 500;

/** A memory pool that overwrites each returned buffer, so that a use after release is noticed. */
const simulatedMemory: ByteArrayPool = {
  acquire: (length) => new Uint8Array(length),
  release: (bytes) => void bytes.fill(0xdb),
};

export class SimulatedProcess {
  readonly name: string;
  readonly disk: SimulatedDisk;
  readonly clock: SimulatedClockSkew;
  /**
   * CPU time per byte that the process checks (CRC-32C), reads or writes in its event loop. Its
   * other events wait, so a blocked event loop has visible effects, such as late heartbeats. Can be
   * changed at any time. Default: 0, computation takes no time.
   */
  cpuNsPerByte = 0;
  metrics: SimulatedMetrics = new SimulatedMetrics();
  readonly #deps: SimulatedProcessDeps;
  #owner: SimulatedEventOwner | undefined;
  #incarnation = 0;
  #resumes = 0;
  /** For how long the host has been suspended in all. */
  #suspendedUs = 0;

  constructor(
    name: string,
    deps: SimulatedProcessDeps,
    disk: SimulatedDisk,
    clock: SimulatedClockSkew,
  ) {
    this.name = name;
    this.#deps = deps;
    this.disk = disk;
    this.clock = clock;
  }

  /** The latest incarnation of this process, which owns its events. */
  get owner(): SimulatedEventOwner | undefined {
    return this.#owner;
  }

  get alive(): boolean {
    return this.#owner?.alive ?? false;
  }

  get paused(): boolean {
    return this.#owner?.paused ?? false;
  }

  /** How many times this process has been booted. */
  get incarnation(): number {
    return this.#incarnation;
  }

  /** Starts a new incarnation and calls `main` in a separate event. The process must be dead. */
  boot(main: (ports: InjectableIoPorts) => void): void {
    assert(!this.alive, 'only a process that is not running can boot', { process: this.name });
    const owner: SimulatedEventOwner = {
      name: this.name,
      host: this.name,
      alive: true,
      paused: false,
      held: [],
    };
    this.#owner = owner;
    this.#incarnation++;
    this.metrics = new SimulatedMetrics();
    const ports = this.#ports(owner);
    this.#deps.note('boot', this.name, `incarnation ${this.#incarnation}`);
    const address = this.#deps.network.addresses.booted(this.name);
    if (address !== undefined) this.#deps.count(`restarts at another address: ${address}`);
    this.#deps.network.setHostUp(this.name, true);
    this.#deps.scheduler.soon({ kind: 'boot', target: this.name, owner }, () => main(ports));
  }

  /** Ends the process in a separate event, so that none of its code is interrupted halfway. */
  kill(options: KillOptions): Promise<void> {
    const owner = this.#owner;
    return new Promise((resolve) => {
      this.#deps.scheduler.soon({ kind: 'kill', target: this.name }, () => {
        resolve();
        if (owner === undefined || !owner.alive) return;
        if (options.silent === true) this.#deps.network.setHostUp(this.name, false);
        owner.alive = false;
        owner.held = [];
        this.#deps.network.processDied(owner, options.silent !== true);
        this.disk.releaseLocks(owner);
        if (this.disk.usedBytes > 0)
          this.#deps.count(
            `kills and power cuts: ${this.disk.tails.size > 0 ? 'with' : 'no'} tails`,
          );
        this.disk.tails.clear();
        const outcome = options.unsynced === 'lose' ? this.disk.crash() : 'page cache kept';
        this.#deps.note(
          'kill',
          this.name,
          `${options.silent === true ? 'silent, ' : ''}${outcome}`,
        );
      });
    });
  }

  /** SIGSTOP: the process does not run, but the kernel still accepts connections and data. */
  pause(): void {
    if (this.#owner === undefined || !this.#owner.alive) return;
    this.#owner.paused = true;
    const resumes = this.#resumes;
    this.#deps.network.processPaused(this.#owner, () => resumes === this.#resumes);
    this.#deps.note('pause', this.name, '');
  }

  /** SIGCONT: the held events run now, in order. */
  resume(): void {
    const owner = this.#owner;
    if (owner === undefined || !owner.alive || !owner.paused) return;
    owner.paused = false;
    this.#resumes++;
    this.#deps.note('resume', this.name, `${owner.held.length} held events`);
    this.#deps.scheduler.release(owner);
  }

  /** Stops the whole host, which goes silent. */
  freeze(): void {
    this.pause();
    this.#deps.network.setHostUp(this.name, false);
  }

  thaw(): void {
    this.#deps.network.setHostUp(this.name, true);
    this.resume();
  }

  /** Freezes the host as a laptop or a virtual machine is suspended: its monotonic clock and its timers stand still. The result ends this. */
  suspend(): () => void {
    const { scheduler } = this.#deps;
    const startUs = scheduler.nowUs;
    this.freeze();
    return () => {
      this.#suspendedUs += scheduler.nowUs - startUs;
      this.thaw();
    };
  }

  #ports(owner: SimulatedEventOwner): InjectableIoPorts {
    const { network, prng, crc32c, hmacSha256, logger } = this.#deps;
    const clock = this.#makeClock(owner);
    const timers = this.#makeTimers(owner);
    const spend = (bytes: number): void => this.#spend(owner, bytes);
    return {
      clock,
      timers,
      random: prng.split(`${this.name}/${this.#incarnation}`),
      disk: this.disk.port(owner, spend),
      transport: new SimulatedTransport(network, network.host(this.name), owner),
      sockets: new SimulatedSockets(network, network.host(this.name), owner),
      logger: logger(owner, clock),
      metrics: this.metrics,
      memory: simulatedMemory,
      crc32c: (bytes) => {
        spend(bytes.length);
        return crc32c(bytes);
      },
      hmacSha256,
      cryptography: simulatedCryptography(timers),
      // `afterPromises` can call back at once, because promise callbacks take no simulated time.
      threadBudget: new EventLoopTimeBudget({ clock, timers, afterPromises: (run) => run() }),
    };
  }

  #spend(owner: SimulatedEventOwner, bytes: number): void {
    if (this.cpuNsPerByte > 0)
      this.#deps.scheduler.spendCpuTime(owner, (bytes * this.cpuNsPerByte) / 1_000);
  }

  #makeClock(owner: SimulatedEventOwner): Clock {
    const { scheduler } = this.#deps;
    const nowUs = (): number => Math.max(scheduler.nowUs, owner.busyUntilUs ?? 0);
    return {
      monotonicMs: () => ((nowUs() - this.#suspendedUs) / 1_000) * this.clock.rate,
      wallMs: () =>
        Math.floor(SIMULATION_START_WALL_CLOCK_MS + scheduler.nowMs + this.clock.wallOffsetMs),
    };
  }

  #makeTimers(owner: SimulatedEventOwner): Timers {
    const { scheduler, timerSlackUs = TIMER_SLACK_US } = this.#deps;
    const slack = this.#deps.prng.split(`${this.name}/${this.#incarnation}/timers`);
    const timer = { kind: 'timer', target: this.name, owner };
    const turn = { kind: 'turn', target: this.name, owner };
    return {
      after: (delayMs, run): TimerHandle => {
        assert(owner.alive, 'a dead process sets no timer', { process: owner.name });
        const busyUs = Math.max(0, (owner.busyUntilUs ?? 0) - scheduler.nowUs);
        const delayUs = busyUs + (1000 * Math.max(0, delayMs)) / this.clock.rate;
        const waitUs = delayUs + slack.float() * timerSlackUs;
        const awakeDueUs = scheduler.nowUs + waitUs - this.#suspendedUs;
        const fire = (): void => {
          const leftUs = this.#suspendedUs && awakeDueUs + this.#suspendedUs - scheduler.nowUs;
          if (leftUs >= 1) event = scheduler.after(leftUs, timer, fire);
          else run();
        };
        let event = scheduler.after(waitUs, timer, fire);
        return { cancel: () => scheduler.cancel(event) };
      },
      soon: (run) => scheduler.soon(turn, run),
    };
  }
}
