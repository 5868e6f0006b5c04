/** What quiet logs cost at a start, while the broker runs, and at a stop. */
import { expect, test } from 'vitest';
import { brokerId } from '@relevo/base/ids';
import { crc32c } from '@relevo/record/crc32c';
import type { SimulatedDisk } from '@relevo/simulation/simulated-disk';
import { LogDirectory } from '#compiled/directory/log-directory';
import { encodeCheckpoint, replaceFileDurablyBlocking } from '#compiled/files/checkpoint-file';
import type { PartitionLog } from '#compiled/partition/partition-log';
import { begin, die, open, turn } from './lives.ts';
import type { Life } from './lives.ts';
import {
  DIRECTORY_ID,
  NOW_MS,
  OTHER_TOPIC_ID,
  TOPIC_ID,
  appendValues,
  batch,
  epoch,
  kindOf,
  newDisk,
  readValues,
  recordingLogger,
} from './support.ts';
import { WatchedDisk } from './watched-disk.ts';

const openAll = (life: Life, count: number): PartitionLog[] =>
  Array.from({ length: count }, (_, partition) => open(life, partition));
const valuesOf = async (log: PartitionLog): Promise<string> =>
  [...(await readValues(log)).values()].join('');

/** Logs with one record each, which a checkpoint covers. */
async function quiet(count: number, where: 'journal' | 'files'): Promise<Life> {
  const life = begin(newDisk(), where === 'files' ? 0 : undefined);
  const logs = openAll(life, count);
  for (const log of logs) appendValues(log, ['a']);
  await Promise.all(logs.map((log) => log.sync()));
  await life.directory.checkpoint(new Map(logs.map((log, n) => [`orders-${n}`, log.logEndOffset])));
  return life;
}

/** Starts again after a kill, and collects the paths of all writes and syncs. */
function restart(
  before: Life,
  monotonicMs = (): number => 0,
): Life & { changes: string[]; watched: WatchedDisk } {
  die(before);
  const owner = { ...before.owner, alive: true };
  const disk = new WatchedDisk(before.disk.port(owner));
  const changes: string[] = [];
  disk.onChange = (path) => void changes.push(path);
  const directory = LogDirectory.open(
    { root: '/data', brokerId: brokerId(1), newDirectoryId: () => DIRECTORY_ID },
    { disk, crc32c, logger: recordingLogger(), clock: { monotonicMs } },
  );
  return { directory, owner, disk: before.disk, changes, watched: disk };
}

function cutPower(life: Life): Life {
  die(life);
  life.disk.crashKeeping(() => false, 'loseAll');
  return begin(life.disk);
}

const journalFiles = (disk: SimulatedDisk): string[] =>
  disk
    .port()
    .list('/data')
    .flatMap(({ name }) => (name.startsWith('young-logs') ? [name] : []));

test('journal-backed logs open without files or syncs of their own', async () => {
  const life = restart(await quiet(50, 'journal'));
  expect(openAll(life, 50).every((log) => log.isInJournal)).toBe(true);
  expect(life.changes.length).toBeLessThan(20);
  life.directory.flushSome();
  await turn();
  expect(journalFiles(life.disk)).toEqual(['young-logs.2']);
  expect(await valuesOf(open(cutPower(life), 49))).toBe('a');
});

test('unsynced records that a kill leaves in the journal become durable, with their producers', async () => {
  const first = await quiet(2, 'journal');
  const send = (log?: PartitionLog) =>
    log?.appendAsLeader(batch({ values: ['b'], producer: 7 }), epoch(3), NOW_MS).kind;
  send(first.directory.log('orders-1'));
  const life = restart(first);
  expect([0, 1].map((n) => life.directory.wasBeingWritten(`orders-${n}`))).toEqual([false, true]);
  expect(open(life, 1).syncedEndOffset).toBe(2);
  const log = open(cutPower(life), 1);
  expect([await valuesOf(log), log.latestEpoch, send(log)]).toEqual(['ab', 3, 'duplicate']);
});

test('a log that a torn journal has shortened stays marked after its copy', async () => {
  const first = await quiet(1, 'journal');
  first.directory.log('orders-0')?.appendAsLeader(batch(), epoch(0), NOW_MS);
  first.disk.shorten('/data/young-logs.1', first.disk.contents('/data/young-logs.1').length - 30);
  first.disk.hang();
  expect(cutPower(restart(first)).directory.wasTruncated('orders-0', TOPIC_ID)).toBe(true);
});

test.each(['write', 'datasync'] as const)(
  'if a %s of the copies fails, the logs get files',
  async (operation) => {
    const first = await quiet(2, 'journal');
    first.disk.fail({ operation, path: /young-logs/ });
    const life = restart(first);
    expect(open(life, 0).isInJournal).toBe(false);
    life.directory.flushSome();
    await turn();
    expect(await Promise.all(openAll(cutPower(life), 2).map(valuesOf))).toEqual(['a', 'a']);
  },
);

test('a start does not read quiet logs, and their damage is found when they are opened', async () => {
  const first = await quiet(2, 'files');
  first.disk.port().remove('/data/orders-0/partition.metadata');
  const life = restart(first);
  expect(life.directory.foundAtStartup('orders-0')?.topicId).toBe(TOPIC_ID);
  expect([0, 1].map((n) => kindOf(() => open(life, n)))).toEqual(['corrupt', 'no error']);
});

