import { expect, test } from 'vitest';
import type { StartPosition } from '@relevo/client';
import { parseTopicPartitions } from '#compiled/group/reset-options';
import { parseLogPositionOption } from '#compiled/position';

const NOW = Date.UTC(2026, 10, 21, 12);

test.each<[string, StartPosition]>([
  ['earliest', 'earliest'],
  ['latest', 'latest'],
  ['0', { offset: 0 }],
  ['1795248000000', { offset: 1795248000000 }],
  ['@1795248000000', { timestamp: 1795248000000 }],
  ['2026-11-21T08:00:00Z', { timestamp: Date.UTC(2026, 10, 21, 8) }],
  ['2026-11-21', { timestamp: Date.UTC(2026, 10, 21) }],
  ['2028-02-29T23:00:00-02:00', { timestamp: Date.UTC(2028, 2, 1, 1) }],
  ['@1798279200', { timestamp: Date.UTC(2026, 11, 26, 10) }],
  ['@1000', { timestamp: 1000 }],
  ['2026-11-21T08:00', { timestamp: new Date(2026, 10, 21, 8).getTime() }],
  ['2026-11-21 08:00:00,250', { timestamp: new Date(2026, 10, 21, 8, 0, 0, 250).getTime() }],
  ['2026-11-21 08:00 UTC', { timestamp: Date.UTC(2026, 10, 21, 8) }],
  ['2026-11-21T09:00:00+01', { timestamp: Date.UTC(2026, 10, 21, 8) }],
  ['20261121T080000Z', { timestamp: Date.UTC(2026, 10, 21, 8) }],
  ['2026/11/21', { timestamp: Date.UTC(2026, 10, 21) }],
  ['PT2H', { timestamp: NOW - 7_200_000 }],
  ['1h30m', { timestamp: NOW - 5_400_000 }],
  ['1w', { timestamp: NOW - 604_800_000 }],
  ['90s', { timestamp: NOW - 90_000 }],
  ['15m', { timestamp: NOW - 900_000 }],
  ['2h', { timestamp: NOW - 7_200_000 }],
  ['1d', { timestamp: NOW - 86_400_000 }],
])('--from %s', (text, expected) => {
  expect(parseLogPositionOption(text, NOW)).toEqual(expected);
});

test.each([
  '',
  'first',
  '-1',
  '1.5',
  '2026-13-45',
  '2026-02-31',
  '2026-02-29T08:00:00Z',
  '2026-04-31 08:00',
  '99999999999999999999',
  '@x',
  '3y',
  '26/12/2026',
])('--from %j is rejected, with the valid forms', (text) => {
  expect(() => parseLogPositionOption(text, NOW)).toThrow('use earliest, latest, an offset (42)');
});

test.each(['mix:,', 'mix:1,', 'mix:,1', 'mix:1,,2', 'mix:4294967296'])(
  '--topic %s is rejected',
  (text) => {
    expect(() => parseTopicPartitions(text)).toThrow('use TOPIC or TOPIC:PARTITION');
  },
);
