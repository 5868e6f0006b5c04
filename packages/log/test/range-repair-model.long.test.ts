/**
 * Replicas of one log compact at different times, lose sectors, and repair each other. Each must still have
 * the latest value of every key, and the right open transactions. `RELEVO_HISTORIES=2000` runs more seeds.
 */
import { expect, test } from 'vitest';
import type { RepairPeer } from '#compiled/repair/peer-batches';
import { readBatchHeader } from '@relevo/record/batch-header';
import { Prng } from '@relevo/simulation/prng';
import { HAS_FIXED_SEEDS, historySeeds } from '../../../test/lib/history-seeds.ts';
import { DAY_MS, Replica } from './compacting-replica.ts';
import { NOW_MS, batch, compact, epoch, markerBatch } from './support.ts';

const STEPS = 60;
const ATTEMPTS_MAX = 20;

interface Transaction {
  isAborted: boolean;
}

interface Written {
  readonly key: string;
  readonly offset: number;
  readonly isTombstone: boolean;
  readonly transaction: Transaction | undefined;
}

class Abandoned extends Error {}

class Partition {
  readonly outcomes: string[] = [];
  readonly #random: Prng;
  readonly #leader: Replica;
  readonly #replicas: readonly Replica[];
  readonly #written: Written[] = [];
  /** By producer. */
  readonly #open = new Map<number, Transaction>();
  readonly #keys: number;
  readonly #transactionChance: number;
  readonly #expiryChance: number;
  #nowMs = NOW_MS;
  #epoch = 0;

  constructor(seed: number) {
    const random = new Prng(seed);
    const replica = (): Replica => new Replica(random.integer(400, 1200));
    this.#random = random;
    this.#leader = replica();
    this.#replicas = [this.#leader, replica(), replica()];
    this.#keys = random.pick([6, 12, 80]);
    this.#transactionChance = random.pick([0, 0.15, 0.5]);
    this.#expiryChance = random.pick([0.05, 0.3, 0.7]);
  }

  async step(): Promise<void> {
    const random = this.#random;
    for (let count = random.integer(1, 4); count > 0; count--) this.#write();
    const replica = random.pick(this.#replicas);
    const roll = random.integer(0, 9);
    if (roll < 4) {
      if (random.chance(this.#expiryChance)) this.#nowMs += DAY_MS;
      await this.#compact(replica);
    } else if (roll < 5) await replica.restart(random.chance(0.5));
    else await this.#damageAndRepair(replica);
    expect(await replica.values()).toEqual(this.#values());
    expect(new Set(replica.log.transactions.open.keys())).toEqual(new Set(this.#open.keys()));
  }

  #values(): Map<string, number> {
    const values = new Map<string, number>();
    for (const { key, offset, isTombstone, transaction } of this.#written) {
      if (transaction?.isAborted === true) continue;
      if (isTombstone) values.delete(key);
      else values.set(key, offset);
    }
    return values;
  }

  /** Some passes have a small map, and some stop halfway. */
  async #compact({ log }: Replica): Promise<void> {
    const random = this.#random;
    const last = random.chance(0.3) ? random.integer(1, 10) : -1;
    const meanwhile = (piece: number): void => {
      if (piece === last) throw new Abandoned();
    };
    try {
      await compact(log, { nowMs: this.#nowMs, mapBytes: random.pick([1024, 2 ** 20]), meanwhile });
    } catch (error) {
      if (!(error instanceof Abandoned)) throw error;
    }
  }

  async #damageAndRepair(replica: Replica): Promise<void> {
    const random = this.#random;
    const others = this.#replicas.filter((other) => other !== replica);
    const segments = replica.log.segments.filter((segment) => segment.sizeBytes > 0);
    const { baseOffset, sizeBytes } = random.pick(segments);
    const from = random.integer(0, sizeBytes - 30);
    await replica.damage(baseOffset, from, random.integer(30, Math.min(300, sizeBytes - from)));
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
      const outcome = await replica.repairFrom(...others.map((other) => this.#unreliable(other)));
      if (outcome === 'intact') return;
      this.outcomes.push(outcome);
      if (outcome === 'impossible') await replica.copyFrom(random.pick(others));
    }
    throw new Error('the repair does not end');
  }

  /** It may be silent or return only one batch, and any replica may compact meanwhile. */
  #unreliable(peer: Replica): RepairPeer {
    const random = this.#random;
    const read: RepairPeer['read'] = async (from) => {
      if (random.chance(0.15)) await this.#compact(random.pick(this.#replicas));
      if (random.chance(0.15)) return undefined;
      const answer = await peer.read(from);
      if (answer.batches.length === 0 || random.chance(0.5)) return answer;
      const { sizeInBytes } = readBatchHeader(answer.batches);
      return { ...answer, batches: answer.batches.subarray(0, sizeInBytes) };
    };
    return { isInSync: true, read };
  }

  #write(): void {
    const random = this.#random;
    if (random.chance(0.05)) this.#epoch++;
    const length = random.integer(1, 3);
    const keys = Array.from({ length }, () => `k${random.integer(1, this.#keys)}`);
    const values = keys.map(() => (random.chance(0.3) ? null : 'value'));
    const isTransactional = random.chance(this.#transactionChance);
    const producer = random.integer(0, 2);
    if (isTransactional && !this.#open.has(producer))
      this.#open.set(producer, { isAborted: false });
    const transaction = isTransactional ? this.#open.get(producer) : undefined;
    const ids = isTransactional ? { producer, sequence: -1, isTransactional } : {};
    const first = this.#append(batch({ keys, values, ...ids }));
    for (const [index, key] of keys.entries()) {
      this.#written.push({
        key,
        offset: first + index,
        isTombstone: values[index] === null,
        transaction,
      });
    }
    for (const [id, open] of this.#open) {
      if (!random.chance(0.25)) continue;
      open.isAborted = random.chance(0.5);
      this.#open.delete(id);
      this.#append(markerBatch(open.isAborted ? 'abort' : 'commit', id));
    }
  }

  #append(bytes: Uint8Array): number {
    const { baseOffset } = this.#leader.log.appendAsLeader(bytes, epoch(this.#epoch), NOW_MS);
    for (const { log } of this.#replicas.slice(1)) log.appendAsFollower(bytes, NOW_MS);
    return baseOffset;
  }
}

test('a repair from replicas that were compacted differently changes no value', async () => {
  const outcomes: string[] = [];
  for (const seed of historySeeds(25, 0)) {
    const partition = new Partition(seed);
    for (let step = 0; step < STEPS; step++) {
      await partition.step().catch((cause: unknown) => {
        throw new Error(`seed ${seed} failed in step ${step}`, { cause });
      });
    }
    outcomes.push(...partition.outcomes);
  }
  const count = (kind: string): number => outcomes.filter((each) => each === kind).length;
  expect(count('repaired')).toBeGreaterThan((HAS_FIXED_SEEDS ? 3 : 1) * count('impossible'));
}, 600_000);
