/**
 * Applications send, replace, cancel and retry jobs by their names, while they and the brokers are
 * killed or paused. Short request timeouts leave late copies of their calls behind. The model
 * (invariant H4):
 *
 * - A name that one process uses behaves like a variable that holds one job: each answer is known.
 * - Of a name that several processes use, which may be killed, at most one job is unfinished. That
 *   is the job which the name leads to.
 * - Each send is in the topic at most once, and where its receipt says, unless that is a repeat.
 * - A job that was replaced or cancelled while it waited never runs.
 */
import { RelevoError, stringHeaders } from '@relevo/client';
import type { Receipt, Relevo } from '@relevo/client';
import { JOB_ID_HEADER, JOB_ORIGIN_HEADER } from '@relevo/domain/queue-headers';
import type { Scenario } from '../cluster/run.ts';
import { LIVENESS_TIMEOUT_MS } from '../cluster/simulated-cluster.ts';
import { runOutage } from '../faults/outages.ts';
import { scriptedScenario } from '../workloads/rig.ts';
import type { SimulatedClusterFixture } from '../workloads/rig.ts';
import { DEFAULT_WORKLOAD_TOPIC, bootSimulatedClient } from '../workloads/workload.ts';
import type { Prng } from '../world/prng.ts';
import { SIMULATION_START_WALL_CLOCK_MS } from '../world/simulated-process.ts';

const QUEUE = 'crew';
const ROUNDS = 2;
const OWNERS = ['owner-0', 'owner-1'];
const RIVALS = ['rival-0', 'rival-1', 'rival-2'];
const SHARED_NAMES = ['shared-0', 'shared-1'];
const PATIENT = { timeoutMs: LIVENESS_TIMEOUT_MS };
/** Enough for a new worker to reach the leaders of all partitions. */
const START_MS = 500;
const DAY_MS = 86_400_000;

/** What the model knows of the job under a name that one process uses. */
interface Modelled {
  readonly receipt: Receipt;
  /** Where a retry has written the job again. */
  readonly copy?: Pick<Receipt, 'partition' | 'offset'>;
  readonly state: 'delayed' | 'cancelled' | 'failed' | 'accepted';
}

interface Stored extends Pick<Receipt, 'topic' | 'partition' | 'offset'> {
  readonly jobId: string | undefined;
  readonly value: string;
  readonly isCopy: boolean;
}

export const jobNamesScenario: Scenario = scriptedScenario(
  'job-names',
  async ({ world, prng, start }) => {
    const rig = await start({ settings: () => ({ 'offsets.topic.num.partitions': '1' }) });
    const { cluster, client } = rig;
    // With a minimum of 3, an outage holds up the records while their plans can still be stored.
    const config = { 'min.insync.replicas': prng.pick([2, 3]) };
    await client.admin.createTopic({ topic: DEFAULT_WORKLOAD_TOPIC, partitions: 2, config });
    const shop = new JobNameWorkload(rig, prng);
    await shop.open();
    const running = new Map<string, Promise<void>>();
    const boot = (name: string): void => {
      const done = OWNERS.includes(name) ? shop.useOwnName(name) : shop.useSharedNames(name);
      running.set(
        name,
        done.catch((error: unknown) => world.fail(error)),
      );
    };
    [...OWNERS, ...RIVALS].forEach(boot);
    for (let round = 0; round < ROUNDS; round++) {
      await world.sleep(prng.between(100, 400));
      const kind = prng.pick(['kill', 'powerCut', 'pause', 'pause'] as const);
      const over = runOutage(cluster, prng.pick(cluster.ids), kind, prng.between(400, 3_000));
      for (const name of RIVALS.filter(() => prng.chance(0.5))) {
        await world.sleep(prng.between(0, 200));
        await world.process(name).kill({ unsynced: 'keep' });
        boot(name);
      }
      await over;
    }
    await world.sleep(300);
    shop.isClosing = true;
    await world.within(
      'every call succeeds',
      2 * LIVENESS_TIMEOUT_MS,
      Promise.all(running.values()),
    );
    // Late copies of the calls get time to do harm.
    await world.sleep(3_000);
    await world.within('the jobs are checked', LIVENESS_TIMEOUT_MS, shop.check());
  },
);

class JobNameWorkload {
  isClosing = false;
  readonly #rig: SimulatedClusterFixture;
  readonly #prng: Prng;
  /** The answers of all sends, by their values, which are unique. */
  readonly #answers = new Map<string, { readonly jobId: string; readonly receipt: Receipt }>();
  readonly #owned = new Map<string, Modelled>();
  #sends = 0;
  #retries = 0;

  constructor(rig: SimulatedClusterFixture, prng: Prng) {
    this.#rig = rig;
    this.#prng = prng;
  }

