/**
 * Several processes send the same records with ids, in arrays of different sizes, while they and
 * the brokers are killed. In some runs the arrays are long, and all records have one key. All wall clocks differ, and so do the timestamps and `deliverAt` of the
 * sends. A restarted process begins again with the first id. The model (invariant H1):
 *
 * - The topic has one record for each id, and every receipt is that record's.
 * - At most one send of an id is told that it is no repeat, and exactly one if no sender was killed.
 * - Each process's records with one key are in the order of its sends, with or without ids.
 * - Another value for a used id is refused.
 */
import { defined } from '@relevo/base/assert';
import { RelevoError } from '@relevo/client';
import type { Receipt } from '@relevo/client';
import type { Scenario } from '../cluster/run.ts';
import { LIVENESS_TIMEOUT_MS } from '../cluster/simulated-cluster.ts';
import { runOutage } from '../faults/outages.ts';
import { scriptedScenario } from '../workloads/rig.ts';
import type { SimulatedClusterFixture } from '../workloads/rig.ts';
import { DEFAULT_WORKLOAD_TOPIC, bootSimulatedClient } from '../workloads/workload.ts';
import { SIMULATION_START_WALL_CLOCK_MS } from '../world/simulated-process.ts';
import type { Prng } from '../world/prng.ts';

const ROUNDS = 2;
const MIXED: Shape = { idsPerRound: 10, lengthMax: 8, keys: ['a', 'a', 'a', 'd', null] };
const ONE_KEY: Shape = { idsPerRound: 40, lengthMax: 30, keys: ['a'] };
const SENDERS = ['sender-0', 'sender-1', 'sender-2'];

/** What the senders of a run send: how many ids, in arrays of which length, and with which keys in turn. */
interface Shape {
  readonly idsPerRound: number;
  readonly lengthMax: number;
  readonly keys: readonly (string | null)[];
}

/** An acknowledged record. Its value is also its id, if it has one. */
interface Sent {
  readonly key: string | null;
  readonly value: string;
  readonly receipt: Receipt;
}

export const recordIdsScenario: Scenario = scriptedScenario(
  'record-ids',
  async ({ world, prng, start }) => {
    const rig = await start();
    const { cluster, client } = rig;
    // With a minimum of 3, an outage holds up the records while their ids can still be claimed.
    const config = { 'min.insync.replicas': prng.pick([2, 3, 3]) };
    await client.admin.createTopic({ topic: DEFAULT_WORKLOAD_TOPIC, partitions: 2, config });
    // The first id creates the coordinators' topic, which needs all brokers.
    await client.producer().send({ topic: DEFAULT_WORKLOAD_TOPIC, id: 'first', value: 'first' });
    // Each round releases more ids just before its outage, which then hits sends in flight, or during it.
    const releases: (() => void)[] = [];
    const rounds = Array.from(
      { length: ROUNDS },
      () => new Promise<void>((release) => releases.push(release)),
    );
    const shape = prng.pick([MIXED, ONE_KEY]);
    const lives: Sent[][] = [];
    const running = new Map<string, Promise<void>>();
    const boot = (name: string): void => {
      const sent: Sent[] = [];
      const done = sendAll(rig, name, prng.split(`life ${lives.push(sent)}`), {
        shape,
        rounds,
        sent,
      });
      running.set(
        name,
        done.catch((error: unknown) => world.fail(error)),
      );
    };
    SENDERS.forEach(boot);
    for (const release of releases) {
      await world.sleep(300);
      void world.sleep(prng.pick([0, 300])).then(release);
      await world.sleep(prng.between(0, 15));
      if (prng.chance(0.3)) {
        const name = prng.pick(SENDERS);
        await world.process(name).kill({ unsynced: 'keep' });
        boot(name);
      }
      const kind = prng.pick(['kill', 'powerCut', 'pause'] as const);
      await runOutage(cluster, prng.pick(cluster.ids), kind, prng.between(400, 2_000));
    }
    await world.within(
      'every send succeeds',
      2 * LIVENESS_TIMEOUT_MS,
      Promise.all(running.values()),
    );
    const other = { topic: DEFAULT_WORKLOAD_TOPIC, id: 'first', value: 'other' };
    const refusal = await client
      .producer()
      .send(other)
      .catch((error: unknown) => error);
    if (!(refusal instanceof RelevoError && refusal.code === 'DUPLICATE_RESOURCE'))
      throw new Error('another value for a used id was not refused (H1)');
    world.tally.acknowledged = lives.flat().length;
    checkReceipts(
      lives,
      await world.within('everything is read', LIVENESS_TIMEOUT_MS, readPlaces(rig)),
    );
    lives.forEach(checkOrder);
  },
  { wallOffsetMaxMs: 600_000 },
);

