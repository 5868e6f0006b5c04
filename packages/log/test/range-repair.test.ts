/**
 * Replicas of one log compact at different times, lose sectors, and repair each other. Each must
 * still have the latest committed value of every key. `REPAIR_RUNS=2000` runs more seeds.
 */
import { describe, expect, test } from 'vitest';
import { utf8Decode } from '@relevo/base/bytes';
import { offsetFileName } from '@relevo/log/file-names';
import type { RepairOutcome } from '@relevo/log/log-repair';
import type { PartitionLog } from '@relevo/log/partition-log';
import { BatchFilter } from '@relevo/record/batch-filter';
import { readBatchHeader } from '@relevo/record/batch-header';
import { decompressRecords } from '@relevo/record/records';
import { Prng } from '@relevo/simulation/prng';
import { simulatedCodecs } from '@relevo/simulation/simulated-codecs';
import type { SimulatedDisk } from '@relevo/simulation/simulated-disk';
import {
  DIRECTORY,
  NOW_MS,
  at,
  batch,
  compact,
  config,
  epoch,
  markerBatch,
  newDisk,
  openLog,
  readAll,
  settle,
} from './support.ts';

const RUNS = Number(process.env['REPAIR_RUNS'] ?? 25);
const STEPS = 50;
const KEYS = 12;
const DAY_MS = 86_400_000;
const STAYS = { goesOnDamaged: (): boolean => true };

class Replica {
  log: PartitionLog;
  #disk: SimulatedDisk = newDisk();
  readonly #settings;

