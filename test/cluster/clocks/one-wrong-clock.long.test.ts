/**
 * Of three brokers, one has a clock that is wrong by a year. It is the active controller, and leads a partition of each topic.
 * Nothing may go early, and what is due must go.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import { expect, onTestFinished, test } from 'vitest';
import { relevo as command } from '../../../packages/cli/test/host.ts';
import { activeController } from '../../lib/active-controller.ts';
import type { TestCluster } from '../../lib/cluster.ts';
import { pause, until } from '../../lib/wait.ts';
import { untilHandedBack } from '../../lib/workload.ts';
import { DAY_MS, YEAR_MS, startWithClocks } from './shifted-clocks.ts';

const WRONG = 1;
const WRONG_FOR_MS = 10_000;
const RECORDS = 100;
const SOON_MS = 3_000;
/** So many groups that each broker coordinates some. */
const GROUPS = 6;
/** How far the cluster's time may be from the true time. */
const TOLERANCE_MS = 10_000;
const TEST_MS = 240_000;

test.each([
  { way: 'ahead', when: 'while it runs' },
  { way: 'behind', when: 'while it runs' },
  { way: 'ahead', when: 'at a restart' },
  { way: 'behind', when: 'at its first start' },
])(
  "the controller's clock is a year $way $when, and the true time decides",
  async ({ way, when }) => {
    const aheadMs = way === 'ahead' ? YEAR_MS : -YEAR_MS;
    const { cluster, clocks, relevo } = await start(when === 'at its first start' ? aheadMs : 0);
    const shop = await Shop.open(relevo);
    if (when !== 'at its first start') await shop.work('before');

    if (when === 'at a restart') await cluster.broker(WRONG).stop();
    clocks.set(WRONG, aheadMs);
    if (when === 'at a restart') cluster.broker(WRONG).start();
    await untilInCharge(cluster, relevo);
    await Promise.all([shop.work('during'), pause(WRONG_FOR_MS)]);
    await shop.expectNothingGone();
    await shop.untilDueThingsGo();

    clocks.set(WRONG, 0);
    await shop.untilDueThingsGo();
    await shop.expectNothingGone();
    // The broker that had the wrong clock takes over the partition that it has only copied.
    await cluster.broker(2).stop();
    await shop.expectRecords();
    await relevo.admin.restoreTopic('deleted-during');
  },
  TEST_MS,
);

test.each([
  { way: 'ahead of', aheadMs: YEAR_MS },
  { way: 'behind', aheadMs: -YEAR_MS },
])(
  'the log, a metric and doctor name the broker whose clock is a year $way the others',
  async ({ way, aheadMs }) => {
    const { cluster, clocks } = await startWithClocks();
    const warnings = () =>
      cluster.brokers.flatMap((one) =>
        one.logLines().filter(({ event }) => event === 'a clock is wrong'),
      );
    const isAbout = (ms: unknown, wantedMs: number) =>
      Math.abs(Number(ms) - wantedMs) < TOLERANCE_MS;
    const untilMetric = (wantedMs: number) =>
      until(`an offset of ${wantedMs} ms in the metrics`, async () => {
        const all = await offsetsMs(cluster);
        const isRight = ({ node, ms }: Offset) => isAbout(ms, node === 2 ? wantedMs : 0);
        if (all.some(({ node }) => node === 2) && all.every(isRight)) return true;
        throw new Error(`the offsets are ${JSON.stringify(all)}`);
      });
    const doctor = async () => {
      const env = { RELEVO_BOOTSTRAP: cluster.bootstrap.join() };
      const { checks } = JSON.parse((await command(['doctor', '--json'], { env })).stdout);
      return checks.filter(({ check, status }) => check === 'clock' && status === 'fail');
    };

    clocks.set(2, aheadMs);
    await until('a warning', () => warnings().length > 0);
    await untilMetric(aheadMs);
    const found = expect.stringMatching(`node 2 is (365 d 0|364 d 23) h ${way}`);
    expect(await doctor()).toMatchObject([{ subject: 'broker 2', found }]);

    clocks.set(2, 0);
    await untilMetric(0);
    expect(await doctor()).toEqual([]);
    expect(
      warnings().filter(({ of, offsetMs }) => of !== 2 || !isAbout(offsetMs, aheadMs)),
    ).toEqual([]);
  },
  TEST_MS,
);

