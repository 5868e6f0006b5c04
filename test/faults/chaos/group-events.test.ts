import { describe, expect, it } from 'vitest';
import { eventsOf, longestPauseMs } from './group-events.ts';

/** An instance that reads a partition, at these times. */
const reader = (name: string, partition: number, ...times: readonly number[]): string[] =>
  times.map((atMs) => `${name} got ${atMs} ${partition} 0 key 1 1`);

const events = (...lines: readonly string[]): ReturnType<typeof eventsOf> =>
  lines
    .flatMap((line) => {
      const [name = '', ...rest] = line.split(' ');
      return eventsOf(name, `${rest.join(' ')}\n`);
    })
    .toSorted((one, other) => one.atMs - other.atMs);

describe('the pause of the others, while a member joins', () => {
  const window = { fromMs: 1_000, toMs: 2_000 };

  it('is the longest time without a record', () => {
    const seen = events(
      ...reader('a', 0, 990, 1_100, 1_400, 1_900, 2_010),
      ...reader('b', 1, 995, 1_500, 2_010),
      ...reader('new', 2, 990, 1_990, 2_010),
    );
    expect(longestPauseMs(seen, 'new', window)).toBe(510);
  });

  it('counts in full if it lasts longer than the window', () => {
    const seen = events(...reader('a', 0, 990, 4_500, 9_000), ...reader('b', 1, 990, 1_500, 2_010));
    expect(longestPauseMs(seen, 'new', window)).toBe(3_500);
  });
});
