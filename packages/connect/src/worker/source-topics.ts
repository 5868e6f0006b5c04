/** Answers a source connector's questions about its output topics, such as their partition counts. */
import { RelevoError } from '@relevo/client';
import type { Relevo } from '@relevo/client';
import type { SourceTopics } from '../connector.ts';
import type { SourcePipeline } from '../pipeline/pipeline.ts';
import { readTopic } from '../read-topic.ts';
import { undefinedIfNotFound } from '../status.ts';
import { decodeSchemaRecordsIfPossible } from './schemas.ts';

const UNCERTAIN =
  'cannot tell whether a topic has an earlier copy; if it has, its targets keep the rows that went meanwhile, until you empty them and reset again';

export function createSourceOutputTopicLookup(
  relevo: Relevo,
  pipeline: SourcePipeline,
  signal: AbortSignal,
): SourceTopics {
  // Ignore a topic that is missing or that we may not read. Both are normal: a transform may send
  // the records elsewhere, and a source only needs permission to write.
  const unlessHidden = (error: unknown): undefined => {
    if (!(error instanceof RelevoError) || error.code !== 'TOPIC_AUTHORIZATION_FAILED')
      return undefinedIfNotFound(error);
    pipeline.logger.warn(UNCERTAIN, { why: error.message });
    return undefined;
  };
  const partitionCount = async (topic: string): Promise<number> => {
    const described = await relevo.admin.describeTopic(pipeline.topic ?? topic).catch(unlessHidden);
    return described?.partitions.length ?? 0;
  };
  const isPastZero = async (topic: string, at: 'earliest' | 'latest'): Promise<boolean> =>
    (await relevo.admin.listOffsets({ topic, at, signal })).some(({ offset }) => offset > 0);
  return {
    partitionCount,
    async hasWritten(chosen, isOwn) {
      const { topic = chosen, transform } = pipeline;
      if ((await partitionCount(topic)) === 0 || !(await isPastZero(topic, 'latest'))) return false;
      if (pipeline.topic === undefined && transform === undefined) return true;
      let hasOthers = false;
      try {
        for await (const records of readTopic(relevo, topic, signal)) {
          if ((await decodeSchemaRecordsIfPossible(relevo.admin, pipeline, records)).some(isOwn))
            return true;
          hasOthers ||= records.some(({ value }) => value !== null);
        }
      } catch (error) {
        unlessHidden(error);
        return false;
      }
      if (hasOthers && transform !== undefined)
        pipeline.logger.warn(UNCERTAIN, {
          why: `the transform may have changed the records of ${topic}`,
        });
      // We found no record of this source, but retention may have deleted them. Assume so if the
      // topic no longer starts at offset 0, and has no records of other producers.
      return !hasOthers && isPastZero(topic, 'earliest');
    },
  };
}
