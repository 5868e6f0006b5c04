/** Takes a snapshot of this cluster's own group and MQTT session state, in the format used for mirrored state. */
import { ApiError } from '@relevo/base/errors';
import { brokerId, uuid } from '@relevo/base/ids';
import type { ClusterImage } from '@relevo/controller/image';
import type { MirroredTopic } from '@relevo/controller/parts/mirrors';
import { MirroredStateBuilder } from '@relevo/coordination/carried/mirrored-state-builder';
import { packMqttStateRow, unpackMqttStateRow } from '@relevo/coordination/mqtt/table';
import type { SourceAnswer } from '@relevo/rpc/gen/cluster/mirror-source';
import type { LeaderFetchClient, EarliestOrLatestOffsetFinder } from '../broker-services.ts';
import type { MirrorLink } from '../mirror-link.ts';
import type { SourceFetchResult } from '../source/source.ts';
import { shareGroupSettingsEntries } from './inexact-state.ts';
import type { MirroredState } from './source-state.ts';
import { InternalTopicReplayer } from './internal-topic-replayer.ts';
import type { InternalTopicSource, InternalTopicReplayerDeps } from './internal-topic-replayer.ts';

/** Matches text in JSON that may be a topic id, as in `"TOPIC_ID"` or `"TOPIC_ID/PARTITION"`. */
const POSSIBLE_ID = /(?<=")[\w-]+(?=["/])/g;

export interface ReplayLocalStateDeps extends InternalTopicReplayerDeps {
  readonly image: () => ClusterImage;
  readonly leaders: LeaderFetchClient;
  readonly offsets: EarliestOrLatestOffsetFinder;
}

/**
 * Rebuilds this cluster's group and MQTT session state by replaying its internal topics up to the
 * offsets in `moment`. In the result, local topic ids are replaced by those of the source cluster.
 */
export async function replayLocalCoordinatorState(
  deps: ReplayLocalStateDeps,
  link: MirrorLink,
  moment: SourceAnswer,
  topics: readonly MirroredTopic[],
): Promise<MirroredState> {
  const fold = new MirroredStateBuilder(link.selectsGroup);
  if (!(await new InternalTopicReplayer(ownLogs(deps), fold, deps).readTo(moment)))
    throw new ApiError('OFFSET_NOT_AVAILABLE', "the coordinators' logs have just been compacted");
  fold.finishCommits();
  const ids = new Map<string, string>(topics.map((one) => [one.topicId, one.sourceTopicId]));
  const state = new Map<string, Uint8Array>();
  for (const [key, packed] of fold.changes(
    moment.topics,
    shareGroupSettingsEntries(link, moment),
  )) {
    if (packed === null) continue;
    const { bytes, ...fields } = unpackMqttStateRow(packed);
    const json = JSON.stringify(fields).replaceAll(POSSIBLE_ID, (id) => ids.get(id) ?? id);
    // Safe cast: `json` is a serialized object.
    state.set(key, packMqttStateRow({ ...(JSON.parse(json) as object), ...(bytes && { bytes }) }));
  }
  return state;
}

const ownLogs = ({ image, leaders, offsets }: ReplayLocalStateDeps): InternalTopicSource => ({
  metadata: async () => ({ topics: image().topicsByName }),
  fetch: (leader, positions, { maxWaitMs, partitionMaxBytes: maxBytes }) =>
    Promise.all(
      positions.map(async ({ topic, topicId, partition, offset }): Promise<SourceFetchResult> => {
        const at = { topicId: uuid(topicId), partition, offset, maxBytes };
        const [read] = await leaders.fetch(brokerId(leader), {
          partitions: [{ ...at, lastEpoch: undefined, damaged: false }],
          upTo: 'committed',
          maxWaitMs,
          maxBytes,
        });
        if (read?.kind !== 'records')
          throw new ApiError('OFFSET_NOT_AVAILABLE', `${topic}-${partition} cannot be read now`);
        const highWatermark = await offsets.find(topic, partition, 'latest');
        return { ...read, highWatermark, logStartOffset: -1 };
      }),
    ),
});
