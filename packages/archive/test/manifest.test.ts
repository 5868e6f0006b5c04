import type { ObjectStore } from '@relevo/base/object-store';
import { ManifestPageCodec, manifestEntry } from '@relevo/rpc/gen/cluster/archive-objects';
import type { Extent, ManifestEntry } from '@relevo/rpc/gen/cluster/archive-objects';
import { expect, test } from 'vitest';
import { untilLoadedFromObjectStore } from '../src/loading.ts';
import { ObjectByteRangeCache } from '../src/object-byte-range-cache.ts';
import { addRangeToManifest } from '../src/manifest.ts';
import {
  ArchiveObjectBuilder,
  ArchiveObjectStoreClient,
} from '../src/archive-object-store-client.ts';
import { ReachableArchiveObjects } from '../src/reachable-archive-objects.ts';
import { ArchivedLogReader } from '../src/archived-log-reader.ts';

const MIB = 2 ** 20;
/** A page that is made when it is read has no checksum beforehand. */
const crc32c = () => 0;
const metrics = { counter: () => ({ add: () => undefined }), measure: () => undefined };
const memory = { acquire: (length: number) => Buffer.alloc(length), release: () => undefined };
const time = {
  clock: { monotonicMs: () => 0, wallMs: () => 0 },
  timers: { after: (ms: number, run: () => void) => setTimeout(run, ms) },
};

function readerOf(get: ObjectStore['get']) {
  const objects = new ArchiveObjectStoreClient({ objectStore: { get }, metrics, crc32c } as never);
  return {
    objects,
    remote: new ArchivedLogReader({ cacheBytes: MIB, fetchBytesPerSecond: Infinity }, {
      ...time,
      metrics,
      objects,
      memory,
    } as never),
  };
}

/** The heights of a root's entries follow the digits of its number of ranges, to base 64. */
const heightsOf = (ranges: number): number[] =>
  [4, 3, 2, 1].flatMap((height) =>
    Array(Math.floor(ranges / 64 ** (height - 1)) % 64).fill(height),
  );

test('a tree of three heights finds, counts and keeps what a list does', async () => {
  const stored = new Map<string, Buffer>();
  let entries: ManifestEntry[] = [];
  let manifest: Extent | undefined;
  for (let at = 0; at < 4200; at++) {
    const object = new ArchiveObjectBuilder(`g/r/x-0-${at.toString(16).padStart(12, '0')}`, crc32c);
    const offsets = { startOffset: 10 * at, endOffset: 10 * at + 10 };
    const block = manifestEntry({ ...offsets, bytes: 7, extent: object.add(Buffer.from(`${at}`)) });
    entries = addRangeToManifest(entries, [block], object);
    if (at === 4199) manifest = object.add(ManifestPageCodec.encode({ entries }));
    stored.set(object.key, Buffer.concat(object.parts));
  }
  expect(entries.map(({ height }) => height)).toEqual(heightsOf(4200));
  const keys = [...stored.keys()];
  const { objects, remote } = readerOf(
    async (key, { position, length } = { position: 0, length: 0 }) =>
      (stored.get(key) as Buffer).subarray(position, position + length),
  );
  for (const startOffset of [0, 9, 10, 639, 640, 645, 20_000, 40_959, 40_960, 41_605, 41_999]) {
    const log = { manifest, startOffset, seed: undefined };
    const first = Math.floor(startOffset / 10);
    const reachable = new ReachableArchiveObjects(objects, 'none');
    await reachable.addPointer(log);
    expect(keys.filter((key) => reachable.has(key))).toEqual(keys.slice(first));
    for (const key of keys.slice(0, first)) stored.delete(key);
    const { batches } = await untilLoadedFromObjectStore(() => remote.block(log, startOffset));
    expect([String(batches), await remote.sizeOf(log)]).toEqual([`${first}`, 7 * (4200 - first)]);
  }
});

/** Requests and bytes for one partition of this size, in ranges of 16 blocks with one offset each. */
async function costAt(terabytes: number) {
  const blocksIn = (height: number) => (height === 0 ? 1 : 16 * 64 ** (height - 1));
  const extentAt = (key: string) => ({ key, position: 0, length: 1, crc: 0 });
  const page = (heights: number[], start: number) => {
    let end = start;
    const entries = heights.map((height) => {
      const extent = extentAt(`${height}/${end}/`.padEnd(90, 'x'));
      const bytes = blocksIn(height) * MIB;
      return manifestEntry({
        height,
        extent,
        bytes,
        startOffset: end,
        endOffset: (end += blocksIn(height)),
      });
    });
    return ManifestPageCodec.encode({ entries });
  };
  const ranges = Math.ceil((terabytes * 1e12) / (16 * MIB));
  const log = { manifest: extentAt('root'), startOffset: 1 };
  const cold = async (use: (remote: ArchivedLogReader) => Promise<void>) => {
    const sizes: number[] = [];
    const { remote } = readerOf(async (key) => {
      const [height, start] = key.split('/').map(Number);
      const children = Array([0, 16][height] ?? 64).fill(height - 1);
      const bytes = key === 'root' ? page(heightsOf(ranges), 0) : page(children, start);
      sizes.push(bytes.length);
      return bytes;
    });
    await use(remote);
    return [sizes.length, sizes.reduce((sum, size) => sum + size)];
  };
  // All that a new leader reads, for retention. It serves before that.
  const start = await cold(async (remote) => {
    expect(await remote.sizeOf(log)).toBe(ranges * 16 * MIB);
    await remote.ranges(log).next();
  });
  const lookup = await cold(async (remote) => {
    expect(await untilLoadedFromObjectStore(() => remote.block(log, ranges))).toMatchObject({
      startOffset: ranges,
    });
  });
  return [...start, ...lookup];
}

test('with 100 TB, a start and a lookup cost at most twice what they do with 10 TB', async () => {
  const [small, large] = [await costAt(10), await costAt(100)];
  expect(Math.max(...large.map((cost, at) => cost / small[at]))).toBeLessThanOrEqual(2);
});

test('readers of more than the cache holds load each part once, within its size', async () => {
  let [loads, most] = [0, 0];
  const load = async ({ position }: Extent) => {
    loads++;
    await Promise.resolve();
    most = Math.max(most, cache.bytes);
    return [position];
  };
  const cache = new ObjectByteRangeCache<number[]>(5 * MIB, { ...time, load } as never);
  const positions = Array.from({ length: 20 }, (_, position) => position);
  const read = positions.map((position) => cache.get({ key: 'k', position, length: MIB, crc: 0 }));
  expect([(await Promise.all(read)).flat(), loads]).toEqual([positions, 20]);
  expect(most).toBeLessThanOrEqual(5 * MIB);
});
