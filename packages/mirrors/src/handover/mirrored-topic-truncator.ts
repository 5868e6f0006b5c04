/**
 * Truncates a mirror's topics for a failover (phase `rewinding`), or when a former primary becomes
 * a mirror (`rejoining`). First it waits for appends to stop, backs up the records to be removed,
 * and resets groups, queues and MQTT sessions. Each step is idempotent, so any broker can take
 * over.
 */
import { ApiError } from '@relevo/base/errors';
import { Semaphore } from '@relevo/base/semaphore';
import { NO_MIRROR_DIVERGENCE_POINT } from '@relevo/controller/mirrors/mirror-moments';
import { awaitsMirrorTruncation, topicsOfMirror } from '@relevo/controller/parts/mirrors';
import type {
  MirrorDivergencePoint,
  MirroredTopic,
  MirrorEntry,
  MirrorPhase,
} from '@relevo/controller/parts/mirrors';
import type { LiveTopic } from '@relevo/controller/metadata/topic-image';
import { shortMirrorArguments } from '@relevo/domain/mirror-hints';
import { errorMessageWithRetryAdvice } from '@relevo/domain/transient-errors';
import { topicEnds } from '@relevo/rpc/gen/cluster/controller-admin';
import type { PartitionProgress } from '@relevo/rpc/gen/cluster/mirror-peers';
import { abridgedList, formatMessageWithNames, groupBy } from '../copy-support.ts';
import type { MirrorLink } from '../mirror-link.ts';
import type { MirrorMetadataWriter } from '../mirror-metadata-writer.ts';
import { saveFirstFailoverPoint } from '../moments/first-failover-point.ts';
import type { FirstFailoverPointDeps } from '../moments/first-failover-point.ts';
import { readMirroredState } from '../moments/stored-state.ts';
import type { MirroredStateImportRunner } from '../state/mirrored-state-import-runner.ts';
import type { MirrorClusterProgress } from '../status.ts';
import { planPartitionRejoin, mirrorRejoinWarnings } from './partition-rejoin-plan.ts';
import type { PartitionRejoinPlan } from './partition-rejoin-plan.ts';
import { safeTruncationOffsets } from './rewind-offsets.ts';
import type { TruncationOffsetsDeps } from './rewind-offsets.ts';
import { listStrandedRecordBackupTopics, StrandedRecordBackup } from './stranded-records.ts';
import type { LocalLogRange, StrandedRecordBackupDeps } from './stranded-records.ts';

const PARTITIONS_AT_ONCE = 16;
const RETRY_MS = 250;
export const MIRROR_OPERATOR_NOTES_MAX = 1_000;

export interface MirroredTopicTruncatorDeps
  extends StrandedRecordBackupDeps, FirstFailoverPointDeps, TruncationOffsetsDeps {
  readonly changes: MirrorMetadataWriter;
  readonly stateImport: MirroredStateImportRunner;
  readonly progress: () => Promise<MirrorClusterProgress>;
}

interface Rewound {
  readonly entry: MirroredTopic;
  readonly topic: LiveTopic;
  readonly cut: MirrorDivergencePoint;
}

export class MirroredTopicTruncator {
  problems: readonly string[] = [];
  readonly #link: MirrorLink;
  readonly #deps: MirroredTopicTruncatorDeps;
  readonly #slots = new Semaphore(PARTITIONS_AT_ONCE);
  /** Messages for the operator. They are kept across retries, since a retry may not produce them again. */
  readonly #notes = new Set<string>();
  #dueMs = 0;

  constructor(link: MirrorLink, deps: MirroredTopicTruncatorDeps) {
    this.#link = link;
    this.#deps = deps;
  }

