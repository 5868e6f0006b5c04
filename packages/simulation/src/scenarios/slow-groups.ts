/**
 * Groups read more slowly than retention deletes, in a topic with `group.protects.retention`. Meanwhile brokers die and
 * freeze: leaders of the topic, and the coordinators that tell them how far the groups are.
 *
 * Every group must read every record (G3). When all have read everything, all replicas must delete it.
 */
import { messageOf } from '@relevo/base/errors';
import type { Channel, Ports, Timers } from '@relevo/base/ports';
import { RelevoError } from '@relevo/client/errors';
import type { Relevo } from '@relevo/client/relevo';
import {
  GroupsService,
  commitOffsetsRequest,
  committedOffset,
  fetchOffsetsRequest,
} from '@relevo/rpc/gen/client/groups';
import { REPORT_INTERVAL_MS } from '@relevo/server/coordinators/floor-sender';
import type { RunFigures, RunOptions } from './failover.ts';
import type { Prng } from '../world/prng.ts';
import { SimulatedCluster } from '../cluster/simulated-cluster.ts';
import { connectClient } from '../workloads/workload.ts';
import { World } from '../world/world.ts';

const TOPIC = 'orders';
const PARTITIONS = 2;
const GROUPS = ['billing', 'shipping'];
/** Two records fill a segment, and retention deletes all segments but the last. */
const RECORD_BYTES = 30_000;
const CONFIG = {
  'segment.bytes': 65_536,
  'retention.bytes': 0,
  'group.protects.retention': true,
};
const WITHIN_MS = 60_000;
const CALL_MS = 2_000;

export async function slowGroupsRun(
  seed: number | string,
  options: RunOptions = {},
): Promise<RunFigures> {
  const world = new World({
    seed,
    ...(options.onLog === undefined ? {} : { onLog: options.onLog }),
  });
  const run = new SlowGroupsRun(world);
  await world.run(() => run.run());
  return run.figures();
}

class SlowGroupsRun {
  readonly #world: World;
  readonly #cluster: SimulatedCluster;
  readonly #prng: Prng;
  #sent = 0;
  #faults = 0;
  #isSending = true;

  constructor(world: World) {
    this.#world = world;
    this.#prng = world.prng.split('slow groups');
    const settings = {
      'log.retention.check.interval.ms': String(this.#prng.integer(200, 2000)),
      'offsets.topic.num.partitions': '3',
    };
    this.#cluster = new SimulatedCluster(world, { settings: () => settings });
  }

  async run(): Promise<void> {
    const world = this.#world;
    const { addresses } = this.#cluster;
    this.#cluster.bootAll();
    await this.#allServe();
    const client = await connectClient(world, 'client', addresses);
    await client.admin.createTopic({ topic: TOPIC, partitions: PARTITIONS, config: CONFIG });
    const ports = await new Promise<Ports>((resolve) => world.process('groups').boot(resolve));
    const numbers = Array.from({ length: PARTITIONS }, (_, number) => number);
    const readers = GROUPS.flatMap((group) =>
      numbers.map(
        (number) => new SlowReader(world, client, new Commits(ports, addresses, group), number),
      ),
    );
    await Promise.all(readers.map((reader) => reader.begin()));
    // A group is protected as soon as the leaders have heard of it.
    await world.sleep(2 * REPORT_INTERVAL_MS);
    const reading = readers.map((reader) => reader.run());
    const sending = numbers.map((number) => this.#send(client, number));
    for (let round = this.#prng.integer(2, 5); round > 0; round--) await this.#disturb();
    this.#isSending = false;
    await Promise.all(sending);
    const ends = await client.admin.listOffsets({ topic: TOPIC });
    for (const reader of readers) reader.endAt(ends[reader.number]?.offset ?? 0);
    await Promise.all(reading);
    await this.#allDelete(
      client,
      ends.map(({ offset }) => offset),
    );
    await client.close();
  }

  figures(): RunFigures {
    const { trace, prng, nowMs } = this.#world;
    return {
      ...{ acknowledged: this.#sent, unknown: 0, failed: 0 },
      ...{ failoverMs: [], wholeMs: [], elections: this.#faults },
      events: trace.events,
      virtualMs: nowMs,
      fingerprint: `${trace.hash}-${prng.recorder.last}`,
    };
  }

  async #send(client: Relevo, partition: number): Promise<void> {
    const producer = client.producer({ deliveryTimeoutMs: WITHIN_MS });
    const value = 'x'.repeat(RECORD_BYTES);
    while (this.#isSending) {
      await producer.send({ topic: TOPIC, partition, value });
      this.#sent++;
      await this.#world.sleep(this.#prng.integer(50, 500));
    }
    await producer.close();
  }

  async #disturb(): Promise<void> {
    await this.#world.sleep(this.#prng.integer(500, 8000));
    const id = this.#prng.pick(this.#cluster.ids);
    const process = this.#cluster.process(id);
    this.#faults++;
    const fault = this.#prng.pick(['kill', 'power', 'freeze', 'stop'] as const);
    this.#world.note('fault', 'slow groups', `${fault} of broker ${id}`);
    if (fault === 'freeze') {
      process.pause();
      await this.#world.sleep(this.#prng.integer(100, 4000));
      process.resume();
    } else {
      if (fault === 'stop') await this.#cluster.stop(id);
      else await process.kill({ unsynced: fault === 'power' ? 'lose' : 'keep' });
      await this.#world.sleep(this.#prng.integer(0, 5000));
      this.#cluster.boot(id);
    }
    await this.#allServe();
  }

  async #allServe(): Promise<void> {
    const serves = (id: number): boolean => {
      const node = this.#cluster.process(id).alive ? this.#cluster.node(id) : undefined;
      return node !== undefined && node.unready() === undefined;
    };
    await this.#world.until('all brokers serve', () => this.#cluster.ids.every(serves), WITHIN_MS);
  }

  /** Only the last segment is left on each replica. */
  async #allDelete(client: Relevo, ends: readonly number[]): Promise<void> {
    const endMs = this.#world.nowMs + 2 * WITHIN_MS;
    for (;;) {
      const dirs = await client.admin.describeLogDirs({ topics: [TOPIC] });
      const logs = dirs.flatMap((dir) => dir.logs);
      const isClean = logs.every(
        ({ partition, logStartOffset }) => logStartOffset >= (ends[partition] ?? 0) - 2,
      );
      if (isClean && logs.length === PARTITIONS * this.#cluster.ids.length) return;
      if (this.#world.nowMs > endMs) {
        const starts = logs.map(({ partition, logStartOffset }) => [partition, logStartOffset]);
        const what = `records that all groups have read are still there: ${JSON.stringify(starts)}`;
        throw new Error(`${what}, the logs end at ${ends.join(', ')}`);
      }
      await this.#world.sleep(1000);
    }
  }
}

/** The committed offsets of a group without members. */
class Commits {
  readonly group: string;
  readonly #timers: Timers;
  readonly #channels: readonly Channel[];

