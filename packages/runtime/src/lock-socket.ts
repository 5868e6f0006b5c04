/** Locks a directory by listening on a Unix socket inside it. See directory-lock.ts. */
import {
  closeSync,
  existsSync,
  linkSync,
  openSync,
  renameSync,
  rmSync,
  statSync,
  unlinkSync,
} from 'node:fs';
import { createServer, type Server } from 'node:net';
import process from 'node:process';
import { Worker } from 'node:worker_threads';
import { PIPE_STAT_OPTIONS } from './stat-of-pipe.ts';

const SOCKET = '.lock.socket';
/** How often to try to bind the lock socket. A failed attempt removes the socket of a dead process. */
const ATTEMPTS_MAX = 5;
/** The timeout for probing the lock socket. A busy machine can need seconds to start the probing thread. */
const ANSWER_MS = 30_000;

export interface UnixSocketDirectoryLock {
  release(): void;
}

const NONE: UnixSocketDirectoryLock = { release: () => undefined };

/**
 * Locks `directory` synchronously, by listening on a Unix socket in it. Throws `held()` if another
 * process has the lock, and `denied(path)` if this user may not ask the socket whether one has. Does
 * nothing where Unix sockets are not supported.
 */
export function lockDirectoryWithUnixSocket(
  directory: string,
  { held, denied }: { held: () => Error; denied: (path: string) => Error },
): UnixSocketDirectoryLock {
  if (process.platform === 'win32') return NONE;
  const path = `${directory}/${SOCKET}`;
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    const server = listenAt(directory, path);
    if (server !== undefined) return server;
    if (!existsSync(path)) return NONE;
    const found = inodeOf(path);
    const answer = ask(directory, path);
    if (answer === DENIED) throw denied(path);
    // A timeout counts as locked too: failing to start is safer than two processes in one directory.
    if (answer !== REFUSED) throw held();
    discard(path, found);
  }
  throw held();
}

/**
 * Returns a short path to the lock socket, through `/proc/self/fd`, because Unix socket paths are
 * limited to 107 bytes. It returns `path` itself outside Linux, or if the directory cannot be
 * opened.
 */
function shortened(directory: string, path: string): { readonly path: string; close(): void } {
  const plain = { path, close: () => undefined };
  if (process.platform !== 'linux') return plain;
  try {
    const fd = openSync(directory, 'r');
    return { path: `/proc/self/fd/${fd}/${SOCKET}`, close: () => closeSync(fd) };
  } catch {
    return plain;
  }
}

function listenAt(directory: string, path: string): UnixSocketDirectoryLock | undefined {
  const short = shortened(directory, path);
  const server: Server = createServer((socket) => socket.destroy());
  // Ignore the error event: `server.listening` below shows at once whether `listen` has failed.
  server.on('error', () => undefined);
  server.listen(short.path);
  if (!server.listening) {
    short.close();
    return undefined;
  }
  server.unref();
  return {
    release() {
      rmSync(path, { force: true });
      server.close(() => short.close());
    },
  };
}

/** Connects to the lock socket, and returns the outcome. A worker thread does it, so that this call can be synchronous. */
function ask(directory: string, path: string): number {
  const short = shortened(directory, path);
  const answer = new Int32Array(new SharedArrayBuffer(4));
  const worker = new Worker(ASK, { eval: true, workerData: { path: short.path, answer } });
  Atomics.wait(answer, 0, 0, ANSWER_MS);
  void worker.terminate();
  short.close();
  return Atomics.load(answer, 0);
}

/** Nobody listens on the socket. */
const REFUSED = 2;
/** The socket belongs to another user. */
const DENIED = 4;
const ASK = `
  const { workerData: { path, answer } } = require('node:worker_threads');
  const told = (what) => { Atomics.store(answer, 0, what); Atomics.notify(answer, 0); };
  const socket = require('node:net').connect(path);
  socket.once('connect', () => told(1));
  socket.once('error', ({ code }) => told(code === 'ECONNREFUSED' || code === 'ENOENT' ? ${REFUSED} : code === 'EACCES' ? ${DENIED} : 3));
`;

const inodeOf = (path: string): bigint | undefined =>
  statSync(path, { ...PIPE_STAT_OPTIONS, throwIfNoEntry: false })?.ino;

/** Removes a stale socket. If another process has replaced it in the meantime, the new one is restored. */
function discard(path: string, stale: bigint | undefined): void {
  const away = `${path}.stale.${process.pid}`;
  try {
    renameSync(path, away);
    if (inodeOf(away) !== stale) linkSync(away, path);
    unlinkSync(away);
  } catch {
    // Another process changed the socket file first. The caller's next attempt checks it again.
  }
}
