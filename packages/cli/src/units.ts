/** Numbers for people. JSON output uses plain numbers, with the unit in the name. */

export { durationText } from '@relevo/base/quantities';

/** 1234567 → "1,234,567". `Intl` would add 30 ms to the start of each command. */
export const formatCount = (value: number): string =>
  value.toFixed(0).replaceAll(/\B(?=(\d{3})+$)/g, ',');

/** Uses decimal units: 1234567 → "1.2 MB" */
export function bytesText(value: number): string {
  const units = ['B', 'kB', 'MB', 'GB', 'TB'];
  let scaled = value;
  let unit = 0;
  while (scaled >= 1000 && unit < units.length - 1) {
    scaled /= 1000;
    unit++;
  }
  return `${unit === 0 ? scaled : scaled.toFixed(1)} ${units[unit]}`;
}

export const formatCountWithNoun = (value: number, one: string, many = `${one}s`): string =>
  `${formatCount(value)} ${value === 1 ? one : many}`;
