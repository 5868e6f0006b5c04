/**
 * Writes a log to a file descriptor without ever stopping the process. Lines that cannot be written
 * are dropped and counted, and a line reports their number when the log works again.
 *
 *     output                   is written                if it takes nothing
 *     pipe, socket, terminal   at once, non-blocking     lines queue up to a limit, and then are dropped
 *     file                     on a thread of the pool   the same; after an error the queue is dropped
 *
 * A pipe or terminal must not block a thread of the pool either, because the exit of Node.js waits
 * for those threads.
 */
import { constants, fstatSync, openSync, write, writeSync } from 'node:fs';
import { isatty } from 'node:tty';
import { isMainThread } from 'node:worker_threads';
import { PIPE_STAT_OPTIONS } from './stat-of-pipe.ts';

/** The most text that waits for a slow output, in characters. */
const QUEUED_LENGTH_MAX = 8 * 1024 * 1024;
/** Waiting lines are joined into writes of about this many characters. */
const CHUNK_LENGTH = 16 * 1024;
/** The pause before the next write if the reader has no room, and if a write has failed. */
const BUSY_RETRY_MS = 20;
const FAILED_RETRY_MS = 1_000;
/** `flush` waits for a reader this many times, which makes a second. */
const FLUSH_WAITS_MAX = 50;

/** The bytes of one write. */
interface Chunk {
  readonly bytes: Buffer;
  /** How many dropped lines the chunk reports. 0: it holds ordinary lines. */
  readonly reports: number;
}

/** One output for each file descriptor. They are never closed, so further ones would leak. */
const OUTPUTS = new Map<number, LogOutput>();

/** Returns the log output of a file descriptor, which must stay open. It is flushed when the process exits. */
export function logOutput(fd: number): LogOutput {
  if (OUTPUTS.size === 0) process.once('exit', () => OUTPUTS.forEach((each) => each.flush()));
  return OUTPUTS.getOrInsertComputed(fd, () => new LogOutput(fd));
}

/** How many lines all log outputs of this process have dropped. */
export const droppedLogLines = (): number =>
  [...OUTPUTS.values()].reduce((sum, output) => sum + output.droppedLines, 0);

export class LogOutput {
  droppedLines = 0;
  readonly #fd: number;
  readonly #isNonBlocking: boolean;
  readonly #queue: string[] = [];
  #queuedLength = 0;
  /** What the last write has left over. It goes out before anything else. */
  #unwritten: Chunk | undefined;
  #unreportedLines = 0;
  #reason = '';
  /** Whether the output ends in the middle of a line. */
  #isTorn = false;
  #isWriting = false;
  #retry: NodeJS.Timeout | undefined;

  constructor(fd: number) {
    const nonBlocking = nonBlockingOf(fd);
    this.#fd = nonBlocking ?? fd;
    this.#isNonBlocking = nonBlocking !== undefined;
  }

