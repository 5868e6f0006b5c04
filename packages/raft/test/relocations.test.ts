import { newestRelocations, relocated, withRelocation } from '#compiled/relocations';
import { expect, test } from 'vitest';

const after = (...addresses: string[]) =>
  addresses.reduce<ReturnType<typeof withRelocation>>(
    (all, address) => withRelocation(all, { id: 3, address }, ['a:1']),
    [],
  );

test('only the addresses that a controller has left lead to its new one', () => {
  const all = after('b:1', 'c:1');
  expect(['a:1', 'b:1', 'c:1', 'staging:1'].map((one) => relocated(all, 3, one))).toEqual([
    'c:1',
    'c:1',
    'c:1',
    'staging:1',
  ]);
  expect(relocated(all, 2, 'a:1')).toBe('a:1');
});

test('a controller that stays where it is gets no relocation', () => {
  expect(after('a:1')).toEqual([]);
  expect(after('b:1', 'b:1')).toEqual(after('b:1'));
});

test('a return to the first address wins over an older report', () => {
  const all = newestRelocations([...after('b:1'), ...after('b:1', 'a:1')]);
  expect(all).toEqual([{ id: 3, address: 'a:1', former: ['b:1'], count: 2 }]);
});

test('after many moves, the list is short, and still has the address in the settings', () => {
  const all = after(...Array.from({ length: 50 }, (_, port) => `b:${port}`));
  expect(all[0]?.former).toHaveLength(16);
  expect(relocated(all, 3, 'a:1')).toBe('b:49');
});