test('a wrong topic id in durable-logs does not make a log foreign', async () => {
  const first = await quiet(1, 'files');
  replaceFileDurablyBlocking(
    first.disk.port(),
    '/data/durable-logs',
    encodeCheckpoint([`orders 0 ${OTHER_TOPIC_ID}`]),
  );
  const life = restart(first);
  expect(life.directory.conflictingTopicId('orders-0', TOPIC_ID)).toBeUndefined();
  expect(await valuesOf(open(life, 0))).toBe('a');
});

test('logs that take the names of deleted ones share one rewrite of the checkpoints', async () => {
  const life = restart(await quiet(20, 'files'));
  for (let n = 0; n < 20; n++) await life.directory.delete(`orders-${n}`, TOPIC_ID);
  life.changes.length = 0;
  const logs = openAll(life, 20);
  expect(life.changes.length).toBeLessThan(20);
  for (const log of logs) await log.prepareForAppends();
  expect(open(restart(life), 19).logEndOffset).toBe(0);
});

test('an idle broker with many journal-backed logs creates their files slowly', async () => {
  const { directory } = await quiet(1_200, 'journal');
  for (let second = 0; second < 10; second++) directory.flushSome();
  await turn();
  const made = Array.from({ length: 1_200 }, (_, n) => directory.log(`orders-${n}`)).filter(
    (log) => log?.isInJournal === false,
  );
  expect(made).toHaveLength(102);
});

test.each(['removed', 'cut'])('many quiet logs survive a journal file that is %s', async (how) => {
  const life = await quiet(1_001, 'journal');
  if (how === 'cut') life.disk.shorten('/data/young-logs.1', 100);
  else life.disk.port().remove('/data/young-logs.1');
  life.directory.flushSome();
  await turn();
  expect(await valuesOf(open(restart(life), 1_000))).toBe('a');
});

/** Many quiet logs, whose journal takes several pieces to read and has an entry larger than a piece. */
async function withLongJournal(): Promise<Life> {
  const life = await quiet(1_200, 'journal');
  const log = open(life, 1_200);
  for (const value of ['b', 'b'.repeat(200_000), 'b']) appendValues(log, [value]);
  const last = open(life, 1_201);
  appendValues(last, ['c']);
  await last.sync();
  return life;
}

async function idle({ directory }: Life, seconds: number): Promise<void> {
  for (let second = 0; second < seconds; second++) {
    directory.flushSome();
    await turn();
  }
}

test.each([5, 140_000, -200])(
  'many quiet logs keep an intact journal, and leave one that changes at byte %i',
  async (at) => {
    const life = await withLongJournal();
    const path = '/data/young-logs.1';
    const position = at < 0 ? life.disk.contents(path).length + at : at;
    await idle(life, 10);
    expect(journalFiles(life.disk)).toEqual(['young-logs.1']);
    life.disk.flipBit(path, position, 1);
    await idle(life, 8);
    expect(journalFiles(life.disk)).not.toContain('young-logs.1');
    const values = await Promise.all(openAll(cutPower(life), 1_200).map(valuesOf));
    expect(values.join('')).toBe('a'.repeat(1_200));
  },
);

test('neither a start nor a check keeps a file open for each of many logs', async () => {
  const life = restart(await quiet(400, 'files'));
  const logs = openAll(life, 400);
  expect(life.watched.openFiles).toBeLessThan(270);
  life.disk.port().removeTree('/data/orders-399');
  for (const lost of logs.splice(399))
    expect(() => appendValues(lost, ['b'])).toThrow('orders-399');
  for (const log of logs) log.quiesce();
  await turn();
  expect(logs.every((log) => log.needsCheck)).toBe(true);
  await Promise.all(logs.map((log) => log.prepareForAppends()));
  expect(life.watched.openFiles).toBeLessThan(10);
  for (const log of logs) appendValues(log, ['b']);
  await Promise.all(logs.map((log) => log.sync()));
  expect(await valuesOf(open(cutPower(life), 398))).toBe('ab');
});

test('a stop does not touch many small, unchanged logs, and is clean', async () => {
  const life = restart(await quiet(300, 'files'));
  openAll(life, 300);
  life.changes.length = 0;
  await life.directory.close(new Map());
  expect(life.changes.filter((path) => path.includes('orders'))).toEqual([]);
  const next = cutPower(life);
  expect(next.directory.wasCleanShutdown).toBe(true);
  expect(await valuesOf(open(next, 299))).toBe('a');
});

test.each([
  { how: 'quick', stepMs: 0, isClean: true },
  { how: 'slow', stepMs: 20_000, isClean: false },
])('a $how stop of many logs keeps their records and epochs', async ({ stepMs, isClean }) => {
  const first = await quiet(2, 'files');
  await first.directory.close(new Map());
  let nowMs = 0;
  const life = restart(first, () => (nowMs += stepMs));
  const logs = openAll(life, 300).slice(0, 2);
  // The first log keeps its segment and its old index file. The second one gets new segments.
  logs[1]?.configure({ ...logs[1].config, segmentBytes: 100 });
  for (const log of logs) for (const leader of [4, 5]) appendValues(log, ['b'], leader);
  await life.directory.close(new Map());
  const next = cutPower(life);
  expect(next.directory.wasCleanShutdown).toBe(isClean);
  for (const log of openAll(next, 2)) {
    expect(await valuesOf(log)).toBe('abb');
    expect(log.epochEntries.map((entry) => entry.epoch)).toEqual([0, 4, 5]);
  }
});
