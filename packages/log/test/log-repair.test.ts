/** A repair restores the bytes that a segment had, or changes nothing. */
import { describe, expect, test } from 'vitest';
import { DiskError } from '@relevo/base/ports';
import { offsetFileName } from '#compiled/files/file-names';
import type { LogRepairOutcome } from '#compiled/repair/log-repair';
import type { PartitionLog } from '#compiled/partition/partition-log';
import type { RepairPeer } from '#compiled/repair/peer-batches';
import { OpenSegmentFileCache } from '#compiled/segment/open-segment-file-cache';
import { requiredOffsetRangeOf, verifyLog } from '#compiled/tools/verify-log';
import { crc32c } from '@relevo/record/crc32c';
import type { SimulatedDisk } from '@relevo/simulation/simulated-disk';
import {
  DIRECTORY,
  NOW_MS,
  at,
  batch,
  compact,
  config,
  epoch,
  newDisk,
  openLog,
  readAll,
  settle,
} from './support.ts';
import { WatchedDisk } from './watched-disk.ts';

/** One record each. Every second one has the same key. */
const batchAt = (offset: number): Uint8Array =>
  batch({ keys: [`${offset % 2 === 0 ? 999 : 100 + offset}`], values: [`value ${100 + offset}`] });
const SIZE = batchAt(0).length;
/** Segments start at 0, 10 and 20. */
const COUNT = 25;
const SETTINGS = config({
  segmentBytes: 10 * SIZE,
  indexIntervalBytes: 2 * SIZE,
  isCompacted: true,
  minCleanableDirtyRatio: 0,
});
const STAYS = { continuesAfterDamage: (): boolean => true };
const fileOf = (base: number): string => `${DIRECTORY}/${offsetFileName(at(base), '.log')}`;

interface Replica {
  readonly disk: SimulatedDisk;
  readonly watched: WatchedDisk;
  readonly log: PartitionLog;
}

async function replica(firstEpoch = 0): Promise<Replica> {
  const disk = newDisk();
  const watched = new WatchedDisk(disk.port());
  const log = openLog(watched, { config: SETTINGS }, STAYS);
  for (let offset = 0; offset < COUNT; offset++) {
    log.appendAsLeader(batchAt(offset), epoch(firstEpoch + (offset >> 3)), NOW_MS);
  }
  await settle(log);
  return { disk, watched, log };
}

const peerOf = ({ log }: Replica): RepairPeer => ({
  isInSync: true,
  read: (from) => log.repair.read(from),
});

/** Overwrites whole batches of the first segment with zeros. */
const erase = ({ disk }: Pick<Replica, 'disk'>, offset: number, count = 1): void =>
  disk.overwrite(fileOf(0), new Uint8Array(count * SIZE), offset * SIZE);

async function scrub(log: PartitionLog): Promise<void> {
  for (const pass = log.scrub(0); !pass.isDone;) await pass.next(2 ** 16);
}

async function repair(log: PartitionLog, ...peers: RepairPeer[]): Promise<LogRepairOutcome[]> {
  await scrub(log);
  const outcomes: LogRepairOutcome[] = [];
  for (const { from } of log.repair.recheckDamage())
    outcomes.push(await log.repair.run(from, peers));
  log.repair.recheckDamage();
  return outcomes;
}

test.each([0, 9, 13, 24])(
  'a flipped bit anywhere in batch %d costs only that batch',
  async (offset) => {
    const peer = await replica();
    const file = fileOf(offset - (offset % 10));
    for (let byte = 0; byte < SIZE; byte++) {
      const { disk, log } = await replica();
      disk.flipBit(file, (offset % 10) * SIZE + byte, byte % 8);
      expect(await repair(log, peerOf(peer)), `byte ${byte}`).toEqual([
        { kind: 'repaired', fetched: [{ from: offset, to: offset + 1 }], bytes: SIZE },
      ]);
      expect(Buffer.compare(disk.contents(file), peer.disk.contents(file))).toBe(0);
      expect(log.damage).toBeUndefined();
    }
  },
);

