import { LayeredMap } from '#compiled/metadata/layered-map';
import { expect, test } from 'vitest';

test.each([1, 2, 3])(
  'copies act like those of a Map, and leave older ones alone: seed %i',
  (seed) => {
    let state = seed;
    const below = (end: number): number => (state = (state * 48_271) % (2 ** 31 - 1)) % end;
    const keys = Array.from({ length: 450 }, (_, key) => key);
    type Numbers = ReadonlyMap<number, number>;
    const first: Numbers = new Map(keys.slice(50).map((key) => [key, 0]));
    const versions = [{ map: first, model: first }];
    for (let step = 1; step < 200; step++) {
      const parent = versions.at(-1 - below(2)) ?? { map: first, model: first };
      const [map, model] = [LayeredMap.copyOf(parent.map), new Map(parent.model)];
      for (let left = below(8); left > 0; left--) {
        const key = below(2) === 0 ? 45 + below(10) : below(keys.length);
        if (below(3) === 0) expect(map.delete(key)).toBe(model.delete(key));
        else for (const each of [map, model]) each.set(key, step);
      }
      versions.push({ map, model });
    }
    const seen = (map: Numbers): string =>
      JSON.stringify([
        map.size,
        ...map,
        ...map.keys(),
        ...map.values(),
        keys.map((key) => [map.has(key), map.get(key)]),
      ]);
    for (const { map, model } of versions) expect(seen(map)).toBe(seen(model));
    const merges = versions.filter(({ map }) => map instanceof Map).length;
    expect(merges).toBeGreaterThan(2);
    expect(merges).toBeLessThan(40);
  },
);
