/** The result of a lookup whose value is not in memory yet, but on its way from the object store. */
export class PendingObjectStoreLoad {
  /** Resolves when the lookup is worth repeating. It never rejects: the repeated lookup throws instead. */
  readonly ready: Promise<void>;

  constructor(ready: Promise<void>) {
    this.ready = ready;
  }
}

/** Calls `lookUp` until it returns a value. Whenever it returns `PendingObjectStoreLoad`, waits for that download. */
export async function untilLoadedFromObjectStore<Value extends object>(
  lookUp: () => Value | PendingObjectStoreLoad,
): Promise<Value> {
  for (;;) {
    const found = lookUp();
    if (!(found instanceof PendingObjectStoreLoad)) return found;
    await found.ready;
  }
}
