/** Repairs of compacted logs that random runs rarely reach (`range-repair-model.long.test.ts`). */
import { describe, expect, test, vi } from 'vitest';
import { encodeCheckpoint, replaceFileDurablyBlocking } from '#compiled/files/checkpoint-file';
import type { RepairPeer } from '#compiled/repair/peer-batches';
import { DAY_MS, Replica } from './compacting-replica.ts';
import { DIRECTORY, NOW_MS, at, batch, compact, epoch, markerBatch, readAll } from './support.ts';

type Batches = readonly (Uint8Array | Uint8Array[])[];

const others = (prefix: string, count: number): Uint8Array[] =>
  Array.from({ length: count }, (_, index) => batch({ keys: [`${prefix}${index}`] }));
const value = (): Uint8Array => batch({ keys: ['key'] });
const tombstone = (): Uint8Array => batch({ keys: ['key'], values: [null] });
const ofTransaction = (): Uint8Array =>
  batch({ keys: ['key'], producer: 1, sequence: -1, isTransactional: true });

/** 400 bytes: four batches in each segment. */
function replicas(batches: Batches, segmentBytes = 400): [Replica, Replica, Replica] {
  const filled = (): Replica => {
    const replica = new Replica(segmentBytes, 4096);
    for (const bytes of batches.flat()) replica.log.appendAsLeader(bytes, epoch(0), NOW_MS);
    return replica;
  };
  return [filled(), filled(), filled()];
}

/** `first` is at offset 1, and `second` at 5. */
const around = (first: Uint8Array, second: Uint8Array, ...later: Uint8Array[]): Batches => [
  others('a', 1),
  first,
  others('b', 3),
  second,
  later,
  others('c', 10),
];
const hasKey = async (replica: Replica): Promise<boolean> => (await replica.values()).has('key');

describe('a deleted key does not come back', () => {
  test('from a peer that has not compacted', async () => {
    const [own, peer] = replicas(around(value(), tombstone()));
    await own.compactOn(0, 1);
    await own.loseBatches(0);
    expect(await own.repairFrom(peer)).toBe('impossible');
    await peer.compactOn(0);
    expect(await own.repairFrom(peer)).toBe('repaired');
    expect(await own.values()).toEqual(await peer.values());
  });

  test('if an older version has removed the tombstone', async () => {
    const [own, peer] = replicas(around(value(), tombstone()));
    await own.compactOn(0, 1);
    const path = `${DIRECTORY}/compaction-checkpoint`;
    replaceFileDurablyBlocking(
      own.disk.port(),
      path,
      encodeCheckpoint(['gaps below 12', 'compacted to 12']),
    );
    await own.restart(false);
    await own.loseBatches(0);
    expect(await own.repairFrom(peer)).toBe('impossible');
  });

  test('from a peer whose map is too small for the batch with the tombstone', async () => {
    const keys = [...Array.from({ length: 200 }, (_, index) => `n${index}`), 'key'];
    const large = batch({ keys, values: keys.map((key) => (key === 'key' ? null : 'value')) });
    const [own, peer] = replicas(around(value(), large));
    await own.compactOn(0, 1);
    await own.loseBatches(0);
    let outcome = 'impossible';
    for (let pass = 0; pass < 20 && outcome === 'impossible'; pass++) {
      await compact(peer.log, { mapBytes: 1024 });
      outcome = await own.repairFrom(peer);
    }
    expect(outcome).toBe('repaired');
    expect(await hasKey(own)).toBe(false);
  });

  test('from a peer that is repaired during its read', async () => {
    const [, peer] = replicas(around(value(), tombstone()));
    await peer.compactOn(0);
    const answer = peer.read(at(0));
    // A repair lowers this offset first, and so does a truncation.
    peer.log.truncateTo(at(8));
    expect((await answer).compaction?.compactedTo).toBe(0);
  });

  test('later, because a log remembers that its peer had removed the tombstone', async () => {
    const [own, peer] = replicas(around(value(), tombstone()));
    await own.compactOn(0);
    await peer.compactOn(0, 1);
    await own.loseBatches(4);
    expect(await own.repairFrom(peer)).toBe('repaired');
    await own.restart(false);
    expect(own.log.compaction.tombstonesRemovedBelow).toBe(6);
  });

  test('if one peer has the old value, and another one has removed the tombstone', async () => {
    const [own, late, early] = replicas(around(value(), tombstone(), ...others('d', 20)), 2000);
    await own.compactOn(0);
    await early.compactOn(0, 1);
    await own.loseBatches(0, 5);
    const read: RepairPeer['read'] = (from) => (from < 3 ? late : early).read(from);
    expect(await own.repairFrom({ isInSync: true, read })).toBe('impossible');
  });

  test('for a reader: the tombstone stays for its full time after the old value has gone again', async () => {
    const [own, peer] = replicas(around(value(), tombstone()));
    await own.compactOn(0);
    await own.loseBatches(0);
    expect(await own.repairFrom(peer)).toBe('repaired');
    await own.compactOn(1);
    expect(own.log.compaction.tombstonesRemovedBelow).toBe(0);
    await compact(own.log, { nowMs: NOW_MS + 2 * DAY_MS });
    expect(own.log.compaction.tombstonesRemovedBelow).toBe(6);
  });
});

