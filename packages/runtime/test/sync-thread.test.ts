import { spawnSync } from 'node:child_process';
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { NodeDisk } from '@relevo/runtime/disk';
import { FsyncThread } from '@relevo/runtime/sync-thread';

function temporaryFile() {
  const root = mkdtempSync(join(tmpdir(), 'relevo-sync-thread-'));
  onTestFinished(() => rmSync(root, { recursive: true, force: true }));
  return join(root, 'journal');
}

function opened(path, flags) {
  const fd = openSync(path, flags);
  onTestFinished(() => closeSync(fd));
  return fd;
}

async function freeThread() {
  const thread = new FsyncThread(0);
  await expect.poll(() => thread.accepts(1), { timeout: 20_000 }).toBe(true);
  return thread;
}

const write = (thread, fd, text, position) =>
  new Promise((resolve) => thread.write(fd, Buffer.from(text), position, resolve));

test('writes land at their positions, and a shorter one takes no bytes of the one before', async () => {
  const path = temporaryFile();
  const [thread, fd] = [await freeThread(), opened(path, 'w')];
  expect(await write(thread, fd, 'cdefg', 2)).toBeNull();
  expect(await write(thread, fd, 'ab', 0)).toBeNull();
  expect(readFileSync(path, 'utf8')).toBe('abcdefg');
});

test('it takes one small write at a time', async () => {
  const thread = await freeThread();
  expect(thread.accepts(2 ** 20)).toBe(false);
  const written = write(thread, opened(temporaryFile(), 'w'), 'a', 0);
  expect(thread.accepts(1)).toBe(false);
  await written;
  expect(thread.accepts(1)).toBe(true);
});

// On Linux, /dev/full refuses writes, and /dev/null takes them but cannot be synced.
test.runIf(process.platform === 'linux').each([
  ['write', '/dev/full', 'ENOSPC'],
  ['sync', '/dev/null', 'EINVAL'],
])('a failed %s is reported with its code, and the next write works', async (_, path, code) => {
  const thread = await freeThread();
  expect(await write(thread, opened(path, 'w'), 'a', 0)).toMatchObject({ code });
  expect(await write(thread, opened(temporaryFile(), 'w'), 'a', 0)).toBeNull();
});

test('a durable write that is too large for the thread also finishes if its file is closed meanwhile', async () => {
  const [path, bytes] = [temporaryFile(), Buffer.alloc(2 ** 20, 'a')];
  const file = new NodeDisk().open(path, 'create');
  const written = file.writeDurably(bytes, 0);
  file.close();
  await written;
  expect(readFileSync(path).equals(bytes)).toBe(true);
  await expect(file.writeDurably(bytes, 0)).rejects.toThrow('closed');
});

test('two files of a disk get all their durable writes, whichever way each one takes', async () => {
  const paths = [temporaryFile(), temporaryFile()];
  const expected = Buffer.from(Array.from({ length: 400 }, (_, at) => at % 251));
  await Promise.all(
    paths.map(async (path) => {
      const file = new NodeDisk().open(path, 'create');
      const last = expected.length - 1;
      for (let at = 0; at < last; at++) await file.writeDurably(expected.subarray(at, at + 1), at);
      const written = file.writeDurably(expected.subarray(last), last);
      file.close();
      await written;
    }),
  );
  for (const path of paths) expect(readFileSync(path)).toEqual(expected);
}, 60_000);

test('the thread keeps a process alive during a write, and only then', () => {
  const path = temporaryFile();
  const program = `
    import { openSync } from 'node:fs';
    import { setTimeout } from 'node:timers/promises';
    import { FsyncThread } from '@relevo/runtime/sync-thread';
    const thread = new FsyncThread(0);
    while (!thread.accepts(1)) await setTimeout(1);
    thread.write(openSync(process.argv[1], 'w'), Buffer.from('a'), 0, (error) => console.log(error));
  `;
  const options = { cwd: import.meta.dirname, encoding: 'utf8', timeout: 20_000 };
  const result = spawnSync(process.execPath, ['--input-type=module', '-e', program, path], options);
  expect(result).toMatchObject({ status: 0, stdout: 'null\n' });
}, 30_000);