async function sendAll(
  { world, cluster }: SimulatedClusterFixture,
  name: string,
  prng: Prng,
  {
    shape,
    rounds,
    sent,
  }: { readonly shape: Shape; readonly rounds: readonly Promise<void>[]; readonly sent: Sent[] },
): Promise<void> {
  const client = await bootSimulatedClient(world, name, cluster.addresses);
  const producer = client.producer({
    requestTimeoutMs: prng.pick([300, 2_000]),
    receiptTokens: true,
  });
  const { incarnation } = world.process(name);
  const { idsPerRound, lengthMax, keys } = shape;
  const ids = ROUNDS * idsPerRound;
  for (let next = 0; next < ids;) {
    const round = Math.floor(next / idsPerRound);
    await rounds[round];
    if (world.process(name).incarnation !== incarnation) return;
    const records = [];
    const end = Math.min((round + 1) * idsPerRound, next + prng.integer(1, lengthMax));
    for (; next < end; next++) {
      const [id, key] = [`id-${next}`, keys[next % keys.length] ?? null];
      const deliverAt = SIMULATION_START_WALL_CLOCK_MS + world.nowMs;
      records.push({ topic: DEFAULT_WORKLOAD_TOPIC, key, value: id, id, deliverAt });
      if (prng.chance(0.2))
        records.push({
          topic: DEFAULT_WORKLOAD_TOPIC,
          key,
          value: `${name}/${incarnation}/${next}`,
        });
    }
    const receipts = await (prng.chance(0.5)
      ? producer.send(records)
      : Promise.all(records.map((one) => producer.send(one))));
    sent.push(
      ...records.map((one, at) => ({ ...one, receipt: defined(receipts[at], 'a receipt') })),
    );
  }
  await client.close();
}

const placeOf = (at: Pick<Receipt, 'partition' | 'offset' | 'timestamp'>): string =>
  `${at.partition}@${at.offset} of ${at.timestamp}`;

/** Returns where the topic has each value. */
async function readPlaces({ client }: SimulatedClusterFixture): Promise<Map<string, string>> {
  const ends = await client.admin.listOffsets({ topic: DEFAULT_WORKLOAD_TOPIC });
  const partitions = ends.map(({ partition, offset }) => ({
    topic: DEFAULT_WORKLOAD_TOPIC,
    partition,
    until: offset,
  }));
  const places = new Map<string, string>();
  for await (const record of client.consumer({ partitions, from: 'earliest' })) {
    const value = String(record.value);
    if (places.has(value)) throw new Error(`duplicate: "${value}" is in the topic twice (H1)`);
    places.set(value, placeOf(record));
  }
  return places;
}

function checkReceipts(lives: readonly Sent[][], places: ReadonlyMap<string, string>): void {
  const all = lives.flat();
  for (const { value, receipt } of all) {
    if (places.get(value) !== placeOf(receipt))
      throw new Error(`"${value}" is at ${places.get(value)}, not at ${placeOf(receipt)} (H1)`);
    if (!value.startsWith('id-')) continue;
    const receipts = all.filter((one) => one.value === value).map((one) => one.receipt);
    if (receipts.some(({ token }) => token !== receipt.token))
      throw new Error(`the receipts of "${value}" have different tokens (H1)`);
    const firsts = receipts.filter(({ isRepeat }) => isRepeat === false).length;
    if (firsts > 1 || (firsts === 0 && lives.length === SENDERS.length))
      throw new Error(`${firsts} sends of "${value}" were told that they are the first`);
  }
}

/** Another process may have written an id earlier, so a record without an id can be overtaken by a later id. */
function checkOrder(sent: readonly Sent[]): void {
  for (const [at, { key, value, receipt }] of sent.entries()) {
    const overtaken = sent
      .slice(0, at)
      .find(
        (one) =>
          key !== null &&
          one.key === key &&
          one.receipt.offset > receipt.offset &&
          (one.value.startsWith('id-') || !value.startsWith('id-')),
      );
    if (overtaken) throw new Error(`reordered: "${value}" is before "${overtaken.value}"`);
  }
}
