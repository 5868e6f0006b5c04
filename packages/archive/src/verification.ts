/**
 * Verifies that all data of a restore point is readable. Each call checks one part, so that the
 * caller can show progress.
 */
import { ApiError } from '@relevo/base/errors';
import { ManifestCodec, PointTopicsCodec } from '@relevo/rpc/gen/cluster/archive-objects';
import type {
  DamagedSpan,
  ManifestEntry,
  PartitionBackup,
} from '@relevo/rpc/gen/cluster/archive-objects';
import { backupBlocks, partitionBackupsOf } from './backups.ts';
import { RestorePointCatalog } from './restore-point-catalog.ts';
import type { RestorePointHead } from './restore-point-catalog.ts';
import { totalManifestEntryBytes } from './manifest.ts';
import {
  runWithConcurrencyLimit,
  isObjectMissingOrDamaged,
} from './archive-object-store-client.ts';
import type { ArchiveObjectStoreClient } from './archive-object-store-client.ts';

const STEP_BLOCKS = 256;

export interface BackupVerificationStepResult {
  /**
   * Where the next verification step begins, as `PARTITION:OFFSET`. Empty if the verification is
   * complete.
   */
  readonly cursor: string;
  readonly checkedBytes: number;
  readonly problems: readonly string[];
  /** The offset ranges that are damaged or missing. If a range's end is unknown, it lists just one offset. */
  readonly damaged: readonly DamagedSpan[];
}

/** A topic in the metadata of a restore point. */
interface TopicOfPoint {
  readonly id: string;
  readonly name: string;
  readonly partitions: readonly unknown[];
}

/**
 * Verifies the next part of a restore point. `cursor` comes from the previous result, and is empty
 * in the first call. Missing and damaged objects are listed in the result, and so are the
 * partitions of `readTopics` that have no backup. Rejects on any other failure of the object store.
 */
export async function verifyRestorePointStep(
  objects: ArchiveObjectStoreClient,
  head: RestorePointHead,
  cursor: string,
  readTopics: () => Promise<Iterable<TopicOfPoint>>,
): Promise<BackupVerificationStepResult> {
  if (!/^(\d+:\d+)?$/.test(cursor))
    throw new ApiError('INVALID_REQUEST', 'the cursor is not one that a broker has returned');
  const [first = 0, offset = 0] = cursor.split(':').map(Number);
  const step = new VerificationStep(objects);
  let next = '';
  const topics = cursor === '' ? await step.check('the metadata', readTopics) : undefined;
  await step.check('the list of partitions', async () => {
    const { names } = await objects.decode(head.topics, PointTopicsCodec);
    const isErased = await new RestorePointCatalog(objects).loadErasedTopicLookup(
      head.point.generation,
    );
    const backups = await partitionBackupsOf(objects, head);
    const restorable = [...(topics ?? [])].filter(({ id }) => !isErased(id));
    for (const name of partitionsWithoutBackup(restorable, backups))
      step.problems.add(`${name}: the point lacks this partition`);
    for (const [at, backup] of backups.entries()) {
      const topic = names.get(backup.topicId);
      if (at < first || topic === undefined || isErased(backup.topicId)) continue;
      const name = `${topic}-${backup.partition}`;
      const from = Math.max(backup.startOffset, at === first ? offset : 0);
      const stop = await step.collect(name, backup, from);
      if (stop === undefined) continue;
      next = `${at}:${stop}`;
      return;
    }
  });
  const { blocks, problems, damaged } = step;
  await runWithConcurrencyLimit(blocks, (block) =>
    step.check(
      block.name,
      () => objects.read(block.extent),
      () => block,
    ),
  );
  return {
    cursor: next,
    checkedBytes: totalManifestEntryBytes(blocks),
    problems: [...problems].sort(),
    damaged,
  };
}

function partitionsWithoutBackup(
  topics: readonly TopicOfPoint[],
  backups: readonly PartitionBackup[],
): string[] {
  const present = new Set(backups.map(({ topicId, partition }) => `${topicId}-${partition}`));
  return topics.flatMap(({ id, name, partitions }) =>
    partitions.flatMap((_, number) => (present.has(`${id}-${number}`) ? [] : `${name}-${number}`)),
  );
}

type Place = Omit<DamagedSpan, 'problem' | 'isLost'>;

class VerificationStep {
  readonly blocks: (ManifestEntry & Place & { readonly name: string })[] = [];
  readonly problems = new Set<string>();
  readonly damaged: DamagedSpan[] = [];
  readonly #objects: ArchiveObjectStoreClient;

  constructor(objects: ArchiveObjectStoreClient) {
    this.#objects = objects;
  }

  /** Runs `read`, and records a missing or damaged object as a problem. `place` gives the affected offsets. */
  async check<Result>(
    name: string,
    read: () => Promise<Result>,
    place?: () => Place,
  ): Promise<Result | undefined> {
    try {
      return await read();
    } catch (error) {
      if (!isObjectMissingOrDamaged(error)) throw error;
      if (place) this.damaged.push({ ...place(), problem: error.message, isLost: false });
      this.problems.add(`${name}: ${error.message}`);
      return undefined;
    }
  }

  /**
   * Adds a partition's backup, from offset `from` on, to the list of blocks to verify. If that list
   * gets full, returns the first offset that was not added.
   */
  collect(name: string, backup: PartitionBackup, from: number): Promise<number | undefined> {
    const objects = this.#objects;
    const { topicId, partition } = backup;
    let end = from;
    const expect = (next: number): void => {
      if (next > end) this.problems.add(`${name}: offsets ${end} to ${next - 1} are missing`);
    };
    const queue = async (): Promise<number | undefined> => {
      await objects.read((await objects.decode(backup.manifest, ManifestCodec)).producers);
      for await (const block of backupBlocks(objects, backup, from)) {
        if (this.blocks.length === STEP_BLOCKS) return end;
        expect(block.startOffset);
        this.blocks.push({ ...block, name, topicId, partition });
        end = block.endOffset;
      }
      expect(backup.endOffset);
      return undefined;
    };
    return this.check(name, queue, () => ({
      topicId,
      partition,
      startOffset: end,
      endOffset: end + 1,
    }));
  }
}
