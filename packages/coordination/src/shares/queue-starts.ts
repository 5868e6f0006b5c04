/** Finds the offsets from which queues still need their topics' records, so that retention can wait for them. */
import type { LowestCommittedOffset } from '../groups/group-calls.ts';
import type { TopicCatalog } from '../groups/topic-catalog.ts';
import { shareStateStartOffset, storedJobWindowOf } from './share-states.ts';
import type { ShareState, ShareStates } from './share-states.ts';

/**
 * Returns each queue's first unfinished job in the partitions of `topics`. A queue needs all of a
 * partition that it has not read yet. In other topics, only queues that have had delayed jobs count.
 */
export function queueStarts(
  states: ShareStates,
  catalog: TopicCatalog,
  topics: ReadonlySet<string>,
): LowestCommittedOffset[] {
  const starts: LowestCommittedOffset[] = [];
  for (const [group, ofGroup] of Map.groupBy(states.all(), ({ key }) => key.groupId)) {
    for (const [topicId, ofTopic] of Map.groupBy(ofGroup, ({ key }) => key.topicId)) {
      const { name: topic = '', partitionCount = 0 } = catalog.byId(topicId) ?? {};
      const waits = topics.has(topic);
      for (const state of ofTopic) {
        if (!waits && state.writer.lastDelayPage < 0) continue;
        const { partition } = state.key;
        const isDelayed = hasDelayedJobs(states, state);
        starts.push({ group, topic, partition, offset: shareStateStartOffset(state), isDelayed });
      }
      if (!waits || ofTopic.length === partitionCount) continue;
      for (let partition = 0; partition < partitionCount; partition++)
        if (states.find({ group, topicId, partition }) === undefined)
          starts.push({ group, topic, partition, offset: 0 });
    }
  }
  return starts;
}

/** Whether a job waits for its time, or may have done so and is not finished. A due job moves from its page to the window. */
const hasDelayedJobs = (states: ShareStates, state: ShareState): boolean =>
  state.writer.lastDelayPage >= 0 &&
  (states.pagesOf(state).size > 0 || storedJobWindowOf(state).ranges.length > 0);
