/**
 * A rewind removes committed records from the end of a log, and ends the current leader epoch. The
 * file `rewind-checkpoint` records the completed rewinds, and how to resume an unfinished one after
 * a crash. The last two lines are optional:
 *
 *     obeyed 7        the rewinds that ended leader epoch 7 or an earlier one are complete
 *     emptying        all segments are being removed, so a log without any is not lost
 *     filler 0 0 …    the bytes of the empty batch that must follow the truncation
 */
import type { Disk } from '@relevo/base/ports';
import { decodeCheckpoint, encodeCheckpoint, readFileIfReadable } from './checkpoint-file.ts';
import { LOG_REWIND_CHECKPOINT_FILE } from './file-names.ts';

export interface LogRewindProgress {
  readonly obeyedEpoch: number;
  readonly isEmptying?: boolean;
  readonly filler?: Uint8Array | undefined;
}

export const NO_LOG_REWIND: LogRewindProgress = { obeyedEpoch: -1 };

export const encodeLogRewindFile = ({
  obeyedEpoch,
  isEmptying,
  filler,
}: LogRewindProgress): Uint8Array =>
  encodeCheckpoint([
    `obeyed ${obeyedEpoch}`,
    ...(isEmptying === true ? ['emptying'] : []),
    ...(filler ? [`filler ${filler.join(' ')}`] : []),
  ]);

/** Reads the file that tracks deliberate removals of committed records. A damaged file is treated as empty. */
export function readLogRewindFile(disk: Disk, directory: string): LogRewindProgress {
  const bytes = readFileIfReadable(disk, `${directory}/${LOG_REWIND_CHECKPOINT_FILE}`);
  const lines = ((bytes && decodeCheckpoint(bytes)) ?? []).map((line) => line.split(' '));
  const fields = new Map(lines.map(([name, ...values]) => [name, values.map(Number)]));
  const filler = fields.get('filler');
  return {
    obeyedEpoch: fields.get('obeyed')?.[0] ?? -1,
    isEmptying: fields.has('emptying'),
    filler: filler && Uint8Array.from(filler),
  };
}
