/**
 * The file `incarnations` lists the broker starts on a data directory, one per line, the newest
 * last. A start is recorded before the broker acknowledges anything. So an old copy of the
 * directory can be recognised: it lacks the later starts (`@relevo/base/incarnation`).
 *
 * If the list were lost, the directory would look like an old copy, and the other nodes would
 * reject the broker. So the file has a CRC and a duplicate, `incarnations.copy`. If the two differ,
 * the file with more starts is used.
 */
import type { Uuid } from '@relevo/base/ids';
import { makeIncarnation, incarnationNumber, parseIncarnation } from '@relevo/base/incarnation';
import type { Incarnation } from '@relevo/base/incarnation';
import { DiskError } from '@relevo/base/ports';
import type { Disk } from '@relevo/base/ports';
import { utf8Decode } from '@relevo/base/bytes';
import {
  decodeCheckpoint,
  encodeCheckpoint,
  readFileIfReadable,
  replaceFileDurablyBlocking,
} from '../files/checkpoint-file.ts';

const FILES = ['incarnations', 'incarnations.copy'] as const;
/** How many of the latest broker starts the `incarnations` files keep. */
const NAMED_MAX = 200;

/** Durably adds this broker start-up to the data directory's history, and returns that history, oldest first. */
export function recordBrokerIncarnation(
  disk: Disk,
  root: string,
  id: Uuid,
): readonly Incarnation[] {
  const [first = [], second = []] = FILES.map((name) => readIncarnations(disk, `${root}/${name}`));
  const before = lastNumber(second) > lastNumber(first) ? second : first;
  const named = [...before, makeIncarnation(lastNumber(before) + 1, id)].slice(-NAMED_MAX);
  const errors: DiskError[] = [];
  for (const name of FILES) {
    try {
      replaceFileDurablyBlocking(disk, `${root}/${name}`, encodeCheckpoint(named));
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      errors.push(error);
    }
  }
  if (errors.length === FILES.length && errors[0] !== undefined) throw errors[0];
  return named;
}

const lastNumber = (starts: readonly Incarnation[]): number =>
  incarnationNumber(starts.at(-1) ?? '') ?? 0;

/** Reads the history of broker start-ups on this data directory. Empty if the file is missing or damaged. */
function readIncarnations(disk: Disk, path: string): Incarnation[] {
  const bytes = readFileIfReadable(disk, path);
  if (bytes === undefined) return [];
  // Fall back to the format of older versions: one line per broker start, without header or CRC.
  const lines =
    decodeCheckpoint(bytes) ??
    utf8Decode(bytes)
      .split('\n')
      .filter((line) => line !== '');
  try {
    return lines.map(parseIncarnation);
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
    return [];
  }
}
