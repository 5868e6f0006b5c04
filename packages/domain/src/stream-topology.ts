/**
 * What a stream application stores about itself, as JSON: the last record of its topology topic, which is compacted and has
 * one partition. The next start checks itself against it.
 */

/** An application's topology topic is named with its id and this suffix. Its group is named with the id alone. */
export const TOPOLOGY_SUFFIX = '.streams-topology';

/** The applications that have their topology in one of these topics. */
export const applicationIds = (topics: readonly string[]): string[] =>
  topics
    .filter((topic) => topic.endsWith(TOPOLOGY_SUFFIX))
    .map((topic) => topic.slice(0, -TOPOLOGY_SUFFIX.length))
    .filter((id) => /^[\w-]+$/.test(id));

export function applicationState(groupState = 'Empty'): 'running' | 'rebalancing' | 'stopped' {
  if (groupState === 'Empty') return 'stopped';
  return groupState === 'Stable' ? 'running' : 'rebalancing';
}

/** Builds the prefix of an instance's member id, so that describing the group shows its address and topology epoch. */
export const memberName = (storageId: string, address: string, epoch = 0): string =>
  storageId + (epoch === 0 ? '' : `+topology.${epoch}`) + (address === '' ? '' : `(${address})`);

export const topologyEpochOf = (memberId: string): number =>
  Number(/^[\da-f]{8}\+topology\.(\d{1,9})[(-]/.exec(memberId)?.[1] ?? 0);

export const addressOf = (memberId: string): string | undefined => /\((.+)\)/.exec(memberId)?.[1];

export interface StoredTopology {
  readonly version: 1;
  readonly id: string;
  /** Each step comes after its inputs. */
  readonly steps: readonly StoredStep[];
  readonly stores: readonly StoredStore[];
  /** The application's internal topics except the topology topic, including those of earlier topologies. */
  readonly internalTopics: readonly string[];
  /** The ids of the topics that the application's offsets and state belong to. A re-created topic has a new id. */
  readonly topicIds?: readonly (readonly [topic: string, id: string])[];
  /** The timeline that each of its topics was on at the last start. */
  readonly timelines?: readonly (readonly [topic: string, id: string])[];
  /** The epoch of this topology's version. Default: 0. */
  readonly epoch?: number;
  /** The versions that ran last, beginning with this one. */
  readonly versions?: readonly TopologyVersion[];
  /** The names of the state stores in the application's first topology (epoch 0). */
  readonly firstStores?: readonly string[];
}

export interface TopologyVersion {
  readonly hash: string;
  readonly epoch: number;
}

export interface StoredStep {
  /** For people: `filter`, `count, tumbling 1m`. */
  readonly label: string;
  /** Indexes into `steps`. */
  readonly inputs: readonly number[];
  /** The topic that it reads. If that is a repartition topic, an earlier step writes it. */
  readonly reads?: string | undefined;
  /** The topic that it writes; for a window or join, that of its late records. */
  readonly writes?: string | undefined;
  readonly store?: string | undefined;
}

export interface StoredStore {
  readonly name: string;
  /** Describes everything that the meaning of the stored entries depends on, for example `count, tumbling 1m`. */
  readonly kind: string;
  readonly changelog: string;
  readonly partitions: number;
  /** The application's input topics that it is computed from. */
  readonly sources: readonly string[];
  /** Describes the store's input topics, and whether they are re-keyed: `orders and payments with new keys`. */
  readonly origin: string;
  /** Whether the store has windows or timers, whose results wait for the event time of its sources. */
  readonly hasTimers?: boolean | undefined;
}

/** Parses a stored topology, or returns undefined if it is invalid: any writer of the topic can put anything there. */
export function parseTopology(json: string): StoredTopology | undefined {
  const areTexts = (...values: readonly unknown[]): boolean =>
    values.every((value) => typeof value === 'string');
  try {
    const topology: StoredTopology = JSON.parse(json);
    const { version, id, steps, stores, internalTopics, topicIds = [], timelines = [] } = topology;
    const { versions, firstStores = [] } = topology;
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
      steps.every(
        ({ label, inputs, reads = '', writes = '', store = '' }, index) =>
          areTexts(label, reads, writes, store) &&
          inputs.every((input) => Number.isInteger(input) && input >= 0 && input < index),
      );
    return isValid ? topology : undefined;
  } catch {
    return undefined;
  }
}

/** A flowchart in Mermaid's syntax. */
export function mermaidOf(steps: readonly StoredStep[]): string {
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
