/** A broker of the test cluster: the production node, with I/O that can be cut off to simulate a kill. */
import { errorMessageOf } from '@relevo/base/errors';
import type { Logger } from '@relevo/base/ports';
import { httpListenerName, listenerSecurityOf } from '@relevo/node/config/listener-security';
import type { NodeConfig } from '@relevo/node/config/node-config';
import { serveHttp } from '@relevo/server/machine-setup';
import { createNode } from '@relevo/server/node';
import type { BrokerParts, Node } from '@relevo/server/node-types';
import { KillableBrokerIncarnation } from './killable-broker-incarnation.ts';
import { createKillableBrokerIo } from './killable-ports.ts';
import type { KillableBrokerIo } from './killable-ports.ts';

/** How often a starting broker is asked whether it is ready. */
const POLL_MS = 3;
/** A broker whose graceful shutdown takes longer than this is killed. */
const SHUTDOWN_MS_MAX = 10_000;

export interface TestBrokerOptions {
  readonly config: NodeConfig;
  readonly flush: boolean;
  readonly logger: Logger;
  readonly startTimeoutMs: number;
  /** Called when the broker learns that it was decommissioned. */
  readonly onRemoved: (id: number) => void;
}

type ClusterImage = ReturnType<BrokerParts['image']>;

/** One run of a broker, from its start until it is killed or shut down. */
interface Run {
  readonly life: KillableBrokerIncarnation;
  readonly ports: KillableBrokerIo;
  readonly node: Node;
  image: () => ClusterImage | undefined;
}

export class TestBroker {
  readonly id: number;
  readonly #options: TestBrokerOptions;
  #run: Run | undefined;
  /** Why the broker is not running. */
  #ended = 'it has not been started';
  /** Resolves when the last run has released all its resources. */
  #ending: Promise<void> = Promise.resolve();
  #isRetired = false;

  constructor(options: TestBrokerOptions) {
    this.id = options.config['node.id'];
    this.#options = options;
  }

  get httpUrl(): string {
    const { config } = this.#options;
    const { hasTls } = listenerSecurityOf(config, httpListenerName(config));
    return `${hasTls ? 'https' : 'http'}://${config['listener.http']}`;
  }

  get zone(): string {
    return this.#options.config['broker.rack'];
  }

  get running(): boolean {
    return this.#run !== undefined;
  }

  /** The ids of the controllers with a vote, as this broker knows them; undefined: it does not run. */
  get voters(): readonly number[] | undefined {
    return this.#run?.node.quorum()?.voters.map(({ id }) => id);
  }

  /** Why the broker is not running or not ready, or undefined if it is ready. */
  get notReadyReason(): string | undefined {
    return this.#run === undefined ? this.#ended : this.#run.node.unready();
  }

  /** The cluster's metadata as this broker knows it; undefined: it does not run. */
  get image(): ClusterImage | undefined {
    return this.#run?.image();
  }

  /** Starts the broker. Rejects, and ends it, if it cannot listen, fails, or is killed in the meantime. */
  async listen(): Promise<void> {
    await this.#ending;
    if (this.#isRetired) throw new Error('the cluster was stopped while a broker started');
    if (this.#run !== undefined) throw new Error(`broker ${this.id} is already being started`);
    const run = this.#newRun();
    this.#run = run;
    const started = this.#start(run);
    const ended = new Promise<void>((resolve) => run.life.onEnd(resolve));
    try {
      await Promise.race([started, ended]);
    } catch (error) {
      await this.#end(run, errorMessageOf(error));
      throw new Error(`broker ${this.id} cannot start: ${errorMessageOf(error)}`, { cause: error });
    }
    this.#checkRunning(run);
  }

  /**
   * Resolves when the broker serves clients, or when `isPossible` returns false because too many
   * other brokers are down. Rejects like `listen`, or after the start timeout.
   */
  async ready(isPossible: () => boolean): Promise<void> {
    const { startTimeoutMs } = this.#options;
    const run = this.#run;
    const endMs = performance.now() + startTimeoutMs;
    for (;;) {
      this.#checkRunning(run);
      const { notReadyReason: unready } = this;
      if (unready === undefined || !isPossible()) return;
      if (performance.now() > endMs) {
        throw new Error(
          `broker ${this.id} was not ready within ${startTimeoutMs} ms: ${unready}; see its log ` +
            "(logLevel: 'info'), or allow more time (startTimeoutMs)",
        );
      }
      await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    }
  }

  /** Ends the broker as SIGKILL does: it hands nothing over, and writes nothing more. */
  kill(): Promise<void> {
    return this.#run === undefined ? this.#ending : this.#end(this.#run, 'it was killed');
  }

  /** Ends the broker as SIGTERM does: other brokers take over its partitions first. */
  async shutDown(): Promise<void> {
    const run = this.#run;
    if (run === undefined) return this.#ending;
    const stopped = run.node.stop().catch((error: unknown) => {
      this.#options.logger.error('the shutdown failed', { node: this.id, error });
    });
    let timer: NodeJS.Timeout | undefined;
    const over = new Promise<void>((resolve) => {
      run.life.onEnd(resolve);
      timer = setTimeout(resolve, SHUTDOWN_MS_MAX);
    });
    await Promise.race([stopped, over]);
    clearTimeout(timer);
    await this.#end(run, 'it was shut down');
  }

  /** Kills the broker and forbids a restart. The whole cluster is stopping, so there is nothing to hand over. */
  retire(): Promise<void> {
    this.#isRetired = true;
    return this.kill();
  }

  async #start({ life, ports, node }: Run): Promise<void> {
    await node.start();
    if (!life.alive) return;
    const serving = serveHttp(this.#options.config, ports, node);
    // Register the cleanup first, because the broker may be killed while the port opens.
    life.onEnd(() =>
      serving?.then(
        (http) => http.close(),
        () => undefined,
      ),
    );
    await serving;
  }

  #newRun(): Run {
    const { config, flush, logger } = this.#options;
    const life = new KillableBrokerIncarnation();
    const isReady = (): boolean => run.node.unready() === undefined;
    const ports = createKillableBrokerIo(life, { config, flush, logger, isReady });
    const run: Run = {
      life,
      ports,
      node: createNode(config, ports, {
        pausesExpiry: false,
        sharesClock: true,
        components: ({ image }) => {
          run.image = image;
          return [];
        },
      }),
      image: () => undefined,
    };
    run.node.onFatal((reason) => {
      if (reason.kind === 'decommissioned') {
        this.#options.onRemoved(this.id);
        void this.#end(run, 'it was decommissioned');
        return;
      }
      logger.error('the broker has failed', { node: this.id, error: reason });
      void this.#end(run, `it has failed: ${reason.message}`);
    });
    return run;
  }

  /** Ends a run and notes why. Does nothing if the run has already ended. */
  #end(run: Run, why: string): Promise<void> {
    const ending = run.life.end();
    if (this.#run === run) {
      this.#run = undefined;
      this.#ended = why;
      this.#ending = ending;
    }
    return ending;
  }

  #checkRunning(run: Run | undefined): void {
    if (run !== undefined && this.#run === run) return;
    throw new Error(`broker ${this.id} ended while it started: ${this.#ended}`);
  }
}
