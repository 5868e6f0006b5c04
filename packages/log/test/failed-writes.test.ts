/**
 * A failed write or sync is remembered across restarts, because data that can be read may not be on
 * the disk.
 */
import { describe, expect, test } from 'vitest';
import { acceptLogDataLoss } from '#compiled/tools/accept-loss';
import type { LogDirectory } from '#compiled/directory/log-directory';
import { LogError } from '#compiled/files/log-error';
import type { PartitionLog } from '#compiled/partition/partition-log';
import type { SimulatedEventOwner } from '@relevo/simulation/scheduler';
import type { SimulatedDisk } from '@relevo/simulation/simulated-disk';
import {
  NOW_MS,
  OTHER_TOPIC_ID,
  TOPIC_ID,
  appendValues,
  at,
  batch,
  config,
  epoch,
  newDisk,
  readValues,
  openDirectory,
} from './support.ts';

interface Broker {
  readonly directory: LogDirectory;
  readonly open: (name?: string, topicId?: typeof TOPIC_ID) => PartitionLog;
  readonly kill: () => void;
}

function start(disk: SimulatedDisk): Broker {
  const owner: SimulatedEventOwner = { name: 'b', host: 'b', alive: true, paused: false, held: [] };
  const directory = openDirectory(disk.port(owner));
  return {
    directory,
    open: (name = 'orders-0', topicId = TOPIC_ID) =>
      directory.openLog({
        topic: name.slice(0, -2),
        partition: Number(name.at(-1)),
        topicId,
        config: config({ segmentBytes: 230 }),
        nowMs: NOW_MS,
      }),
    kill: () => {
      owner.alive = false;
      disk.releaseLocks(owner);
    },
  };
}

const outcome = (run: () => PartitionLog): string => {
  try {
    return `ends at ${run().logEndOffset}`;
  } catch (error) {
    if (!(error instanceof LogError)) throw error;
    return `${error.kind}: ${error.message}`;
  }
};

const NOT_TRUSTED =
  /^corrupt: the log of orders-0 in \/data is not trusted: .*relevo log accept-loss \/data orders-0$/;

/** Writes six records. The sync of the last three fails, then the broker is killed. */
async function failed(disk: SimulatedDisk): Promise<void> {
  const broker = start(disk);
  const log = broker.open();
  appendValues(broker.open('orders-1'), ['other']);
  appendValues(log, ['a', 'b', 'c']);
  await log.sync();
  await broker.directory.checkpoint(new Map([['orders-0', at(3)]]));
  appendValues(log, ['d', 'e', 'f']);
  disk.fail({ operation: 'datasync', path: /orders-0.*\.log/ });
  await expect(log.sync()).rejects.toMatchObject({ kind: 'offline' });
  await broker.directory.checkpoint(new Map());
  broker.kill();
}

