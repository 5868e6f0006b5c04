/**
 * Keeps batches that were read from a log and checked, for the consumers that will fetch them next.
 * So consumers of the same records share one read, and a consumer with a backlog finds its next
 * response already read.
 *
 *     cursors            ↓ group B               ↓ group A
 *     log       ─────────┼── chunk ──┼── chunk ──┼── chunk ──┼─────────
 *                          read by A, kept for B   read ahead
 *
 * A chunk is the result of one read. It is dropped once all cursors have passed it, so a lone
 * consumer reuses the same few buffers. The cache replaces only the read of the file: the caller
 * still checks its role and lease, and says how far each fetch may read.
 */
import { sliceBatches } from '@relevo/archive/archived-log-reader';
import type { Offset } from '@relevo/base/ids';
import type {
  Counter,
  InjectableIoPorts,
  TimerHandle,
  LimitedBufferAllocator,
} from '@relevo/base/ports';
import { LogError } from '@relevo/log/files/log-error';
import type { PartitionLog } from '@relevo/log/partition/partition-log';
import type { LogReadOptions } from '@relevo/log/segment/partition-log-reader';
import { endOffsetOf } from '@relevo/record/validate';

/** Chunks and idle cursors expire at this age. Expired ones are removed at the same interval. */
const KEPT_MS = 1_000;
const CURSORS_PER_LOG_MAX = 32;
const CHUNKS_PER_LOG_MAX = 64;
const NOTHING: Uint8Array = new Uint8Array(0);

/** The batches that a read returns; undefined if the fetch had no memory for them. */
type Batches = Uint8Array | undefined;
type Read = Batches | Promise<Batches>;

/** What the cache needs from the fetch that reads through it. */
export interface ReadCacheFetchContext {
  /** Adds `cached`, or else a new buffer, to the fetch if it has room. The fetch must `release` it later. */
  readonly allocate: (length: number, cached?: Uint8Array) => Uint8Array | undefined;
  /** Schedules a read-ahead for the time after the response has been sent. */
  readonly afterResponse: (readAhead: () => void) => void;
  /** How many bytes the consumer's next fetch is expected to take from this partition. */
  readonly nextBytes: number;
  readonly minBytes: number;
  /** The consumer has received damaged bytes. They may have come from the cache, so it must read anew. */
  readonly reportsDamage: boolean;
}

/** The offset that some consumer is reading from, or is expected to fetch next. */
interface Cursor {
  offset: Offset;
  isReading: boolean;
  usedMs: number;
  /** When a read last returned batches. A fetch whose response is full uses a cursor without moving it. */
  movedMs: number;
}

interface Chunk {
  readonly owner: CachedLog;
  readonly request: LogReadOptions;
  /** The log's `generation` when the read began. */
  readonly generation: number;
  readonly sinceMs: number;
  /** Set while the disk writes into `buffer`. Never rejects. */
  loading: Promise<unknown> | undefined;
  buffer: Uint8Array | undefined;
  batches: Uint8Array;
  /** The offset after the last of `batches`. */
  end: Offset;
}

interface CachedLog {
  readonly log: PartitionLog;
  readonly chunks: Set<Chunk>;
  cursors: Cursor[];
}

export type ReadCacheDeps = Pick<InjectableIoPorts, 'clock' | 'timers' | 'memory' | 'metrics'>;

export class ReadCache {
  readonly #bytesMax: () => number;
  readonly #deps: ReadCacheDeps;
  readonly #logs = new Map<PartitionLog, CachedLog>();
  /**
   * The chunks that a consumer has received, oldest first. Only these are evicted for new chunks.
   * If unused read-ahead were evicted too, many consumers would make the broker read everything twice.
   */
  readonly #evictable = new Set<Chunk>();
  /** For each shared buffer, how many chunks and responses use it besides the first. */
  readonly #refCounts = new WeakMap<Uint8Array, number>();
  readonly #hitBytes: Counter;
  #bytes = 0;
  #timer: TimerHandle | undefined;

  /** `bytesMax` returns how much memory the cache may use at the moment. At 0, the next read empties it. */
  constructor(bytesMax: () => number, deps: ReadCacheDeps) {
    this.#bytesMax = bytesMax;
    this.#deps = deps;
    this.#hitBytes = deps.metrics.counter(
      'relevo_read_cache_hit_bytes_total',
      'Fetched bytes that were read ahead, or read for another consumer.',
    );
    deps.metrics.measure('relevo_read_cache_bytes', 'Memory that the read cache holds.', () => [
      { value: this.#bytes },
    ]);
  }

