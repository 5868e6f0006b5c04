/** Directory names of partitions, for all possible topic names. */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { utf8Encode } from '@relevo/base/bytes';
import type { LogDirectory } from '#compiled/directory/log-directory';
import {
  UNHASHED_TOPIC_LENGTH_MAX,
  deletedLogDirectoryName,
  partitionOfDirectory,
  isPartitionDirectory,
  partitionDirectoryName,
  setAsideDirectoryName,
} from '#compiled/files/partition-directory';
import { verifyLog, requiredOffsetRangeOf } from '#compiled/tools/verify-log';
import { crc32c } from '@relevo/record/crc32c';
import type { SimulatedDisk } from '@relevo/simulation/simulated-disk';
import {
  NOW_MS,
  OTHER_TOPIC_ID,
  TOPIC_ID,
  appendValues,
  at,
  config,
  messageOf,
  newDisk,
  readValues,
  openDirectory,
} from './support.ts';

const legal = fc.stringMatching(/^[A-Za-z0-9._-]{1,249}$/);
const partition = fc.oneof(fc.nat(20), fc.integer({ min: 0, max: 2 ** 31 - 1 }));
/** Names that differ only slightly. */
const similar = fc
  .tuple(fc.integer({ min: 1, max: 249 }), fc.constantFrom('a', '-1', '.', '-'), partition)
  .map(([length, end, number]) => ({ topic: ('x'.repeat(length) + end).slice(-249), number }));
const any = fc.oneof(fc.record({ topic: legal, number: partition }), similar);

describe('the directory of a partition', () => {
  test('has the same name as in Kafka, unless the topic name is long', () => {
    expect(partitionDirectoryName('orders', 3)).toBe('orders-3');
    const most = 'x'.repeat(UNHASHED_TOPIC_LENGTH_MAX);
    expect(partitionDirectoryName(most, 0)).toBe(`${most}-0`);
    expect(partitionDirectoryName(`${most}x`, 12)).toMatch(/^x{100}~[0-9a-f]{64}-12$/);
  });

  test('has a unique name', async () => {
    await fc.assert(
      fc.property(any, any, (a, b) => {
        const directory = partitionDirectoryName(a.topic, a.number);
        const isSame = a.topic === b.topic && a.number === b.number;
        expect(directory === partitionDirectoryName(b.topic, b.number)).toBe(isSame);
        for (const other of [
          deletedLogDirectoryName(directory, TOPIC_ID),
          setAsideDirectoryName(directory, TOPIC_ID, NOW_MS),
          'quorum',
        ]) {
          expect(isPartitionDirectory(other)).toBe(false);
        }
        expect(isPartitionDirectory(directory)).toBe(true);
      }),
      { numRuns: 1000 },
    );
  });

  test('has a name of at most 255 bytes, including all suffixes', async () => {
    await fc.assert(
      fc.property(any, ({ topic, number }) => {
        const directory = partitionDirectoryName(topic, number);
        const names = [
          deletedLogDirectoryName(directory, TOPIC_ID),
          setAsideDirectoryName(directory, TOPIC_ID, 8.64e15),
        ];
        for (const name of names) expect(utf8Encode(name).length).toBeLessThanOrEqual(255);
      }),
    );
  });
});

// ------------------------------------------------------------------------------------ in use

const LONG = `orders.${'x'.repeat(242)}`;
const NAME = `${LONG}-3`;
const PATH = `/data/${partitionDirectoryName(LONG, 3)}`;

const openLog = (
  directory: LogDirectory,
  topicId = OTHER_TOPIC_ID,
): ReturnType<LogDirectory['openLog']> =>
  directory.openLog({ topic: LONG, partition: 3, topicId, config: config(), nowMs: NOW_MS });

async function written(disk: SimulatedDisk): Promise<void> {
  const directory = openDirectory(disk);
  const log = openLog(directory);
  appendValues(log, ['a', 'b']);
  await log.sync();
  await directory.checkpoint(new Map([[NAME, at(2)]]));
}

describe('the log of a topic with the longest name', () => {
  test('is found after a crash under its full name', async () => {
    const disk = newDisk();
    await written(disk);
    disk.crash();
    const directory = openDirectory(disk);
    expect(directory.partitions).toMatchObject([
      { name: NAME, topic: LONG, partition: 3, topicId: OTHER_TOPIC_ID },
    ]);
    expect([...(await readValues(openLog(directory))).values()]).toEqual(['a', 'b']);
    expect(directory.highWatermark(NAME)).toBe(2);
  });

  test.each(['while it is open', 'before it is opened'])('can be deleted %s', async (when) => {
    const disk = newDisk();
    await written(disk);
    disk.crash();
    const directory = openDirectory(disk);
    if (when.startsWith('while')) openLog(directory);
    await directory.delete(NAME, OTHER_TOPIC_ID);
    disk.crash();
    const again = openDirectory(disk);
    expect(again.partitions).toEqual([]);
    expect(again.lost).toEqual([]);
    expect(disk.port().exists(PATH)).toBe(false);
  });

  test('is reported if it is lost', async () => {
    const disk = newDisk();
    await written(disk);
    disk.crash();
    disk.port().removeTree(PATH);
    const directory = openDirectory(disk);
    expect(directory.lost).toMatchObject([{ name: NAME, topic: LONG, recoveryPoint: 2 }]);
    expect(messageOf(() => openLog(directory))).toMatch(
      /^corrupt: .*is lost: the directory is missing/,
    );
  });

  test('is rejected if it belongs to a deleted topic with the same name', async () => {
    const disk = newDisk();
    await written(disk);
    disk.crash();
    expect(messageOf(() => openLog(openDirectory(disk), TOPIC_ID))).toMatch(
      /^foreign: .*belongs to topic id/,
    );
  });

  test('is identified and verified even without its metadata', async () => {
    const disk = newDisk();
    await written(disk);
    disk.crash();
    const port = disk.port();
    port.remove(`${PATH}/partition.metadata`);
    expect(partitionOfDirectory(port, '/data', PATH.slice(6), [NAME])).toMatchObject({
      name: NAME,
    });
    expect(openDirectory(disk).partitions).toMatchObject([
      { name: NAME, topic: LONG, topicId: undefined },
    ]);
    const known = requiredOffsetRangeOf(port, PATH);
    expect(known.recoveryPoint).toBe(2);
    const report = verifyLog({ directory: PATH, known }, { disk: port, crc32c });
    expect(report.damages).toBe(1);
  });

  test('is rejected for an invalid topic name', () => {
    const directory = openDirectory(newDisk());
    const options = { partition: 0, topicId: TOPIC_ID, config: config(), nowMs: NOW_MS };
    expect(messageOf(() => directory.openLog({ ...options, topic: '../orders' }))).toMatch(
      /^foreign: "\.\.\/orders" is not a valid topic name/,
    );
  });
});
