/** Loads the leader epochs when a log is opened. */
import type { Disk, Logger } from '@relevo/base/ports';
import { readHint } from '../files/checkpoint-file.ts';
import { EPOCH_FILE, LOG_SUFFIX } from '../files/file-names.ts';
import { LeaderEpochCache } from '../files/leader-epoch-cache.ts';
import { corrupt, walkHeaders } from '../segment/segment-walk.ts';
import type { Segment } from '../segment/segment.ts';
import type { Steps } from '../files/steps.ts';

/** Reads the epochs from the file. If it is missing or damaged, reads them from the batch headers. */
export function* loadEpochs(
  { directory, hasFile }: { readonly directory: string; readonly hasFile: boolean },
  segments: readonly Segment[],
  { disk, logger }: { readonly disk: Disk; readonly logger: Logger },
): Steps<LeaderEpochCache> {
  const bytes = hasFile ? readHint(disk, `${directory}/${EPOCH_FILE}`) : undefined;
  const decoded = bytes === undefined ? undefined : LeaderEpochCache.decode(bytes);
  if (decoded !== undefined) return decoded;
  if (hasFile) logger.warn('rebuilding a damaged leader epoch checkpoint', { directory });
  const epochs = new LeaderEpochCache();
  for (const segment of segments) {
    let end = segment.baseOffset;
    yield* walkHeaders(segment, 0, ({ partitionLeaderEpoch: epoch, baseOffset, nextOffset }) => {
      if (epoch < epochs.latestEpoch) {
        const what = `the leader epoch decreases at offset ${baseOffset}`;
        throw corrupt(segment.path(LOG_SUFFIX), what);
      }
      epochs.begin(epoch, end);
      end = nextOffset;
    });
  }
  return epochs;
}
