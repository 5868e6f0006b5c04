/** What every `ObjectStore` must do, whether it is a directory, a bucket or simulated. */
import { randomBytes } from 'node:crypto';
import type { ObjectStore } from '@relevo/base/object-store';
import { expect, test } from 'vitest';

const bytes = (...values: number[]) => Uint8Array.from(values);

export async function keysIn(store: ObjectStore, folder: string): Promise<string[]> {
  const keys: string[] = [];
  for await (const page of store.list(folder)) keys.push(...page.map(({ key }) => key));
  return keys.toSorted();
}

/** `withStore` runs the body of a test with an empty store. */
export function objectStoreContract(
  withStore: (body: (store: ObjectStore) => Promise<void>) => Promise<unknown>,
): void {
  const holds = (name: string, body: (store: ObjectStore) => Promise<void>) =>
    test(name, () => withStore(body));

  holds('an object is its parts, and a second write replaces it', async (store) => {
    await store.put('a/b', [bytes(0, 1, 2).subarray(1), bytes(), bytes(3)]);
    expect(await store.get('a/b')).toEqual(bytes(1, 2, 3));
    (await store.get('a/b')).fill(0);
    expect(await store.get('a/b', { position: 1, length: 2 })).toEqual(bytes(2, 3));
    await store.put('a/b', []);
    expect(await store.get('a/b')).toEqual(bytes());
  });

  // A simulation has no real randomness.
  const parts = [5_000_000, ...Array(3000).fill(1000)].map((size) => randomBytes(size));

  holds('a large object of thousands of parts is read whole and in ranges', async (store) => {
    const whole = Buffer.concat(parts);
    await store.put('a/large', parts);
    expect(whole.equals(await store.get('a/large'))).toBe(true);
    const range = await store.get('a/large', { position: 4_000_001, length: 2_000_000 });
    expect(whole.subarray(4_000_001, 6_000_001).equals(range)).toBe(true);
  });

  holds('a missing object and one that is too short are named', async (store) => {
    const fails = (code: string, range?: { position: number; length: number }) =>
      expect(store.get('a/b', range)).rejects.toMatchObject({
        code,
        message: expect.stringContaining('a/b'),
      });
    await fails('NOT_FOUND');
    await fails('NOT_FOUND', { position: 0, length: 1 });
    await store.put('a/b', [bytes(1, 2, 3)]);
    for (const position of [2, 3, 100]) await fails('DAMAGED', { position, length: 2 });
    await store.put('a/b', []);
    await fails('DAMAGED', { position: 0, length: 1 });
    await store.delete('a/b');
    await store.delete('a/b');
    await fails('NOT_FOUND');
  });

  holds('a listing has the keys below its folder, and no others', async (store) => {
    expect(await keysIn(store, 't/')).toEqual([]);
    for (const key of ['t/0', 't/a/b/c', 't/d/e', 't-1/0', 'tt']) await store.put(key, [bytes(1)]);
    await store.delete('t/d/e');
    expect(await keysIn(store, 't/')).toEqual(['t/0', 't/a/b/c']);
    expect(await keysIn(store, 't/a/')).toEqual(['t/a/b/c']);
  });

  holds('a listing has the size of each object', async (store) => {
    const sizes = { 't/a': 3, 't/b': 0, 't/c/d': 70_000 };
    for (const [key, size] of Object.entries(sizes)) await store.put(key, [new Uint8Array(size)]);
    const listed: Record<string, number> = {};
    for await (const page of store.list('t/'))
      for (const object of page) listed[object.key] = object.bytes;
    expect(listed).toEqual(sizes);
  });

  holds('a listing of several pages misses nothing while its keys are deleted', async (store) => {
    const keys = Array.from({ length: 1050 }, (_, at) => `many/${at % 3}/${at}`);
    for (let at = 0; at < keys.length; at += 50)
      await Promise.all(keys.slice(at, at + 50).map((key) => store.put(key, [bytes(1)])));
    const listed: string[] = [];
    for await (const page of store.list('many/')) {
      listed.push(...page.map(({ key }) => key));
      await Promise.all(page.map(({ key }) => store.delete(key)));
    }
    expect(listed.toSorted()).toEqual(keys.toSorted());
    expect(await keysIn(store, 'many/')).toEqual([]);
  });

  holds('writes and deletions in one folder do not disturb each other', async (store) => {
    const churn = async (key: string) => {
      for (let round = 0; round < 30; round++) {
        await store.put(key, [bytes(round)]);
        expect(await store.get(key)).toEqual(bytes(round));
        await store.delete(key);
      }
    };
    await Promise.all(['a/b/c/1', 'a/b/c/2', 'a/b/3'].map(churn));
  });
}