describe.each([10, 20])('segment %d', (base) => {
  test.each<[string, (disk: SimulatedDisk) => void]>([
    ['shortened', (disk) => disk.shorten(fileOf(base), SIZE + 7)],
    ['removed', (disk) => disk.port().remove(fileOf(base))],
    [
      'unreadable',
      (disk) => disk.fail({ operation: 'read', path: new RegExp(`${base}.log$`), times: 2 }),
    ],
  ])('is repaired if it is %s', async (_, injure) => {
    const [{ disk, log }, peer] = [await replica(), await replica()];
    injure(disk);
    expect(await repair(log, peerOf(peer))).toMatchObject([{ kind: 'repaired' }]);
    expect(await readAll(log)).toEqual(await readAll(peer.log));
    await log.close();
    expect(verifyLog({ directory: DIRECTORY }, { disk: disk.port(), crc32c }).findings).toEqual([]);
  });

  // The bits say which of the last changes of names survive.
  test.each([0, 1, 2, 3, 4, 5, 6, 7])(
    'is old or new after a power cut at any step (%d)',
    async (names) => {
      const peer = await replica();
      const intact = peer.disk.contents(fileOf(base)).join();
      const seen = new Set<boolean>();
      for (let step = 0, isDone = false; !isDone; step++) {
        const { disk, watched, log } = await replica();
        const flip = (): void => disk.flipBit(fileOf(base), 2 * SIZE - 3, 0);
        flip();
        watched.at(step, (path) => {
          throw new DiskError('IO', path, 'the power is gone');
        });
        isDone = (await repair(log, peerOf(peer)))[0]?.kind === 'repaired';
        disk.crashKeeping((change) => ((names >> (change % 3)) & 1) === 1, 'loseAll');
        const isNew = disk.contents(fileOf(base)).join() === intact;
        const place = `step ${step}`;
        seen.add(isNew);
        expect(isNew || !isDone, place).toBe(true);
        // The flipped bit must be the only damage.
        if (!isNew) flip();
        const again = openLog(disk, { config: SETTINGS, recoveryPoint: at(COUNT) });
        expect((await readAll(again, 1)).join(), place).toBe((await readAll(peer.log, 1)).join());
        expect(disk.list(DIRECTORY).filter(({ name }) => name.endsWith('.tmp'))).toEqual([]);
      }
      expect(seen.size).toBe(2);
    },
  );
});

test('two replicas repair each other, even from behind a damaged header', async () => {
  const [one, other, intact] = [await replica(), await replica(), await replica()];
  for (const offset of [0, 4]) erase(one, offset);
  for (const offset of [3, 7]) erase(other, offset);
  expect(await repair(one.log, peerOf(other))).toMatchObject([{ bytes: 2 * SIZE }]);
  expect(await repair(other.log, peerOf(one))).toMatchObject([{ bytes: 2 * SIZE }]);
  for (const { log } of [one, other]) expect(await readAll(log)).toEqual(await readAll(intact.log));
});

test('only the offsets that nobody has are missing, until a replica with them answers', async () => {
  const [one, other, intact] = [await replica(), await replica(), await replica()];
  erase(one, 1, 6);
  erase(other, 3, 2);
  for (const each of [one, other]) erase(each, 9);
  expect(await repair(one.log, peerOf(other))).toEqual([{ kind: 'incomplete' }]);
  expect(one.log.repair.missing).toEqual([
    { from: 3, to: 5 },
    { from: 9, to: 10 },
  ]);
  expect(await repair(one.log, peerOf(other), peerOf(intact))).toMatchObject([
    { kind: 'repaired' },
  ]);
  expect(one.log.repair.missing).toEqual([]);
});

test('batches of another leader epoch and batches that arrive damaged are refused', async () => {
  const [one, diverged, intact] = [await replica(), await replica(1), await replica()];
  erase(one, 2);
  const garbling: RepairPeer = {
    isInSync: false,
    read: async (from) => {
      const answer = await intact.log.repair.read(from);
      return { ...answer, batches: answer.batches.with(SIZE - 3, 0) };
    },
  };
  const stale = { ...peerOf(diverged), isInSync: false };
  expect(await repair(one.log, stale, garbling)).toEqual([{ kind: 'incomplete' }]);
  expect(await repair(one.log, peerOf(diverged))).toMatchObject([{ kind: 'impossible' }]);
});

