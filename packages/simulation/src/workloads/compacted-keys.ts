/** Writes a few keys to a compacted topic, and checks that each keeps its latest value, or stays deleted. */
import { utf8Decode } from '@relevo/base/bytes';
import { partitionName } from '@relevo/base/ids';
import type { Producer, Relevo } from '@relevo/client';
import { decompressRecords } from '@relevo/record/records';
import type { Prng } from '../world/prng.ts';
import { readReplicaBatchesFromDisk } from '../checkers/replica-checker.ts';
import { simulatedBrokerHost } from '../cluster/simulated-cluster.ts';
import { simulatedCodecs } from '../world/simulated-codecs.ts';
import type { ReplicaOnDisk } from '../checkers/replica-checker.ts';
import { visitRecordsUntil } from './rig.ts';
import type { SimulatedClusterFixture } from './rig.ts';
import type { SimulationWorld } from '../world/simulation-world.ts';

export const COMPACTED_TOPIC = 'prices';
export const COMPACTED_PARTITION: string = partitionName(COMPACTED_TOPIC, 0);
const WITHIN_MS = 60_000;
const WRITE_WITHIN_MS = 180_000;
/** The lowest value that `segment.bytes` allows. */
const SEGMENT_BYTES = 65_536;
const VALUE_BYTES_MAX = 8_000;

/** The latest record of one key. */
interface Latest {
  readonly offset: number;
  readonly value: string | null;
  readonly token?: string | undefined;
}

export class CompactionWorkload {
  readonly #world: SimulationWorld;
  readonly #prng: Prng;
  /** The latest acknowledged record of each key. */
  readonly #expected = new Map<string, Latest>();
  /** The tokens of all acknowledged records, if the producer has the option `receiptTokens`. */
  readonly tokens: string[] = [];
  sent = 0;
  /** How many replica checks have found offset gaps, which show that compaction has run. */
  compacted = 0;

  constructor(world: SimulationWorld, prng: Prng) {
    this.#world = world;
    this.#prng = prng;
  }

  /** The receipt token of each key's latest record, except for tombstones. Compaction must keep these records. */
  get latestTokens(): string[] {
    return [...this.#expected.values()].flatMap(({ value, token }) =>
      value === null || token === undefined ? [] : [token],
    );
  }

  /** Creates the compacted topic. It retries, as a new cluster refuses until all brokers report their features. */
  async createTopic(client: Relevo, settings: Record<string, number> = {}): Promise<void> {
    const prng = this.#prng;
    const config = {
      'cleanup.policy': 'compact',
      'segment.bytes': SEGMENT_BYTES,
      'min.cleanable.dirty.ratio': prng.pick([0, 0.2, 0.5]),
      'delete.retention.ms': prng.pick([0, 1000, 86_400_000]),
      ...settings,
    };
    const endMs = this.#world.nowMs + WITHIN_MS;
    for (;;) {
      try {
        await client.admin.createTopic({
          topic: COMPACTED_TOPIC,
          partitions: 1,
          replicationFactor: 3,
          config,
        });
        return;
      } catch (error) {
        if (this.#world.nowMs > endMs) throw error;
        await this.#world.sleep(200);
      }
    }
  }

  async write(producer: Producer, count: number): Promise<void> {
    const prng = this.#prng;
    const sent: Promise<void>[] = [];
    for (let at = 0; at < count; at++) {
      const key = `key-${prng.integer(0, 15)}`;
      const isDeleted = prng.chance(0.15);
      const value = isDeleted ? null : `v${this.sent} ${this.#padding()}`;
      this.sent++;
      const done = producer
        .send({ topic: COMPACTED_TOPIC, partition: 0, key, value })
        .then(({ offset, token }) => {
          if (token !== undefined) this.tokens.push(token);
          const known = this.#expected.get(key);
          if (known === undefined || offset > known.offset)
            this.#expected.set(key, { offset, value, token });
        });
      sent.push(done);
      if (prng.chance(0.3)) await this.#world.sleep(prng.integer(0, 50));
    }
    const all = Promise.all(sent);
    await this.#world.within('all records are acknowledged', WRITE_WITHIN_MS, all);
  }

  /** Text that gzip shortens to a half. */
  #padding(): string {
    const bytes = this.#prng.bytes(this.#prng.integer(0, VALUE_BYTES_MAX / 2));
    return bytes.toHex();
  }

  /** Checks that a new consumer gets the latest value of each key. Returns the log end offset. */
  async checkConsumer(rig: SimulatedClusterFixture): Promise<number> {
    const end =
      (
        await rig.client.admin.listOffsets({
          topic: COMPACTED_TOPIC,
        })
      )[0]?.offset ?? 0;
    const latest = new Map<string, Latest>();
    const options = { topics: [COMPACTED_TOPIC], from: 'earliest', maxWaitMs: 50 } as const;
    if (end > 0)
      await visitRecordsUntil(rig, options, ({ offset, key, value }) => {
        latest.set(String(key), { offset, value: textOf(value) });
        return offset + 1 >= end;
      });
    this.#check('a consumer', latest);
    return end;
  }

  async checkReplica(replica: ReplicaOnDisk, upTo: number): Promise<void> {
    const host = simulatedBrokerHost(replica.broker);
    await this.#world.until(
      `${host} has all records`,
      () => this.#endOn(replica) >= upTo,
      WITHIN_MS,
    );
    this.#check(host, await this.#latestOn(replica));
  }

  #check(reader: string, found: ReadonlyMap<string, Latest>): void {
    for (const [key, { offset, value }] of this.#expected) {
      const has = found.get(key);
      // A deleted key may have its tombstone, or no record at all if compaction has removed that.
      if (value === null && (has === undefined || has.value === null)) continue;
      if (has?.value === value && has.offset === offset) continue;
      const shown = ({ offset: at, value: text }: Latest): string =>
        `${text === null ? 'deleted' : text.slice(0, 9)} at offset ${at}`;
      throw new Error(
        `the latest value of ${key} is ${shown({ offset, value })}, but ${reader} has ` +
          (has === undefined ? 'none' : shown(has)),
      );
    }
  }

  #endOn({ disk, dataDir }: ReplicaOnDisk): number {
    return (
      (readReplicaBatchesFromDisk(disk, dataDir, COMPACTED_PARTITION).at(-1)?.lastOffset ?? -1) + 1
    );
  }

  async #latestOn({ disk, dataDir }: ReplicaOnDisk): Promise<Map<string, Latest>> {
    const latest = new Map<string, Latest>();
    let next = 0;
    let gaps = 0;
    for (const { bytes, baseOffset, lastOffset } of readReplicaBatchesFromDisk(
      disk,
      dataDir,
      COMPACTED_PARTITION,
    )) {
      if (baseOffset > next) gaps++;
      next = lastOffset + 1;
      for (const record of await decompressRecords(bytes, 0, simulatedCodecs, 2 ** 20)) {
        const key = textOf(record.key) ?? '';
        const { offset } = record;
        if ((latest.get(key)?.offset ?? -1) > offset) continue;
        latest.set(key, { offset, value: textOf(record.value) });
      }
    }
    if (gaps > 0) this.compacted++;
    return latest;
  }
}

const textOf = (bytes: Uint8Array | null): string | null =>
  bytes === null ? null : utf8Decode(bytes);