  /**
   * Like `PartitionLog.readInto`, but may return fewer batches, to end where a chunk ends. The
   * caller must not modify the batches.
   */
  read(log: PartitionLog, request: LogReadOptions, client: ReadCacheFetchContext): Read {
    if (this.#bytes > 0 && this.#bytesMax() === 0) this.#expire(Infinity);
    const cached: CachedLog = this.#logs.get(log) ?? { log, chunks: new Set(), cursors: [] };
    this.#logs.set(log, cached);
    this.#timer ??= this.#deps.timers.after(KEPT_MS, this.#onTimer);
    if (client.reportsDamage) this.#dropWhere(cached, () => true);

    const { from, upTo } = request;
    const known = cached.cursors.find(({ offset, isReading }) => offset === from && !isReading);
    const cursor = known ?? { offset: from, isReading: true, usedMs: 0, movedMs: -Infinity };
    if (!known && cached.cursors.push(cursor) > CURSORS_PER_LOG_MAX) cached.cursors.shift();
    cursor.isReading = true;
    cursor.usedMs = this.#deps.clock.monotonicMs();
    const advance = (batches: Batches): Batches => {
      const next = endOffsetOf(batches ?? NOTHING) ?? from;
      cursor.offset = next;
      cursor.isReading = false;
      this.#dropWhere(cached, ({ end }) => cached.cursors.every(({ offset }) => offset >= end));
      if (next === from) return batches;
      // Read ahead only for a consumer that has a backlog, and comes back before a chunk expires.
      const isFrequent = cursor.usedMs - cursor.movedMs < KEPT_MS;
      cursor.movedMs = cursor.usedMs;
      if (isFrequent && next < upTo) {
        const ahead = { from: next, upTo, maxBytes: client.nextBytes, atLeastOne: true };
        client.afterResponse(() => this.#readAhead(cached, cursor, ahead));
      }
      return batches;
    };
    const serve = (): Read => this.#serve(cached, request, client);
    const running = [...cached.chunks].find((one) => one.loading && one.request.from === from);
    const batches = running?.loading?.then(serve) ?? serve();
    return batches instanceof Promise ? batches.then(advance) : advance(batches);
  }

  /** Ends one use of a buffer. After its last use, the buffer returns to the memory pool. */
  release(buffer: Uint8Array): void {
    const sharers = this.#refCounts.get(buffer) ?? 0;
    if (sharers === 0) this.#deps.memory.release(buffer);
    else this.#refCounts.set(buffer, sharers - 1);
  }

  close(): void {
    this.#timer?.cancel();
    this.#expire(Infinity);
  }

  #incrementRefCount(buffer: Uint8Array): void {
    this.#refCounts.set(buffer, (this.#refCounts.get(buffer) ?? 0) + 1);
  }

  #serve(cached: CachedLog, request: LogReadOptions, client: ReadCacheFetchContext): Read {
    for (const chunk of cached.chunks) {
      const { buffer } = chunk;
      const batches = answerFrom(chunk, request, client.minBytes);
      if (buffer === undefined || batches === undefined) continue;
      if (batches.length === 0) return NOTHING;
      this.#evictable.add(chunk);
      this.#hitBytes.add(batches.length);
      // Copy a small part of a buffer. Otherwise a client that leaves its response unread would hold
      // much more memory than the size of that response, which is all that it is charged for.
      if (2 * batches.length < buffer.length) {
        const copy = client.allocate(batches.length);
        copy?.set(batches);
        return copy;
      }
      if (client.allocate(buffer.length, buffer) === undefined) return undefined;
      this.#incrementRefCount(buffer);
      return batches;
    }
    return this.#load(cached, request, client);
  }