describe('after markers were removed', () => {
  const withMarkers = (): [Replica, Replica, Replica] =>
    replicas(
      around(ofTransaction(), markerBatch('abort', 1), ofTransaction(), markerBatch('commit', 1)),
    );

  test.each([
    { remover: 'this log', ownDays: [0, 1, 2], peerDays: [], lost: 0 },
    { remover: 'the peer', ownDays: [], peerDays: [0, 1, 2], lost: 4 },
  ])('a transaction does not lose its marker, which $remover has removed', async (each) => {
    const [own, peer] = replicas(
      around(ofTransaction(), markerBatch('commit', 1), ofTransaction(), markerBatch('commit', 1)),
    );
    await own.compactOn(...each.ownDays);
    await peer.compactOn(...each.peerDays);
    await own.loseBatches(each.lost);
    expect(await own.repairFrom(peer)).toBe('impossible');
  });

  test('a batch of a transaction does not come back without its marker', async () => {
    const [own, peer] = replicas(around(ofTransaction(), markerBatch('commit', 1)));
    await peer.compactOn(0);
    for (const bytes of [ofTransaction(), markerBatch('commit', 1), ...others('d', 8)]) {
      for (const { log } of [own, peer]) log.appendAsLeader(bytes, epoch(0), NOW_MS);
    }
    await own.compactOn(0, 1, 2);
    expect(own.log.compaction.markersRemovedBelow).toBe(6);
    await own.loseBatches(0);
    expect(await own.repairFrom(peer)).toBe('impossible');
  });

  test('a log remembers that its peer had removed a marker', async () => {
    const [own, peer] = withMarkers();
    await own.compactOn(0);
    await peer.compactOn(0, 1, 2);
    await own.loseBatches(4);
    expect(await own.repairFrom(peer)).toBe('repaired');
    expect(own.log.compaction.markersRemovedBelow).toBe(6);
  });

  test('a gap is refused while damage hides which transactions are open', async () => {
    const [own, peer] = withMarkers();
    await peer.compactOn(0, 1, 2);
    await own.loseBatches(1, 4);
    expect(await own.log.repair.run(at(4), [peer])).toMatchObject({ kind: 'impossible' });
  });

  test.each([0, 2, 4, 6, 7])('equal logs repair the batch at offset %i', async (offset) => {
    const [own, peer] = withMarkers();
    await own.compactOn(0, 1, 2);
    await peer.compactOn(0, 1, 2);
    expect(own.log.compaction.markersRemovedBelow).toBe(6);
    await own.loseBatches(offset);
    expect(await own.repairFrom(peer)).toBe('repaired');
    expect(await readAll(own.log)).toEqual(await readAll(peer.log));
  });
});

test('a segment gets other batches only when recovery no longer compares it with its last sync', async () => {
  const batches = around(value(), value());
  const [[own], [peer]] = [replicas(batches, 2000), replicas(batches)];
  await peer.compactOn(0);
  await own.loseBatches(1);
  own.log.appendAsLeader(value(), epoch(0), NOW_MS);
  expect(await own.log.repair.run(at(0), [peer])).toEqual({ kind: 'interrupted' });
  expect(await own.repairFrom(peer)).toBe('repaired');
});

describe('equal compacted logs', () => {
  /** One large segment with a gap at offset 5. */
  async function pair(): Promise<[Replica, Replica]> {
    const [one, other] = replicas(
      [others('k', 5), value(), others('l', 5), value(), others('m', 20)],
      2000,
    );
    await one.compactOn(0);
    await other.compactOn(0);
    return [one, other];
  }

  test.each([
    { ofOne: [1, 11], ofOther: [7, 16] },
    { ofOne: [1], ofOther: [6] },
    { ofOne: [8], ofOther: [9] },
  ])('repair each other after the loss of $ofOne and of $ofOther', async ({ ofOne, ofOther }) => {
    const [one, other] = await pair();
    const before = await readAll(one.log);
    await one.loseBatches(...ofOne);
    await other.loseBatches(...ofOther);
    await one.repairFrom(other);
    expect(await other.repairFrom(one)).toBe('repaired');
    await one.repairFrom(other);
    expect([await readAll(one.log), await readAll(other.log)]).toEqual([before, before]);
  });

  test('name the batch that both have lost, and do not fetch the others again', async () => {
    const [own, peer] = await pair();
    await own.loseBatches(1, 16);
    await peer.loseBatches(16);
    expect(await own.repairFrom(peer)).toBe('incomplete');
    expect(own.log.repair.missing).toEqual([{ from: 16, to: 17 }]);
    const read = vi.fn((from) => peer.read(from));
    expect(await own.repairFrom({ isInSync: true, read })).toBe('incomplete');
    expect(read.mock.calls).toEqual([[16]]);
  });

  test('use a peer that is not in sync', async () => {
    const [own, peer] = await pair();
    await own.loseBatches(1);
    expect(await own.repairFrom({ isInSync: false, read: (from) => peer.read(from) })).toBe(
      'repaired',
    );
  });

  test('do not mistake what retention has deleted for a gap', async () => {
    const [own, peer] = await pair();
    await own.loseBatches(1);
    peer.log.deleteRecordsBefore(at(3));
    expect(await own.repairFrom(peer)).toBe('impossible');
  });
});
