/** Finds the restore point that an argument names. */
import { parseDuration } from '@relevo/base/quantities';
import type { Admin } from '@relevo/client';
import { parseTime } from '@relevo/http-api/time';
import { CommandError, usageError } from '../exit-codes.ts';
import type { CliOutput } from '../cli-output.ts';
import { isoTime, printParsedTimeOption } from '../time.ts';

/** Parses the user's choice of a backup. Returns a backup id, `latest`, or a Unix timestamp in ms. */
export function parseRestorePointChoice(out: CliOutput, text: string): string | number {
  if (/^(?:latest|\d{8}-\d{6}-\w+)$/.test(text)) return text;
  const ageMs = parseDuration(text);
  const timestamp = ageMs === undefined ? parseTime(text) : Date.now() - ageMs;
  if (timestamp === undefined) {
    throw usageError(
      `"${text}" is not a point: use an id from "relevo backup list", latest, a time (2026-11-21T08:00:00Z) or an age (15m)`,
    );
  }
  printParsedTimeOption(out, text, { timestamp });
  return timestamp;
}

/** Returns the id of a restore point. A time selects the last complete point at or before it. */
export async function chooseRestorePoint(
  admin: Admin,
  wanted: string | number,
  whose: 'own' | 'other' | 'own first',
): Promise<string> {
  if (typeof wanted === 'string') return wanted;
  const { points, generation, problems } = await admin.backups.list();
  const byId = 'choose a point by its id, from "relevo backup list"';
  // Fail if any restore point could not be read, because it may be the one that the user wants.
  if (problems.length > 0) throw new CommandError(`${problems[0]}; ${byId}`);
  const isOwn =
    whose === 'own' ||
    (whose === 'own first' && points.some((point) => point.generation === generation));
  const candidates = points.filter(
    (point) =>
      (point.generation === generation) === isOwn &&
      point.stalePartitions.length === 0 &&
      !(isOwn && point.isDisputed),
  );
  const [oldest] = candidates;
  if (oldest === undefined)
    throw new CommandError(`the store has no point of ${isOwn ? 'this' : 'another'} cluster`);
  if (candidates.some((point) => point.generation !== oldest.generation))
    throw new CommandError(`the store has points of several other clusters: ${byId}`);
  const found = candidates.findLast(({ timeMs }) => timeMs <= wanted);
  if (found?.isDisputed === true)
    throw new CommandError(`two clusters have written to the folder ${found.generation}: ${byId}`);
  if (found !== undefined) return found.id;
  throw new CommandError(
    `there is no point at or before ${isoTime(wanted)}: the oldest is from ${isoTime(oldest.timeMs)}`,
  );
}