  #readAhead(cached: CachedLog, cursor: Cursor, request: LogReadOptions): void {
    const { from } = request;
    if (cursor.offset !== from || cursor.isReading || !cached.cursors.includes(cursor)) return;
    for (const chunk of cached.chunks)
      if (chunk.loading ? chunk.request.from === from : answerFrom(chunk, request, 0)) return;
    const load = async (): Promise<Batches> => this.#load(cached, request);
    load().catch((error: unknown) => {
      // The log reports damage itself, and the consumer gets the error when it fetches this offset.
      if (!(error instanceof LogError)) throw error;
    });
  }

  /** Reads the log, and keeps the result as a chunk if there is room. A read-ahead has no `client`. */
  #load(owner: CachedLog, request: LogReadOptions, client?: ReadCacheFetchContext): Read {
    const { clock, memory } = this.#deps;
    const chunk: Chunk = {
      owner,
      request,
      generation: owner.log.generation,
      sinceMs: clock.monotonicMs(),
      loading: undefined,
      buffer: undefined,
      batches: NOTHING,
      end: request.from,
    };
    const allocate: LimitedBufferAllocator = (length) => {
      // The log asks again if the previous buffer was too small for the first batch.
      this.#drop(chunk);
      if (!this.#makeRoom(owner, length)) return client?.allocate(length);
      const buffer = client ? client.allocate(length) : memory.acquire(length);
      if (buffer === undefined) return undefined;
      if (client) this.#incrementRefCount(buffer);
      owner.chunks.add(chunk);
      this.#bytes += buffer.buffer.byteLength;
      return (chunk.buffer = buffer);
    };
    const settle = (batches?: Batches): Batches => {
      chunk.loading = undefined;
      chunk.batches = batches ?? NOTHING;
      chunk.end = endOffsetOf(chunk.batches) ?? request.from;
      if (chunk.batches.length === 0) this.#drop(chunk);
      else if (client && chunk.buffer) this.#evictable.add(chunk);
      return batches;
    };
    const { from, upTo, maxBytes, atLeastOne } = request;
    const batches = owner.log.readInto({ from, upTo, maxBytes, atLeastOne, allocate });
    if (!(batches instanceof Promise)) return settle(batches);
    chunk.loading = batches.then(settle, () => settle());
    return batches;
  }

  #makeRoom(owner: CachedLog, length: number): boolean {
    const othersMax = this.#bytesMax() - length;
    // A log's entry can expire while a fetch waits for the disk. Chunks added to it would never be freed.
    const isExpired = this.#logs.get(owner.log) !== owner;
    if (othersMax < 0 || isExpired || owner.chunks.size >= CHUNKS_PER_LOG_MAX) return false;
    for (const oldest of this.#evictable) {
      if (this.#bytes <= othersMax) break;
      this.#drop(oldest);
    }
    return this.#bytes <= othersMax;
  }

  #drop(chunk: Chunk): void {
    const { buffer, owner } = chunk;
    if (buffer === undefined) return;
    chunk.buffer = undefined;
    owner.chunks.delete(chunk);
    this.#evictable.delete(chunk);
    this.#bytes -= buffer.buffer.byteLength;
    this.release(buffer);
  }

  #dropWhere({ chunks }: CachedLog, isUnwanted: (chunk: Chunk) => boolean): void {
    for (const chunk of chunks) if (!chunk.loading && isUnwanted(chunk)) this.#drop(chunk);
  }

  #expire(beforeMs: number): void {
    for (const cached of this.#logs.values()) {
      cached.cursors = cached.cursors.filter(({ usedMs }) => usedMs > beforeMs);
      this.#dropWhere(cached, ({ sinceMs }) => sinceMs <= beforeMs);
      if (cached.cursors.length + cached.chunks.size === 0) this.#logs.delete(cached.log);
    }
  }

  readonly #onTimer = (): void => {
    const { clock, timers } = this.#deps;
    this.#expire(clock.monotonicMs() - KEPT_MS);
    this.#timer = this.#logs.size > 0 ? timers.after(KEPT_MS, this.#onTimer) : undefined;
  };
}

/** Returns the batches of `chunk` that answer the request, or undefined if the log must be read. */
function answerFrom(chunk: Chunk, request: LogReadOptions, minBytes: number): Batches {
  const { from, upTo, maxBytes, atLeastOne } = request;
  const { request: original, end } = chunk;
  const { log } = chunk.owner;
  if (from < original.from || from >= end) return undefined;
  if (chunk.generation !== log.generation) return undefined;
  if (log.state !== 'online' || from < log.localLogStartOffset) return undefined;
  const batches = sliceBatches(chunk.batches, from, { upTo, maxBytes, atLeastOne });
  const reachesLimit = end >= upTo || endOffsetOf(batches) !== end;
  const isSameRead = from === original.from && maxBytes <= original.maxBytes && end < original.upTo;
  // The rest of a large chunk makes a short response, but the consumer's next fetch then starts
  // where the next chunk does. Small chunks would cost the consumer many round trips.
  const aligns = 2 * chunk.batches.length > maxBytes && batches.length >= minBytes;
  return reachesLimit || isSameRead || aligns ? batches : undefined;
}