interface Offset {
  readonly node: number;
  readonly ms: number;
}

/** What the metrics of all brokers say about clocks. */
async function offsetsMs({ brokers }: TestCluster): Promise<Offset[]> {
  const pages = await Promise.all(
    brokers.map(async ({ httpAddress }) => (await fetch(`http://${httpAddress}/metrics`)).text()),
  );
  const lines = pages
    .join('\n')
    .matchAll(/^relevo_clock_offset_seconds\{.*\bnode_id="(\d+)".*} (\S+)/gm);
  return [...lines].map(([, node, seconds]) => ({
    node: Number(node),
    ms: 1000 * Number(seconds),
  }));
}

async function start(aheadMs: number) {
  const store = mkdtempSync(join(tmpdir(), 'relevo-store-'));
  onTestFinished(() => rmSync(store, { recursive: true, force: true }));
  const { cluster, clocks } = await startWithClocks({
    aheadMs: { [WRONG]: aheadMs },
    settings: {
      'archive.store': store,
      'backup.interval.ms': 2_000,
      'leader.handback.delay.ms': 200,
      'log.retention.check.interval.ms': 2_000,
      'offsets.retention.check.interval.ms': 2_000,
      'offsets.topic.num.partitions': 3,
    },
    // The broker with the shortest timeout wins most elections.
    settingsOf: (id) => ({ 'controller.quorum.election.timeout.ms': id === WRONG ? 1_000 : 4_000 }),
  });
  const relevo = await Relevo.connect({ bootstrap: cluster.bootstrap });
  onTestFinished(() => relevo.close({ timeoutMs: 0 }));
  await untilInCharge(cluster, relevo);
  return { cluster, clocks, relevo };
}

/** Makes the broker `WRONG` the active controller, and waits until it leads its partitions. */
async function untilInCharge(cluster: TestCluster, relevo: Relevo): Promise<void> {
  await until(`broker ${WRONG} to be the controller`, async () => {
    await cluster.ready();
    const id = await activeController(relevo);
    if (id === WRONG) return true;
    await cluster.broker(id).kill();
    cluster.broker(id).start();
    return false;
  });
  await untilHandedBack(relevo, 60_000);
}

/** An application that leaves behind one of everything that ages, and remembers it. */
class Shop {
  readonly #relevo: Relevo;
  readonly #orders: string[] = [];
  readonly #points: string[] = [];
  readonly #deleted: string[] = [];
  readonly #groups: string[] = [];
  /** When each job has started. */
  readonly #started = new Map<string, number>();
  readonly #openedMs = Date.now();

  private constructor(relevo: Relevo) {
    this.#relevo = relevo;
  }

  static async open(relevo: Relevo): Promise<Shop> {
    const assignment = [
      [WRONG, 2, 3],
      [2, WRONG, 3],
    ];
    const { admin } = relevo;
    await admin.createTopic({ topic: 'orders', assignment });
    await admin.createTopic({ topic: 'jobs', assignment: assignment.slice(0, 1) });
    await admin.createTopic({ topic: 'brief', assignment, config: { 'retention.ms': SOON_MS } });
    const shop = new Shop(relevo);
    const queue = relevo.queue({ group: 'workers', topics: ['jobs'] });
    const running = queue.run({
      handler: ({ value }) => void shop.#started.set(String(value), Date.now()),
    });
    onTestFinished(() => queue.close({ timeoutMs: 0 }).then(() => running));
    return shop;
  }

