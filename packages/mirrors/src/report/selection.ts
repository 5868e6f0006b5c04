/** Finds likely mistakes in the choice of a mirror's topics and groups. */
import { shellOption } from '@relevo/base/shell-words';
import {
  PIPELINE_GROUP_SUFFIX,
  PIPELINE_POSITIONS_SUFFIX,
  PIPELINE_STATUS_TOPIC_SUFFIX,
} from '@relevo/domain/pipeline-status';
import { formatMessageWithNames, groupBy } from '../copy-support.ts';
import { unmatchedPatterns } from '../mirror-link.ts';
import type { MirrorLink } from '../mirror-link.ts';
import { listSourceGroups } from '../source-groups.ts';

const OF_STREAMS = /^([\w-]+)\.(?:.+\.changelog|.+\.repartition|streams-inputs|streams-topology)$/;

/** Returns warnings about name patterns in the mirror's options that match nothing in the source cluster. */
export async function unmatchedPatternWarnings(
  link: MirrorLink,
  topics: readonly string[],
): Promise<string[]> {
  const { excludedTopics, excludedGroups, followLogStart } = link.options;
  const ofGroups = excludedGroups.filter((one) => one !== '*');
  const groups =
    ofGroups.length > 0 ? await listSourceGroups({ ...link, selectsGroup: () => true }, []) : [];
  const idle = (option: string, patterns: readonly string[], names: readonly string[]): string[] =>
    formatMessageWithNames(
      `these patterns of ${option} match nothing at the source`,
      unmatchedPatterns(patterns, names),
    );
  return [
    ...idle('--exclude', excludedTopics, topics),
    ...idle(
      '--exclude-groups',
      ofGroups,
      groups.map(({ group }) => group),
    ),
    ...idle('--follow-log-start', followLogStart, topics),
  ];
}

/**
 * Warns of stream applications and connectors whose internal topics would not be mirrored. `topics`
 * lists all topics of the source, and `groups` the groups that consume mirrored topics.
 */
export function unmirroredAppInternalTopicWarnings(
  { selectsTopic }: MirrorLink,
  topics: readonly string[],
  groups: readonly string[],
): string[] {
  return groupBy(topics.toSorted(), groupOwning).flatMap(([group, own]) => {
    const missing = own.filter((name) => !selectsTopic(name));
    if (group === undefined || missing.length === 0) return [];
    const who = group.endsWith(PIPELINE_GROUP_SUFFIX)
      ? `connector "${group.slice(0, -PIPELINE_GROUP_SUFFIX.length)}"`
      : `stream application "${group}"`;
    const advice = `add ${shellOption('topics', missing.join())}`;
    if (groups.includes(group) || missing.length < own.length)
      return `${who} uses selected topics, but would lack internal topics here: ${advice}`;
    // The topics that a source connector writes to are unknown, so warn only with an "if".
    return missing.some((name) => name.endsWith(PIPELINE_POSITIONS_SUFFIX))
      ? `if ${who} writes to selected topics, it would start from the beginning here: ${advice}`
      : [];
  });
}

function groupOwning(topic: string): string | undefined {
  const suffix = [PIPELINE_POSITIONS_SUFFIX, PIPELINE_STATUS_TOPIC_SUFFIX].find((one) =>
    topic.endsWith(one),
  );
  return suffix
    ? topic.slice(0, -suffix.length) + PIPELINE_GROUP_SUFFIX
    : OF_STREAMS.exec(topic)?.[1];
}
