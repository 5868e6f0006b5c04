/**
 * An LRU cache for byte ranges of objects in the object store. Objects never change, so nothing is
 * invalidated. A cache entry goes through these states:
 *
 *     loading ──> unread ──is read, or has waited too long──> used ──is the least recently used──> gone
 *
 * Only `used` entries are evicted. Otherwise the downloads for a fetch of many partitions could
 * evict each other before they are read.
 */
import type { InjectableIoPorts } from '@relevo/base/ports';
import type { Extent } from '@relevo/rpc/gen/cluster/archive-objects';
import { PendingObjectStoreLoad, untilLoadedFromObjectStore } from './loading.ts';

const UNREAD_MS = 2000;
/** How long a failed download stays cached. Until then, readers get its error instead of a new attempt. */
const FAILED_MS = 500;
const ROOM_RETRY_MS = 20;
/** The memory overhead that is counted for each cache entry, on top of its data. */
const ENTRY_BYTES = 512;

interface Entry<Value> {
  readonly bytes: number;
  /** Resolves when the load has succeeded or failed. Never rejects. */
  readonly loaded: Promise<void>;
  outcome?: { readonly value: Value } | { readonly error: unknown };
  loadedMs: number;
}

export interface ObjectByteRangeCacheDeps<Value> extends Pick<
  InjectableIoPorts,
  'clock' | 'timers'
> {
  readonly load: (extent: Extent) => Promise<Value>;
  readonly evicted?: (value: Value) => void;
}

export class ObjectByteRangeCache<Value extends object> {
  readonly #bytesMax: number;
  readonly #deps: ObjectByteRangeCacheDeps<Value>;
  readonly #unread = new Map<string, Entry<Value>>();
  readonly #used = new Map<string, Entry<Value>>();
  #bytes = 0;
  #unreadBytes = 0;
  #pause: Promise<void> | undefined;

  /** `bytesMax` limits the total size of the cache. It is exceeded only if a single entry is larger. */
  constructor(bytesMax: number, deps: ObjectByteRangeCacheDeps<Value>) {
    this.#bytesMax = bytesMax;
    this.#deps = deps;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Whether the extent is cached or is being loaded. */
  has(extent: Extent): boolean {
    return this.#find(objectByteRangeCacheKey(extent)) !== undefined;
  }

  /** Returns the cached value, or `PendingObjectStoreLoad` if it must be downloaded first. Rethrows a recent download error. */
  peek(extent: Extent): Value | PendingObjectStoreLoad {
    const id = objectByteRangeCacheKey(extent);
    const entry = this.#find(id) ?? this.#load(extent, this.#bytesMax);
    if (entry === undefined) return new PendingObjectStoreLoad(this.#untilRoom());
    if (entry.outcome === undefined) return new PendingObjectStoreLoad(entry.loaded);
    this.#use(id, entry);
    if ('error' in entry.outcome) throw entry.outcome.error;
    return entry.outcome.value;
  }

  get(extent: Extent): Promise<Value> {
    return untilLoadedFromObjectStore(() => this.peek(extent));
  }

  /**
   * Starts to download a byte range before it is needed. Returns false if there is no room.
   * Prefetching may fill only half of the cache; the rest is for data that a reader is waiting for.
   */
  prefetch(extent: Extent): boolean {
    return this.has(extent) || this.#load(extent, this.#bytesMax / 2) !== undefined;
  }

  #find(id: string): Entry<Value> | undefined {
    const entry = this.#used.get(id) ?? this.#unread.get(id);
    if (entry?.outcome === undefined || 'value' in entry.outcome) return entry;
    if (this.#deps.clock.monotonicMs() < entry.loadedMs + FAILED_MS) return entry;
    this.#evict(id, entry);
    return undefined;
  }

  #load(extent: Extent, unreadMax: number): Entry<Value> | undefined {
    const { clock, load } = this.#deps;
    const bytes = extent.length + ENTRY_BYTES;
    if (!this.#makeRoom(bytes, unreadMax)) return undefined;
    const id = objectByteRangeCacheKey(extent);
    const settle = (outcome: NonNullable<Entry<Value>['outcome']>): void => {
      entry.outcome = outcome;
      entry.loadedMs = clock.monotonicMs();
      if ('error' in outcome) this.#use(id, entry);
    };
    const loaded = load(extent).then(
      (value) => settle({ value }),
      (error: unknown) => settle({ error }),
    );
    const entry: Entry<Value> = { bytes, loaded, loadedMs: Infinity };
    this.#unread.set(id, entry);
    this.#unreadBytes += bytes;
    this.#bytes += bytes;
    return entry;
  }

  #makeRoom(bytes: number, unreadMax: number): boolean {
    if (this.#unreadBytes + bytes > unreadMax) {
      const limitMs = this.#deps.clock.monotonicMs() - UNREAD_MS;
      for (const [id, entry] of this.#unread) if (entry.loadedMs < limitMs) this.#use(id, entry);
      const isAlone = this.#unreadBytes === 0 && unreadMax === this.#bytesMax;
      if (this.#unreadBytes + bytes > unreadMax && !isAlone) return false;
    }
    for (const [id, entry] of this.#used) {
      if (this.#bytes + bytes <= this.#bytesMax) break;
      this.#evict(id, entry);
    }
    return true;
  }

  #use(id: string, entry: Entry<Value>): void {
    if (this.#unread.delete(id)) this.#unreadBytes -= entry.bytes;
    else this.#used.delete(id);
    this.#used.set(id, entry);
  }

  #evict(id: string, entry: Entry<Value>): void {
    this.#used.delete(id);
    this.#bytes -= entry.bytes;
    if (entry.outcome && 'value' in entry.outcome) this.#deps.evicted?.(entry.outcome.value);
  }

  #untilRoom(): Promise<void> {
    this.#pause ??= new Promise((resume) => {
      this.#deps.timers.after(ROOM_RETRY_MS, () => {
        this.#pause = undefined;
        resume();
      });
    });
    return this.#pause;
  }
}

export const objectByteRangeCacheKey = ({
  key,
  position,
}: Pick<Extent, 'key' | 'position'>): string => `${key}@${position}`;
