/** Changes the settings of one node, or of all. */
import { ApiError } from '@relevo/base/errors';
import type {
  AlterBrokerSettings,
  ClusterDefaults,
  ControllerDecision,
  EmptyAnswer,
} from '../commands.ts';
import { electionRulesOf } from '../leaders/elections.ts';
import type { ClusterImage } from '../image.ts';
import { ALL_BROKERS } from '../parts/broker-settings.ts';
import type { BrokerSettingRecord } from '../parts/broker-settings.ts';
import { checkRackSettings } from '../topics/racks.ts';
import type { MetadataRecord } from '../records.ts';
import { replayMetadataRecords } from '../replay.ts';
import { validatedTopicSettings, electionsAfterConfigChange } from '../topics/topic-commands.ts';
import { topicSettings } from './topic-config.ts';

export function decideAlterBrokerSettings(
  image: ClusterImage,
  command: AlterBrokerSettings,
  defaults: ClusterDefaults,
): ControllerDecision<EmptyAnswer> {
  const { brokerId, set, unset } = command;
  const present = image.brokerSettings.get(brokerId);
  // Allow removing the settings of a node that no longer exists, such as a former controller.
  if (set.size > 0 || present === undefined) checkKnown(image, command);
  const wanted = new Map([...set, ...unset.map((name) => [name, undefined] as const)]);
  const records = [...wanted]
    .filter(([name, value]) => present?.get(name) !== value)
    .map(([name, value]): BrokerSettingRecord => ({
      kind: 'brokerSetting',
      brokerId,
      name,
      value,
    }));
  const after = replayMetadataRecords(image, records, image).image;
  command.check(image, after);
  const next = defaults.at?.(after) ?? defaults;
  if ([...wanted.keys()].some((name) => name.endsWith('.racks'))) {
    validatedTopicSettings(new Map([...set].filter(([name]) => name.endsWith('.racks'))));
    checkRackDefaults(image, defaults, next);
  }
  if (command.validateOnly) return { records: [], atomic: true, response: {} };
  const elections = electionsUnder(image, defaults, next);
  // New defaults can cause more leader elections than fit into one metadata log entry, so they may
  // be split. If this controller fails partway, the next one elects the remaining leaders.
  return { records: [...records, ...elections], atomic: elections.length === 0, response: {} };
}

function checkKnown(image: ClusterImage, { brokerId, controllers }: AlterBrokerSettings): void {
  const known = [...new Set([...image.brokers.keys(), ...controllers])];
  if (brokerId === ALL_BROKERS || known.includes(brokerId)) return;
  throw new ApiError(
    'BROKER_ID_NOT_REGISTERED',
    `broker ${brokerId} is not registered (the nodes are ${known.sort((a, b) => a - b).join(', ')})`,
  );
}

function checkRackDefaults(
  image: ClusterImage,
  { topic: before }: ClusterDefaults,
  { topic: after }: ClusterDefaults,
): void {
  checkRackSettings(image, { before, after });
  for (const topic of image.topicsById.values()) {
    const { config } = topic;
    const change = { before: topicSettings(config, before), after: topicSettings(config, after) };
    checkRackSettings(image, change, topic);
  }
}

/**
 * Returns the leader elections and other partition changes that follow from new cluster-wide topic
 * defaults, such as `min.insync.replicas`. The same rules as after a change of one topic's settings
 * are applied to every topic.
 */
function electionsUnder(
  image: ClusterImage,
  { topic: before }: ClusterDefaults,
  { topic: after }: ClusterDefaults,
): readonly MetadataRecord[] {
  const isSame =
    before.minInsyncReplicas === after.minInsyncReplicas &&
    before.minInsyncRacks === after.minInsyncRacks &&
    before.leaderPreferredRacks === after.leaderPreferredRacks &&
    before.uncleanLeaderElectionEnable === after.uncleanLeaderElectionEnable;
  if (isSame) return [];
  return [...image.storedTopics.values()].flatMap((topic) =>
    electionsAfterConfigChange(image, topic, electionRulesOf(image, topic.config, after)),
  );
}
