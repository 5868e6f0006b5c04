/** Parsers of the options that take a duration or a size. */
import { InvalidArgumentError } from 'commander';
import {
  exampleQuantitiesOf,
  parseDuration,
  parseQuantity,
  type DurationOrSizeUnit,
} from '@relevo/base/quantities';
import { usageError } from './exit-codes.ts';

/** Returns a parser for a duration or size from `min` to `max`. A plain number is taken to be in `unit`. */
export const quantityOptionParser =
  (min: number, max: number, unit: DurationOrSizeUnit) =>
  (text: string): number => {
    const value = parseQuantity(text, unit) ?? NaN;
    if (Number.isInteger(value) && value >= min && value <= max) return value;
    throw new InvalidArgumentError(
      `Use an integer from ${min} to ${max} (${unit}), or ${exampleQuantitiesOf(unit)} in that range.`,
    );
  };

/** Parses a duration to ms, for an option that has no default unit. */
export function parseDurationOption(text: string, option: string): number {
  const ms = parseDuration(text);
  if (ms === undefined) throw usageError(`${option} ${text}: use ${exampleQuantitiesOf('ms')}`);
  return ms;
}
