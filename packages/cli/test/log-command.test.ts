/** `relevo log` with data directories written by the tests. */
import {
  existsSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { SILENT_LOGGER } from '@relevo/base/ports';
import { brokerId, producerEpoch, producerId, uuid } from '@relevo/base/ids';
import type { LeaderEpoch, Offset } from '@relevo/base/ids';
import { DEFAULT_LOG_CONFIG } from '@relevo/log/files/log-config';
import { LogDirectory } from '@relevo/log/directory/log-directory';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import { encodeControlBatch } from '@relevo/record/control-batch';
import { crc32c } from '@relevo/runtime/crc32c';
import { NodeDisk } from '@relevo/runtime/disk';
import { relevo } from './host.ts';

const NOW_MS = 1_700_000_000_000;

let root: string;
const ORDERS = {
  topic: 'orders',
  topicId: uuid('AAAAAAAAAAAAAAAAAAAAAA'),
  config: { ...DEFAULT_LOG_CONFIG, segmentBytes: 1000, indexIntervalBytes: 200 },
  nowMs: NOW_MS,
};
const openDirectory = (path: string): LogDirectory =>
  LogDirectory.open(
    {
      root: path,
      brokerId: brokerId(1),
      clusterId: 'one',
      newDirectoryId: () => uuid('DDDDDDDDDDDDDDDDDDDDDD'),
      journalBackedBytesMax: 0,
    },
    { disk: new NodeDisk(), crc32c, logger: SILENT_LOGGER, clock: { monotonicMs: () => 0 } },
  );
beforeEach(async () => {
  root = mkdtempSync(join(tmpdir(), 'relevo-log-'));
  const directory = openDirectory(join(root, 'data'));
  for (const partition of [0, 1]) {
    const log = directory.openLog({ ...ORDERS, partition });
    for (let index = 0; index < 20; index++) {
      const builder = new BatchBuilder();
      builder.append('key', `value ${index} of partition ${partition}`, NO_HEADERS, NOW_MS + index);
      log.appendAsLeader(builder.build({}, crc32c), 3 as LeaderEpoch, NOW_MS);
    }
  }
  await directory.close(new Map([['orders-0', 20 as Offset]]));
});
afterEach(() => rmSync(root, { recursive: true, force: true }));

const segment = (): string => join(root, 'data/orders-0/00000000000000000000.log');

function damage(at = 90): void {
  const bytes = readFileSync(segment());
  bytes[at] = (bytes[at] ?? 0) ^ 1;
  writeFileSync(segment(), bytes);
}

const jsonLines = (text: string): Record<string, unknown>[] =>
  text
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line) as Record<string, unknown>);

/** Data of a killed broker whose records are still in the journal. */
async function writeJournalBackedLogs(): Promise<string> {
  const data = join(root, 'young');
  const directory = LogDirectory.open(
    {
      root: data,
      brokerId: brokerId(1),
      clusterId: 'one',
      newDirectoryId: () => uuid('DDDDDDDDDDDDDDDDDDDDDD'),
    },
    { disk: new NodeDisk(), crc32c, logger: SILENT_LOGGER, clock: { monotonicMs: () => 0 } },
  );
  for (const partition of [0, 1]) {
    const facts = { topic: 'orders', topicId: uuid('AAAAAAAAAAAAAAAAAAAAAA'), nowMs: NOW_MS };
    const log = directory.openLog({ ...facts, partition, config: DEFAULT_LOG_CONFIG });
    for (let index = 0; index < 3; index++) {
      const builder = new BatchBuilder();
      builder.append('key', `value ${index} of partition ${partition}`, NO_HEADERS, NOW_MS + index);
      log.appendAsLeader(builder.build({}, crc32c), 3 as LeaderEpoch, NOW_MS);
      await log.sync();
    }
  }
  return data;
}

