/**
 * Finds the offset at which a sink resumes. Each failover or restore gives a topic a new "timeline"
 * id, and the target stores offsets per timeline. The first task on a new timeline does this:
 *
 * 1. Reads the target's offset for the old timelines. Stops if it covers records that the topic lost.
 * 2. Commits that offset to the group, still with the old timeline's id as metadata.
 * 3. Overwrites ("seals") the target's old offsets with a marker that stops the old cluster's workers.
 * 4. Moves the records that await a retry to the new timeline, and commits with the new id.
 *
 * The steps are safe to repeat after a crash.
 */
import { createHash } from 'node:crypto';
import { partitionName } from '@relevo/base/ids';
import type { Admin } from '@relevo/client';
import { checkTimelinePosition, timelineIdsOf } from '@relevo/domain/timeline';
import type { TopicHistory } from '@relevo/domain/timeline';
import type { SinkPartition, SinkWriter } from '../connector.ts';
import { FatalError } from '../errors.ts';
import type { SinkPipeline } from '../pipeline/pipeline.ts';
import { undefinedIfNotFound } from '../status.ts';
import { isTableSink } from '../table-sink.ts';
import type { TableWriter } from '../table-sink.ts';
import { moveDeferredRecords } from './deferred-records.ts';
import { requireTimelineForkAccepted } from './forks.ts';
import type { PipelineTask } from './task.ts';

/**
 * After a failover or restore, we fence the old cluster's workers by overwriting their offset in
 * the target with a marker. Markers are at least this large, which no real offset is.
 */
const MARK_MIN = 2 ** 52;

interface Deps {
  readonly pipeline: SinkPipeline;
  readonly task: PipelineTask;
  readonly admin: Admin;
}

type Writer = SinkWriter & Pick<TableWriter, 'deferred'>;

/** Works out the topic id, offset and checkpoint to pass to the sink's `open`, also after a failover or restore. */
export async function findSinkPosition(deps: Deps, signal: AbortSignal): Promise<SinkPartition> {
  const owned = deps.task.partition;
  const { topic, topicId, partition, offset } = owned.progress('').offset;
  const history = await deps.admin.describeTopic(topic, { signal });
  if (history.topicId !== topicId) throw new Error(`"${topic}" was deleted and created again`);
  const { id, ancestors } = history.timeline;
  const timelineAt = (at: number): string =>
    ancestors.find(({ ends }) => at < (ends[partition] ?? 0))?.id ?? id;
  const [, committedId, checkpoint = ''] = /^(\S{22}) (.*)/s.exec(owned.metadata ?? '') ?? [];
  const from = { topic, topicId: id, timelineAt, partition, offset, checkpoint, signal };
  const ids = timelineIdsOf(history);
  if (committedId !== undefined && !ids.includes(committedId)) {
    // The offset was committed for another topic of the same name. Before metadata.version 17,
    // offsets could survive if their topic was deleted and recreated at once.
    if (ids.length > 1)
      requireTimelineForkAccepted(deps.pipeline, history.timeline, {
        problem: `its offset ${offset} in ${partitionName(topic, partition)} is from the timeline ${committedId}, which the topic does not know`,
        outcome: 'copy the partition again from its start',
      });
    return { ...from, offset: 0, checkpoint: '' };
  }
  if (committedId === id || ids.length === 1) return from;
  return { ...from, offset: await new SinkFailover(from, history, deps).run(committedId) };
}

/** Throws if a promoted or restored copy of the topic has since taken over writing to the target. */
export function requireSinkNotTakenOver(
  writer: SinkWriter,
  { topic, partition }: SinkPartition,
): void {
  if (!isSealed(writer)) return;
  throw new FatalError(
    `a promoted or restored copy of ${partitionName(topic, partition)} has taken the target over; run the pipeline at that cluster, or give it a new name to copy everything again from here`,
  );
}

class SinkFailover {
  readonly #from: SinkPartition;
  readonly #history: TopicHistory;
  readonly #deps: Deps;
  readonly #writers: Writer[] = [];
  #isForked = false;

  constructor(from: SinkPartition, history: TopicHistory, deps: Deps) {
    this.#from = from;
    this.#history = history;
    this.#deps = deps;
  }