describe('a log with a failed sync', () => {
  test('is not trusted after restarts and power cuts (L3)', async () => {
    const disk = newDisk();
    await failed(disk);
    for (let attempt = 0; attempt < 3; attempt++) {
      const broker = start(disk);
      expect(outcome(() => broker.open())).toMatch(NOT_TRUSTED);
      expect(outcome(() => broker.open('orders-1'))).toBe('ends at 1');
      await broker.directory.close(new Map());
      broker.kill();
      if (attempt === 1) disk.crash();
    }
  });

  test('is trusted again after it was forgotten, deleted or replaced', async () => {
    for (const how of ['forgotten', 'deleted', 'of another topic']) {
      const disk = newDisk();
      await failed(disk);
      const broker = start(disk);
      if (how === 'deleted') await broker.directory.delete('orders-0', TOPIC_ID);
      else {
        disk.port().rename('/data/orders-0', '/data/elsewhere');
        if (how === 'forgotten') await broker.directory.forget('orders-0');
      }
      const topicId = how === 'of another topic' ? OTHER_TOPIC_ID : TOPIC_ID;
      const log = broker.open('orders-0', topicId);
      expect(log.logEndOffset).toBe(0);
      appendValues(log, ['x']);
      await log.sync();
      broker.kill();
      expect(outcome(() => start(disk).open('orders-0', topicId))).toBe('ends at 1');
    }
  });

  test('is opened after the loss was accepted, and its records are on the disk', async () => {
    const disk = newDisk();
    await failed(disk);
    expect(() => acceptLogDataLoss(disk.port(), '/data', ['orders-1'])).toThrowError(
      /orders-1 is not offline here \(offline logs: orders-0\)/,
    );
    expect(acceptLogDataLoss(disk.port(), '/data', ['orders-0'])).toMatchObject([
      { name: 'orders-0' },
    ]);
    disk.crash();
    const broker = start(disk);
    const log = broker.open();
    expect([...(await readValues(log)).values()]).toEqual(['a', 'b', 'c', 'd', 'e', 'f']);
    // The cluster metadata may still say that it is offline, but the reason is known here.
    expect(broker.directory.isListedAsFailed('orders-0', TOPIC_ID)).toBe(true);
    broker.directory.clearOffline('orders-0');
    await broker.directory.checkpoint(new Map());
    expect(broker.directory.isListedAsFailed('orders-0', TOPIC_ID)).toBe(false);
    expect(disk.port().exists('/data/failed-logs')).toBe(false);
  });

  test('is not trusted if only the cluster metadata know of the failure', async () => {
    const disk = newDisk();
    await failed(disk);
    disk.port().remove('/data/failed-logs');
    const broker = start(disk);
    expect(broker.directory.isListedAsFailed('orders-0', TOPIC_ID)).toBe(false);
    broker.directory.markFailed('orders-0', TOPIC_ID);
    expect(outcome(() => broker.open())).toMatch(NOT_TRUSTED);
    await broker.directory.checkpoint(new Map());
    broker.kill();
    expect(outcome(() => start(disk).open())).toMatch(NOT_TRUSTED);
  });

  test('is trusted if it went offline for another reason', async () => {
    const disk = newDisk();
    const first = start(disk);
    appendValues(first.open(), ['a']);
    await first.directory.close(new Map());
    first.kill();
    const second = start(disk);
    second.directory.noteOffline('orders-0', TOPIC_ID);
    await second.directory.checkpoint(new Map());
    second.kill();
    const third = start(disk);
    expect(third.directory.isListedAsFailed('orders-0', TOPIC_ID)).toBe(true);
    expect(outcome(() => third.open())).toBe('ends at 1');
  });

  test('stays untrusted if accepting the loss fails half-way', async () => {
    for (const operation of ['write', 'datasync', 'rename', 'syncDirectory'] as const) {
      const disk = newDisk();
      await failed(disk);
      disk.fail({ operation, path: /orders-0/ });
      expect(() => acceptLogDataLoss(disk.port(), '/data', ['orders-0']), operation).toThrowError();
      expect(outcome(() => start(disk).open())).toMatch(NOT_TRUSTED);
    }
  });

  test('or damaged, keeps what lies before the damage once its loss was accepted', async () => {
    for (const damage of [
      'flipped bit',
      'missing segment',
      'unreadable',
      'no directory',
    ] as const) {
      const disk = newDisk();
      const first = start(disk);
      const log = first.open();
      appendValues(log, ['a', 'b', 'c', 'd', 'e', 'f']);
      await log.sync();
      await first.directory.close(new Map([['orders-0', at(6)]]));
      first.kill();
      const bases = disk
        .port()
        .list('/data/orders-0')
        .flatMap(({ name }) => (name.endsWith('.log') ? [Number.parseInt(name, 10)] : []));
      const middle = bases[1] ?? 0;
      const path = `/data/orders-0/${String(middle).padStart(20, '0')}.log`;
      if (damage === 'flipped bit') disk.flipBit(path, 50, 1);
      if (damage === 'missing segment') disk.port().remove(path);
      if (damage === 'no directory') disk.port().removeTree('/data/orders-0');
      const second = start(disk);
      second.directory.noteOffline('orders-0', TOPIC_ID);
      await second.directory.checkpoint(new Map());
      second.kill();
      if (damage === 'unreadable') disk.fail({ operation: 'read', path: new RegExp(path) });
      acceptLogDataLoss(disk.port(), '/data', ['orders-0']);
      const kept = damage === 'no directory' ? [] : ['a', 'b', 'c', 'd', 'e', 'f'].slice(0, middle);
      for (const life of [1, 2]) {
        const broker = start(disk);
        const found = broker.open();
        expect([damage, life, ...(await readValues(found)).values()]).toEqual([
          damage,
          life,
          ...kept,
        ]);
        broker.directory.clearOffline('orders-0');
        await broker.directory.checkpoint(new Map([['orders-0', at(found.logEndOffset)]]));
        broker.kill();
        disk.crash();
      }
    }
  });

  test('is remembered even if the first write of failed-logs fails', async () => {
    const disk = newDisk();
    const broker = start(disk);
    const log = broker.open();
    appendValues(log, ['a']);
    disk.fail({ operation: 'datasync', path: /orders-0.*\.log/ });
    disk.fail({ operation: 'rename', path: /failed-logs/ });
    await expect(log.sync()).rejects.toMatchObject({ kind: 'offline' });
    await new Promise(setImmediate);
    expect(broker.directory.hasUnwrittenFailures).toBe(true);
    await broker.directory.checkpoint(new Map());
    expect(broker.directory.hasUnwrittenFailures).toBe(false);
    broker.kill();
    expect(outcome(() => start(disk).open())).toMatch(NOT_TRUSTED);
  });

  test.each([
    ['nothing', NOT_TRUSTED],
    ['a restart and a power cut', NOT_TRUSTED],
    ['accept-loss', /^ends at 1$/],
    ['a deletion', /^ends at 0$/],
  ])('is remembered if failed-logs cannot be synced either; then %s', async (then, expected) => {
    const disk = newDisk();
    const broker = start(disk);
    const log = broker.open();
    appendValues(log, ['a']);
    disk.fail({ operation: 'datasync', path: /orders-0.*\.log/ });
    disk.fail({ operation: 'datasync', path: /failed-logs/ });
    await expect(log.sync()).rejects.toMatchObject({ kind: 'offline' });
    await new Promise(setImmediate);
    expect(disk.port().exists('/data/failed-logs')).toBe(false);
    if (then === 'a deletion') await broker.directory.delete('orders-0', TOPIC_ID);
    broker.kill();
    if (then === 'accept-loss') acceptLogDataLoss(disk.port(), '/data', ['orders-0']);
    if (then === 'a restart and a power cut') {
      start(disk).kill();
      disk.crash();
    }
    expect(outcome(() => start(disk).open())).toMatch(expected);
  });

  test('may be any log if failed-logs is damaged', async () => {
    const disk = newDisk();
    await failed(disk);
    disk.flipBit('/data/failed-logs', 4, 1);
    expect(() => acceptLogDataLoss(disk.port(), '/data', ['orders-1'])).toThrowError(
      /Start the broker once/,
    );
    let broker = start(disk);
    expect(outcome(() => broker.open('orders-1'))).toMatch(/^corrupt: .*not trusted/);
    // One of them is copied again, so it is trusted from now on.
    disk.port().rename('/data/orders-1', '/data/elsewhere');
    await broker.directory.forget('orders-1');
    appendValues(broker.open('orders-1'), ['copied']);
    await broker.directory.close(new Map());
    broker.kill();
    broker = start(disk);
    expect(outcome(() => broker.open('orders-1'))).toBe('ends at 1');
    expect(outcome(() => broker.open())).toMatch(NOT_TRUSTED);
    broker.kill();
    // The other has no copy.
    acceptLogDataLoss(disk.port(), '/data', ['orders-0']);
    expect(outcome(() => start(disk).open())).toBe('ends at 6');
  });

  test.each(['write', 'datasync', 'truncate'] as const)(
    'is not trusted after a failed %s',
    async (operation) => {
      const disk = newDisk();
      const broker = start(disk);
      const log = broker.open();
      appendValues(log, ['a', 'b']);
      await log.sync();
      disk.fail({ operation, path: /orders-0.*\.log$/ });
      const use = async (): Promise<void> => {
        if (operation === 'truncate') log.truncateTo(at(1));
        appendValues(log, ['c']);
        await log.sync();
      };
      await expect(use()).rejects.toMatchObject({ kind: 'offline' });
      await broker.directory.checkpoint(new Map());
      broker.kill();
      expect(outcome(() => start(disk).open())).toMatch(NOT_TRUSTED);
    },
  );

  test('is still trusted after a failed read', async () => {
    const disk = newDisk();
    const broker = start(disk);
    const log = broker.open();
    appendValues(log, ['a']);
    await log.sync();
    disk.fail({ operation: 'read', path: /\.log$/ });
    expect(() => log.read(at(0), 100, at(1), true)).toThrowError(/offline/);
    await broker.directory.checkpoint(new Map());
    broker.kill();
    expect(outcome(() => start(disk).open())).toBe('ends at 1');
  });
});

