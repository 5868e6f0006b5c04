/**
 * Tests idempotent writes by clients without the SDK, which put their own sequence numbers on
 * `Produce.Send` calls. They retry through random brokers while leaders fail, and some use old
 * timestamps. Beforehand, an intruder tries to write with producer ids that are not assigned yet.
 * Each record must be stored exactly once, at its acknowledged offset (invariants I0 to I2).
 */
import { defined } from '@relevo/base/assert';
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { errorMessageOf } from '@relevo/base/errors';
import { partitionName, producerEpoch, producerId } from '@relevo/base/ids';
import { RpcError } from '@relevo/base/ports';
import type { RpcChannel, InjectableIoPorts } from '@relevo/base/ports';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import type { ConsumedRecord } from '@relevo/rpc/gen/client/fetch';
import {
  ProduceService,
  initProducerIdRequest,
  plainRecord,
  produceRequest,
  sendRequest,
} from '@relevo/rpc/gen/client/produce';
import type { InitProducerIdResponse, Receipt, SendRequest } from '@relevo/rpc/gen/client/produce';
import type { Scenario } from '../cluster/run.ts';
import { LIVENESS_TIMEOUT_MS } from '../cluster/simulated-cluster.ts';
import { runOutage } from '../faults/outages.ts';
import { callConsumeRpc } from '../workloads/plain-reader.ts';
import { scriptedScenario } from '../workloads/rig.ts';
import { DEFAULT_WORKLOAD_TOPIC } from '../workloads/workload.ts';
import type { Prng } from '../world/prng.ts';
import type { SimulationWorld } from '../world/simulation-world.ts';

const PARTITIONS = 2;
const DAY_MS = 86_400_000;
/** A producer id is a serial number and 21 random bits. */
const SALTS = 2 ** 21;
/** The serial numbers of producer ids that will be assigned soon. Brokers reserve them in blocks of 1,000. */
const SERIALS_TO_COME = [0, 1, 2, 3, 4, 5].flatMap((block) =>
  [1, 2, 3].map((n) => block * 1000 + n),
);

/** A send that was acknowledged, with its values and the offsets that they got. */
interface Written {
  readonly partition: number;
  readonly values: readonly string[];
  readonly receipts: readonly Receipt[];
}

export const sequencedSendsScenario: Scenario = scriptedScenario(
  'numbered-sends',
  async ({ world, prng, start }) => {
    const { cluster, client } = await start();
    const { topicId } = await client.admin.createTopic({
      topic: DEFAULT_WORKLOAD_TOPIC,
      partitions: PARTITIONS,
    });
    const written: Written[] = [];
    const bootCaller = async (name: string): Promise<RawProducer> => {
      const ports = await world.boot(name);
      const channels = cluster.addresses.map((address) => ports.transport.dial(address));
      return new RawProducer(name, { ports, world, prng: prng.split(name), channels, written });
    };
    const stranger = await bootCaller('stranger');
    await forge(stranger, topicId);
    const callers = await Promise.all(
      Array.from({ length: prng.integer(2, 4) }, (_, at) => bootCaller(`client-${at}`)),
    );
    const giver = prng.pick(cluster.ids);
    // The first caller writes records with old timestamps, the second does not, and the others may.
    const all = Promise.all(
      callers.map((caller, at) => caller.writeAll(giver, at === 0 || (at > 1 && prng.chance(0.5)))),
    );
    for (let round = prng.integer(1, 3); round > 0; round--) {
      await world.sleep(prng.between(50, 800));
      await runOutage(
        cluster,
        prng.pick(cluster.ids),
        prng.pick(['kill', 'powerCut', 'pause']),
        prng.between(200, 3_000),
      );
    }
    await world.within('every call has an outcome', 2 * LIVENESS_TIMEOUT_MS, all);
    world.tally.acknowledged = written.length;
    checkReceipts(
      written,
      await world.within('everything is read', 2 * LIVENESS_TIMEOUT_MS, readAll(stranger)),
    );
  },
);