test('a log whose topic differs from another only in case is verified, dumped and accepted by name', async () => {
  const data = join(root, 'data');
  const directory = openDirectory(data);
  const topicId = uuid('BBBBBBBBBBBBBBBBBBBBBB');
  const log = directory.openLog({ ...ORDERS, topic: 'Orders', topicId, partition: 0 });
  const builder = new BatchBuilder();
  builder.append('key', 'capital', NO_HEADERS, NOW_MS);
  log.appendAsLeader(builder.build({}, crc32c), 3 as LeaderEpoch, NOW_MS);
  directory.noteOffline('Orders-0', topicId);
  const path = directory.pathOf('Orders-0');
  await directory.close(new Map());
  expect(path).toMatch(/Orders~[0-9a-f]{64}-0$/);
  expect((await relevo(['log', 'verify', data])).stdout).toContain('3 logs ok');
  const dumped = await relevo(['log', 'dump', '--records', join(data, 'Orders-0')]);
  expect(dumped.stdout).toMatch(/"topic":"Orders".*capital/);
  const accepted = await relevo(['log', 'accept-loss', data, 'Orders-0', '--json']);
  expect(JSON.parse(accepted.stdout)).toMatchObject({
    accepted: [{ directory: path, records: 1 }],
  });
});

describe('logs in the journal', () => {
  test('are verified and dumped like others, together or by name', async () => {
    const data = await writeJournalBackedLogs();
    expect(existsSync(join(data, 'orders-0'))).toBe(false);
    const verified = await relevo(['log', 'verify', data]);
    expect(verified).toMatchObject({ exitCode: 0 });
    expect(verified.stdout).toMatch(/orders-0 +0 to 3 +1 +3 +3 /);
    expect(verified.stdout).toContain('2 logs ok');
    const dumped = await relevo(['log', 'dump', '--records', join(data, 'orders-1')]);
    expect(dumped).toMatchObject({ exitCode: 0 });
    expect(dumped.stdout).toContain('value 2 of partition 1');
    expect(dumped.stdout).not.toContain('partition 0');
  });

  test('are damaged if the journal lacks synced records', async () => {
    const data = await writeJournalBackedLogs();
    const path = join(data, 'young-logs.1');
    const bytes = readFileSync(path);
    const at = bytes.indexOf('value 1 of partition 0');
    bytes[at] = (bytes[at] ?? 0) ^ 1;
    writeFileSync(path, bytes);
    const { exitCode, stdout } = await relevo(['log', 'verify', data]);
    expect(exitCode).toBe(1);
    expect(stdout).toContain(
      'orders-0: some of its records were only in the journal, and are missing there',
    );
    expect(stdout).not.toMatch(/orders-1: /);
  });
});

