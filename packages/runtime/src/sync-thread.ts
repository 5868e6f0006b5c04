/**
 * A thread that writes bytes to a file and syncs it, in one trip from the event loop. On libuv's
 * pool they are two trips, and for a small write a trip takes as long as a good disk does.
 *
 *     not started ──enough writes──> starting ──> free <──> busy
 *                                        └──────────┴─────────┴──> ended, for good
 *
 * The thread only saves time. Unless it is free, callers use the pool.
 */
import { Worker } from 'node:worker_threads';
import { assert } from '@relevo/base/assert';

/** Larger writes take so long that a second trip does not matter. */
const BYTES_MAX = 256 * 2 ** 10;
/** A thread costs memory and time to start, so a process gets it only after this many writes. */
const WRITES_BEFORE_START = 200;

/** The memory that both threads see. */
interface SharedRequest {
  /** The event loop sets it to 1 when the other fields are ready, and the thread back to 0. */
  readonly isDue: Int32Array;
  /** The descriptor, the position in the file, and the length. */
  readonly numbers: Float64Array;
  readonly bytes: Uint8Array;
}

/** It is text, so that no bundler has to find a second file. Each message says that the thread is free. */
const THREAD_SOURCE = `
  const { fdatasyncSync, writeSync } = require('node:fs');
  const { parentPort, workerData: { isDue, numbers, bytes } } = require('node:worker_threads');
  for (let errorCode; ; ) {
    parentPort.postMessage(errorCode);
    while (Atomics.exchange(isDue, 0, 0) === 0) Atomics.wait(isDue, 0, 0);
    const fd = numbers[0], position = numbers[1], length = numbers[2];
    try {
      for (let done = 0; done < length; )
        done += writeSync(fd, bytes, done, length - done, position + done);
      fdatasyncSync(fd);
      errorCode = undefined;
    } catch (error) {
      errorCode = String(error.code);
    }
  }
`;

/** The thread loads none of the hooks in the process's flags or NODE_OPTIONS, and leaves its output alone. */
const WORKER_OPTIONS = { eval: true, execArgv: [], env: {}, stdout: true, stderr: true };

type OnDone = (error: Error | null) => void;

export class FsyncThread {
  #writesBeforeStart: number;
  #thread: { readonly worker: Worker; readonly request: SharedRequest } | undefined;
  #isFree = false;
  #onDone: OnDone | undefined;

  constructor(writesBeforeStart: number = WRITES_BEFORE_START) {
    this.#writesBeforeStart = writesBeforeStart;
  }

  /** Whether `write` may be called now with that many bytes. Asking often enough starts the thread. */
  accepts(length: number): boolean {
    if (length > BYTES_MAX) return false;
    if (this.#writesBeforeStart-- === 0) this.#start();
    return this.#isFree;
  }

  /** Writes the bytes and syncs the file. The descriptor must stay open until `onDone` is called. */
  write(fd: number, bytes: Uint8Array, position: number, onDone: OnDone): void {
    assert(this.#isFree && this.#thread !== undefined, 'only a free thread gets a write');
    const { worker, request } = this.#thread;
    request.bytes.set(bytes);
    request.numbers.set([fd, position, bytes.length]);
    this.#isFree = false;
    this.#onDone = onDone;
    Atomics.store(request.isDue, 0, 1);
    Atomics.notify(request.isDue, 0);
    worker.ref();
  }

  #start(): void {
    const request = {
      isDue: new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT)),
      numbers: new Float64Array(new SharedArrayBuffer(3 * Float64Array.BYTES_PER_ELEMENT)),
      bytes: new Uint8Array(new SharedArrayBuffer(BYTES_MAX)),
    };
    let worker: Worker;
    try {
      worker = new Worker(THREAD_SOURCE, { ...WORKER_OPTIONS, workerData: request });
    } catch {
      // A limit of threads or Node's permission model forbids it. The pool does the same work.
      return;
    }
    this.#thread = { worker, request };
    worker.on('message', (errorCode: string | undefined) => {
      this.#isFree = true;
      worker.unref();
      this.#settle(errorCode);
    });
    // A thread that cannot start, for lack of descriptors for example, reports that and exits.
    worker.on('error', () => undefined);
    worker.on('exit', () => {
      this.#thread = undefined;
      this.#isFree = false;
      this.#settle('the thread for syncs has ended');
    });
    worker.unref();
  }

  #settle(code: string | undefined): void {
    const onDone = this.#onDone;
    this.#onDone = undefined;
    onDone?.(code === undefined ? null : Object.assign(new Error(code), { code }));
  }
}
