/** An open that finds no file descriptor is never damage, and what earlier releases made of it is undone. */
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import type { SimulatedEventOwner } from '@relevo/simulation/scheduler';
import type { SimulatedDisk } from '@relevo/simulation/simulated-disk';
import { describe, expect, test } from 'vitest';
import { replaceFileDurablyBlocking } from '#compiled/files/checkpoint-file';
import {
  NOW_MS,
  TOPIC_ID,
  appendValues,
  at,
  config,
  newDisk,
  openDirectory,
  readValues,
} from './support.ts';

function start(disk: SimulatedDisk) {
  const owner: SimulatedEventOwner = { name: 'b', host: 'b', alive: true, paused: false, held: [] };
  const directory = openDirectory(disk.port(owner));
  const options = { topic: 'orders', partition: 0, topicId: TOPIC_ID, nowMs: NOW_MS };
  return {
    directory,
    open: () => directory.openLog({ ...options, config: config({ segmentBytes: 230 }) }),
    kill: async () => {
      await directory.writeFailedLogs().catch(() => undefined);
      await new Promise(setImmediate);
      owner.alive = false;
      disk.releaseLocks(owner);
    },
  };
}

const valuesOf = async (log) => [...(await readValues(log)).values()];

/** Has a log with the durable records a, b and c. */
async function written(disk: SimulatedDisk) {
  const broker = start(disk);
  const log = broker.open();
  appendValues(log, ['a', 'b', 'c']);
  await log.sync();
  await broker.directory.checkpoint(new Map([['orders-0', at(3)]]));
  return { ...broker, log };
}

/** Makes the opens fail from the one with this number on. Returns whether any has failed. */
function failFrom(disk: SimulatedDisk, first: number): () => boolean {
  let calls = 0;
  disk.lacksDescriptor = () => calls++ >= first;
  return () => {
    disk.lacksDescriptor = undefined;
    return calls > first;
  };
}

test('a log stays trusted and whole, at whichever call its opens begin to fail', async () => {
  let first = 0;
  for (let hasFailed = true; hasFailed && first < 200; first++) {
    const disk = newDisk();
    const { log, kill } = await written(disk);
    const end = failFrom(disk, first);
    const work = async () => {
      appendValues(log, ['d', 'e', 'f', 'g']);
      await log.sync();
      log.truncateTo(at(3));
      await log.sync();
    };
    await work().catch((error: Error) => expect(error.message).toContain('EMFILE'));
    hasFailed = end();
    await kill();
    expect((await valuesOf(start(disk).open())).slice(0, 3)).toEqual(['a', 'b', 'c']);
  }
  expect(first).toBeGreaterThan(10);
  expect(first).toBeLessThan(200);
});

test('a start that finds no descriptor fails, and takes no file for damaged', async () => {
  let first = 0;
  for (let hasFailed = true; hasFailed && first < 200; first++) {
    const disk = newDisk();
    const before = await written(disk);
    before.directory.noteOffline('orders-0', TOPIC_ID);
    await before.kill();
    let calls = 0;
    disk.lacksDescriptor = () => calls++ === first;
    let broker: ReturnType<typeof start> | undefined;
    try {
      broker = start(disk);
      broker.open();
    } catch (error) {
      expect(String(error)).toContain('EMFILE');
    }
    hasFailed = calls > first;
    disk.lacksDescriptor = undefined;
    await broker?.kill();
    const again = start(disk);
    expect(await valuesOf(again.open())).toEqual(['a', 'b', 'c']);
    expect(again.directory.wasTruncated('orders-0', TOPIC_ID)).toBe(false);
  }
  expect(first).toBeLessThan(200);
});

describe('a log that an earlier release has noted as failed', () => {
  /** Earlier releases noted a failed open like this failed sync. */
  async function failedEarlier(disk: SimulatedDisk): Promise<void> {
    const { log, kill } = await written(disk);
    await failSync(disk, log, ['d']);
    await kill();
    const path = '/data/meta.properties';
    const older = utf8Decode(disk.contents(path)).replace('failures.version=2\n', '');
    replaceFileDurablyBlocking(disk.port(), path, utf8Encode(older));
  }

  async function failSync(disk: SimulatedDisk, log, values: string[]): Promise<void> {
    appendValues(log, values);
    disk.fail({ operation: 'datasync', path: /orders-0.*\.log/ });
    await expect(log.sync()).rejects.toMatchObject({ kind: 'offline' });
  }

  test('opens as one that may lack records, and what it shows survives a power cut', async () => {
    const disk = newDisk();
    await failedEarlier(disk);
    const broker = start(disk);
    expect(await valuesOf(broker.open())).toEqual(['a', 'b', 'c', 'd']);
    expect(broker.directory.wasTruncated('orders-0', TOPIC_ID)).toBe(true);
    await broker.kill();
    disk.crashKeeping(() => false, 'loseAll');
    expect(await valuesOf(start(disk).open())).toEqual(['a', 'b', 'c', 'd']);
  });

  test('is refused if it lacks a durable record', async () => {
    const disk = newDisk();
    await failedEarlier(disk);
    disk.shorten('/data/orders-0/00000000000000000000.log', 100);
    expect(() => start(disk).open()).toThrow(expect.objectContaining({ kind: 'corrupt' }));
  });

  test('is not trusted after a sync that fails under this release', async () => {
    const disk = newDisk();
    await failedEarlier(disk);
    const broker = start(disk);
    await failSync(disk, broker.open(), ['e']);
    await broker.kill();
    expect(() => start(disk).open()).toThrow('is not trusted');
  });
});
