import { expect, test } from 'vitest';
import { parseQuantity, type DurationOrSizeUnit } from '@relevo/base/quantities';

test.each<[string, DurationOrSizeUnit, number]>([
  ['-1', 'ms', -1],
  ['8.64e+07', 'ms', 86_400_000],
  ['60_000', 'ms', 60_000],
  ['604.800.000', 'ms', 604_800_000],
  ['500ms', 'ms', 500],
  ['1h30m', 'ms', 5_400_000],
  ['1H30M', 'ms', 5_400_000],
  ['1.5h', 'ms', 5_400_000],
  ['1 d 2 h', 'ms', 93_600_000],
  ['7 days', 'ms', 604_800_000],
  ['1w', 'ms', 604_800_000],
  ['P1DT30M', 'ms', 88_200_000],
  ['PT1.500S', 'ms', 1500],
  ['2m', 's', 120],
  ['1d', 'min', 1440],
  ['512B', 'bytes', 512],
  ['1GB', 'bytes', 1e9],
  ['1.1 kb', 'bytes', 1100],
  ['1GiB', 'bytes', 2 ** 30],
  ['64Mi', 'bytes', 2 ** 26],
])('%s in %s is %d', (text, unit, expected) => {
  expect(parseQuantity(text, unit)).toBe(expected);
});

test.each<[string, DurationOrSizeUnit, string]>([
  ['60.000', 'ms', 'write 60000 or 60'],
  ['1,500s', 'ms', '1,500s is ambiguous: write 1500s or 1.5s'],
  ['1M', 'ms', 'write 1m for minutes'],
  ['1.024MB', 'bytes', 'write 1024MB or 1.0240MB'],
  ['1.500 GiB', 'bytes', 'write 1500GiB or 1.5GiB'],
  ['512m', 'bytes', 'write 512MB for powers of 1000, or 512MiB'],
])('%s in %s is ambiguous', (text, unit, message) => {
  expect(() => parseQuantity(text, unit)).toThrow(message);
});

test.each(['', 'P', 'PT', 'P1M', '1y', '1h30', '-1d', '0.1ms', '1GB', '9999999999999w', '1..5h'])(
  '%j is not a duration',
  (text) => {
    expect(parseQuantity(text, 'ms')).toBeUndefined();
  },
);