  constructor(segmentBytes: number) {
    this.#settings = config({
      ...{ segmentBytes, indexIntervalBytes: 200, retentionMs: -1 },
      ...{ isCompacted: true, minCleanableDirtyRatio: 0, deleteRetentionMs: DAY_MS },
    });
    this.log = openLog(this.#disk, { config: this.#settings }, STAYS);
  }

  /** A power cut. Without snapshots, the transactions are rebuilt from the batches. */
  async restart(losesSnapshots: boolean): Promise<void> {
    await settle(this.log);
    const recoveryPoint = this.log.logEndOffset;
    this.#disk.crash();
    for (const { name } of losesSnapshots ? this.#disk.list(DIRECTORY) : []) {
      if (name.endsWith('.snapshot')) this.#disk.port().remove(`${DIRECTORY}/${name}`);
    }
    this.log = openLog(this.#disk, { config: this.#settings, recoveryPoint }, STAYS);
  }

  /** Overwrites a part of a segment with zeros, and lets a scrub find it. */
  async damage(baseOffset: number, from: number, bytes: number): Promise<void> {
    await settle(this.log);
    const path = `${DIRECTORY}/${offsetFileName(at(baseOffset), '.log')}`;
    this.#disk.overwrite(path, new Uint8Array(bytes), from);
    for (const pass = this.log.scrub(0); !pass.isDone;) await pass.next(2 ** 16);
  }

  async repairFrom({ log: peer }: Replica): Promise<RepairOutcome | undefined> {
    const [damaged] = this.log.repair.review();
    if (damaged === undefined) return undefined;
    await this.log.repair.seal();
    await settle(this.log);
    const read = peer.repair.read.bind(peer.repair);
    const outcome = await this.log.repair.run(damaged.from, [{ isInSync: true, read }]);
    this.log.repair.review();
    return outcome;
  }

  async copyFrom({ log: peer }: Replica): Promise<void> {
    this.#disk = newDisk();
    this.log = openLog(this.#disk, { config: this.#settings }, STAYS);
    await this.log.allowGapsBelow(peer.gapsBelow, peer.compaction.markersRemovedBelow);
    for (const bytes of await readAll(peer)) this.log.appendAsFollower(bytes, NOW_MS);
  }

  /** The offset of each key's value, as a read_committed consumer finds it. */
  async values(): Promise<Map<string, number>> {
    const { log } = this;
    const values = new Map<string, number>();
    const filter = new BatchFilter(log.transactions.aborted.between(0, log.logEndOffset));
    for (const bytes of await readAll(log)) {
      if (!filter.isVisible(readBatchHeader(bytes))) continue;
      for (const record of await decompressRecords(bytes, 0, simulatedCodecs, 2 ** 20)) {
        const key = utf8Decode(record.key ?? new Uint8Array(0));
        if (record.value === null) values.delete(key);
        else values.set(key, record.offset);
      }
    }
    return values;
  }
}

class Partition {
  readonly #random: Prng;
  readonly #leader: Replica;
  readonly #replicas: readonly Replica[];
  readonly #values = new Map<string, number>();
  readonly #transactionChance: number;
  readonly #expiryChance: number;
  #nowMs = NOW_MS;
  #epoch = 0;
  #producer = 0;

  constructor(seed: number) {
    const random = new Prng(seed);
    const replica = (): Replica => new Replica(random.integer(400, 1200));
    this.#random = random;
    this.#leader = replica();
    this.#replicas = [this.#leader, replica(), replica()];
    this.#transactionChance = random.pick([0, 0.4]);
    this.#expiryChance = random.pick([0.1, 0.6]);
  }

  async step(): Promise<RepairOutcome | undefined> {
    const random = this.#random;
    for (let count = random.integer(1, 3); count > 0; count--) this.#write();
    const replica = random.pick(this.#replicas);
    const roll = random.integer(0, 9);
    let outcome: RepairOutcome | undefined;
    if (roll < 5) {
      if (random.chance(this.#expiryChance)) this.#nowMs += DAY_MS;
      expect((await compact(replica.log, { nowMs: this.#nowMs }))?.kind ?? 'done').toBe('done');
    } else if (roll < 7) await replica.restart(random.chance(0.5));
    else {
      const peer = random.pick(this.#replicas.filter((other) => other !== replica));
      const { baseOffset, sizeBytes } = random.pick(
        replica.log.segments.filter((segment) => segment.sizeBytes > 0),
      );
      const from = random.integer(0, sizeBytes - 30);
      await replica.damage(baseOffset, from, random.integer(30, Math.min(300, sizeBytes - from)));
      outcome = await replica.repairFrom(peer);
      if (outcome?.kind === 'impossible') await replica.copyFrom(peer);
      else expect(outcome?.kind ?? 'repaired').toBe('repaired');
    }
    expect(await replica.values()).toEqual(this.#values);
    expect(replica.log.transactions.open.size).toBe(0);
    return outcome;
  }

  #write(): void {
    const random = this.#random;
    if (random.chance(0.1)) this.#epoch++;
    const keys = Array.from({ length: random.integer(1, 2) }, () => `k${random.integer(1, KEYS)}`);
    const values = keys.map(() => (random.chance(0.25) ? null : 'value'));
    const isTransactional = random.chance(this.#transactionChance);
    const isAborted = isTransactional && random.chance(0.5);
    const producer = this.#producer++ % 2;
    const ids = isTransactional ? { producer, sequence: -1, isTransactional } : {};
    const offset = this.#append(batch({ keys, values, ...ids }));
    if (isTransactional) this.#append(markerBatch(isAborted ? 'abort' : 'commit', producer));
    for (const [index, key] of isAborted ? [] : keys.entries()) {
      if (values[index] === null) this.#values.delete(key);
      else this.#values.set(key, offset + index);
    }
  }

  #append(bytes: Uint8Array): number {
    const { baseOffset } = this.#leader.log.appendAsLeader(bytes, epoch(this.#epoch), NOW_MS);
    for (const { log } of this.#replicas.slice(1)) log.appendAsFollower(bytes, NOW_MS);
    return baseOffset;
  }
}

test('a repair from a replica that was compacted differently changes no value', async () => {
  const counts = { repaired: 0, impossible: 0 };
  for (let seed = 0; seed < RUNS; seed++) {
    const partition = new Partition(seed);
    for (let step = 0; step < STEPS; step++) {
      const outcome = await partition.step().catch((cause: unknown) => {
        throw new Error(`seed ${seed} failed in step ${step}`, { cause });
      });
      if (outcome?.kind === 'repaired' || outcome?.kind === 'impossible') counts[outcome.kind]++;
    }
  }
  expect(counts.repaired).toBeGreaterThan(counts.impossible);
}, 600_000);

describe('cases that are rare in random runs', () => {
  type Pair = [own: Replica, peer: Replica];
  const others = (prefix: string, count: number): Uint8Array[] =>
    Array.from({ length: count }, (_, index) => batch({ keys: [`${prefix}${index}`] }));
  const ofTransaction = (): Uint8Array =>
    batch({ keys: ['key'], producer: 1, sequence: -1, isTransactional: true });

  /** Two replicas with four batches in each segment. `first` is at offset 1, and `second` at 5. */
  function replicasWith(first: Uint8Array, second: Uint8Array, ...later: Uint8Array[]): Pair {
    const batches = [others('a', 1), first, others('b', 3), second, later, others('c', 10)].flat();
    const pair: Pair = [new Replica(400), new Replica(400)];
    for (const { log } of pair) {
      for (const bytes of batches) log.appendAsLeader(bytes, epoch(0), NOW_MS);
    }
    return pair;
  }

  async function compactDaily({ log }: Replica, days: number): Promise<void> {
    for (let day = 0; day < days; day++) await compact(log, { nowMs: NOW_MS + day * DAY_MS });
  }

  const withTombstone = (): Pair =>
    replicasWith(batch({ keys: ['key'] }), batch({ keys: ['key'], values: [null] }));
  const withMarkers = (): Pair =>
    replicasWith(
      ofTransaction(),
      markerBatch('abort', 1),
      ofTransaction(),
      markerBatch('commit', 1),
    );

  test('a deleted key does not come back from a peer that has not compacted', async () => {
    const [own, peer] = withTombstone();
    await compactDaily(own, 2);
    await own.damage(0, 0, 50);
    expect(await own.repairFrom(peer)).toMatchObject({ kind: 'impossible' });
    await compactDaily(peer, 1);
    expect(await own.repairFrom(peer)).toMatchObject({ kind: 'repaired' });
    expect(await own.values()).toEqual(await peer.values());
  });

  test('a log remembers that its peer had removed a tombstone', async () => {
    const [own, peer] = withTombstone();
    await compactDaily(own, 1);
    await compactDaily(peer, 2);
    await own.damage(4, 0, 50);
    expect(await own.repairFrom(peer)).toMatchObject({ kind: 'repaired' });
    await own.restart(false);
    expect(own.log.compaction.tombstonesRemovedBelow).toBe(6);
  });

  test.each([
    { remover: 'this log', ownDays: 3, peerDays: 1, segment: 0 },
    { remover: 'the peer', ownDays: 0, peerDays: 3, segment: 4 },
  ])('logs are not mixed if $remover has removed a marker', async (each) => {
    const [own, peer] = withMarkers();
    await compactDaily(own, each.ownDays);
    await compactDaily(peer, each.peerDays);
    await own.damage(each.segment, 0, 50);
    expect(await own.repairFrom(peer)).toMatchObject({ kind: 'impossible' });
  });
});
