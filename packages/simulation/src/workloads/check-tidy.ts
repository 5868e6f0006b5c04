/** Checks which directories are on disk at the end of a run. */
import type { Relevo } from '@relevo/client';
import type { LiveOrSoftDeletedTopic } from '@relevo/controller/image';
import { QUORUM_DIRECTORY } from '@relevo/log/files/file-names';
import { hashedDirectoryName, partitionDirectoryName } from '@relevo/log/files/partition-directory';
import { readTopicIdOfDirectory } from '@relevo/log/files/partition-metadata';
import type { ReplicaOnDisk } from '../checkers/replica-checker.ts';
import type { SimulatedDisk } from '../world/simulated-disk.ts';
import type { SimulationWorld } from '../world/simulation-world.ts';
import type { TopicsWorkload } from './topics.ts';

const TIDY_WITHIN_MS = 30_000;
const LIST_WITHIN_MS = 30_000;

export interface TopicExistenceCheckOptions {
  readonly topics: TopicsWorkload;
  readonly client: Relevo;
  readonly replicas: readonly ReplicaOnDisk[];
  /** Returns the current topics, including soft-deleted ones. Default: the topics that the client lists. */
  readonly stored?: () => Iterable<LiveOrSoftDeletedTopic>;
  /** Whether the broker logged that it keeps the directory with this name. */
  readonly isLogged: (broker: number, directory: string) => boolean;
}

/**
 * Checks that all created topics exist, and that deleted topics are gone, with their directories. A
 * directory whose topic id is damaged may remain, if the broker has logged that it keeps it.
 */
export async function checkTopicsCreatedAndDeleted(
  world: SimulationWorld,
  { topics, client, replicas, isLogged, stored }: TopicExistenceCheckOptions,
): Promise<void> {
  const listing = client.admin.listTopics();
  const listed = await world.within('topics are listed', LIST_WITHIN_MS, listing);
  for (const { name, topicId } of topics.live) {
    if (listed.some((one) => one.topicId === topicId)) continue;
    throw new Error(`${name} was created, but does not exist`);
  }
  const revived = listed.find(({ topicId }) => topics.deletedIds.has(topicId));
  if (revived !== undefined) throw new Error(`${revived.topic} was deleted, but still exists`);
  const needed = (): ReadonlySet<string> => {
    const kept =
      stored &&
      [...stored()]
        .filter(({ id }) => !topics.deletedIds.has(id))
        .map(({ storageName, partitions }) => ({
          topic: storageName,
          partitions: partitions.length,
        }));
    const known = new Set<string>([QUORUM_DIRECTORY]);
    for (const { topic, partitions } of kept ?? listed) {
      for (let at = 0; at < partitions; at++)
        known.add(partitionDirectoryName(topic, at)).add(hashedDirectoryName(topic, at));
    }
    return known;
  };
  const strange = (known = needed()): string[] =>
    replicas.flatMap(({ broker, disk, dataDir }) =>
      disk
        .list(dataDir)
        .filter(({ name, directory }) => directory && !known.has(name) && !isAsideOf(name, known))
        .filter(
          ({ name }) =>
            !isLogged(broker, name) || isOfDeleted(disk, `${dataDir}/${name}`, topics.deletedIds),
        )
        .map(({ name }) => `${name} on broker ${broker}`),
    );
  const isTidy = (): boolean => strange().length === 0;
  const what = 'no directories of deleted topics are left';
  await world.until(what, isTidy, TIDY_WITHIN_MS, () => strange().join(', '));
}

/** Whether a partition directory belongs to a deleted topic, going by its name or the topic id stored in it. */
function isOfDeleted(
  disk: SimulatedDisk,
  directory: string,
  deletedIds: ReadonlySet<string>,
): boolean {
  if (/~[A-Za-z0-9_-]{22}~\d+\.set-aside$/.test(directory)) return true;
  const owner = readTopicIdOfDirectory(disk.port(), directory);
  return owner !== undefined && deletedIds.has(owner);
}

/** Whether this is a damaged directory of the quorum or of a `known` partition, renamed to keep it for inspection. */
const isAsideOf = (name: string, known: ReadonlySet<string>): boolean =>
  /^quorum\.damaged(\.\d+)?$/.test(name) ||
  (name.endsWith('.set-aside') && [...known].some((each) => name.startsWith(`${each}~`)));