  async work(phase: string): Promise<void> {
    const { admin } = this.#relevo;
    const producer = this.#relevo.producer();
    const values = Array.from({ length: RECORDS }, (_, at) => `${phase}-${at}`);
    await Promise.all(
      values.map((value, at) => producer.send({ topic: 'orders', partition: at % 2, value })),
    );
    this.#orders.push(...values);
    await producer.send({
      topic: 'jobs',
      value: 'in 20 days',
      deliverAt: Date.now() + 20 * DAY_MS,
    });
    for (const group of values.slice(0, GROUPS)) {
      const offsets = [{ topic: 'orders', partition: 0, offset: 1 }];
      await admin.resetGroupOffsets({ group, to: { offsets }, temporary: true, execute: true });
      this.#groups.push(group);
    }
    await admin.createTopic({ topic: `deleted-${phase}`, partitions: 1 });
    await admin.deleteTopic(`deleted-${phase}`);
    this.#deleted.push(`deleted-${phase}`);
    this.#points.push((await admin.backups.create()).id);
  }

  async expectNothingGone(): Promise<void> {
    const { admin } = this.#relevo;
    const [{ points }, deleted] = [await admin.backups.list(), await admin.listDeletedTopics()];
    expect
      .soft(
        points.map(({ id }) => id),
        'restore points',
      )
      .toEqual(expect.arrayContaining(this.#points));
    expect
      .soft(deleted.map(({ topic }) => topic).sort(), 'topics that can be restored')
      .toEqual(this.#deleted);
    const stamps = [...points.map(({ timeMs }) => timeMs), ...deleted.map((one) => one.deletedMs)];
    const isWrong = (ms: number) =>
      ms < this.#openedMs - DAY_MS / 2 || ms > Date.now() + TOLERANCE_MS;
    expect.soft(stamps.filter(isWrong), 'wrong dates').toEqual([]);
    const { groups } = await admin.listGroups();
    const kept: string[] = [];
    for (const { group } of groups) {
      if (group === 'workers') continue;
      const { partitions } = await admin.describeGroup(group);
      if (partitions.some(({ offset }) => offset === 1)) kept.push(group);
    }
    expect.soft(kept.sort(), 'groups with offsets').toEqual(this.#groups);
    expect.soft([...this.#started.keys()], 'started jobs').not.toContain('in 20 days');
    await this.expectRecords();
  }

  async expectRecords(): Promise<void> {
    const starts = await this.#startsOf('orders');
    expect(starts, 'the first offsets of "orders"').toEqual([0, 0]);
    const read: string[] = [];
    for await (const { value } of this.#relevo.consumer({ topics: ['orders'], from: 'earliest' }))
      if (read.push(String(value)) === this.#orders.length) break;
    expect(read.sort()).toEqual(this.#orders.toSorted());
  }

  /** Waits until new records have expired and a delayed job has run, and for a new restore point. */
  async untilDueThingsGo(): Promise<void> {
    const producer = this.#relevo.producer();
    const sentMs = Date.now();
    const job = `soon after ${sentMs}`;
    await producer.send({ topic: 'jobs', value: job, deliverAt: sentMs + SOON_MS });
    const receipts = await Promise.all(
      [0, 1].map((partition) => producer.send({ topic: 'brief', partition, value: 'v' })),
    );
    await until('the records to expire', async () =>
      (await this.#startsOf('brief')).every((offset, at) => offset > receipts[at].offset),
    );
    expect(await until('the job to run', () => this.#started.get(job))).toBeGreaterThan(
      sentMs + SOON_MS / 2,
    );
    await until('a new restore point', async () =>
      (await this.#relevo.admin.backups.list()).points.some(({ timeMs }) => timeMs > sentMs),
    );
  }

  async #startsOf(topic: string): Promise<number[]> {
    const starts = await this.#relevo.admin.listOffsets({ topic, at: 'earliest' });
    return starts.map(({ offset }) => offset);
  }
}