  /** Never throws, and never waits for a reader. */
  write(text: string): void {
    if (this.#queuedLength + text.length > QUEUED_LENGTH_MAX) {
      this.#drop(text, 'the output did not keep up');
    } else {
      const hasRoom = (this.#queue.at(-1)?.length ?? Infinity) < CHUNK_LENGTH;
      this.#queue.push(hasRoom ? `${this.#queue.pop()}${text}` : text);
      this.#queuedLength += text.length;
    }
    this.#pump();
  }

  /** Writes the waiting lines before it returns, but waits for a reader for at most a second. */
  flush(): void {
    const never = new Int32Array(new SharedArrayBuffer(4));
    for (let waits = 0; this.#writeNow() === 'busy' && waits < FLUSH_WAITS_MAX; waits++)
      Atomics.wait(never, 0, 0, BUSY_RETRY_MS);
  }

  #pump(): void {
    if (this.#isNonBlocking) return this.#retryAfter(this.#writeNow());
    if (this.#isWriting) return;
    this.#isWriting = true;
    // A `flush` right after a line must still find it, because the process may be about to end.
    void Promise.resolve().then(() => this.#writeInBackground());
  }

  #writeInBackground(): void {
    const chunk = this.#next();
    this.#isWriting = chunk !== undefined;
    if (chunk === undefined) return;
    write(this.#fd, chunk.bytes, (error, written) => {
      if (error === null) {
        this.#wrote(chunk, written);
        return this.#writeInBackground();
      }
      this.#isWriting = false;
      this.#retryAfter(this.#failed(chunk, error));
    });
  }

  #writeNow(): Outcome {
    for (let chunk = this.#next(); chunk !== undefined; chunk = this.#next()) {
      try {
        this.#wrote(chunk, writeSync(this.#fd, chunk.bytes));
      } catch (error) {
        return this.#failed(chunk, error as NodeJS.ErrnoException);
      }
    }
    return 'written';
  }

  #retryAfter(outcome: Outcome): void {
    if (outcome === 'written') return;
    clearTimeout(this.#retry);
    const pauseMs = outcome === 'busy' ? BUSY_RETRY_MS : FAILED_RETRY_MS;
    this.#retry = setTimeout(() => this.#pump(), pauseMs);
    // A test's fake timer may lack the method.
    this.#retry.unref?.();
  }

  #next(): Chunk | undefined {
    const rest = this.#unwritten;
    this.#unwritten = undefined;
    if (rest !== undefined) return rest;
    if (this.#unreportedLines > 0) return this.#report();
    const text = this.#queue.shift();
    if (text === undefined) return undefined;
    this.#queuedLength -= text.length;
    return { bytes: Buffer.from(text), reports: 0 };
  }

  #report(): Chunk {
    const reports = this.#unreportedLines;
    this.#unreportedLines = 0;
    const line = JSON.stringify({
      level: 'warn',
      time: new Date().toISOString(),
      droppedLines: reports,
      reason: this.#reason,
      event: 'the log works again',
    });
    return { bytes: Buffer.from(`${this.#isTorn ? '\n' : ''}${line}\n`), reports };
  }

  #wrote({ bytes, reports }: Chunk, written: number): void {
    if (written > 0) this.#isTorn = bytes[written - 1] !== NEWLINE;
    if (written < bytes.length) this.#unwritten = { bytes: bytes.subarray(written), reports };
  }

  #failed(chunk: Chunk, error: NodeJS.ErrnoException): Outcome {
    if (error.code === 'EAGAIN') {
      this.#unwritten = chunk;
      return 'busy';
    }
    this.#unreportedLines += chunk.reports;
    const lost = chunk.reports > 0 ? '' : chunk.bytes.toString();
    this.#drop(lost + this.#queue.splice(0).join(''), error.message);
    this.#queuedLength = 0;
    return 'failed';
  }

  #drop(text: string, reason: string): void {
    const lines = text.split('\n').length - 1;
    this.droppedLines += lines;
    this.#unreportedLines += lines;
    this.#reason = reason;
  }
}

/** How an attempt to write has ended. `busy`: the reader has no room at the moment. */
type Outcome = 'written' | 'busy' | 'failed';

const NEWLINE = 0x0a;

/** Returns a descriptor for the same pipe, socket or terminal whose writes never block, if there is one. */
function nonBlockingOf(fd: number): number | undefined {
  if (process.platform === 'win32') return undefined;
  let isPipe = false;
  try {
    const stats = fstatSync(fd, PIPE_STAT_OPTIONS);
    isPipe = stats.isFIFO() || stats.isSocket();
    // A descriptor of its own keeps its mode, whatever other processes do with the inherited one.
    if (stats.isFIFO() || isatty(fd))
      return openSync(
        `/proc/self/fd/${fd}`,
        constants.O_WRONLY | constants.O_NONBLOCK | constants.O_NOCTTY,
      );
  } catch {
    // There is no /proc, or the output belongs to another user.
  }
  if (!isPipe || !isMainThread || fd > 2) return undefined;
  // Node.js makes a standard pipe non-blocking when it creates the stream for it.
  Reflect.get(process, fd === 1 ? 'stdout' : 'stderr');
  return fd;
}
