import { messageOf } from '@relevo/base/errors';
import type { Logger } from '@relevo/base/ports';
import type { LogCheckpoints, LogCheckpointsHost } from './log-checkpoints.ts';
import type { LogFiles } from '../segment/log-files.ts';

/** The parts of a log that its writer, its checkpoints and `closeLog` share. */
export interface LogParts extends Pick<
  LogCheckpointsHost,
  'segments' | 'health' | 'durability' | 'commit' | 'recoveryPoint' | 'config' | 'logEnd'
> {
  readonly directory: string;
  readonly files: LogFiles;
  readonly logger: Logger;
}

/** See `PartitionLog.close`. */
export async function closeLog(parts: LogParts, checkpoints: LogCheckpoints): Promise<boolean> {
  const { segments, health, durability, commit, recoveryPoint, files } = parts;
  if (health.state !== 'online') {
    await commit.idle();
    segments.close();
    return false;
  }
  health.close();
  files.close();
  try {
    await files.settled();
    if (files.isYoung) {
      if (durability.hasWork) await commit.request();
      await commit.idle();
    } else {
      if (!files.isMade) return true;
      await checkpoints.writeAll();
    }
    recoveryPoint.raise(parts.logEnd());
    return true;
  } catch (error) {
    const facts = { directory: parts.directory, reason: messageOf(error) };
    parts.logger.error('could not close a log cleanly', facts);
    return false;
  } finally {
    segments.close();
  }
}