test('a compacted log gets the batch that it had, or else the batches up to its next intact one', async () => {
  const [one, uncompacted] = [await replica(), await replica()];
  await compact(one.log);
  const before = await readAll(one.log);
  expect(before.length).toBeLessThan(COUNT);
  one.disk.flipBit(fileOf(0), 2 * SIZE - 3, 0);
  expect(await repair(one.log, peerOf(uncompacted))).toMatchObject([{ bytes: SIZE }]);
  expect(await readAll(one.log)).toEqual(before);
  erase(one, 1);
  const tooOld: RepairPeer = {
    isInSync: true,
    read: async (from) => ({ ...(await uncompacted.log.repair.read(from)), compaction: undefined }),
  };
  expect(await repair(one.log, tooOld)).toMatchObject([{ kind: 'impossible' }]);
  expect(await repair(one.log, peerOf(uncompacted))).toMatchObject([
    { fetched: [{ from: 0, to: 5 }] },
  ]);
  expect(await compact(one.log)).toMatchObject({ kind: 'done' });
  expect(await readAll(one.log)).toEqual(before);
});

test('compacted replicas that are damaged in the same segment repair each other', async () => {
  const [one, other] = [await replica(), await replica()];
  await compact(one.log);
  const before = await readAll(one.log);
  erase(one, 1);
  erase(other, 7);
  expect(await repair(one.log, peerOf(other))).toMatchObject([{ kind: 'repaired' }]);
  expect(await repair(other.log, peerOf(one))).toMatchObject([{ kind: 'repaired' }]);
  await compact(one.log);
  expect(await readAll(one.log)).toEqual(before);
});

test.each([0, 3, 5, 6])(
  'a log that gets its first gaps from a repair can be read after any power cut (%d)',
  async (names) => {
    const peer = await replica();
    await compact(peer.log);
    const seen = new Set<boolean>();
    for (let step = 0, isDone = false; !isDone; step++) {
      const { disk, watched, log } = await replica();
      erase({ disk }, 2);
      watched.at(step, (path) => {
        throw new DiskError('IO', path, 'the power is gone');
      });
      isDone = (await repair(log, peerOf(peer)))[0]?.kind === 'repaired';
      disk.crashKeeping((change) => ((names >> (change % 3)) & 1) === 1, 'loseAll');
      const isNew = disk.contents(fileOf(0)).length < 10 * SIZE;
      seen.add(isNew);
      if (!isNew) continue;
      const again = openLog(disk, { config: SETTINGS, recoveryPoint: at(COUNT) });
      // The peer has removed offset 2.
      expect(await readAll(again), `step ${step}`).toHaveLength(COUNT - 1);
    }
    expect(seen.size).toBe(2);
  },
);

test('records that are truncated during a repair do not come back', async () => {
  const [{ disk, log }, peer] = [await replica(), await replica()];
  disk.flipBit(fileOf(20), SIZE - 3, 0);
  const truncating: RepairPeer = {
    isInSync: true,
    read: (from) => {
      log.truncateTo(at(20));
      return peer.log.repair.read(from);
    },
  };
  expect(await repair(log, truncating)).toEqual([{ kind: 'interrupted' }]);
  expect(await repair(log, peerOf(peer))).toEqual([]);
  expect(await readAll(log)).toEqual((await readAll(peer.log)).slice(0, 20));
});

test('a damaged header does not make a truncation cut too much', async () => {
  const { disk, log } = await replica();
  // The base offset of record 22.
  disk.flipBit(fileOf(20), 2 * SIZE + 7, 0);
  await scrub(log);
  expect(() => log.truncateTo(at(23))).toThrow('is damaged and not yet repaired');
  expect(disk.contents(fileOf(20))).toHaveLength(5 * SIZE);
});

