import {
  mqttFilterCovers,
  isMqttFilter,
  mqttFiltersOverlap,
  parseMqttSubscription,
} from '@relevo/domain/mqtt-names';
import { TopicFilterTrie } from '#compiled/services/filter-tree';
import { expect, test } from 'vitest';

const paths = (levels: string[], depth: number): string[] =>
  depth === 1
    ? levels
    : [
        ...levels,
        ...paths(levels, depth - 1).flatMap((path) => levels.map((level) => `${path}/${level}`)),
      ];
const names = paths(['a', 'z', '', '$s'], 4).filter((name) => name !== '');
const filters = paths(['a', '', '$s', '+', '#'], 3).filter(isMqttFilter);

/** Section 4.7 as a regular expression. */
function namesOf(filter: string) {
  const levels = filter
    .replaceAll('$', '\\$')
    .replaceAll('+', '[^/]*')
    .replace('/#', '(/.*)?')
    .replace('#', '.*');
  const pattern = new RegExp(`^${/^[+#]/.test(filter) ? '(?!\\$)' : ''}${levels}$`);
  return names.filter((name) => pattern.test(name));
}

test('filters match, cover and overlap as the sets of their names do', () => {
  const sets = filters.map((filter) => ({ filter, own: new Set(namesOf(filter)) }));
  for (const { filter, own } of sets) {
    expect(
      names.filter((name) => mqttFilterCovers(filter, name)),
      filter,
    ).toEqual([...own]);
    const wrong = sets.filter((other) => {
      const common = [...other.own].filter((name) => own.has(name)).length;
      if (mqttFilterCovers(filter, other.filter) && common < other.own.size) return true;
      return common > 0 && !mqttFiltersOverlap(filter, other.filter);
    });
    expect(
      wrong.map((other) => other.filter),
      filter,
    ).toEqual([]);
  }
  expect([
    mqttFiltersOverlap('a/+', 'b/#'),
    mqttFiltersOverlap('a/+', 'a'),
    mqttFiltersOverlap('#', '$s/a'),
  ]).toEqual([false, false, false]);
});

test('the tree finds each matching filter once, also after others were deleted', () => {
  const tree = new TopicFilterTrie();
  const values = filters.map((filter) => ({ filter }));
  for (const value of values) tree.add(value);
  for (const deleted of [[], values.filter((_, at) => at % 3 > 0)]) {
    for (const value of deleted) tree.delete(value);
    for (const name of names) {
      const found: string[] = [];
      tree.match(name, ({ filter }) => found.push(filter));
      const wanted = values.filter(
        (value) => !deleted.includes(value) && mqttFilterCovers(value.filter, name),
      );
      expect(found.toSorted(), name).toEqual(wanted.map(({ filter }) => filter).toSorted());
    }
  }
});

test.for([
  '',
  'a#',
  '#/a',
  'a+',
  '+a',
  '++',
  'a\0',
  '$share/g',
  '$share/g/',
  '$share//a',
  '$share/+/a',
])('%j is no subscription', (text) => expect(parseMqttSubscription(text)).toBeUndefined());