describe('relevo log verify', () => {
  test.each(['data', 'data/orders-0', '.'])('of an intact %s ends with 0', async (where) => {
    const { exitCode, stdout, stderr } = await relevo(['log', 'verify', join(root, where)]);
    expect({ exitCode, stderr }).toEqual({ exitCode: 0, stderr: '' });
    expect(stdout).toMatch(/orders-0 +0 to 20 +2 +20 +20 +[\d.]+ kB +3 +ok/);
    expect(stdout).toMatch(/logs? ok\n$/);
  });

  test('also finds the log of the quorum', async () => {
    renameSync(join(root, 'data/orders-1'), join(root, 'data/quorum'));
    const { exitCode, stdout } = await relevo(['log', 'verify', join(root, 'data/quorum')]);
    expect(exitCode).toBe(1);
    expect(stdout).toMatch(/^quorum +0 to 20 .*1 error$/m);
    expect(stdout).toContain('it copies the quorum log from the other voters');
    const dumped = await relevo(['log', 'dump', '--records', join(root, 'data/quorum'), '-n', '1']);
    expect(dumped.stdout).toMatch(/value 0 of partition 1/);
  });

  test('finds the logs below a directory with a name like a partition', async () => {
    renameSync(join(root, 'data'), join(root, 'broker-1'));
    const { exitCode, stdout } = await relevo(['log', 'verify', root]);
    expect(exitCode).toBe(0);
    expect(stdout).toMatch(/broker-1\/orders-0 +0 to 20/);
  });

  test('reports damage with its position and what to do, and ends with 1', async () => {
    damage();
    const { exitCode, stdout } = await relevo(['log', 'verify', join(root, 'data')]);
    expect(exitCode).toBe(1);
    expect(stdout).toContain(`damage: ${segment()} at byte 0: the batch at offset 0: `);
    expect(stdout).toMatch(/orders-1 .* ok\n/);
    expect(stdout).toContain('1 error found; start the broker: it repairs or copies a damaged log');
  });

  test('reports a missing log that had records, even if it is the only one', async () => {
    rmSync(join(root, 'data/orders-0'), { recursive: true });
    const first = await relevo(['log', 'verify', root]);
    expect(first.exitCode).toBe(1);
    expect(first.stdout).toMatch(/orders-0 .* 1 error\n/);
    expect(first.stdout).toContain(
      `damage: ${join(root, 'data/orders-0')}: the log is missing, but all records below offset 20 were synced`,
    );
    expect(first.stdout).toMatch(/orders-1 .* ok\n/);
    rmSync(join(root, 'data/orders-1'), { recursive: true });
    const { exitCode, stdout } = await relevo(['log', 'verify', join(root, 'data')]);
    expect(exitCode).toBe(1);
    expect(stdout).toContain('2 errors found');
  });

  test.each(['index', 'timeindex', 'snapshot'])(
    'files that can be rebuilt from the log are no damage, wrong or missing: .%s',
    async (suffix) => {
      const directory = join(root, 'data/orders-0');
      const names = readdirSync(directory).filter((name) => name.endsWith(`.${suffix}`));
      expect(names.length).toBeGreaterThan(0);
      for (const name of names) writeFileSync(join(directory, name), 'nonsense');
      const wrong = await relevo(['log', 'verify', directory]);
      expect(wrong).toMatchObject({ exitCode: 0 });
      expect(wrong.stdout).toMatch(/note: .*rebuilt/);
      expect(wrong.stdout).toMatch(/1 log ok\n$/);
      for (const name of names) rmSync(join(directory, name));
      expect(await relevo(['log', 'verify', directory])).toMatchObject({ exitCode: 0 });
    },
  );

  test('--json has the same facts in one object', async () => {
    damage();
    const { exitCode, stdout } = await relevo(['log', 'verify', join(root, 'data'), '--json']);
    expect(exitCode).toBe(1);
    expect(JSON.parse(stdout)).toMatchObject({
      damages: 1,
      logs: [
        { damages: 1, endOffset: 20, findings: [{ severity: 'damage', position: 0 }] },
        { damages: 0, batches: 20, records: 20 },
      ],
    });
  });

  test.each([
    ['nowhere', /nowhere does not exist/],
    ['data/orders-0/partition.metadata', /cannot read the logs in/],
    ['empty', /there is no log in .*empty; give a data directory/],
  ])('of %s says what is wrong', async (where, message) => {
    new NodeDisk().makeDirectory(join(root, 'empty'));
    const { exitCode, stderr } = await relevo(['log', 'verify', join(root, where)]);
    expect(exitCode).toBe(1);
    expect(stderr).toMatch(message);
  });
});

describe('relevo log accept-loss', () => {
  const FAILED = ['1', '1', 'orders 0 AAAAAAAAAAAAAAAAAAAAAA failed'].join('\n') + '\n';
  const mark = (): void => {
    const text = `${FAILED}crc32c ${crc32c(Buffer.from(FAILED)).toString(16).padStart(8, '0')}\n`;
    writeFileSync(join(root, 'data/failed-logs'), text);
  };

  test('makes a log usable after a failed write, and says so', async () => {
    mark();
    const before = readFileSync(segment());
    const { exitCode, stdout } = await relevo(['log', 'verify', join(root, 'data')]);
    expect(exitCode).toBe(1);
    expect(stdout).toMatch(/orders-0: a write or sync failed: .*accept-loss/);
    const accepted = await relevo(['log', 'accept-loss', join(root, 'data'), 'orders-0']);
    expect(accepted).toMatchObject({ exitCode: 0 });
    expect(accepted.stdout).toMatch(/^orders-0: loss accepted\. All batches in it are intact/);
    expect(readFileSync(segment())).toEqual(before);
    expect(await relevo(['log', 'verify', join(root, 'data')])).toMatchObject({ exitCode: 0 });
  });

  test('says what the next start deletes, and so does verify', async () => {
    mark();
    damage(500);
    const data = join(root, 'data');
    const before = await relevo(['log', 'verify', data]);
    expect(before.stdout).toContain('start the broker: it repairs');
    const deletes = /deletes ALL records from offset (\d+) on/;
    const { stdout } = await relevo(['log', 'accept-loss', data, 'orders-0']);
    expect(stdout).toMatch(deletes);
    expect(stdout).toContain(`back up ${data} now`);
    const after = await relevo(['log', 'verify', data]);
    expect(after.exitCode).toBe(1);
    expect(after.stdout).toContain(`orders-0: the loss was accepted. At its next start`);
    expect(after.stdout).toContain('1 log ok');
    expect(after.stdout).not.toContain('start the broker');
    const deletedFrom = Number(deletes.exec(after.stdout)?.[1]);
    expect(deletedFrom).toBeGreaterThan(1);
    const opened = openDirectory(data).openLog({ ...ORDERS, partition: 0 });
    expect(opened.logEndOffset).toBe(deletedFrom);
  });

  test('refuses logs without a failed write, and directories in use', async () => {
    mark();
    const data = join(root, 'data');
    const other = await relevo(['log', 'accept-loss', data, 'orders-1']);
    expect(other.exitCode).toBe(1);
    expect(other.stderr).toContain('orders-1 is not offline here (offline logs: orders-0)');
    const lock = new NodeDisk().lock(data);
    try {
      const locked = await relevo(['log', 'accept-loss', data, 'orders-0']);
      expect(locked.exitCode).toBe(1);
      expect(locked.stderr).toMatch(/in use|used by|another process|locked/i);
    } finally {
      lock.release();
    }
  });
});

