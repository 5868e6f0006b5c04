/** Runs commands within the test process. */
import { PassThrough, Readable, Writable } from 'node:stream';
import type { ProcessHost } from '#compiled/context';
import { runProgram } from '#compiled/program';

export interface Outcome {
  readonly exitCode: number;
  readonly stdout: string;
  readonly stdoutBytes: Buffer;
  readonly stderr: string;
}

class Collected extends Writable {
  readonly chunks: Buffer[] = [];
  readonly isTTY: boolean;

  constructor(isTTY: boolean) {
    super();
    this.isTTY = isTTY;
  }

  override _write(chunk: Buffer, _: BufferEncoding, done: () => void): void {
    this.chunks.push(chunk);
    done();
  }

  bytes(): Buffer {
    return Buffer.concat(this.chunks);
  }
}

/** Runs a command line and returns its output. `tty`: all three streams are a terminal. */
export async function relevo(
  argv: readonly string[],
  options: {
    stdin?: string | Uint8Array | Readable;
    env?: Record<string, string>;
    tty?: boolean;
    signal?: AbortSignal;
    /** Gets the results instead of the outcome. */
    stdout?: Writable;
  } = {},
): Promise<Outcome> {
  const { tty = false } = options;
  const stdout = new Collected(tty);
  const stderr = new Collected(tty);
  const stdin: ProcessHost['stdin'] =
    options.stdin instanceof Readable ? options.stdin : new PassThrough().end(options.stdin ?? '');
  const host: ProcessHost = {
    stdin: tty ? Object.assign(stdin, { isTTY: true }) : stdin,
    stdout: options.stdout ?? stdout,
    stderr,
    env: options.env ?? {},
    program: '/nonexistent',
    signal: options.signal ?? new AbortController().signal,
    exitCode: 0,
  };
  await runProgram(argv, host);
  return {
    exitCode: host.exitCode,
    stdout: stdout.bytes().toString(),
    stdoutBytes: stdout.bytes(),
    stderr: stderr.bytes().toString(),
  };
}