test.each([
  ['base offset', 7, 4],
  ['last offset', 26, 0],
])('a damaged %s that nobody has found yet stops a truncation too', async (_, byte, bit) => {
  const { disk, log } = await replica();
  disk.flipBit(fileOf(20), 2 * SIZE + byte, bit);
  expect(() => log.truncateTo(at(23))).toThrow('cannot truncate to offset 23');
  expect(disk.contents(fileOf(20))).toHaveLength(5 * SIZE);
});

test('a truncation to the end of a damaged segment does not shorten that', async () => {
  const { disk, log } = await replica();
  // The base offset of record 19.
  disk.flipBit(fileOf(10), 9 * SIZE + 6, 0);
  await scrub(log);
  expect(() => log.truncateTo(at(20))).toThrow('cannot truncate to offset 20');
  expect(disk.contents(fileOf(10))).toHaveLength(10 * SIZE);
});

test('a truncation removes a damaged batch like any other', async () => {
  const { disk, log } = await replica();
  disk.flipBit(fileOf(20), 4 * SIZE - 3, 0);
  expect(log.truncateTo(at(23))).toBe(23);
});

test('a truncation does not load a damaged sequence, which would drop a new batch', async () => {
  const { disk, log } = await replica();
  for (let producer = 0; producer < 5; producer++) {
    log.appendAsLeader(batch({ producer, keys: ['key'], valueBytes: 9 }), epoch(3), NOW_MS);
  }
  // The base sequence of record 25.
  disk.flipBit(fileOf(20), 5 * SIZE + 56, 0);
  expect(() => log.truncateTo(at(29))).toThrow('CRC mismatch');
  expect(log.state).toBe('offline');
});

test('a start without snapshots does not load a damaged sequence either', async () => {
  const { disk, log } = await replica();
  log.appendAsLeader(batch({ producer: 1, keys: ['key'], valueBytes: 9 }), epoch(3), NOW_MS);
  await log.close();
  disk.flipBit(fileOf(20), 5 * SIZE + 56, 0);
  for (const { name } of disk.port().list(DIRECTORY)) {
    if (name.endsWith('.snapshot')) disk.port().remove(`${DIRECTORY}/${name}`);
  }
  expect(() => openLog(disk, { config: SETTINGS, cleanShutdown: true })).toThrow('CRC mismatch');
});

describe('a damaged header at an index entry', () => {
  /** The first three records have expired. A read has found that the fourth is damaged. */
  async function damaged({ losesIndexes = false } = {}): Promise<PartitionLog> {
    const disk = newDisk();
    const settings = { ...SETTINGS, isCompacted: false, retentionMs: 5000 };
    const deps = { ...STAYS, cache: new OpenSegmentFileCache(losesIndexes ? 1 : 10) };
    const log = openLog(disk, { config: settings }, deps);
    for (let offset = 0; offset < COUNT; offset++) {
      const timestampMs = offset < 3 ? NOW_MS - 6000 : NOW_MS + offset;
      log.appendAsLeader(batch({ keys: ['key'], valueBytes: 9, timestampMs }), epoch(0), NOW_MS);
    }
    await settle(log);
    erase({ disk }, 3);
    if (losesIndexes) disk.port().remove(fileOf(0).replace('.log', '.timeindex'));
    await expect(readAll(log, 3)).rejects.toThrow('is damaged');
    return log;
  }

  test.each([false, true])(
    'lets the records after it expire on time (indexes lost: %s)',
    async (losesIndexes) => {
      const log = await damaged({ losesIndexes });
      expect(log.applyRetention(NOW_MS, at(COUNT))).toBe(0);
      expect(log.applyRetention(NOW_MS + 5020, at(COUNT))).toBe(2);
    },
  );

  test('does not hide the records after it', async () => {
    const log = await damaged();
    expect(await log.offsetForTimestamp(NOW_MS + 8, at(COUNT))).toMatchObject({ offset: 8 });
    expect(await readAll(log, 6)).toHaveLength(COUNT - 6);
  });
});

