/**
 * The baseline for a single broker: a process that writes what it receives over TCP to a file, with one fdatasync at a
 * time, and no protocol.
 *
 * With the argument `serve` this program is that process.
 */
import { spawn } from 'node:child_process';
import { fdatasync, openSync, rmSync, writeSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { pause } from '../lib/wait.ts';
import { warmUpMs } from './baseline.ts';
import { source } from './programs.ts';

const THIS_FILE = fileURLToPath(import.meta.url);
const MB = 1_000_000;
const WRITE_BYTES = 64 * 1024;

/** MB/s that are on the disk, from a client in another process. */
export async function fileMbPerS(seconds: number): Promise<number> {
  const file = join(tmpdir(), `baseline-${process.pid}`);
  const server = spawn(process.execPath, [...source(THIS_FILE), 'serve', file], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  try {
    const port = await new Promise<number>((resolve, reject) => {
      server.stdout.once('data', (chunk: Buffer) => resolve(Number(chunk.toString())));
      server.once('exit', (code) => reject(new Error(`the baseline server exited with ${code}`)));
    });
    const socket = connect(port, '127.0.0.1');
    let synced = 0;
    // After each fdatasync the server answers with the number of bytes that it covers.
    socket.on('data', (answers: Buffer) => {
      for (let at = 0; at + 8 <= answers.length; at += 8) synced = answers.readDoubleBE(at);
    });
    const bytes = Buffer.alloc(WRITE_BYTES, 0x61);
    const push = (): void => {
      while (socket.write(bytes));
    };
    socket.on('drain', push);
    push();
    await pause(warmUpMs(seconds));
    const before = synced;
    const startMs = performance.now();
    await pause(seconds * 1000);
    const mbPerS = ((synced - before) / MB / (performance.now() - startMs)) * 1000;
    socket.on('error', () => undefined);
    socket.destroy();
    return mbPerS;
  } finally {
    server.kill('SIGKILL');
    rmSync(file, { force: true });
  }
}

function serve(path: string): void {
  const file = openSync(path, 'w');
  const server = createServer((socket) => {
    let written = 0;
    let isSyncing = false;
    const sync = (): void => {
      if (isSyncing) return;
      isSyncing = true;
      const covered = written;
      fdatasync(file, () => {
        isSyncing = false;
        const answer = Buffer.alloc(8);
        answer.writeDoubleBE(covered);
        socket.write(answer);
        if (written > covered) sync();
      });
    };
    socket.on('error', () => undefined);
    socket.on('data', (bytes: Buffer) => {
      written += writeSync(file, bytes);
      sync();
    });
  });
  server.listen(0, '127.0.0.1', () => {
    console.log((server.address() as AddressInfo).port);
  });
}

if (process.argv[2] === 'serve' && process.argv[1] === THIS_FILE) serve(process.argv[3] ?? '');