describe('a log that was truncated by recovery', () => {
  const cut = async (): Promise<SimulatedDisk> => {
    const disk = newDisk();
    const broker = start(disk);
    const log = broker.open();
    appendValues(broker.open('orders-1'), ['other']);
    appendValues(log, ['a']);
    appendValues(log, ['b']);
    await log.sync();
    broker.kill();
    const path = `/data/orders-0/${'0'.repeat(20)}.log`;
    disk.shorten(path, disk.contents(path).length - 10);
    return disk;
  };

  test('is marked as cut across restarts, until the mark is cleared', async () => {
    const disk = await cut();
    for (let attempt = 0; attempt < 3; attempt++) {
      const broker = start(disk);
      expect(outcome(() => broker.open())).toBe('ends at 1');
      broker.open('orders-1');
      expect(broker.directory.wasTruncated('orders-0', TOPIC_ID)).toBe(true);
      expect(broker.directory.wasTruncated('orders-0', OTHER_TOPIC_ID)).toBe(false);
      expect(broker.directory.wasTruncated('orders-1', TOPIC_ID)).toBe(false);
      broker.directory.clearOffline('orders-0');
      if (attempt === 1) await broker.directory.close(new Map());
      broker.kill();
      if (attempt === 0) disk.crash();
    }
    const broker = start(disk);
    broker.open();
    broker.directory.clearTruncated('orders-0');
    expect(broker.directory.wasTruncated('orders-0', TOPIC_ID)).toBe(false);
    // The cluster metadata may still say that it is offline, but the reason is known here.
    expect(broker.directory.isListedAsFailed('orders-0', TOPIC_ID)).toBe(true);
    broker.directory.clearOffline('orders-0');
    await broker.directory.checkpoint(new Map());
    broker.kill();
    expect(disk.port().exists('/data/failed-logs')).toBe(false);
  });

  test('is only truncated after that is recorded durably', async () => {
    const disk = await cut();
    const broker = start(disk);
    const before = disk.contents(`/data/orders-0/${'0'.repeat(20)}.log`);
    disk.fail({ operation: 'rename', path: /failed-logs/ });
    expect(outcome(() => broker.open())).toMatch(/^offline: /);
    expect(disk.contents(`/data/orders-0/${'0'.repeat(20)}.log`)).toEqual(before);
    broker.kill();
    const next = start(disk);
    expect(outcome(() => next.open())).toBe('ends at 1');
    expect(next.directory.wasTruncated('orders-0', TOPIC_ID)).toBe(true);
  });
});

