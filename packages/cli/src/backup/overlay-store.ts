import { StoreError, type ObjectStore } from '@relevo/base/object-store';

/**
 * Returns an object store that reads from both `real` and `scratch`, but modifies only `scratch`.
 * `onOutage` is called when `real` is unreachable or denies access.
 */
export function copyOnWriteObjectStore(
  { real, scratch }: Readonly<Record<'real' | 'scratch', ObjectStore>>,
  onOutage: (error: StoreError) => void,
): ObjectStore {
  const written = new Set<string>();
  const failed = (error: unknown): never => {
    if (error instanceof StoreError && ['UNAVAILABLE', 'REFUSED'].includes(error.code))
      onOutage(error);
    throw error;
  };
  return {
    location: real.location,
    put(key, parts) {
      written.add(key);
      return scratch.put(key, parts);
    },
    get: (key, range) =>
      written.has(key) ? scratch.get(key, range) : real.get(key, range).catch(failed),
    async *list(folder) {
      yield* scratch.list(folder);
      try {
        for await (const page of real.list(folder))
          yield page.filter(({ key }) => !written.has(key));
      } catch (error) {
        failed(error);
      }
    },
    delete: (key) => scratch.delete(key),
  };
}
