/**
 * Tunes how far V8's heap may grow between full garbage collections. By default V8 allows little
 * growth and counts network buffers too, so a busy broker would collect several times per second.
 * Allowing more at all times would waste 100 MB in an idle broker, so the limit follows the load.
 */
import { PerformanceObserver, constants } from 'node:perf_hooks';
import type { PerformanceEntry } from 'node:perf_hooks';
import { getHeapSpaceStatistics, getHeapStatistics, setFlagsFromString } from 'node:v8';
import { scaledMemoryBudget } from '@relevo/base/memory-share';
import { heapLimitBytes } from './heap-limit.ts';

type Collection = PerformanceEntry & { readonly detail: { readonly kind: number } };

/** How far the heap may grow between full collections, in percent of the live heap. */
const QUIET_GROWTH = 35;
const BUSY_GROWTH = 300;
/** Under load, the heap may grow more between full garbage collections. This caps that raised allowance. */
const BUSY_GROWTH_BYTES_MAX = 160 * 2 ** 20;
/** The broker counts as busy after this many full GCs within `BUSY_WITHIN_MS`. Three occur even when it is idle. */
const BUSY_COLLECTIONS = 4;
const BUSY_WITHIN_MS = 5_000;
/**
 * The broker counts as loading state if its live heap has grown by this factor since the previous
 * full GC. Further GCs would mark the same objects again and free little, so the heap gets the
 * room of a busy broker, but only until it stops growing.
 */
const LOADING_FACTOR = 1.1;
/** How long a busy broker keeps the higher heap limit. It is then lowered, to see whether it is still needed. */
const BUSY_FOR_MS = 60_000;

export class HeapGrowthTuner {
  #recentMs: number[] = [];
  #busyUntilMs = 0;
  #liveBytes = 0;
  readonly #busyBytesMax: number;

  /** `memoryBytes` is the memory that the process may use. */
  constructor(memoryBytes: number = Infinity) {
    this.#busyBytesMax = scaledMemoryBudget(memoryBytes, BUSY_GROWTH_BYTES_MAX);
  }

  /** Call this after each full GC. Returns by how many percent the heap may grow before the next one. */
  afterFullGc(nowMs: number, liveBytes: number): number {
    this.#recentMs = this.#recentMs.filter((ms) => nowMs - ms < BUSY_WITHIN_MS);
    const isLoading = liveBytes >= this.#liveBytes * LOADING_FACTOR;
    if (!isLoading) this.#recentMs.push(nowMs);
    this.#liveBytes = liveBytes;
    if (this.#recentMs.length >= BUSY_COLLECTIONS) this.#busyUntilMs = nowMs + BUSY_FOR_MS;
    if (!isLoading && nowMs >= this.#busyUntilMs) return QUIET_GROWTH;
    const percentMax = Math.round((100 * this.#busyBytesMax) / liveBytes);
    return Math.max(QUIET_GROWTH, Math.min(BUSY_GROWTH, percentMax));
  }
}

const allow = (percent: number): void => setFlagsFromString(`--heap-growing-percent=${percent}`);

/** The largest young generation that V8 chooses: two semi-spaces. */
const YOUNG_BYTES_MAX = 64 * 2 ** 20;
/** The young generation may grow to this fraction of the old generation's limit. */
const YOUNG_SHARE_MAX = 1 / 4;

/**
 * Keeps the young generation small beside a low `--max-old-space-size`. If its objects might not
 * fit into the old generation, V8 runs only full collections, and the broker misses heartbeats.
 * The maximum size cannot be set after the start, so this switches the growth off and on.
 */
function limitYoungGeneration(): void {
  const bytesMax = YOUNG_SHARE_MAX * heapLimitBytes();
  if (bytesMax >= YOUNG_BYTES_MAX) return;
  let mayDouble = true;
  const review = (): void => {
    const young = getHeapSpaceStatistics().find((space) => space.space_name === 'new_space');
    const hasRoom = 2 * (young?.space_size ?? 0) <= bytesMax;
    if (hasRoom !== mayDouble) setFlagsFromString(`--semi-space-growth-factor=${hasRoom ? 2 : 1}`);
    mayDouble = hasRoom;
  };
  review();
  new PerformanceObserver(review).observe({ entryTypes: ['gc'] });
}

/** Starts adapting V8's heap growth to the load. Call it once, when a broker process starts. */
export function adaptHeapGrowth(memoryBytes: number = Infinity): void {
  const growth = new HeapGrowthTuner(memoryBytes);
  // A broker begins by loading its state.
  allow(BUSY_GROWTH);
  limitYoungGeneration();
  new PerformanceObserver((list) => {
    for (const { detail, startTime } of list.getEntries() as Collection[]) {
      if (detail.kind === constants.NODE_PERFORMANCE_GC_MAJOR)
        allow(growth.afterFullGc(startTime, getHeapStatistics().used_heap_size));
    }
  }).observe({ entryTypes: ['gc'] });
}