  /** Moves the sink's position to the failed-over or restored topic, and returns the offset at which to resume. */
  async run(committedId: string | undefined): Promise<number> {
    let { offset } = this.#from;
    try {
      for (const id of await this.#earlierIds(committedId)) {
        const reached = await this.#offsetUnderTopicId(id, id === committedId);
        if (reached !== undefined) await this.#commit(id, (offset = reached));
      }
      await this.#handOver(offset);
      // A sink that has written nothing commits no metadata, so that it can still skip a lost start.
      if (offset > 0 || committedId !== undefined) await this.#commit(this.#from.topicId, offset);
      return offset;
    } finally {
      await Promise.allSettled(this.#writers.map(async (writer) => writer.close?.()));
    }
  }

  async #earlierIds(committedId: string | undefined): Promise<string[]> {
    const { pipeline, task, admin } = this.#deps;
    const ids = timelineIdsOf(this.#history).slice(0, -1);
    if (committedId !== undefined) return ids.slice(ids.indexOf(committedId));
    // If `orders` was restored as `orders-2`, both have the same earlier topic ids. If the pipeline
    // reads both, leave out those ids, because the offsets stored under them belong to `orders`.
    const read = (await task.deps.member.groupOffsets()).map(({ topic }) => topic);
    const others = [...new Set([...pipeline.topics, ...read])].filter(
      (one) => one !== this.#from.topic,
    );
    const described = await Promise.all(
      others.map((one) => admin.describeTopic(one).catch(undefinedIfNotFound)),
    );
    const taken = new Set(described.flatMap((one) => (one ? timelineIdsOf(one) : [])));
    return ids.filter((id) => !taken.has(id));
  }

  /** Returns how far the sink got under `id`, the topic's id before a failover or restore. Undefined if unknown. */
  async #offsetUnderTopicId(id: string, isCommitted: boolean): Promise<number | undefined> {
    const [from, history, { pipeline }] = [this.#from, this.#history, this.#deps];
    const name = partitionName(from.topic, from.partition);
    const writer = await this.#open({
      topicId: id,
      ...(!isCommitted && { offset: 0, checkpoint: '' }),
    });
    if (isSealed(writer)) {
      if (!timelineIdsOf(history).some((known) => markOf(known) === writer.offset))
        requireTimelineForkAccepted(pipeline, history.timeline, {
          problem: `another promoted or restored copy of ${name} has written to the target, which may have records that this topic lacks`,
          outcome: `go on at offset ${from.offset}, which may repeat records`,
        });
      return undefined;
    }
    const stored = writer.offset ?? (await writer.recover?.());
    if (!isCommitted && !stored) return undefined;
    if (stored === undefined)
      pipeline.logger.warn(
        'the topic was moved or restored, and the target cannot tell whether it has got later records that the topic lacks',
        { partition: name, offset: from.offset },
      );
    const offset = stored ?? from.offset;
    const checked = checkTimelinePosition(history, { id, partition: from.partition, offset });
    if (checked.kind !== 'forked') return offset;
    requireTimelineForkAccepted(pipeline, history.timeline, {
      problem: `the target has got the offsets ${checked.from} to ${offset - 1} of ${name} before a failover or restore, and the topic does not have all of those records any more. Keep or remove them in the target`,
      outcome: `go on with the new records from offset ${checked.resumeAt}`,
    });
    this.#isForked = true;
    return checked.resumeAt;
  }

  async #handOver(offset: number): Promise<void> {
    const { topicId, partition } = this.#from;
    const isTable = isTableSink(this.#deps.pipeline.connector);
    const earlier = [...this.#writers];
    const mark = markOf(topicId);
    for (const writer of earlier.filter((one) => one.offset !== mark))
      await (isTable ? writer.write([], mark) : writer.seal?.(mark));
    const { offset: stored = offset, deferred: to } = await this.#open({ offset });
    if (stored > offset && this.#isForked && !isTable)
      throw new FatalError(
        `the connector would skip to offset ${stored}; let it store offsets by topicId, or set its offset of partition ${partition} to ${offset}`,
      );
    // If the target's offset is not the one we passed, another task has emptied the table for a
    // truncate event. The old records that await a retry are then obsolete, so do not carry them
    // over.
    if (stored !== offset) return;
    for (const { deferred: from } of earlier)
      if (from && to) await moveDeferredRecords({ from, to }, { partition, offset });
  }

  async #open(changes: Partial<SinkPartition>): Promise<Writer> {
    const writer = await this.#deps.pipeline.connector.open({ ...this.#from, ...changes });
    this.#writers.push(writer);
    return writer;
  }

  #commit(id: string, offset: number): Promise<void> {
    const { partition, deps } = this.#deps.task;
    return deps.committer.commit(partition.progress(`${id} ${this.#from.checkpoint}`, offset));
  }
}

const isSealed = ({ offset = 0 }: SinkWriter): boolean => offset >= MARK_MIN;

const markOf = (timelineId: string): number =>
  MARK_MIN + createHash('sha256').update(timelineId).digest().readUIntBE(0, 6);