/** Writes a batch with sequence 0 to every leader, under producer ids that are not assigned yet. */
async function forge(caller: RawProducer, topicId: string): Promise<void> {
  const { ports, channels, prng, world } = caller.deps;
  if (prng.chance(0.5)) {
    // Make each broker reserve a block of producer ids, to test forging ids that are reserved but
    // unused.
    for (const id of channels.keys()) await caller.newProducer(id);
    await world.sleep(100);
  }
  for (const channel of channels) {
    const stream = channel.open(ProduceService.stream, {
      onMessage: () => undefined,
      onEnd: () => undefined,
    });
    // A producer id is a serial number plus random bits. An intruder can guess only the former.
    for (const id of SERIALS_TO_COME.map((serial) => serial * SALTS)) {
      for (let partition = 0; partition < PARTITIONS; partition++) {
        const builder = new BatchBuilder();
        builder.append(null, utf8Encode('forged'), NO_HEADERS, ports.clock.wallMs());
        const numbers = { producerId: producerId(id), producerEpoch: producerEpoch(0) };
        const batch = builder.build({ ...numbers, baseSequence: 0 }, ports.crc32c);
        stream.send(produceRequest({ topicId, partition, leaderEpoch: -1, acks: -1, batch }));
      }
    }
  }
  await world.sleep(500);
}

function checkReceipts(written: readonly Written[], found: readonly ConsumedRecord[]): void {
  const places = Map.groupBy(found, ({ value }) => utf8Decode(value ?? new Uint8Array(0)));
  for (const { partition, values, receipts } of written) {
    values.forEach((value, at) => {
      const [record, second] = places.get(value) ?? [];
      const name = partitionName(DEFAULT_WORKLOAD_TOPIC, partition);
      if (record === undefined)
        throw new Error(
          `lost-write: "${value}" of ${name} is missing (acknowledged at ${show(receipts[at])}; read ${found.filter((each) => each.partition === partition).length} records of the partition)`,
        );
      if (second !== undefined) {
        const offsets = `${record.offset} and ${second.offset}`;
        throw new Error(`duplicate: "${value}" of ${name} is at offsets ${offsets} (I2)`);
      }
      const told = show(receipts[at]);
      if (show(record) === told) return;
      throw new Error(
        `inconsistent-offsets: "${value}" is at ${show(record)}, but was acknowledged at ${told}`,
      );
    });
  }
}

interface CallerDeps {
  readonly ports: InjectableIoPorts;
  readonly world: SimulationWorld;
  readonly prng: Prng;
  readonly channels: readonly RpcChannel[];
  readonly written: Written[];
}

/** A producer that makes raw gRPC calls, without the SDK. */
class RawProducer {
  readonly name: string;
  readonly deps: CallerDeps;
  readonly #sequences: number[] = Array.from({ length: PARTITIONS }, () => 0);
  #values = 0;

  constructor(name: string, deps: CallerDeps) {
    this.name = name;
    this.deps = deps;
  }