describe('relevo log dump', () => {
  test('shows every batch', async () => {
    const { exitCode, stdout } = await relevo(['log', 'dump', join(root, 'data/orders-0')]);
    expect(exitCode).toBe(0);
    const lines = stdout.trim().split('\n');
    expect(lines[0]).toBe('log orders-0');
    expect(lines.length).toBe(21);
    expect(lines[1]).toMatch(
      /^offsets 0 to 0 {2}1 record {2}epoch 3 {2}time 1700000000000 {2}\d+ bytes at 0 of 0{20}\.log {2}crc ok$/,
    );
  });

  test('can show records, start at an offset, and limit the batches', async () => {
    const argv = ['log', 'dump', join(root, 'data'), '--json', '-r', '--from', '7', '--max', '2'];
    const { stdout } = await relevo(argv);
    const lines = jsonLines(stdout);
    expect(lines.map(({ log, baseOffset }) => `${String(log)} ${String(baseOffset)}`)).toEqual([
      'orders-0 7',
      'orders-0 8',
      'orders-1 7',
      'orders-1 8',
    ]);
    expect(lines[0]).toMatchObject({
      leaderEpoch: 3,
      error: null,
      records: [{ offset: 7, key: 'key', value: 'value 7 of partition 0', timestamp: NOW_MS + 7 }],
    });
  });

  test('shows damage and continues', async () => {
    damage();
    const { exitCode, stdout } = await relevo(['log', 'dump', join(root, 'data'), '--json']);
    expect(exitCode).toBe(1);
    const errors = jsonLines(stdout).map(({ error }) => error);
    expect(errors.length).toBe(40);
    expect(errors.filter((error) => error !== null).length).toBe(1);
  });

  test('reports a file that ends within a batch', async () => {
    writeFileSync(segment(), readFileSync(segment()).subarray(0, 150));
    const { exitCode, stdout } = await relevo(['log', 'dump', join(root, 'data/orders-0')]);
    expect(exitCode).toBe(1);
    expect(stdout).toMatch(/0\.log has no valid batch from byte \d+ on: /);
  });
});

test('dump shows markers and the index of aborted transactions', async () => {
  const data = join(root, 'transactions');
  const directory = openDirectory(data);
  const log = directory.openLog({ ...ORDERS, partition: 0 });
  const producer = { producerId: producerId(7), producerEpoch: producerEpoch(0) };
  const builder = new BatchBuilder();
  builder.append('key', 'value', NO_HEADERS, NOW_MS);
  const batches = [
    builder.build({ ...producer, baseSequence: 0, isTransactional: true }, crc32c),
    encodeControlBatch(
      { type: 'abort', coordinatorEpoch: 4 },
      { ...producer, timestampMs: NOW_MS },
      crc32c,
    ),
  ];
  for (const batch of batches) log.appendAsLeader(batch, 0 as LeaderEpoch, NOW_MS);
  await directory.close(new Map());
  expect((await relevo(['log', 'dump', data])).stdout).toContain('abort (coordinator epoch 4)');
  const { stdout } = await relevo(['log', 'dump', data, '--aborted']);
  expect(stdout).toContain('offsets 0 to 1  producer 7  aborted  last stable offset 2');
});