  constructor({ transport, timers }: Ports, addresses: readonly string[], group: string) {
    this.group = group;
    this.#timers = timers;
    this.#channels = addresses.map((address) => transport.dial(address));
  }

  async commit(partition: number, offset: number): Promise<void> {
    const offsets = [committedOffset({ topic: TOPIC, partition, offset })];
    const request = commitOffsetsRequest({ group: this.group, memberEpoch: -1, offsets });
    await this.#ask((channel) =>
      channel.call(GroupsService.commitOffsets, request, { deadlineMs: CALL_MS }).then((answer) => {
        if (answer.errors.length > 0) throw new Error(answer.errors[0]?.message);
      }),
    );
  }

  async committed(partition: number): Promise<number> {
    const request = fetchOffsetsRequest({ group: this.group, memberEpoch: -1 });
    const { offsets } = await this.#ask((channel) =>
      channel.call(GroupsService.fetchOffsets, request, { deadlineMs: CALL_MS }),
    );
    return offsets.find((each) => each.partition === partition)?.offset ?? -1;
  }

  /** Tries one broker after the other, until the coordinator answers. */
  async #ask<Answer>(call: (channel: Channel) => Promise<Answer>): Promise<Answer> {
    let last: unknown;
    for (let attempt = 0; attempt < 1000; attempt++) {
      const channel = this.#channels[attempt % this.#channels.length];
      if (channel === undefined) break;
      try {
        if (attempt % this.#channels.length === 0) {
          const options = { deadlineMs: CALL_MS };
          await channel.call(GroupsService.findCoordinator, { group: this.group }, options);
        }
        return await call(channel);
      } catch (error) {
        last = error;
        await new Promise<void>((resume) => this.#timers.after(20, resume));
      }
    }
    throw new Error(`no coordinator of group ${this.group} answers: ${messageOf(last)}`);
  }
}

/** Reads one partition for a group, a few records at a time. It forgets now and then where it was. */
class SlowReader {
  readonly number: number;
  readonly #world: World;
  readonly #client: Relevo;
  readonly #commits: Commits;
  readonly #prng: Prng;
  #end = Infinity;

  constructor(world: World, client: Relevo, commits: Commits, number: number) {
    this.#world = world;
    this.#client = client;
    this.#commits = commits;
    this.number = number;
    this.#prng = world.prng.split(`${commits.group}-${number}`);
  }

  begin(): Promise<void> {
    return this.#commits.commit(this.number, 0);
  }

  endAt(offset: number): void {
    this.#end = offset;
  }

  async run(): Promise<void> {
    let next = 0;
    while (next < this.#end) {
      const isInHurry = this.#end < Infinity;
      await this.#world.sleep(this.#prng.integer(0, isInHurry ? 100 : 4000));
      const from = await this.#commits.committed(this.number);
      if (from !== next) throw new Error(`${this.#name}: committed ${next}, found ${from} (G2)`);
      next = await this.#read(from, this.#prng.integer(1, isInHurry ? 50 : 5));
      await this.#commits.commit(this.number, next);
    }
  }

  get #name(): string {
    return `group ${this.#commits.group} in ${TOPIC}-${this.number}`;
  }

  /** Returns the offset after the last record. */
  async #read(from: number, records: number): Promise<number> {
    let next = from;
    const partitions = [{ topic: TOPIC, partition: this.number, from: { offset: from } }];
    const consumer = this.#client.consumer({ partitions, maxWaitMs: 50 });
    try {
      for await (const { offset } of consumer) {
        if (offset !== next) throw new Error(`${this.#name}: ${offset} follows ${next - 1} (G3)`);
        next = offset + 1;
        if (next - from >= records || next >= this.#end) break;
      }
    } catch (error) {
      if (!(error instanceof RelevoError) || error.code !== 'OFFSET_OUT_OF_RANGE') throw error;
      throw new Error(`${this.#name} has missed records (G3): ${error.message}`, { cause: error });
    } finally {
      await consumer.close();
    }
    return next;
  }
}