test('a read error while the indexes are rebuilt is damage like any other', async () => {
  const { disk, log } = await replica();
  erase({ disk }, 3);
  let reads = 0;
  disk.operationListeners.add((operation) => {
    if (operation === 'read' && ++reads === 1) disk.fail({ operation });
  });
  await expect(readAll(log, 3)).rejects.toMatchObject({ kind: 'corrupt' });
  expect(log.repair.recheckDamage()).toEqual([{ from: 0, to: 10 }]);
});

test('too many open files fail a read and retention, but are not damage', async () => {
  const { disk, log: closed } = await replica();
  await closed.close();
  const options = { config: { ...SETTINGS, isCompacted: false }, cleanShutdown: true };
  const log = openLog(disk, options, { ...STAYS, cache: new OpenSegmentFileCache(1) });
  const refuse = (): never => {
    throw new DiskError('IO', fileOf(0), 'too many open files', { cause: { code: 'EMFILE' } });
  };
  disk.operationListeners.add(refuse);
  await expect(readAll(log)).rejects.toThrow('too many open files: try again');
  expect(() => log.applyRetention(NOW_MS, at(COUNT))).toThrow('too many open files: try again');
  disk.operationListeners.delete(refuse);
  expect(log.damage).toBeUndefined();
  expect(await readAll(log)).toHaveLength(COUNT);
});

test.each([0, 8, 16])('a scrub restores an index that ends after %d bytes', async (bytes) => {
  const { disk, log } = await replica();
  const path = fileOf(0).replace('.log', '.index');
  const whole = Uint8Array.from(disk.contents(path));
  expect(whole).toHaveLength(24);
  disk.shorten(path, bytes);
  await scrub(log);
  expect(disk.contents(path)).toEqual(whole);
});

test.each(['partition.metadata', 'leader-epoch-checkpoint'])(
  'a scrub restores %s',
  async (name) => {
    const { disk, log } = await replica();
    const path = `${DIRECTORY}/${name}`;
    const before = disk.contents(path).join();
    for (const injure of [() => disk.flipBit(path, 5, 0), () => disk.port().remove(path)]) {
      injure();
      await scrub(log);
      expect(disk.contents(path).join()).toBe(before);
    }
  },
);

test('a verification names the offsets that cannot be read', async () => {
  const { disk, log } = await replica();
  await log.close();
  disk.flipBit(fileOf(0), 4 * SIZE - 3, 0);
  disk.port().remove(fileOf(10));
  const known = requiredOffsetRangeOf(disk.port(), DIRECTORY);
  const { unreadable } = verifyLog({ directory: DIRECTORY, known }, { disk: disk.port(), crc32c });
  expect(unreadable).toEqual([
    { from: 3, to: 4 },
    { from: 10, to: 20 },
  ]);
});

describe('a segment without timestamps', () => {
  const settings = config({ retentionMs: 1_000, segmentBytes: 100 });
  async function unstamped(): Promise<Replica> {
    const disk = newDisk();
    const watched = new WatchedDisk(disk.port());
    const log = openLog(watched, { config: settings }, STAYS);
    log.appendAsLeader(batch({ values: ['old'], timestampMs: -1 }), epoch(0), NOW_MS);
    log.appendAsLeader(batch({ values: ['new'], timestampMs: -1 }), epoch(0), NOW_MS + 2_000);
    await settle(log);
    return { disk, watched, log };
  }

  test('keeps its age through a repair', async () => {
    const [{ disk, log }, peer] = [await unstamped(), await unstamped()];
    disk.flipBit(fileOf(0), 65, 0);
    expect(await repair(log, peerOf(peer))).toMatchObject([{ kind: 'repaired' }]);
    const deleted = [peer.log, log].map((each) => each.applyRetention(NOW_MS + 2_000, at(2)));
    expect(deleted).toEqual([1, 1]);
  });

  test('is repaired if its age is lost with its file', async () => {
    const [{ disk, log }, peer] = [await unstamped(), await unstamped()];
    await log.close();
    const again = openLog(disk, { config: settings, recoveryPoint: at(2) }, STAYS);
    disk.port().remove(fileOf(0));
    expect(await repair(again, peerOf(peer))).toMatchObject([{ kind: 'repaired' }]);
  });
});
