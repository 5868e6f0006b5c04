/** Parsers of the options that take a duration or a size. */
import { InvalidArgumentError } from 'commander';
import { examplesOf, parseDuration, parseQuantity, type Unit } from '@relevo/base/quantities';
import { usageError } from './exit-codes.ts';

/** For an option whose plain numbers count `unit`. */
export const quantityBetween =
  (min: number, max: number, unit: Unit) =>
  (text: string): number => {
    const value = parseQuantity(text, unit) ?? NaN;
    if (Number.isInteger(value) && value >= min && value <= max) return value;
    throw new InvalidArgumentError(
      `Use an integer from ${min} to ${max} (${unit}), or ${examplesOf(unit)} in that range.`,
    );
  };

/** In ms, for an option where a plain number has no unit. */
export function durationOption(text: string, option: string): number {
  const ms = parseDuration(text);
  if (ms === undefined) throw usageError(`${option} ${text}: use ${examplesOf('ms')}`);
  return ms;
}
