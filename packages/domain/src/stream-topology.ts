/**
 * A stream application saves its topology as a JSON record in a compacted topic. At startup, it
 * checks that its code is compatible with the saved topology. This module defines that record.
 */

/** An application's topology topic is named with its id and this suffix. Its group is named with the id alone. */
export const STREAM_TOPOLOGY_TOPIC_SUFFIX = '.streams-topology';

/** Finds the topology topics among these topic names, and returns the ids of their stream applications. */
export const streamApplicationIds = (topics: readonly string[]): string[] =>
  topics
    .filter((topic) => topic.endsWith(STREAM_TOPOLOGY_TOPIC_SUFFIX))
    .map((topic) => topic.slice(0, -STREAM_TOPOLOGY_TOPIC_SUFFIX.length))
    .filter((id) => /^[\w-]+$/.test(id));

export function streamApplicationState(
  groupState = 'Empty',
): 'running' | 'rebalancing' | 'stopped' {
  if (groupState === 'Empty') return 'stopped';
  return groupState === 'Stable' ? 'running' : 'rebalancing';
}

/**
 * Builds the prefix of a stream application instance's group member id. It embeds the instance's
 * address, topology version (`epoch`) and revision, so that tools can get them by describing the group.
 */
export const streamMemberIdPrefix = (
  storageId: string,
  address: string,
  epoch = 0,
  revision = '',
): string =>
  storageId +
  (epoch === 0 ? '' : `+topology.${epoch}`) +
  (address === '' ? '' : `(${address})`) +
  (revision === '' ? '' : `-steps.${revision}`);

/** Returns the id of the member's revision, or an empty text if it runs a release that names none. */
export const topologyRevisionIdOf = (memberId: string): string =>
  /-steps\.([\da-f]{8})-[\w-]+$/.exec(memberId)?.[1] ?? '';

