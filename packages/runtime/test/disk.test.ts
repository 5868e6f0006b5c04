import { spawn, type ChildProcessByStdio } from 'node:child_process';
import { once } from 'node:events';
import {
  chmodSync,
  closeSync,
  fstatSync,
  linkSync,
  openSync,
  statSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { describe, expect, onTestFinished, test } from 'vitest';
import { NodeDisk, freeDiskBytesFromStatfs } from '@relevo/runtime/disk';
import { diskErrorFrom } from '@relevo/runtime/disk-error';
import { GradualFileDeleter } from '@relevo/runtime/space-freer';
import { WindowsDisk } from '@relevo/runtime/windows-disk';
import { diskContract } from '../../base/test/disk-contract.ts';

const temporary = (): { root: string; dispose: () => void } => {
  const root = mkdtempSync(join(tmpdir(), 'relevo-disk-'));
  return { root, dispose: () => rmSync(root, { recursive: true, force: true }) };
};

diskContract('NodeDisk', () => ({ disk: new NodeDisk(), ...temporary() }));

diskContract('WindowsDisk', () => ({ disk: new WindowsDisk(), ...temporary() }));

test('NodeDisk: writes off the event loop land at their positions, also if the file is closed meanwhile', async () => {
  const { root, dispose } = temporary();
  onTestFinished(dispose);
  const file = new NodeDisk().open(`${root}/a`, 'create');
  await file.writeDurably?.(Buffer.from('cd'), 2);
  const last = file.writeOffLoop?.(Buffer.from('ab'), 0);
  file.close();
  await last;
  await expect(file.writeDurably?.(Buffer.from('x'), 0)).rejects.toThrow('closed');
  expect(readFileSync(`${root}/a`, 'utf8')).toBe('abcd');
});

test('NodeDisk: a replacement that is overtaken just before its rename changes nothing', async () => {
  const { root, dispose } = temporary();
  onTestFinished(dispose);
  const disk = new NodeDisk();
  const paths = { from: `${root}/a.tmp`, to: `${root}/a` };
  await disk.replaceOffLoop?.(paths, Buffer.from('first'), () => true);
  await disk.replaceOffLoop?.(paths, Buffer.from('second'), () => {
    const isCurrent = disk.exists(paths.from);
    disk.remove(paths.from);
    return isCurrent;
  });
  expect(readFileSync(paths.to, 'utf8')).toBe('first');
});

test('WindowsDisk: open files keep their content when they are replaced or their directory is renamed', async () => {
  const { root, dispose } = temporary();
  onTestFinished(dispose);
  const disk = new WindowsDisk();
  await disk.makeFiles(
    `${root}/a`,
    new Map([
      ['old', Uint8Array.of(1)],
      ['new', Uint8Array.of(2)],
    ]),
  );
  const files = ['old', 'new'].map((name) => disk.open(`${root}/a/${name}`, 'existing'));
  disk.rename(`${root}/a`, `${root}/b`);
  disk.rename(`${root}/b/new`, `${root}/b/old`);
  const read = await Promise.all(files.map((file) => file.read(0, 9)));
  expect(read.map((bytes) => [...bytes])).toEqual([[1], [2]]);
  expect(disk.list(`${root}/b`)).toEqual([{ name: 'old', directory: false }]);
  for (const file of files) file.close();
});

test.each([
  [{ bavail: 10, bsize: 2 ** 20, frsize: 4096 }, 40_960],
  [{ bavail: 10, bsize: 4096 }, 40_960],
])('free space is counted in frsize if it is known: %j', (stats, bytes) => {
  expect(freeDiskBytesFromStatfs(stats)).toBe(bytes);
});

describe('NodeDisk: errors', () => {
  test.each([
    ['ENOSPC', 'FULL'],
    ['EDQUOT', 'FULL'],
    ['EACCES', 'DENIED'],
    ['EROFS', 'DENIED'],
    ['ENOENT', 'NOT_FOUND'],
    ['EEXIST', 'EXISTS'],
    ['EIO', 'IO'],
    ['EMFILE', 'IO'],
  ])('%s is %s', (errno, code) => {
    const error = diskErrorFrom(Object.assign(new Error('x'), { code: errno }), 'write', '/p');
    expect(error).toMatchObject({ code, path: '/p', message: `cannot write /p: ${errno}` });
  });

  test('an error without a code keeps its cause', () => {
    const cause = new Error('Method not implemented.');
    const message = 'cannot replace /p: Method not implemented.';
    expect(diskErrorFrom(cause, 'replace', '/p')).toMatchObject({ code: 'IO', message, cause });
  });

  test('a full device says FULL', () => {
    const file = new NodeDisk().open('/dev/full', 'existing');
    expect(() => file.write(Uint8Array.of(1), 0)).toThrowError(
      expect.objectContaining({ code: 'FULL' }),
    );
    file.close();
  });
});

describe('NodeDisk: large removed files', () => {
  const MIB = 2 ** 20;

  /** `size` reads through a descriptor that the disk does not know. */
  function largeFile(): { path: string; root: string; size: () => number } {
    const { root, dispose } = temporary();
    const path = join(root, 'large');
    writeFileSync(path, new Uint8Array(20 * MIB));
    const fd = openSync(path, 'r');
    onTestFinished(() => {
      closeSync(fd);
      dispose();
    });
    return { path, root, size: () => fstatSync(fd).size };
  }

  /** Files are freed in order, so the earlier ones are done then. */
  async function freeAnother(remove: (path: string, root: string) => void): Promise<void> {
    const { path, root, size } = largeFile();
    remove(path, root);
    await expect.poll(size, { timeout: 20_000 }).toBe(4 * MIB);
  }

  test('are shortened, unless they are open or have another name', async () => {
    const disk = new NodeDisk();
    const [open, linked] = [largeFile(), largeFile()];
    const reader = disk.open(open.path, 'readOnly');
    linkSync(linked.path, `${linked.path}.backup`);
    disk.remove(open.path);
    disk.remove(linked.path);
    await freeAnother((path) => disk.remove(path));
    expect([reader.size(), statSync(`${linked.path}.backup`).size]).toEqual([20 * MIB, 20 * MIB]);
    reader.close();
  });

  test('stay whole if their removal is not durable', async () => {
    const { path, root, size } = largeFile();
    const freer = new GradualFileDeleter({
      isInUse: () => false,
      syncDirectory: (directory) =>
        directory === root ? Promise.reject(new Error('EIO')) : Promise.resolve(),
    });
    freer.around([path], root, () => rmSync(path));
    await freeAnother((other, directory) => freer.around([other], directory, () => rmSync(other)));
    expect(size()).toBe(20 * MIB);
  });
});

/** Another process that takes the lock, reports it, and then does nothing. */
const lockingChild = (root: string): ChildProcessByStdio<null, Readable, null> => {
  const script = `
    import { NodeDisk } from '@relevo/runtime/disk';
    new NodeDisk().lock(${JSON.stringify(root)});
    console.log('locked');
    setInterval(() => {}, 1000);`;
  return spawn(process.execPath, ['--input-type=module', '-e', script], {
    cwd: new URL('..', import.meta.url),
    stdio: ['ignore', 'pipe', 'inherit'],
  });
};

describe('NodeDisk: locks', () => {
  test('a lock excludes other processes, and is free after its owner was killed', async () => {
    const { root, dispose } = temporary();
    const child = lockingChild(root);
    try {
      await once(child.stdout, 'data');
      expect(() => new NodeDisk().lock(root)).toThrowError(
        `in use by process ${child.pid}; stop it`,
      );
      const exited = once(child, 'exit');
      child.kill('SIGKILL');
      await exited;
      const lock = new NodeDisk().lock(root);
      expect(readFileSync(join(root, '.lock'), 'utf8')).toMatch(`${process.pid} `);
      lock.release();
    } finally {
      child.kill('SIGKILL');
      dispose();
    }
  });

  test.each([
    ['of our own id, before a restart', `${process.pid} 1\n`],
    ['of a reused id', `${process.ppid} 1\n`],
    ['empty', ''],
    ['of nobody', '999999999 5\n'],
    ['garbage', 'garbage'],
  ])('a stale lock %s is replaced', (_, content) => {
    const { root, dispose } = temporary();
    writeFileSync(join(root, '.lock'), content);
    new NodeDisk().lock(root).release();
    expect(new NodeDisk().list(root)).toEqual([]);
    dispose();
  });

  test.skipIf(process.platform === 'win32')(
    'a lock from another PID namespace holds, even while its owner is frozen',
    async () => {
      const { root, dispose } = temporary();
      const child = lockingChild(root);
      try {
        await once(child.stdout, 'data');
        // The owner has our own process id in its namespace. The file alone would look stale.
        writeFileSync(join(root, '.lock'), `${process.pid} 1\n`);
        child.kill('SIGSTOP');
        expect(() => new NodeDisk().lock(root)).toThrowError(
          expect.objectContaining({
            code: 'LOCKED',
            message: expect.stringContaining('in use by'),
          }),
        );
        const exited = once(child, 'exit');
        child.kill('SIGKILL');
        await exited;
        new NodeDisk().lock(root).release();
        expect(new NodeDisk().list(root)).toEqual([]);
      } finally {
        child.kill('SIGKILL');
        dispose();
      }
    },
  );

  test('a lock of a live process holds', () => {
    const { root, dispose } = temporary();
    writeFileSync(join(root, '.lock'), `${process.ppid}\n`);
    expect(() => new NodeDisk().lock(root)).toThrowError(
      expect.objectContaining({ code: 'LOCKED' }),
    );
    dispose();
  });

  test.skipIf(process.platform !== 'linux')(
    'the lock of a killed process is free even if that is still a zombie',
    async () => {
      const { root, dispose } = temporary();
      // `exec` replaces the shell with a parent that never waits for its child.
      const script = 'sleep 600 & echo $!; exec sleep 600';
      const parent = spawn('sh', ['-c', script], { stdio: ['ignore', 'pipe', 'inherit'] });
      let pid = 0;
      let running = false;
      try {
        const [line] = (await once(parent.stdout, 'data')) as [Buffer];
        pid = Number(line.toString());
        running = true;
        const stat = (): string[] =>
          readFileSync(`/proc/${pid}/stat`, 'utf8').replace(/.*\) /, '').split(' ');
        writeFileSync(join(root, '.lock'), `${pid} ${stat()[19]}\n`);
        expect(() => new NodeDisk().lock(root)).toThrowError(`in use by process ${pid}; stop it`);
        const parentName = (): string => readFileSync(`/proc/${parent.pid}/comm`, 'utf8');
        await expect.poll(parentName, { timeout: 5000 }).toBe('sleep\n');
        process.kill(pid, 'SIGKILL');
        running = false;
        await expect.poll(() => stat()[0], { timeout: 5000 }).toBe('Z');
        new NodeDisk().lock(root).release();
        expect(stat()[0]).toBe('Z');
      } finally {
        parent.kill('SIGKILL');
        if (running) process.kill(pid, 'SIGKILL');
        dispose();
      }
    },
  );

  test.skipIf(process.getuid?.() === 0)('a directory without write permission is DENIED', () => {
    const { root, dispose } = temporary();
    chmodSync(root, 0o500);
    expect(() => new NodeDisk().lock(root)).toThrowError(
      expect.objectContaining({ code: 'DENIED' }),
    );
    chmodSync(root, 0o700);
    dispose();
  });
});
