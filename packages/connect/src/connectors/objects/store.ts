/** The storage interface of the file sinks: S3, HDFS or a local folder. Paths are relative, separated by "/". */
import { Buffer } from 'node:buffer';
import { onAbort } from '@relevo/client/internal';

/** A stream of byte chunks. A chunk is valid only until the next one is requested. */
export type ByteChunkStream = Iterable<Uint8Array> | AsyncIterable<Uint8Array>;

export interface SinkFileEntry {
  readonly path: string;
  readonly size: number;
}

export interface SinkFileStore {
  readonly name: string;
  /** The URLs of its servers, if `name` could also be that of a folder on others. */
  readonly urls?: readonly string[];
  /** Creates a file and its folders. It is durable when this resolves. */
  put(path: string, content: ByteChunkStream, signal: AbortSignal): Promise<void>;
  /** Moves a file; `to` appears atomically. If `from` is gone, another worker has moved it, and nothing happens. */
  move(from: string, to: string, signal: AbortSignal): Promise<void>;
  /** Deletes a file if it exists. */
  remove(path: string, signal: AbortSignal): Promise<void>;
  /** Lists the files under a folder, recursively. The folder need not exist. */
  list(folder: string, signal: AbortSignal): AsyncIterable<SinkFileEntry>;
  read(path: string, from: number, to: number, signal: AbortSignal): Promise<Uint8Array>;
  /** Throws if the store is not writable. Leaves nothing behind. */
  check(signal: AbortSignal): Promise<void>;
  close?(): void;
}

/** Copies the chunks into new buffers of at least `bytesMin` bytes each. Only the last buffer may be smaller. */
export async function* coalesceChunks(
  content: ByteChunkStream,
  bytesMin: number,
): AsyncIterable<Buffer> {
  const pieces: Uint8Array[] = [];
  let bytes = 0;
  for await (const piece of content) {
    pieces.push(Buffer.from(piece));
    if ((bytes += piece.length) < bytesMin) continue;
    bytes = 0;
    yield Buffer.concat(pieces.splice(0));
  }
  if (bytes > 0) yield Buffer.concat(pieces);
}

/** Aborts `call` with `signal`, or when it has neither ended nor reported progress for `timeoutMs`. */
export async function withProgressTimeout<Result>(
  timeoutMs: number,
  signal: AbortSignal,
  call: (signal: AbortSignal, progress: () => void) => Promise<Result>,
): Promise<Result> {
  signal.throwIfAborted();
  const own = new AbortController();
  const timer = setTimeout(
    () => own.abort(new Error(`no answer within ${timeoutMs} ms`)),
    timeoutMs,
  );
  const stopListening = onAbort(signal, () => own.abort(signal.reason));
  try {
    return await call(own.signal, () => void timer.refresh());
  } catch (error) {
    own.signal.throwIfAborted();
    throw error;
  } finally {
    clearTimeout(timer);
    stopListening();
  }
}
