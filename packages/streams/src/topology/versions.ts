/**
 * Tracks the versions of a topology. Two topologies are the same version if the same topics feed
 * the same stores and outputs. Each new version gets a higher epoch. Recent versions are
 * remembered, so that a rollback is not rejected as an incompatible change.
 */
import { createHash } from 'node:crypto';
import type {
  StoredTopologyStep,
  StoredTopology,
  TopologyVersion,
} from '@relevo/domain/stream-topology';

const VERSIONS_MAX = 20;

export function findMatchingTopologyVersion(
  stored: StoredTopology,
  next: StoredTopology,
): TopologyVersion | undefined {
  const hash = hashOf(next);
  return versionsOf(stored).find((version) => version.hash === hash);
}

export function nextStoredTopology(stored: StoredTopology, next: StoredTopology): StoredTopology {
  const versions = versionsOf(stored);
  const version = findMatchingTopologyVersion(stored, next) ?? {
    hash: hashOf(next),
    epoch: Math.max(...versions.map(({ epoch }) => epoch)) + 1,
  };
  return {
    ...next,
    internalTopics: [...new Set([...stored.internalTopics, ...next.internalTopics])],
    topicIds: [...new Map([...(stored.topicIds ?? []), ...(next.topicIds ?? [])])],
    timelines: [...new Map([...(stored.timelines ?? []), ...(next.timelines ?? [])])],
    epoch: version.epoch,
    versions: [version, ...versions.filter(({ hash }) => hash !== version.hash)].slice(
      0,
      VERSIONS_MAX,
    ),
    firstStores: stored.firstStores ?? stored.stores.map(({ name }) => name),
  };
}

/** Lists the repartition topics that `next` no longer reads, although it keeps a store or output that they feed. */
export function abandonedRepartitionTopics(stored: StoredTopology, next: StoredTopology): string[] {
  const has = (field: 'reads' | 'writes' | 'store', name: string | undefined): boolean =>
    name !== undefined && next.steps.some((step) => step[field] === name);
  const needed = new Set(
    stored.steps.filter(({ store, writes }) =>
      store ? has('store', store) : has('writes', writes),
    ),
  );
  for (const { inputs, reads } of needed) {
    for (const [index, step] of stored.steps.entries()) {
      const isParent = reads === undefined ? inputs.includes(index) : step.writes === reads;
      if (isParent && step.store === undefined) needed.add(step);
    }
  }
  return [...needed]
    .flatMap(({ reads }) => reads ?? [])
    .filter((topic) => stored.internalTopics.includes(topic) && !has('reads', topic));
}

const versionsOf = (stored: StoredTopology): readonly TopologyVersion[] =>
  stored.versions ?? [{ hash: hashOf(stored), epoch: 0 }];

function hashOf({ steps, stores }: StoredTopology): string {
  const facts = new Set([
    ...stores.map(({ name, kind, partitions, origin }) => [name, kind, partitions, origin].join()),
    ...dataFlows(steps),
  ]);
  return createHash('sha256')
    .update([...facts].sort().join('\n'))
    .digest('base64url')
    .slice(0, 12);
}

/** Describes each step as `TOPIC,TOPIC>TARGET`: the topics that feed it, and its store or output topic. */
function dataFlows(steps: readonly StoredTopologyStep[]): string[] {
  const topics: string[][] = [];
  return steps.flatMap(({ inputs, reads, writes, store }) => {
    const from = [...new Set(reads ? [reads] : inputs.flatMap((at) => topics[at] ?? []))].sort();
    topics.push(from);
    return ['', store ?? writes ?? ''].map((to) => `${from.join()}>${to}`);
  });
}
