import type { SourceAnswer } from '@relevo/rpc/gen/cluster/mirror-source';
import { askSource } from '../moments/ask-source.ts';
import { SourceError } from '../source/source.ts';
import type { Source, SourceRead } from '../source/source.ts';
import type { LogSource } from './state-logs.ts';

/**
 * Returns a reader for the source's internal topics. From those in `maskedTopics`, the source hides
 * the records that the mirror's user may not see. Their fetches fail if the source's ACLs change.
 */
export const maskedSource = (
  source: Source,
  { maskedTopics, maskId }: SourceAnswer,
): LogSource => ({
  metadata: (topics) => source.metadata(topics),
  async fetch(leader, all, limits) {
    const positions = all.filter(({ topic }) => maskedTopics.includes(topic));
    if (positions.length === 0) return source.fetch(leader, all, limits);
    const answer = await askSource(source, { positions }, leader);
    if (answer?.maskId !== maskId)
      throw new SourceError('the ACLs of the source have just changed: try again shortly');
    return all.map((position): SourceRead => {
      const read = answer.reads[positions.indexOf(position)];
      if (read === undefined) return { kind: 'throttled' };
      return read.isLost
        ? { kind: 'diverging', endOffset: -1 }
        : { kind: 'records', ...read, logStartOffset: -1 };
    });
  },
});
