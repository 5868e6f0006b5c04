/** One process of an application in the scenario `progress`. It connects the SDK, and answers a probe twice a second. */
import { defined } from '@relevo/base/assert';
import type { Timers } from '@relevo/base/ports';
import { sleep } from '@relevo/base/sleep';
import { Relevo } from '@relevo/client';
import type { KeyMutualExclusionChecker } from '../../checkers/key-exclusion-checker.ts';
import type { ClientProgressChecker } from '../../checkers/progress-checker.ts';
import type { Prng } from '../../world/prng.ts';
import { simulatedCodecs } from '../../world/simulated-codecs.ts';
import type { SimulationWorld } from '../../world/simulation-world.ts';

const PROBE_MS = 500;
/** The lowest that `health()` accepts, so that a hanging handler can make `isLive` false within a run. */
const HANGING_MS = 30_000;

export interface ApplicationProcessDeps {
  readonly world: SimulationWorld;
  readonly prng: Prng;
  readonly brokers: readonly string[];
  readonly progress: ClientProgressChecker;
  readonly keys: KeyMutualExclusionChecker;
}

/** A record or job that a handler has got. */
export interface HandledRecordOrJob {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
}

export class ApplicationProcess {
  readonly host: string;
  /** What the handler does with a record besides its short work. A fault sets it, to hang or to throw. */
  extraBehaviour: ((record: HandledRecordOrJob, signal?: AbortSignal) => Promise<void>) | undefined;
  readonly #deps: ApplicationProcessDeps;
  readonly #main: (client: Relevo, service: ApplicationProcess) => Promise<unknown>;
  #timers: Timers | undefined;

  /** The run fails if `main` ends. */
  constructor(
    host: string,
    deps: ApplicationProcessDeps,
    main: (client: Relevo, service: ApplicationProcess) => Promise<unknown>,
  ) {
    this.host = host;
    this.#deps = deps;
    this.#main = main;
  }

  get timers(): Timers {
    return defined(this.#timers, 'the service has started');
  }

  /** Starts the process, and resolves when it has connected. */
  async start(): Promise<void> {
    const { world, brokers, progress } = this.#deps;
    const ports = await world.boot(this.host);
    this.#timers = ports.timers;
    const options = { brokers, connectTimeoutMs: 60_000, waitForBrokers: true };
    const client = await Relevo.over({ ...ports, codecs: simulatedCodecs }, options);
    this.#main(client, this).then(
      () => world.fail(new Error(`C4 ended: ${this.host} has stopped by itself`)),
      (error: unknown) => world.fail(error),
    );
    const probe = (): void => {
      progress.noteProbeAnswer(this.host, client.health({ hangingMs: HANGING_MS }));
      ports.timers.after(PROBE_MS, probe);
    };
    probe();
  }

  async kill(): Promise<void> {
    const { world, progress, keys } = this.#deps;
    await world.process(this.host).kill({ unsynced: 'keep' });
    progress.died(this.host);
    keys.died(this.host);
  }

  sleep(ms: number): Promise<void> {
    return sleep(this.timers, ms);
  }

  /** The body of every handler. */
  async handle(record: HandledRecordOrJob, signal?: AbortSignal): Promise<void> {
    await this.sleep(this.#deps.prng.between(0, 30));
    await this.extraBehaviour?.(record, signal);
  }
}