test('a log stays online if the disk is too full to list it in durable-logs', async () => {
  const disk = newDisk();
  const broker = start(disk);
  const log = broker.open();
  appendValues(log, ['a']);
  const capacity = disk.capacityBytes;
  disk.capacityBytes = disk.usedBytes;
  await expect(log.sync()).rejects.toMatchObject({ kind: 'diskFull' });
  expect(log.state).toBe('online');
  expect(log.syncedEndOffset).toBe(0);
  disk.capacityBytes = capacity;
  await log.sync();
  expect(log.syncedEndOffset).toBe(1);
  broker.kill();
  disk.crash();
  expect(outcome(() => start(disk).open())).toBe('ends at 1');
});

test('a log that is emptied for a new copy goes offline if its producers cannot be written', () => {
  const leader = start(newDisk()).open();
  leader.appendAsLeader(batch({ producer: 7, sequence: 0 }), epoch(0), NOW_MS);
  const disk = newDisk();
  const log = start(disk).open();
  disk.fail({ operation: 'write', path: /snapshot/ });
  expect(() => log.truncateFullyAndStartAt(at(1), leader.producersBelow(at(1)))).toThrow(LogError);
  expect(log.state).toBe('offline');
});

test('accept-loss keeps all bytes before an unreadable sector', async () => {
  const disk = newDisk();
  const broker = start(disk);
  const log = broker.directory.openLog({
    topic: 'orders',
    partition: 0,
    topicId: TOPIC_ID,
    config: config(),
    nowMs: NOW_MS,
  });
  appendValues(
    log,
    ['a', 'b', 'c', 'd'].map((letter) => letter.repeat(1_000)),
  );
  await log.sync();
  await broker.directory.close(new Map([['orders-0', at(4)]]));
  broker.kill();
  const second = start(disk);
  second.directory.noteOffline('orders-0', TOPIC_ID);
  await second.directory.checkpoint(new Map());
  second.kill();
  const segment = `/data/orders-0/${'0'.repeat(20)}.log`;
  const [badFrom, badTo] = [5 * 512, 6 * 512];
  const port = disk.port();
  port.open = (path, mode) => {
    const file = disk.port().open(path, mode);
    const readSync = file.readSync.bind(file);
    file.readSync = (into, position) => {
      if (path === segment && position < badTo && position + into.length > badFrom)
        disk.fail({ operation: 'read' });
      return readSync(into, position);
    };
    return file;
  };
  acceptLogDataLoss(port, '/data', ['orders-0']);
  expect(disk.contents(segment)).toHaveLength(badFrom);
  expect(outcome(() => start(disk).open())).toBe('ends at 2');
});
