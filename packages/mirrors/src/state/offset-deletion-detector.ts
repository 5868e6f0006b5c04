/**
 * Decides whether a group offset that has vanished at the source was deleted or has expired. It was
 * deleted if it had changed within the source's offset retention time. Only deletions are mirrored:
 * a group whose offsets have expired may just be stopped until it migrates to this cluster.
 */
import type { MirroredStateEntry } from '@relevo/coordination/carried/entries';
import { mirroredGroupOffsetMapKey } from '@relevo/coordination/carried/mirrored-state-builder';
import { DescribeConfigsApi } from '@relevo/kafka-protocol/gen/apis';
import { describeConfigsRequest } from '@relevo/kafka-protocol/gen/describe-configs-request';
import type { SourceCluster } from '../source/source.ts';

const MINUTE_MS = 60_000;
/** How long to remember a group offset that has vanished at the source, in case it turns out to have been deleted. */
const WATCH_MS = MINUTE_MS;
const RETENTION = 'offsets.retention.minutes';
const BROKER_RESOURCE = 4;

interface Sighting {
  readonly entry: MirroredStateEntry<'offset'>;
  readonly seenMs: number;
  /** A lower bound for the wall time at which this group offset last changed; -Infinity if unknown. */
  movedMs: number;
  missedMs?: number;
}

/** The time span of one read of the source's group offsets, and the topics for which it is complete. */
interface Read {
  readonly fromMs: number;
  readonly toMs: number;
  readonly covers: (topicId: string) => boolean;
}

export class OffsetDeletionDetector {
  /** For each group offset that a Relevo source has removed: the time from its last change to its removal. */
  loggedIdleMs: ReadonlyMap<string, number> = new Map();
  readonly #seen = new Map<string, Sighting>();

  /** The groups that have offsets at the source, or had some a moment ago. */
  get groups(): string[] {
    return [...new Set([...this.#seen.values()].map(({ entry }) => entry.group))];
  }

  /** Compares all current group offsets of the source (`found`) with earlier ones, and returns the deleted. */
  async deletedSince(
    source: SourceCluster,
    found: readonly MirroredStateEntry<'offset'>[],
    { fromMs, toMs, covers }: Read,
  ): Promise<MirroredStateEntry<'offset'>[]> {
    const missing = new Map(this.#seen);
    for (const entry of found) {
      const key = mirroredGroupOffsetMapKey(entry.topicId, entry.partition, entry.group);
      const last = missing.get(key);
      const movedMs =
        (last?.entry.offset === entry.offset ? last.movedMs : last?.seenMs) ?? -Infinity;
      this.#seen.set(key, { entry, seenMs: fromMs, movedMs });
      missing.delete(key);
    }
    const retentionMs = missing.size > 0 ? await retentionOf(source) : 0;
    return [...missing].flatMap(([key, last]) => {
      last.missedMs ??= toMs;
      if (!covers(last.entry.topicId)) last.movedMs = -Infinity;
      if (toMs - last.missedMs > WATCH_MS) this.#seen.delete(key);
      return (this.loggedIdleMs.get(key) ?? last.missedMs - last.movedMs) < retentionMs
        ? last.entry
        : [];
    });
  }
}

/** Returns the lowest `offsets.retention.minutes` of the source's brokers, in ms. Unknown counts as 1 minute. */
async function retentionOf(source: SourceCluster): Promise<number> {
  const asked = (await source.metadata([])).nodes.map(async (node) => {
    const resources = [
      { resourceType: BROKER_RESOURCE, resourceName: `${node}`, configurationKeys: [RETENTION] },
    ];
    const { results } = await source.call(node, DescribeConfigsApi, () =>
      describeConfigsRequest({ resources }),
    );
    return Number(results[0]?.configs.find(({ name }) => name === RETENTION)?.value) || 1;
  });
  return Math.min(...(await Promise.all(asked))) * MINUTE_MS;
}
