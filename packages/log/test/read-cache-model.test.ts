/** Random consumers read a changing log through the cache. The model is the list of the log's batches. */
import { expect, test } from 'vitest';
import { concatBytes } from '@relevo/base/bytes';
import { LogError } from '@relevo/log/files/log-error';
import { offsetAfterBatchAt } from '@relevo/record/batch-header';
import { endOffsetOf } from '@relevo/record/validate';
import { Prng } from '@relevo/simulation/prng';
import { simulatedCodecs } from '@relevo/simulation/simulated-codecs';
import { SimulationWorld } from '@relevo/simulation/world';
import { ReadCache } from '@relevo/replicas/reading/read-cache';
import { Replica } from './compacting-replica.ts';
import { NOW_MS, at, batch, epoch, readAll, settle } from './support.ts';

const SEEDS = Array.from({ length: 12 }, (_, seed) => seed);
const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');

test.each(SEEDS)(
  'consumers get what the log has, and all memory returns: seed %d',
  async (seed) => {
    const [world, prng] = [new SimulationWorld({ seed }), new Prng(seed)];
    await world.run(async () => {
      const taken = new Set<Uint8Array>();
      const memory = {
        acquire(length: number): Uint8Array {
          const bytes = new Uint8Array(length);
          taken.add(bytes);
          return bytes;
        },
        release: (bytes: Uint8Array) => expect(taken.delete(bytes.fill(0xdb))).toBe(true),
      };
      const bytesMax = prng.pick([2_000, 50_000]);
      let isTight = false;
      const cache = new ReadCache(() => (isTight ? 0 : bytesMax), {
        ...(await world.boot('broker')),
        memory,
      });
      const { metrics } = world.process('broker');
      const replica = new Replica(2_000);
      let model: Uint8Array[] = [];
      const unsent: (() => void)[] = [];
      const anyOffset = (from: number = replica.log.localLogStartOffset) =>
        at(prng.integer(from, replica.log.logEndOffset));

      const append = (): void => {
        for (let left = 12; left > 0; left--) {
          const keys = Array.from({ length: prng.integer(1, 3) }, () => `${prng.integer(0, 40)}`);
          const values = keys.map(() => prng.bytes(prng.pick([5, 5, 150])));
          replica.log.appendAsLeader(batch({ keys, values }), epoch(0), NOW_MS);
        }
      };
      const changes: (() => unknown)[] = [
        append,
        () => replica.compactOn(0),
        () => world.sleep(prng.between(0, 1500)),
        // Afterwards, reads are asynchronous.
        () => replica.log.quiesce(),
        () => {
          const { log } = replica;
          log.truncateTo(anyOffset(Math.max(log.gapsBelow, log.localLogStartOffset)));
          append();
        },
        async () => {
          const { log } = replica;
          const start = offsetAfterBatchAt(prng.pick(model));
          log.deleteRecordsBefore(start);
          append();
          if (prng.chance(0.5)) return;
          await log.erasure.sealBelow(start);
          await settle(log);
          log.applyRetention(NOW_MS, log.logEndOffset);
          await log.erasure.run(start, NOW_MS, { codecs: simulatedCodecs, pace: async () => {} });
        },
      ];

      async function fetch(reader: { from: number; maxBytes: number }): Promise<void> {
        const { log } = replica;
        const { from, maxBytes } = reader;
        const upTo = prng.chance(0.7) ? log.logEndOffset : anyOffset();
        const [atLeastOne, hasRoom] = [prng.chance(0.8), prng.chance(0.95)];
        const buffers: Uint8Array[] = [];
        const read = async () =>
          cache.read(
            log,
            { from: at(from), upTo, maxBytes, atLeastOne },
            {
              allocate: (length, cached) =>
                hasRoom ? buffers[buffers.push(cached ?? memory.acquire(length)) - 1] : undefined,
              afterResponse: (readAhead) => unsent.push(readAhead),
              nextBytes: maxBytes,
              minBytes: 1,
              reportsDamage: prng.chance(0.02),
            },
          );
        if (from < log.localLogStartOffset || from > log.logEndOffset) {
          await expect(read()).rejects.toThrow(LogError);
          reader.from = log.localLogStartOffset;
          return;
        }
        const found = await read();
        if (found === undefined) return expect(hasRoom).toBe(false);
        const readable = model.filter(
          (one) => offsetAfterBatchAt(one) > from && offsetAfterBatchAt(one) <= upTo,
        );
        const firstBytes = readable[0]?.length ?? 0;
        const leastBytes = atLeastOne || firstBytes <= maxBytes ? firstBytes : 0;
        expect(found.length).toBeGreaterThanOrEqual(leastBytes);
        expect(found.length).toBeLessThanOrEqual(Math.max(leastBytes, maxBytes));
        const end = endOffsetOf(found) ?? from;
        // The bytes must stay as they are until the response is sent, whatever happens to the cache.
        unsent.push(() => {
          expect(hex(found)).toBe(
            hex(concatBytes(readable.filter((one) => offsetAfterBatchAt(one) <= end))),
          );
          for (const buffer of buffers) cache.release(buffer);
        });
        reader.from = end === log.logEndOffset || prng.chance(0.05) ? anyOffset() : end;
      }

      const readers = [1, 400, 400, 400, 1500].map((maxBytes) => ({ from: 0, maxBytes }));
      for (let step = 0; step < 120; step++) {
        if (step < 3 || prng.chance(0.2)) {
          await (step < 3 ? append() : prng.pick(changes)());
          model = await readAll(replica.log);
        }
        isTight = prng.chance(0.02);
        await Promise.all(readers.filter(() => prng.chance(0.5)).map(fetch));
        for (const send of unsent.splice(prng.integer(0, 3))) send();
        const [cachedBytes] = metrics.measured('relevo_read_cache_bytes').values();
        expect(cachedBytes).toBeLessThanOrEqual(bytesMax);
      }
      for (const send of unsent) send();
      await world.sleep(2_500);
      expect(taken.size).toBe(0);
      expect(metrics.values.get('relevo_read_cache_hit_bytes_total')).toBeGreaterThan(0);
    });
  },
);