  /** Starts the worker, and creates the coordinators' topics, which needs all brokers. */
  async open(): Promise<void> {
    const { world, cluster, client } = this.#rig;
    const worker = await bootSimulatedClient(world, 'worker', cluster.addresses);
    worker
      .queue({ group: QUEUE, topics: [DEFAULT_WORKLOAD_TOPIC] })
      .run({
        handler: async (job) => {
          const value = String(job.value);
          if (!value.startsWith(`${job.jobId} now`))
            world.fail(new Error(`"${value}" has run, with the name ${job.jobId} (H4)`));
          if (job.origin.endsWith(`:${job.offset}`)) await job.reject('it needs a retry');
          else await job.accept(value);
        },
      })
      .catch((error: unknown) => world.fail(error));
    await this.#send(client, 'first', { isDue: true });
    await client.admin.queues.waitForJob(
      QUEUE,
      { topic: DEFAULT_WORKLOAD_TOPIC, jobId: 'first' },
      PATIENT,
    );
    // A job is `unknown` until its queue has begun to read the partition.
    await world.sleep(START_MS);
  }

  /** Uses a name alone, and compares each answer with the model. */
  async useOwnName(jobId: string): Promise<void> {
    const { world, cluster } = this.#rig;
    const client = await bootSimulatedClient(world, jobId, cluster.addresses);
    const { queues } = client.admin;
    const name = { topic: DEFAULT_WORKLOAD_TOPIC, jobId };
    while (!this.isClosing) {
      const job = this.#owned.get(jobId);
      const call = this.#prng.pick([
        'send',
        'send',
        'replace',
        'replace',
        'cancel',
        'look',
        'look',
      ]);
      if (job === undefined || call === 'send' || call === 'replace')
        await this.#sendOwn(client, jobId, call === 'replace');
      else if (job.state === 'failed' && call === 'look') await this.#retry(client, jobId, job);
      else if (call === 'cancel') {
        const { outcome } = await queues.cancel(
          QUEUE,
          this.#prng.pick([name, job.receipt]),
          PATIENT,
        );
        expectSame(`the cancellation of ${jobId}`, outcome, isOver(job) ? 'finished' : 'cancelled');
        if (!isOver(job)) this.#owned.set(jobId, { ...job, state: 'cancelled' });
      } else await this.#checkState(client, jobId, job);
      await world.sleep(this.#prng.between(0, 60));
    }
  }

  async #sendOwn(client: Relevo, jobId: string, replaces: boolean): Promise<void> {
    const job = this.#owned.get(jobId);
    const isDue = this.#prng.chance(0.4);
    const receipt = await this.#send(client, jobId, { replaces, isDue });
    const isRepeat = job !== undefined && job.state !== 'cancelled' && !replaces;
    expectSame(`isRepeat of ${jobId}`, receipt.isRepeat, isRepeat);
    if (isRepeat) return expectSame(`a repeat of ${jobId}`, placeOf(receipt), placeOf(job.receipt));
    const replaced = job && replaces ? (isOver(job) ? 'finished' : 'waiting') : undefined;
    expectSame(`what ${jobId} has replaced`, receipt.replaced, replaced);
    this.#owned.set(jobId, { receipt, state: isDue ? 'failed' : 'delayed' });
    if (!isDue) return;
    const { state } = await client.admin.queues.waitForJob(
      QUEUE,
      { topic: DEFAULT_WORKLOAD_TOPIC, jobId },
      PATIENT,
    );
    expectSame(`the end of ${jobId}`, state, 'failed');
  }

  async #retry(client: Relevo, jobId: string, job: Modelled): Promise<void> {
    const { queues } = client.admin;
    const name = { topic: DEFAULT_WORKLOAD_TOPIC, jobId };
    const copy = await queues.retry(QUEUE, name, PATIENT);
    this.#retries++;
    this.#owned.set(jobId, { ...job, copy, state: 'accepted' });
    const { state } = await queues.waitForJob(QUEUE, name, PATIENT);
    expectSame(`the end of the copy of ${jobId}`, state, 'accepted');
  }

  async #checkState(client: Relevo, jobId: string, job: Modelled): Promise<void> {
    const status = await client.admin.queues.job(
      QUEUE,
      { topic: DEFAULT_WORKLOAD_TOPIC, jobId },
      PATIENT,
    );
    // A job counts as waiting until its queue has read it.
    const state = status.state === 'waiting' ? 'delayed' : status.state;
    expectSame(`the state of ${jobId}`, state, job.state);
    expectSame(`the job of ${jobId}`, placeOf(status), placeOf(job.copy ?? job.receipt));
  }

  /** Uses names that others use too. */
  async useSharedNames(process: string): Promise<void> {
    const { world, cluster } = this.#rig;
    const client = await bootSimulatedClient(world, process, cluster.addresses);
    const { incarnation } = world.process(process);
    while (!this.isClosing && world.process(process).incarnation === incarnation) {
      const jobId = this.#prng.pick(SHARED_NAMES);
      if (this.#prng.chance(0.75))
        await this.#send(client, jobId, { replaces: this.#prng.chance(0.6) });
      else
        await client.admin.queues
          .cancel(QUEUE, { topic: DEFAULT_WORKLOAD_TOPIC, jobId }, PATIENT)
          .catch(ifUnsent);
      await world.sleep(this.#prng.between(0, 80));
    }
  }

  async #send(
    client: Relevo,
    jobId: string,
    { replaces = false, isDue = false },
  ): Promise<Receipt> {
    const { world } = this.#rig;
    const value = `${jobId} ${isDue ? 'now' : 'later'} ${++this.#sends}`;
    const receipt = await client
      .producer({ requestTimeoutMs: this.#prng.pick([300, 2_000]) })
      .send({
        topic: DEFAULT_WORKLOAD_TOPIC,
        key: this.#prng.pick([null, 'a', 'd']),
        value,
        jobId,
        ...(replaces && { replaceIn: QUEUE }),
        ...(!isDue && { deliverAt: SIMULATION_START_WALL_CLOCK_MS + DAY_MS }),
      });
    this.#answers.set(value, { jobId, receipt });
    world.tally.acknowledged = this.#answers.size;
    return receipt;
  }

  async check(): Promise<void> {
    const { client } = this.#rig;
    // A killed process may have left a plan half done. The next send finishes it.
    for (const jobId of SHARED_NAMES) await this.#send(client, jobId, {});
    const records = await readAll(client);
    const byPlace = new Map(records.map((record) => [placeOf(record), record]));
    const sent = records.filter(({ isCopy }) => !isCopy);
    const byValue = new Map(sent.map((record) => [record.value, record]));
    expectSame('the number of records, without duplicates', sent.length, byValue.size);
    expectSame('the number of copies', records.length - sent.length, this.#retries);
    for (const [value, { jobId, receipt }] of this.#answers) {
      const record = byPlace.get(placeOf(receipt));
      expectSame(`the name at the receipt of "${value}"`, record?.jobId, jobId);
      if (!receipt.isRepeat) expectSame(`the record at the receipt`, record?.value, value);
      else if (this.#owned.has(jobId))
        expectSame(`a record of the repeat "${value}"`, byValue.has(value), false);
    }
    for (const [jobId, job] of this.#owned) await this.#checkState(client, jobId, job);
    const unfinished = await client.admin.queues.peek(QUEUE, { limit: 1000 });
    for (const jobId of [...SHARED_NAMES, ...this.#owned.keys()]) {
      const status = await client.admin.queues.job(QUEUE, { topic: DEFAULT_WORKLOAD_TOPIC, jobId });
      const found = unfinished.map(placeOf).filter((place) => byPlace.get(place)?.jobId === jobId);
      const isWaiting = (this.#owned.get(jobId)?.state ?? 'delayed') === 'delayed';
      expectSame(`the unfinished jobs of ${jobId}`, found.join(), isWaiting ? placeOf(status) : '');
    }
  }
}

async function readAll(client: Relevo): Promise<Stored[]> {
  const ends = await client.admin.listOffsets({ topic: DEFAULT_WORKLOAD_TOPIC });
  const partitions = ends.map(({ partition, offset: until }) => ({
    topic: DEFAULT_WORKLOAD_TOPIC,
    partition,
    until,
  }));
  const records: Stored[] = [];
  for await (const record of client.consumer({
    partitions,
    from: 'earliest',
    includeCopies: true,
  })) {
    const { [JOB_ID_HEADER]: jobId, [JOB_ORIGIN_HEADER]: origin } = stringHeaders(record);
    const value = String(record.value);
    records.push({ ...record, jobId: jobId ?? undefined, value, isCopy: origin !== undefined });
  }
  return records;
}

const isOver = ({ state }: Modelled): boolean => state === 'failed' || state === 'accepted';

const placeOf = (at: Pick<Receipt, 'partition' | 'offset'>): string =>
  `${at.partition}@${at.offset}`;

function expectSame<Value extends string | number | boolean | undefined>(
  what: string,
  actual: Value,
  expected: Value,
): void {
  if (actual !== expected) throw new Error(`${what} is "${actual}", not "${expected}" (H4)`);
}

function ifUnsent(error: unknown): void {
  if (!(error instanceof RelevoError && error.code === 'RESOURCE_NOT_FOUND')) throw error;
}
