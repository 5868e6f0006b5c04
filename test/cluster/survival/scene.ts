/** Runs applications side by side through the steps of an event. One that fails drops out, and the others go on. */
import { expect } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { WITH_MQTT } from '../../lib/mqtt-ports.ts';
import { until } from '../../lib/wait.ts';
import type { Application } from './application.ts';
import { Model } from './model.ts';
import { LIBRARIES, Site } from './site.ts';

/** One application in one scene. */
export class Cell {
  readonly application: Application;
  /** The errors whose advice was followed. */
  readonly stops: string[] = [];
  failure: unknown;
  stop = async (): Promise<void> => undefined;

  constructor(application: Application) {
    this.application = application;
  }

  start(site: Site): void {
    const { application } = this;
    let stop;
    const stopped = new Promise((resolve) => (stop = resolve));
    const ended = application
      .run(site, stopped)
      .catch(async (error) => {
        if (application.followAdvice === undefined) throw error;
        await application.followAdvice(site, error.message);
        this.stops.push(error.message);
        await application.run(site, stopped);
      })
      .catch((error) => (this.failure ??= error));
    this.stop = async () => {
      stop();
      await ended;
    };
  }

  async judge(site: Site, model: Model): Promise<void> {
    const { application } = this;
    const when = `the output after ${model.written.length} inputs`;
    expect(await application.output(site), when).toEqual(application.expected(model));
  }
}

export class Scene {
  readonly model = new Model();
  readonly #cells: readonly Cell[];
  readonly #cleanUps: (() => unknown)[] = [];

  constructor(cells: readonly Cell[]) {
    this.#cells = cells;
  }

  /** `program` runs the brokers of another release. */
  async cluster(name: string, settings = {}, brokers = 1, program?: string[]) {
    const cluster = await TestCluster.create({
      ...WITH_MQTT,
      brokers,
      settings: {
        ...LONG_TIMEOUTS,
        // A worker gives up its jobs when their leader is silent for most of this time.
        'group.consumer.disconnect.grace.ms': 10_000,
        'cluster.id': name,
        'default.replication.factor': brokers,
        'http.api': true,
        ...settings,
      },
    });
    this.atEnd(() => cluster.destroy());
    for (const broker of cluster.brokers) broker.start(program);
    await cluster.ready();
    return cluster;
  }

  async connect(cluster: TestCluster, libraries = LIBRARIES): Promise<Site> {
    const { bootstrap } = cluster;
    const relevo = await libraries.client.Relevo.connect({ bootstrap, logLevel: 'silent' });
    this.atEnd(() => relevo.close());
    return new Site(cluster, libraries, relevo);
  }

  async site(name: string, settings = {}): Promise<Site> {
    return this.connect(await this.cluster(name, settings));
  }

  /** Leaves each application stopped, with some inputs done and some unread. */
  async begin(site: Site): Promise<void> {
    await this.#each(({ application }) => application.setUp(site));
    await this.work(site);
    await this.write(site);
  }

  async write(site: Site): Promise<void> {
    const ids = this.model.write();
    await this.#each(({ application }) => application.write(site, ids));
  }

  /** Writes inputs, and runs the applications until they have done all, and `meanwhile` has ended. */
  async work(site: Site, meanwhile?: () => Promise<void>): Promise<void> {
    await this.write(site);
    await this.#each((cell) => cell.start(site));
    try {
      await this.untilDone(site);
      await meanwhile?.();
    } finally {
      await Promise.all(this.#cells.map((cell) => cell.stop()));
    }
    await this.#each((cell) => cell.judge(site, this.model));
  }

  async untilDone(site: Site): Promise<void> {
    this.model.read();
    await this.#each(async (cell) => {
      const judge = () => cell.judge(site, this.model);
      const isOver = async () => cell.failure ?? (await judge(), true);
      // The last attempt shows the difference.
      await until('the output', isOver, { everyMs: 400 }).catch(judge);
    });
  }

  /** Leaves out the stops of an earlier event, which has its own column. */
  forgetStops(): void {
    for (const { stops } of this.#cells) stops.length = 0;
  }

  atEnd(cleanUp: () => unknown): void {
    this.#cleanUps.unshift(cleanUp);
  }

  async end(): Promise<void> {
    for (const cleanUp of this.#cleanUps) await cleanUp();
  }

  async #each(step: (cell: Cell) => unknown): Promise<void> {
    const take = async (cell: Cell) => cell.failure ?? step(cell);
    await Promise.all(
      this.#cells.map((cell) => take(cell).catch((error) => (cell.failure ??= error))),
    );
  }
}
