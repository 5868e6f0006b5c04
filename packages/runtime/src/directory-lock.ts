/**
 * An exclusive lock on a directory, made of a Unix socket and a file.
 *
 * The process that holds the lock listens on `.lock.socket`. If another process can connect to that
 * socket, the holder is alive. This works even if the holder is frozen or in another container, and
 * the kernel closes the socket however the holder exits.
 *
 * The file `.lock` contains the holder's process id and start time. It informs operators, and is
 * the lock on systems without Unix sockets. It is stale if that process has exited or is a zombie,
 * or if the start time shows that the id was reused. The file is written under a temporary name and
 * then hard-linked, so it is never incomplete.
 */
import {
  linkSync,
  readdirSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  unlinkSync,
  writeFileSync,
} from 'node:fs';
import process from 'node:process';
import { DiskError } from '@relevo/base/ports';
import { wrongFileOwnerMessage } from './data-entries.ts';
import { diskErrorFrom } from './disk-error.ts';
import { lockDirectoryWithUnixSocket } from './lock-socket.ts';

/** How often to try to create the lock file. A failed attempt removes the lock of a dead process. */
const TAKE_ATTEMPTS_MAX = 5;

const LOCK_FILE = '.lock';

/** The directories that this process has locked. A lock file with our pid could also be a dead process's. */
const held = new Set<string>();

export function lockDirectory(directory: string): { release(): void } {
  let real: string;
  try {
    real = realpathSync(directory);
  } catch (thrown) {
    throw diskErrorFrom(thrown, 'lock', directory);
  }
  if (held.has(real)) throw refused(directory, `process ${process.pid} (this one)`);
  const path = `${real}/${LOCK_FILE}`;
  const inUse = (): DiskError => {
    const pid = holderIn(path)?.split(' ')[0]?.trim();
    return refused(directory, pid === undefined ? 'another process' : `process ${pid}`);
  };
  const socket = lockDirectoryWithUnixSocket(real, {
    held: inUse,
    denied(socketPath) {
      if (isAlive(holderIn(path) ?? '')) return inUse();
      // The lock stays: its holder may run in another container, and its other files are foreign too.
      const message = `${wrongFileOwnerMessage(socketPath, real)}, once no broker of that user runs there`;
      return new DiskError('DENIED', directory, message);
    },
  });
  try {
    take(path, directory);
  } catch (thrown) {
    socket.release();
    throw thrown;
  }
  held.add(real);
  let released = false;
  return {
    release() {
      if (released) return;
      released = true;
      held.delete(real);
      rmSync(path, { force: true });
      socket.release();
    },
  };
}

function take(lockPath: string, directory: string): void {
  const own = `${process.pid} ${statOf(process.pid).started}\n`;
  const aside = `${lockPath}.${process.pid}`;
  try {
    writeFileSync(aside, own);
  } catch (thrown) {
    const error = notWritable(thrown, directory);
    if (error.code !== 'DENIED') rmSync(aside, { force: true });
    throw error;
  }
  try {
    for (let attempt = 0; attempt < TAKE_ATTEMPTS_MAX; attempt++) {
      if (linked(aside, lockPath)) return;
      const holder = contentOf(lockPath);
      if (holder === undefined) continue;
      if (isAlive(holder)) throw refused(directory, `process ${holder.split(' ')[0]}`);
      discard(lockPath, holder);
    }
  } catch (thrown) {
    if (thrown instanceof DiskError) throw thrown;
    throw diskErrorFrom(thrown, 'lock', directory);
  } finally {
    rmSync(aside, { force: true });
  }
  throw refused(directory, 'other processes that keep starting and ending');
}

function linked(aside: string, lockPath: string): boolean {
  try {
    linkSync(aside, lockPath);
    return true;
  } catch (thrown) {
    if (diskErrorFrom(thrown, 'lock', lockPath).code === 'EXISTS') return false;
    throw thrown;
  }
}

/** Removes a stale lock. If another process has replaced it in the meantime, the new lock is restored. */
function discard(lockPath: string, stale: string): void {
  const away = `${lockPath}.stale.${process.pid}`;
  try {
    renameSync(lockPath, away);
  } catch (thrown) {
    if (diskErrorFrom(thrown, 'lock', lockPath).code === 'NOT_FOUND') return;
    throw thrown;
  }
  if (contentOf(away) !== stale) linked(away, lockPath);
  unlinkSync(away);
}

function contentOf(path: string): string | undefined {
  try {
    return readFileSync(path, 'utf8');
  } catch (thrown) {
    if (diskErrorFrom(thrown, 'read', path).code === 'NOT_FOUND') return undefined;
    throw thrown;
  }
}

/** The content of the lock file, for an error message. Undefined if this user may not read it. */
function holderIn(path: string): string | undefined {
  try {
    return contentOf(path);
  } catch (thrown) {
    if (diskErrorFrom(thrown, 'read', path).code === 'DENIED') return undefined;
    throw thrown;
  }
}

function isAlive(holder: string): boolean {
  const [pidText = '', started = ''] = holder.trim().split(' ');
  const pid = Number(pidText);
  if (!Number.isInteger(pid) || pid <= 0 || pid === process.pid) return false;
  try {
    process.kill(pid, 0);
  } catch (thrown) {
    // EPERM (`DENIED`) means that the process exists, but belongs to another user.
    if (diskErrorFrom(thrown, 'signal', pidText).code !== 'DENIED') return false;
  }
  const now = statOf(pid);
  if (DEAD_STATES.has(now.state) && !hasOtherThreads(pid)) return false;
  return now.started === '' || started === '' || now.started === started;
}

/** States of a process that has ended: zombie and dead, see proc(5). */
const DEAD_STATES: ReadonlySet<string> = new Set(['Z', 'X', 'x']);

interface ProcessStat {
  /** The process state from /proc, as one letter. */
  readonly state: string;
  /** When the process started, in clock ticks since boot. */
  readonly started: string;
}

/** Whether a process has several threads. After a kill, they may outlive its main thread and keep files open. */
function hasOtherThreads(pid: number): boolean {
  try {
    return readdirSync(`/proc/${pid}/task`).length > 1;
  } catch {
    return false;
  }
}

/** State and start time from /proc; empty if there is no such process. */
function statOf(pid: number): ProcessStat {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
    // Field 2 is the name in parentheses and may contain anything. Field 3 is the state, field 22 the start
    // time.
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
    return { state: fields[0] ?? '', started: fields[19] ?? '' };
  } catch {
    return { state: '', started: '' };
  }
}

/** Explains a common problem with containers: the volume belongs to another user. */
function notWritable(thrown: unknown, directory: string): DiskError {
  const error = diskErrorFrom(thrown, 'write to', directory);
  if (error.code !== 'DENIED') return error;
  const message = `${wrongFileOwnerMessage(directory, directory)}, mount it writable, or choose another log.dir`;
  return new DiskError('DENIED', directory, message, { cause: thrown });
}

const refused = (directory: string, holder: string): DiskError =>
  new DiskError(
    'LOCKED',
    directory,
    `${directory} is in use by ${holder}; stop it, or choose another directory`,
  );
