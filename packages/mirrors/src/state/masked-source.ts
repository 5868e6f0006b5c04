import type { SourceAnswer } from '@relevo/rpc/gen/cluster/mirror-source';
import { sendRelevoRequestToMirrorSource } from '../moments/ask-source.ts';
import { MirrorSourceError } from '../source/source.ts';
import type { SourceCluster, SourceFetchResult } from '../source/source.ts';
import type { InternalTopicSource } from './internal-topic-replayer.ts';

/**
 * Returns a reader for the source's internal topics. From those in `maskedTopics`, the source hides
 * the records that the mirror's user may not see. Their fetches fail if the source's ACLs change.
 */
export const sourceInternalTopicReader = (
  source: SourceCluster,
  { maskedTopics, maskId }: SourceAnswer,
): InternalTopicSource => ({
  metadata: (topics) => source.metadata(topics),
  async fetch(leader, all, limits) {
    const positions = all.filter(({ topic }) => maskedTopics.includes(topic));
    if (positions.length === 0) return source.fetch(leader, all, limits);
    const answer = await sendRelevoRequestToMirrorSource(source, { positions }, leader);
    if (answer?.maskId !== maskId)
      throw new MirrorSourceError('the ACLs of the source have just changed: try again shortly');
    return all.map((position): SourceFetchResult => {
      const read = answer.reads[positions.indexOf(position)];
      if (read === undefined) return { kind: 'throttled' };
      return read.isLost
        ? { kind: 'diverging', endOffset: -1 }
        : { kind: 'records', ...read, logStartOffset: -1 };
    });
  },
});