  /** Gets a producer id from broker `giver`, and sends records. With `isBackfill`, their timestamps are days old. */
  async writeAll(giver: number, isBackfill: boolean): Promise<void> {
    const { prng, world, written } = this.deps;
    const { producerId, producerEpoch } = await this.newProducer(giver);
    const ageMs = isBackfill ? 3 * DAY_MS : 0;
    for (let calls = prng.integer(5, 25); calls > 0; calls--) {
      const partition = prng.integer(0, PARTITIONS - 1);
      const sequence = this.#sequences[partition] ?? 0;
      const values = Array.from(
        { length: sequence === 0 ? 1 : prng.integer(1, 3) },
        () => `${this.name}/${this.#values++}`,
      );
      const request = this.#request(values, ageMs, {
        partition,
        sequence,
        producerId,
        producerEpoch,
      });
      const receipts = await this.#retry(request);
      written.push({ partition, values, receipts });
      this.#sequences[partition] = sequence + values.length;
      await world.sleep(prng.between(0, 120));
      // Repeats the call as if its answer had been lost. Others have written in the meantime.
      if (prng.chance(0.4)) this.#compare(receipts, await this.#retry(request));
    }
  }

  #request(values: readonly string[], ageMs: number, numbers: Partial<SendRequest>): SendRequest {
    const { ports, prng } = this.deps;
    const timestampMs = ageMs > 0 || prng.chance(0.5) ? ports.clock.wallMs() - ageMs : undefined;
    const records = values.map((value) => plainRecord({ value: utf8Encode(value), timestampMs }));
    return sendRequest({ topic: DEFAULT_WORKLOAD_TOPIC, records, timeoutMs: 2_000, ...numbers });
  }

  /** Gets a new producer id and epoch. It asks broker `giver` first, and retries at random brokers. */
  async newProducer(
    giver: number,
  ): Promise<Pick<InitProducerIdResponse, 'producerId' | 'producerEpoch'>> {
    const { prng, channels, world } = this.deps;
    for (let attempt = 0; ; attempt++) {
      try {
        const channel = attempt === 0 ? channelOf(channels, giver) : prng.pick(channels);
        const within = { deadlineMs: 1_000 };
        const request = initProducerIdRequest();
        return await channel.call(ProduceService.initProducerId, request, within);
      } catch {
        await world.sleep(50);
      }
    }
  }

  /**
   * Repeats the same call through one broker after the other, with varying timeouts, until it
   * succeeds.
   */
  async #retry(request: SendRequest): Promise<readonly Receipt[]> {
    const { prng, channels, world } = this.deps;
    for (;;) {
      try {
        const deadlineMs = prng.chance(0.3) ? prng.between(5, 60) : 3_000;
        const channel = prng.pick(channels);
        return (await channel.call(ProduceService.send, request, { deadlineMs })).receipts;
      } catch (error) {
        if (!mayTryAgain(error)) throw error;
        world.note('repeat', this.name, errorMessageOf(error));
        world.tally.unknown++;
        await world.sleep(prng.between(0, 40));
      }
    }
  }

  #compare(first: readonly Receipt[], again: readonly Receipt[]): void {
    const [told, now] = [first, again].map((receipts) => receipts.map(show).join(', '));
    if (told === now) return;
    throw new Error(`${this.name}: a repeated call returned ${now}, the first one ${told} (I2)`);
  }
}

/**
 * Whether a failed send may be retried. A restarted broker may briefly not know a producer id, so
 * that error is retried. An unknown topic or a wrong sequence would be a bug.
 */
function mayTryAgain(error: unknown): boolean {
  if (!(error instanceof RpcError) || error.code === 'UNKNOWN_TOPIC_OR_PARTITION') return false;
  if (error.code === 'UNKNOWN_PRODUCER_ID')
    return error.message.includes('does not know producer_id');
  return ['UNAVAILABLE', 'DEADLINE_EXCEEDED', 'CANCELLED', 'NOT_FOUND'].includes(error.status);
}

/** Reads from the first broker that returns everything. */
async function readAll({ deps: { channels, world } }: RawProducer): Promise<ConsumedRecord[]> {
  for (let attempt = 0; ; attempt++) {
    const found: ConsumedRecord[] = [];
    const request = {
      topic: DEFAULT_WORKLOAD_TOPIC,
      from: { case: 'earliest', value: true },
      stopAtEnd: true,
    } as const;
    const error = await callConsumeRpc(
      channelOf(channels, attempt % channels.length),
      request,
      (record) => found.push(record),
    );
    if (error === undefined) return found;
    if (!mayTryAgain(error)) throw error;
    await world.sleep(50);
  }
}

const show = (at: Pick<Receipt, 'partition' | 'offset' | 'timestampMs'> | undefined): string =>
  at === undefined
    ? 'nothing'
    : `${partitionName(DEFAULT_WORKLOAD_TOPIC, at.partition)}@${at.offset}, ${at.timestampMs}`;

const channelOf = (channels: readonly RpcChannel[], id: number): RpcChannel =>
  defined(channels[id], 'a channel to each broker');
