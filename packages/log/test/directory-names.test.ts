/** Topics whose names mean the same, or a device, on macOS and Windows. */
import { describe, expect, test } from 'vitest';
import { uuid } from '@relevo/base/ids';
import type { Uuid } from '@relevo/base/ids';
import type { LogDirectory } from '#compiled/directory/log-directory';
import type { PartitionLog } from '#compiled/partition/partition-log';
import type { SimulatedDisk } from '@relevo/simulation/simulated-disk';
import { NOW_MS, appendValues, config, newDisk, readValues, openDirectory } from './support.ts';

const IDS: Readonly<Record<string, Uuid>> = {
  orders: uuid('A'.repeat(22)),
  Orders: uuid('B'.repeat(22)),
  ORDERS: uuid('C'.repeat(22)),
};
const OTHER_ID = uuid('D'.repeat(22));
const idOf = (topic: string): Uuid => IDS[topic] ?? OTHER_ID;

function diskThat(ignoresCase: boolean): SimulatedDisk {
  const disk = newDisk();
  disk.image.ignoresCase = ignoresCase;
  return disk;
}

/** Starts after a power cut. */
function start(disk: SimulatedDisk, journalBackedBytesMax = 0): LogDirectory {
  disk.crash();
  return openDirectory(disk, { journalBackedBytesMax });
}

const open = (directory: LogDirectory, topic: string): PartitionLog =>
  directory.openLog({ topic, partition: 0, topicId: idOf(topic), config: config(), nowMs: NOW_MS });

async function write(directory: LogDirectory, ...topics: string[]): Promise<void> {
  for (const topic of topics) {
    const log = open(directory, topic);
    appendValues(log, [topic]);
    await log.sync();
  }
}

async function expectIntact(directory: LogDirectory, ...topics: string[]): Promise<void> {
  expect(directory.lost).toEqual([]);
  expect(directory.partitions.map(({ topic }) => topic).sort()).toEqual(topics.toSorted());
  for (const topic of topics) {
    expect([...(await readValues(open(directory, topic))).values()]).toEqual([topic]);
  }
}

const directories = (disk: SimulatedDisk): string[] =>
  disk
    .list('/data')
    .filter(({ directory }) => directory)
    .map(({ name }) => name.replace(/[0-9a-f]{64}/, 'DIGEST'));

describe.each([true, false])('on a disk that ignores case: %s', (ignoresCase) => {
  describe.each([0, 2 ** 20])('with a journal of %i bytes', (journalBackedBytesMax) => {
    test('a topic survives the deletion of one that differs only in case', async () => {
      const disk = diskThat(ignoresCase);
      await write(start(disk), 'orders');
      const directory = start(disk, journalBackedBytesMax);
      open(directory, 'orders');
      open(directory, 'Orders');
      await directory.delete('Orders-0', idOf('Orders'));
      await directory.delete('ORDERS-0', idOf('ORDERS'));
      await expectIntact(start(disk), 'orders');
    });

    test('each spelling keeps its records, also after the first one is deleted', async () => {
      const disk = diskThat(ignoresCase);
      await write(start(disk, journalBackedBytesMax), 'orders', 'Orders', 'ORDERS');
      const directory = start(disk);
      await expectIntact(directory, 'orders', 'Orders', 'ORDERS');
      expect(directories(disk)).toEqual(['ORDERS~DIGEST-0', 'Orders~DIGEST-0', 'orders-0']);
      await directory.delete('orders-0', idOf('orders'));
      await expectIntact(start(disk), 'Orders', 'ORDERS');
    });
  });

  test('a directory has its usual name if that is free and no device', async () => {
    const disk = diskThat(ignoresCase);
    const directory = start(disk);
    await write(directory, 'orders');
    await directory.delete('orders-0', idOf('orders'));
    const topics = ['Orders', 'con', 'con.x', 'NUL.1', 'console.x', `aux.${'x'.repeat(245)}`];
    await write(directory, ...topics);
    expect(directories(disk)).toEqual([
      'Orders-0',
      '_NUL.1~DIGEST-0',
      `_aux.${'x'.repeat(96)}~DIGEST-0`,
      '_con.x~DIGEST-0',
      'con-0',
      'console.x-0',
    ]);
    await expectIntact(start(disk), ...topics);
  });
});

test('a directory with another topic id is neither deleted nor set aside', async () => {
  const disk = newDisk();
  await write(start(disk), 'orders');
  const directory = start(disk);
  await directory.delete('orders-0', OTHER_ID);
  expect(directory.setAside('orders-0', OTHER_ID, NOW_MS)).toBeUndefined();
  const leftover = { directory: 'orders-0', name: 'orders-0', isIncomplete: false };
  expect(await directory.removeLeftover({ ...leftover, topicId: OTHER_ID })).toBe(false);
  await expectIntact(start(disk), 'orders');
});