export const topologyEpochOf = (memberId: string): number =>
  Number(/^[\da-f]{8}\+topology\.(\d{1,9})[(-]/.exec(memberId)?.[1] ?? 0);

export const streamMemberAddressOf = (memberId: string): string | undefined =>
  /\((.+)\)/.exec(memberId)?.[1];

export interface StoredTopology {
  readonly version: 1;
  readonly id: string;
  /** The topology's processing steps, sorted so that each comes after the steps that it reads from. */
  readonly steps: readonly StoredTopologyStep[];
  readonly stores: readonly StoredStateStoreInfo[];
  /** The application's internal topics except the topology topic, including those of earlier topologies. */
  readonly internalTopics: readonly string[];
  /** The ids of the topics that the application's offsets and state belong to. A re-created topic has a new id. */
  readonly topicIds?: readonly (readonly [topic: string, id: string])[];
  /** Each topic's timeline id at the application's last start. The id changes with a failover or restore. */
  readonly timelines?: readonly (readonly [topic: string, id: string])[];
  /** The version number of this topology, which increases when the application's topology changes. Default: 0. */
  readonly epoch?: number;
  /** The hashes and epochs of the application's most recent topologies, beginning with the current one. */
  readonly versions?: readonly TopologyVersion[];
  /** The names of the state stores in the application's first topology (epoch 0). */
  readonly firstStores?: readonly string[];
  /** The most recent revisions. A release that knows none leaves them out when it starts. */
  readonly revisions?: readonly TopologyRevision[];
}

/** The exact steps of a topology. Revisions that differ only in stateless steps belong to one version. */
export interface TopologyRevision {
  readonly id: string;
  readonly steps: readonly StoredTopologyStep[];
  /** The repartition topics that were found without events of this revision since it last started. */
  readonly drained: readonly string[];
}

export interface TopologyVersion {
  readonly hash: string;
  readonly epoch: number;
}

export interface StoredTopologyStep {
  /** A human-readable description of the step, such as `filter` or `count, tumbling 1m`. */
  readonly label: string;
  /** The steps whose output this step reads, as indexes into the topology's `steps`. */
  readonly inputs: readonly number[];
  /** The topic that this step reads: an input topic, or a repartition topic that an earlier step writes. */
  readonly reads?: string | undefined;
  /** The topic that this step writes. For a window or join, it is the topic for records that arrive too late. */
  readonly writes?: string | undefined;
  readonly store?: string | undefined;
}

export interface StoredStateStoreInfo {
  readonly name: string;
  /** The operation whose state the store holds, such as `count, tumbling 1m`. Another operation cannot reuse it. */
  readonly kind: string;
  readonly changelog: string;
  readonly partitions: number;
  /** The input topics from which this state store is computed. */
  readonly sources: readonly string[];
  /** A text that names the store's input topics and any re-keying, such as `orders and payments with new keys`. */
  readonly origin: string;
  /** Whether the state store has windows or timers, which fire only when the event time of its inputs advances. */
  readonly hasTimers?: boolean | undefined;
}

/** Parses a stored topology, or returns undefined if it is invalid: any writer of the topic can put anything there. */
export function parseTopology(json: string): StoredTopology | undefined {
  const areTexts = (...values: readonly unknown[]): boolean =>
    values.every((value) => typeof value === 'string');
  const areSteps = (steps: readonly StoredTopologyStep[]): boolean =>
    steps.every(
      ({ label, inputs, reads = '', writes = '', store = '' }, index) =>
        areTexts(label, reads, writes, store) &&
        inputs.every((input) => Number.isInteger(input) && input >= 0 && input < index),
    );
  try {
    const topology: StoredTopology = JSON.parse(json);
    const { version, id, steps, stores, internalTopics, topicIds = [], timelines = [] } = topology;
    const { versions, firstStores = [], revisions = [] } = topology;
    const isValid =
      version === 1 &&
      areTexts(id) &&
      versions?.length !== 0 &&
      (versions ?? []).every(({ hash, epoch }) => areTexts(hash) && Number.isInteger(epoch)) &&
      firstStores.every((name) => areTexts(name)) &&
      internalTopics.every((topic) => areTexts(topic)) &&
      [topicIds, timelines].every(Array.isArray) &&
      [...topicIds, ...timelines].every(
        (pair) => Array.isArray(pair) && areTexts(pair[0], pair[1]),
      ) &&
      stores.every(
        ({ name, kind, changelog, partitions, sources }) =>
          areTexts(name, kind, changelog) &&
          Number.isInteger(partitions) &&
          sources.every((topic) => areTexts(topic)),
      ) &&
      areSteps(steps) &&
      revisions.every(
        (each) => Array.isArray(each.drained) && areTexts(each.id) && areSteps(each.steps),
      );
    return isValid ? topology : undefined;
  } catch {
    return undefined;
  }
}

/** A flowchart in Mermaid's syntax. */
export function mermaidFlowchartOf(steps: readonly StoredTopologyStep[]): string {
  const lines = ['flowchart TD'];
  const topics = new Map<string, string>();
  const topicNode = (topic: string): string => {
    const node = topics.get(topic) ?? `t${topics.size}`;
    if (!topics.has(topic)) lines.push(`  ${node}[/${quoted(topic)}/]`);
    topics.set(topic, node);
    return node;
  };
  for (const [index, { label, inputs, reads, writes, store }] of steps.entries()) {
    const shape =
      store === undefined ? `(${quoted(label)})` : `[(${quoted(`${store}: ${label}`)})]`;
    lines.push(`  s${index}${shape}`, ...inputs.map((input) => `  s${input} --> s${index}`));
    if (reads !== undefined) lines.push(`  ${topicNode(reads)} --> s${index}`);
    const arrow = store === undefined ? '-->' : '-. late .->';
    if (writes !== undefined) lines.push(`  s${index} ${arrow} ${topicNode(writes)}`);
  }
  return lines.join('\n');
}

const quoted = (text: string): string =>
  `"${text.replaceAll(/[^\w .,:-]/gu, (character) => `#${character.codePointAt(0)};`)}"`;
