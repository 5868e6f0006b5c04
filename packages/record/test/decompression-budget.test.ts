import { setImmediate as nextTurn } from 'node:timers/promises';
import {
  DECOMPRESSED_BYTES_MAX,
  DecompressionReservation,
  decompressedTooLargeError,
} from '@relevo/record/compression';
import type { CompressionCodecs } from '@relevo/record/compression';
import { MemoryLimitedCodecs } from '@relevo/record/memory-limited-codecs';
import { expect, test } from 'vitest';

const MIB = 1024 * 1024;

/** The first byte says to how many MiB the data expands. */
const codecs: CompressionCodecs = {
  compress: async (_type, bytes) => bytes,
  async decompress(type, bytes, maxBytes) {
    if ((bytes[0] ?? 0) * MIB > maxBytes) throw decompressedTooLargeError(type, maxBytes);
    return bytes;
  },
};

class Callers {
  readonly #budget = new MemoryLimitedCodecs(codecs);
  readonly holds: DecompressionReservation[] = [];
  /** The sizes in MiB that were returned, and the errors. */
  readonly outcomes: (number | string)[] = [];

  async ask(...sizes: readonly number[]): Promise<void> {
    for (const size of sizes) {
      const hold = new DecompressionReservation();
      this.holds.push(hold);
      this.#budget.decompress('zstd', Uint8Array.of(size), DECOMPRESSED_BYTES_MAX, { hold }).then(
        () => this.outcomes.push(size),
        (error: Error) => this.outcomes.push(error.message),
      );
    }
    await nextTurn();
  }
}

test('callers have at most 128 MiB at once, and all get their turn', async () => {
  const callers = new Callers();
  await callers.ask(...Array.from({ length: 60 }, (_, at) => [64, 16, 4][at % 3] ?? 0));
  for (const hold of callers.holds) {
    const ended = callers.holds.indexOf(hold);
    const endedMib = 84 * Math.floor(ended / 3) + ([0, 64, 80][ended % 3] ?? 0);
    const returnedMib = callers.outcomes.reduce<number>((sum, size) => sum + Number(size), 0);
    expect(returnedMib - endedMib).toBeLessThanOrEqual(128);
    hold.end();
    await nextTurn();
  }
  expect(callers.outcomes.filter((outcome) => typeof outcome === 'number')).toHaveLength(60);
});

test('ordinary batches do not wait for huge ones', async () => {
  const callers = new Callers();
  await callers.ask(60, 60, 250, 1, 10);
  expect(callers.outcomes.map(String).sort()).toEqual(['1', '10', '60']);
});

test('places are free again after a refusal, and after a caller has given up', async () => {
  const callers = new Callers();
  await callers.ask(60, 61, 250, 62);
  callers.holds[1]?.end();
  callers.holds[0]?.end();
  await nextTurn();
  expect(callers.outcomes).toEqual([
    60,
    'nobody needs the records any more',
    `decompressed zstd records exceed ${DECOMPRESSED_BYTES_MAX} bytes`,
    62,
  ]);
});