  /** Truncates the mirror's topics that are waiting for a truncation. Call it regularly; it never rejects. */
  async run(mirror: MirrorEntry): Promise<void> {
    const { clock } = this.#deps;
    if (clock.monotonicMs() < this.#dueMs) return;
    this.#dueMs = Infinity;
    try {
      await this.#finish(mirror, 'rewinding');
      await this.#finish(mirror, 'rejoining');
      [this.problems, this.#dueMs] = [[], 0];
    } catch (error) {
      const open = topicsOfMirror(this.#deps.image(), mirror.name).filter(
        ({ phase }) => phase !== 'promoted',
      );
      const stuck = open.filter(awaitsMirrorTruncation).map(({ name }) => name);
      const selection = shortMirrorArguments(mirror.name, stuck, open);
      this.problems = [
        `the logs cannot be rewound yet: ${errorMessageWithRetryAdvice(error)}; "relevo mirror failover ${selection} --as-copied" makes them writable as they are`,
      ];
      this.#dueMs = clock.monotonicMs() + RETRY_MS;
    }
  }

  async #finish({ name, changeId }: MirrorEntry, phase: MirrorPhase): Promise<void> {
    const { changes, stateImport, progress } = this.#deps;
    const image = this.#deps.image();
    const all = topicsOfMirror(image, name).flatMap((entry): Rewound[] => {
      const topic = image.topicsById.get(entry.topicId);
      return topic && entry.phase === phase
        ? [{ entry, topic, cut: entry.cut ?? NO_MIRROR_DIVERGENCE_POINT }]
        : [];
    });
    if (all.length === 0) return;
    const { partitionAt } = await progress();
    const logsOf = ({ id, partitions }: LiveTopic): PartitionProgress[] =>
      partitions
        .flatMap((_, number) => partitionAt(id, number) ?? [])
        .filter(({ isStill }) => isStill);
    const toCut = all.filter(({ cut }) => cut.ends.length > 0);
    if (toCut.some(({ topic }) => logsOf(topic).length < topic.partitions.length)) return;
    await stateImport.fenceWriters(all.map(({ entry }) => entry));

    const results = new Map<Rewound, { readonly ends: number[]; readonly savedRecords: number }>();
    await allEnded(
      toCut.map(async (one) => results.set(one, await this.#prepare(one, logsOf(one.topic)))),
    );
    // Cap the failover offsets at the local log ends, which an unclean election may have lowered.
    // Otherwise group offsets could point past the end of a log.
    const short = new Set<string>();
    const entries = all.map(({ entry, cut }) => {
      const ends = cut.ends.map((end, at) =>
        Math.min(end, partitionAt(entry.topicId, at)?.endOffset ?? 0),
      );
      if (phase === 'rewinding' && ends.join() !== cut.ends.join()) short.add(entry.name);
      return { ...entry, cut: { ...cut, ends } };
    });
    for (const note of formatMessageWithNames('these copies have lost records of the moment', [
      ...short,
    ]))
      this.#notes.add(note);
    const moment = image.mirrorMoments.get(name);
    if (phase === 'rejoining') {
      if ([...results.values()].every(({ ends }) => ends.every((end) => end < 0)))
        await saveFirstFailoverPoint(this.#deps, this.#link, { name, changeId }, entries);
      for (const note of await stateImport.forget(this.#link, entries)) this.#notes.add(note);
    } else {
      const state = moment
        ? await readMirroredState(this.#deps, moment)
        : new Map<string, Uint8Array>();
      for (const note of await stateImport.apply(this.#link, state, entries)) this.#notes.add(note);
    }
    const isWhole = short.size === 0;
    const outside = toCut.length > 0 ? all.filter((one) => !toCut.includes(one)) : [];
    for (const note of formatMessageWithNames(
      'these topics were outside the moment, so they may lack records, also of work that groups count as done',
      phase === 'rewinding' ? outside.map(({ topic }) => topic.name) : [],
    ))
      this.#notes.add(note);
    const inexact = all.filter(
      ({ cut }) => phase === 'rewinding' && !(cut.isConsistent && isWhole),
    );
    for (const note of formatMessageWithNames(
      'if a rejoin had not copied everything again, the missing records are in its old copy',
      inexact.flatMap(({ topic }) => listStrandedRecordBackupTopics(image, topic)),
    ))
      this.#notes.add(note);
    const topics = all.map((one, at) => {
      const { ends = [], savedRecords = 0 } = results.get(one) ?? {};
      const notes = at === 0 ? abridgedList([...this.#notes], MIRROR_OPERATOR_NOTES_MAX) : [];
      // Report a failover as consistent only if records and group offsets were rolled back to the
      // same time. The times can differ if the topic was deleted and restored during the failover.
      const isConsistent =
        one.cut.isConsistent &&
        isWhole &&
        (phase === 'rejoining' || one.cut.timeMs === moment?.timeMs);
      return topicEnds({
        topicId: one.topic.id,
        ends,
        cut: { ...one.cut, isConsistent, savedRecords, notes },
      });
    });
    const value = { event: 'rewound', topics, problem: '', closes: false };
    await changes.alter({
      name,
      basis: changeId,
      id: changeId,
      change: { case: 'transition', value },
    });
    this.#notes.clear();
  }

  /** Backs up the records that will be truncated from the topic, and returns the offsets to truncate to. */
  async #prepare(
    one: Rewound,
    logs: readonly PartitionProgress[],
  ): Promise<{ ends: number[]; savedRecords: number }> {
    const { entry, topic, cut } = one;
    const savedRecords = await this.#save(new StrandedRecordBackup(topic, cut, this.#deps), logs);
    if (entry.phase === 'rejoining')
      return { ends: await this.#prepareRejoin(one, logs), savedRecords };
    const wanted = logs.map(({ partition, endOffset }) => {
      const end = cut.ends[partition] ?? 0;
      return end < endOffset ? end : -1;
    });
    return { ends: await safeTruncationOffsets(this.#deps, topic.id, wanted), savedRecords };
  }

  /**
   * Prepares a formerly writable topic to become a mirror. Returns the offsets to truncate its logs
   * to, after backing up the records that will have to be fetched again from the source.
   */
  async #prepareRejoin({ topic, cut }: Rewound, logs: readonly LocalLogRange[]): Promise<number[]> {
    const { id, name } = topic;
    const deps = {
      clock: this.#deps.clock,
      source: this.#link.source,
      reachable: (wanted: readonly number[]) => safeTruncationOffsets(this.#deps, id, wanted),
    };
    const decide = (): Promise<PartitionRejoinPlan[]> =>
      this.#slots.run(() => planPartitionRejoin({ name, cut, logs }, deps));
    const course = await decide();
    const notes: string[] = [];
    for (const [kind, all] of groupBy(course, ({ whyWhole }) => (whyWhole ? 'whole' : 'tail'))) {
      const oldCopy = new StrandedRecordBackup(topic, cut, this.#deps, kind);
      const parts = all.map((log) => ({
        ...log,
        startOffset: Math.max(log.startOffset, log.copyFrom),
      }));
      if ((await this.#save(oldCopy, parts)) > 0)
        notes.push(
          `the old copy of topic "${name}" is saved in "${oldCopy.savedTopic}": delete that when the mirror has caught up`,
        );
    }
    const ends = course.map(({ rewindTo }) => rewindTo);
    // Backing up the records can take long, and the source's retention may have deleted some of
    // them meanwhile. So check that the truncation offsets are still right.
    if (notes.length > 0 && (await decide()).some(({ rewindTo }, at) => rewindTo !== ends[at]))
      throw new ApiError(
        'OFFSET_NOT_AVAILABLE',
        `the cut of topic "${name}" has moved during its save`,
      );
    for (const note of [...mirrorRejoinWarnings(name, cut, course), ...notes])
      this.#notes.add(note);
    return ends;
  }

  /** Copies records that will be truncated from these logs to a backup topic. Returns their number. */
  async #save(records: StrandedRecordBackup, logs: readonly LocalLogRange[]): Promise<number> {
    const counts = await allEnded(logs.map((log) => this.#slots.run(() => records.save(log))));
    return counts.reduce((sum, count) => sum + count, 0);
  }
}

/** Like `Promise.all`, but waits for the rest after a failure, so that attempts do not overlap. */
const allEnded = <Result>(all: readonly Promise<Result>[]): Promise<Result[]> =>
  Promise.allSettled(all).then(() => Promise.all(all));
