/**
 * A mirror's coordinator periodically copies topics, settings, schemas, ACLs and group offsets from
 * the source cluster, and completes promotions, which make mirrored topics writable. It runs on the
 * live broker with the lowest id. Its only state is its latest result, so any broker can take over,
 * and for a moment two coordinators may run.
 */
import { uuidFromBytes, ZERO_UUID } from '@relevo/base/ids';
import type { InjectableIoPorts } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import type {
  MirrorChange,
  MirroredTopicTransition,
} from '@relevo/controller/mirrors/mirror-changes';
import { NO_MIRROR_DIVERGENCE_POINT } from '@relevo/controller/mirrors/mirror-moments';
import { MIRROR_COPIED_TOPIC_SETTINGS } from '@relevo/controller/mirrors/mirror-rules';
import { isTopicStillMirrored, topicsOfMirror } from '@relevo/controller/parts/mirrors';
import type { MirrorEntry, MirroredTopic } from '@relevo/controller/parts/mirrors';
import type { LiveTopic } from '@relevo/controller/metadata/topic-image';
import {
  MQTT_RETAINED_MESSAGES_TOPIC,
  MQTT_SESSIONS_TOPIC,
} from '@relevo/coordination/carried/entries';
import { hasRetryAdvice, errorMessageWithRetryAdvice } from '@relevo/domain/transient-errors';
import { isUnfinishedSwitch } from '@relevo/domain/mirror-hints';
import { SCHEDULES_TOPIC } from '@relevo/domain/schedules';
import { firstTimeline, timelineForkBetween } from '@relevo/domain/timeline';
import type { TopicTimeline } from '@relevo/domain/timeline';
import { TRANSACTIONS_TOPIC } from '@relevo/domain/transactions-topic';
import { topicEnds } from '@relevo/rpc/gen/cluster/controller-admin';
import type { MirrorProgress } from '@relevo/rpc/gen/cluster/mirror-peers';
import type { AclSync } from './acl-sync.ts';
import { abridgedList } from './copy-support.ts';
import type { GroupOffsetSync } from './group-offset-sync.ts';
import {
  MIRROR_OPERATOR_NOTES_MAX,
  MirroredTopicTruncator,
} from './handover/mirrored-topic-truncator.ts';
import type { MirroredTopicTruncatorDeps } from './handover/mirrored-topic-truncator.ts';
import { unfinishedSwitchProblems } from './handover/unfinished-switch.ts';
import {
  groupsStillReadingSource,
  countStrandedOffsets,
  countUnmirroredOffsets,
  withoutReverseMirrors,
} from './leftovers.ts';
import { mirroringHaltReason } from './mirror-link.ts';
import type { MirrorLink } from './mirror-link.ts';
import type { MirrorMetadataWriter } from './mirror-metadata-writer.ts';
import { describeMirrorSourceTopics } from './moments/ask-source.ts';
import { FailoverPointTracker } from './moments/failover-point-tracker.ts';
import type { FailoverPointTrackerDeps } from './moments/failover-point-tracker.ts';
import { hasLostHistory, isLostAtSource, lostHistoryMessage } from './moments/lost-history.ts';
import type { SchemaSyncScheduler } from './schema-sync-scheduler.ts';
import {
  fetchSourceOffsets,
  topicsSelectedByMirror,
  unmirrorableTopicReason,
} from './source-topics.ts';
import { MirrorSourceError } from './source/source.ts';
import type { SourceMetadata, SourceTopic } from './source/source.ts';
import type { LocalCoordinators } from './state/adoptions.ts';
import type { MirrorClusterProgress } from './status.ts';
import { readMirrorableSourceTopicSettings } from './topic-contexts.ts';
import type { MirroredSchemaContextDeps } from './topic-contexts.ts';

/**
 * These internal topics are first needed in a failover, and could not be created then if a broker
 * were down. So a standby site creates those that its source has.
 */
const STANDBY_TOPICS = [
  TRANSACTIONS_TOPIC,
  MQTT_SESSIONS_TOPIC,
  MQTT_RETAINED_MESSAGES_TOPIC,
  SCHEDULES_TOPIC,
];
const REFRESH_MS = 5_000;
/** The sync interval after a transient error. It is short, so that the status soon stops showing the error. */
const PASSING_REFRESH_MS = 1_000;
const PROMOTION_POLL_MS = 100;
const PROBLEMS_MAX = 20;

export interface MirrorCoordinatorDeps
  extends
    Pick<InjectableIoPorts, 'clock' | 'random' | 'logger'>,
    MirroredTopicTruncatorDeps,
    FailoverPointTrackerDeps,
    MirroredSchemaContextDeps {
  readonly image: () => ClusterImage;
  readonly changes: MirrorMetadataWriter;
  readonly groupOffsets: GroupOffsetSync;
  readonly aclCopy: AclSync;
  readonly localState: LocalCoordinators;
  readonly schemas: SchemaSyncScheduler;
  readonly progress: () => Promise<MirrorClusterProgress>;
}

export type MirrorSyncOutcome = Pick<
  MirrorProgress,
  'problems' | 'warnings' | 'stranded' | 'strandedGroups' | 'lingeringGroups' | 'waiting'
>;

export const topicNotAdoptedMessage = (topic: string): string =>
  `topic "${topic}" exists here already, and a mirror never adopts a topic: use --exclude, or delete it here if nobody needs its records`;

export class MirrorCoordinator {
  readonly #link: MirrorLink;
  readonly #deps: MirrorCoordinatorDeps;
  readonly #rewinder: MirroredTopicTruncator;
  /** Tracks the offsets and group state that a failover would restore. Undefined while nothing is mirrored. */
  #failoverPoints: FailoverPointTracker | undefined;
  #layout: string | undefined;
  #outcome: MirrorSyncOutcome = {
    problems: [],
    warnings: [],
    stranded: [],
    strandedGroups: [],
    lingeringGroups: [],
    waiting: [],
  };
  #promotionProblems: readonly string[] = [];
  #refreshedMs = -Infinity;
  #polledMs = -Infinity;
  #refreshedFor = '';
  #isRunning = false;

  constructor(link: MirrorLink, deps: MirrorCoordinatorDeps) {
    this.#link = link;
    this.#deps = deps;
    this.#rewinder = new MirroredTopicTruncator(link, deps);
  }

  /**
   * The result of the last sync with the source cluster. Its failures are reported as problems if
   * the mirror is copying records now, and only as warnings if the copying is paused or has ended.
   */
  get outcome(): MirrorSyncOutcome {
    const { problems, warnings } = this.#outcome;
    const failures = [...new Set([...this.#promotionProblems, ...problems])].slice(0, PROBLEMS_MAX);
    const stuck = this.#rewinder.problems;
    const moments = this.#failoverPoints?.findings ?? { problems: [], warnings: [] };
    return this.#isCopying
      ? {
          ...this.#outcome,
          problems: [...stuck, ...failures, ...moments.problems],
          warnings: [...warnings, ...moments.warnings],
        }
      : { ...this.#outcome, problems: stuck, warnings: [...failures, ...warnings] };
  }

  /**
   * Whether the mirror still copies records. While it is paused, and once all its topics are
   * promoted (made writable), the source cluster is only monitored, and may be shut down.
   */
  get #isCopying(): boolean {
    const mirror = this.#deps.image().mirrors.get(this.#link.name);
    return (
      mirror?.isPaused === false && (!mirror.isClosed || this.#topics().some(isTopicStillMirrored))
    );
  }

  /** Frees the in-memory copy of the source's group state, when this broker has nothing to coordinate. */
  resign(): void {
    this.#failoverPoints = undefined;
  }

  /**
   * Advances pending promotions of mirrored topics, and syncs with the source cluster when that is
   * due. Call it regularly; it never rejects.
   */
  async run(mirror: MirrorEntry): Promise<void> {
    const { clock, logger } = this.#deps;
    // Start these two tasks first and do not await them: the code below blocks if the source is
    // down.
    void this.#rewinder.run(mirror);
    if (this.#topics().some(isTopicStillMirrored)) this.#failoverPointTracker.run(mirror);
    else this.resign();
    if (this.#isRunning) return;
    this.#isRunning = true;
    const before = this.outcome.problems;
    if (clock.monotonicMs() >= this.#polledMs + PROMOTION_POLL_MS) {
      this.#promotionProblems = await this.#promote(mirror).catch((error: unknown) => [
        errorMessageWithRetryAdvice(error),
      ]);
      this.#polledMs = clock.monotonicMs();
    }
    const refreshMs = Math.min(
      this.#link.options.refreshMs || REFRESH_MS,
      before.some(hasRetryAdvice) || before.some(isUnfinishedSwitch)
        ? PASSING_REFRESH_MS
        : Infinity,
    );
    const isDue = clock.monotonicMs() >= this.#refreshedMs + refreshMs;
    const layout = this.#failoverPoints?.layout ?? this.#layout;
    if (isDue || this.#refreshedFor !== mirror.changeId || layout !== (this.#layout ??= layout)) {
      this.#layout = layout;
      await this.#syncWithSource(mirror);
      [this.#refreshedMs, this.#refreshedFor] = [clock.monotonicMs(), mirror.changeId];
    }
    const [why] = this.outcome.problems.filter((one) => !before.includes(one));
    if (why !== undefined)
      logger.warn('a mirror has a problem; will retry', { mirror: mirror.name, why });
    this.#isRunning = false;
  }

  get #failoverPointTracker(): FailoverPointTracker {
    return (this.#failoverPoints ??= new FailoverPointTracker(this.#link, this.#deps));
  }

  /** Creates the selected topics, and gives them the partitions and settings of their sources. Returns the problems. */
  async #followTopics(mirror: MirrorEntry, topics: readonly SourceTopic[]): Promise<string[]> {
    const { image, random } = this.#deps;
    const { source, options } = this.#link;
    const before = image();
    const entries = new Map(topicsOfMirror(before, mirror.name).map((one) => [one.name, one]));
    const followed = topics.filter(({ name, id, error }) => {
      const entry = entries.get(name);
      if (entry === undefined) return !mirror.isClosed && error === 'NONE';
      return (
        isTopicStillMirrored(entry) &&
        entry.sourceTopicId === id &&
        before.topicsById.has(entry.topicId)
      );
    });
    const settings = await readMirrorableSourceTopicSettings(this.#deps, this.#link, followed);
    const described = await describeMirrorSourceTopics(source, followed);
    /**
     * Returns the source topic's timeline: an identifier that changes when a restore or failover
     * may have given its offsets other records. Undefined if the source is too old to have topic
     * ids.
     */
    const timelineAtSource = (name: string, id: string): TopicTimeline | undefined => {
      if (described === undefined) return id === ZERO_UUID ? undefined : firstTimeline(id);
      const topic = described.get(name);
      if (topic?.id !== id) throw new MirrorSourceError('it has just been deleted at the source');
      return topic.timeline;
    };
    const problems: string[] = [];
    for (const {
      name,
      id: sourceTopicId,
      partitions: { length: partitions },
    } of followed) {
      const here = before.topicsByName.get(name);
      if (here !== undefined && !entries.has(name)) {
        problems.push(topicNotAdoptedMessage(name));
        continue;
      }
      try {
        const config = new Map(settings(name).config);
        const isSame = [...MIRROR_COPIED_TOPIC_SETTINGS, ...config.keys()].every(
          (one) => here?.config.get(one) === config.get(one),
        );
        const timeline = await this.#timelineFor(here, timelineAtSource(name, sourceTopicId));
        if (here && isSame && !timeline && here.partitions.length >= partitions) continue;
        const ids = { topicId: uuidFromBytes(random.bytes(16)), sourceTopicId };
        const value = {
          name,
          ...ids,
          partitions,
          config,
          timeline,
          replicationFactor: options.replicationFactor,
        };
        await this.#alter(mirror, { case: 'follow', value });
      } catch (error) {
        problems.push(`topic "${name}": ${errorMessageWithRetryAdvice(error)}`);
      }
    }
    return problems;
  }

  /**
   * Returns the source topic's new timeline if the copy should adopt it, or else undefined. A
   * timeline identifies a history of records, and changes at a failover or restore. The copy adopts
   * it only if all its partitions still match the source's logs.
   */
  async #timelineFor(
    copy: LiveTopic | undefined,
    theirs: TopicTimeline | undefined,
  ): Promise<TopicTimeline | undefined> {
    if (copy === undefined) return theirs;
    const own = copy.history.timeline;
    if (!own || !theirs || own.id === theirs.id || !timelineForkBetween(own, theirs))
      return undefined;
    const { partitionAt } = await this.#deps.progress();
    return copy.partitions.every((_, number) => partitionAt(copy.id, number)?.isChecked)
      ? theirs
      : undefined;
  }

  /**
   * Copies topics, schemas, ACLs and group offsets once, and counts the offsets that exist only at
   * the source. If a step fails, later steps still run, and its previous count is kept.
   */
  async #syncWithSource(mirror: MirrorEntry): Promise<void> {
    const { image, groupOffsets, aclCopy, schemas } = this.#deps;
    const link = this.#link;
    const problems: string[] = [];
    const warnings: string[] = [];
    const note = (error: unknown): void => void problems.push(errorMessageWithRetryAdvice(error));
    const look = await this.#readSourceMetadata().catch(note);
    if (!look) {
      this.#outcome = { ...this.#outcome, problems, warnings };
      return;
    }
    const { metadata, unfinishedSwitch } = look;
    problems.push(...unfinishedSwitch);
    if (this.#isCopying) {
      const selected = topicsSelectedByMirror(link, metadata);
      problems.push(...((await this.#followTopics(mirror, selected).catch(note)) ?? []));
      warnings.push(...((await schemas.recent().catch(note)) ?? []));
      const followed = this.#topics().filter(
        (one) => isTopicStillMirrored(one) && link.selectsTopic(one.name),
      );
      // A source that has lost its topics has lost its ACLs too, and a failover needs the copied ones.
      if (hasLostHistory(followed, (one) => isLostAtSource(metadata, one)))
        problems.unshift(lostHistoryMessage(mirror.name));
      else warnings.push(...((await aclCopy.copy(link).catch(note)) ?? []));
      for (const name of STANDBY_TOPICS.filter((one) => metadata.topics.has(one)))
        this.#deps.localState.create(name).catch((error: unknown) =>
          this.#deps.logger.warn('a failover would lack an internal topic; will retry', {
            why: errorMessageWithRetryAdvice(error),
          }),
        );
      // Copy no group offsets for a topic that has diverged or was created again at the source:
      // they would point to different records here.
      const topics = this.#topics().filter(
        (one) =>
          isTopicStillMirrored(one) &&
          unmirrorableTopicReason(metadata.topics.get(one.name), one) === undefined &&
          mirroringHaltReason(image(), link, one) === undefined,
      );
      warnings.push(...((await groupOffsets.copy(link, topics).catch(note)) ?? []));
    }
    const [view, last] = [{ link, mirror, metadata }, this.#outcome];
    this.#outcome = {
      ...last,
      problems,
      warnings,
      waiting: (await countUnmirroredOffsets(image(), view).catch(note)) ?? last.waiting,
      stranded: (await countStrandedOffsets(image(), view).catch(note)) ?? last.stranded,
      ...(await groupsStillReadingSource(image(), view, groupOffsets).catch(note)),
    };
  }

  /** Reads the source's metadata, and returns the problem of an unfinished switch if there is one. */
  async #readSourceMetadata(): Promise<{
    readonly metadata: SourceMetadata;
    readonly unfinishedSwitch: string[];
  }> {
    const { source } = this.#link;
    const all = await source.metadata();
    const described = await describeMirrorSourceTopics(
      source,
      topicsSelectedByMirror(this.#link, all),
    );
    return {
      metadata: withoutReverseMirrors(this.#deps.image(), all, described),
      unfinishedSwitch: unfinishedSwitchProblems(this.#deps.image(), this.#link.name, described),
    };
  }

  /**
   * Continues making mirrored topics writable, and returns any problems. Once all these topics have
   * caught up with the source (invariant X3), it copies their schemas, ACLs and group state a last
   * time. Then it stops mirroring them in one atomic step, as one application may use them all.
   */
  async #promote(mirror: MirrorEntry): Promise<readonly string[]> {
    const { groupOffsets, aclCopy, schemas, progress, stateImport, clock } = this.#deps;
    const topics = this.#topics().filter(({ phase }) => phase === 'promoting');
    if (topics.length === 0) return [];
    const sources = await this.#verifySourceOrCancel(mirror, topics);
    if (sources === undefined) return [];
    const { partitionAt } = await progress();
    const isCopied = topics.every(({ topicId, ends }) =>
      ends.every((end, number) => {
        const partition = partitionAt(topicId, number);
        return partition?.isChecked === true && partition.endOffset === end;
      }),
    );
    if (!isCopied) return [];
    const problems = await this.#followTopics(mirror, sources);
    if (problems.length > 0) return problems;
    await schemas.next();
    await aclCopy.copy(this.#link);
    await groupOffsets.copy(this.#link, topics);
    const notes = await stateImport.apply(
      this.#link,
      await this.#failoverPointTracker.finalState(topics),
      topics,
    );
    const cut = {
      ...NO_MIRROR_DIVERGENCE_POINT,
      isConsistent: true,
      timeMs: Math.floor(clock.wallMs()),
    };
    const drained = topics.map(({ topicId }, at) =>
      topicEnds({
        topicId,
        cut: { ...cut, notes: at === 0 ? abridgedList(notes, MIRROR_OPERATOR_NOTES_MAX) : [] },
      }),
    );
    if (await this.#verifySourceOrCancel(mirror, topics))
      await this.#transition(mirror, 'drain', drained);
    return [];
  }

  /**
   * Returns the source's metadata of the promoting topics. If one has changed at the source or is
   * no longer copied, cancels the promotion and returns undefined.
   */
  async #verifySourceOrCancel(
    mirror: MirrorEntry,
    topics: readonly MirroredTopic[],
  ): Promise<SourceTopic[] | undefined> {
    const { source } = this.#link;
    const cancels = async (
      whyOf: (topic: MirroredTopic) => string | undefined,
    ): Promise<boolean> => {
      const topic = topics.find(whyOf);
      if (topic === undefined) return false;
      const problem = `the promotion was cancelled because of "${topic.name}": ${whyOf(topic)}`;
      await this.#transition(
        mirror,
        'cancel',
        topics.map(({ topicId }) => topicEnds({ topicId })),
        problem,
      );
      return true;
    };
    if (await cancels((topic) => mirroringHaltReason(this.#deps.image(), this.#link, topic)))
      return undefined;
    const { topics: found } = await source.metadata(topics.map(({ name }) => name));
    if (await cancels((one) => unmirrorableTopicReason(found.get(one.name), one))) return undefined;
    const now = await fetchSourceOffsets(source, [...found.values()], 'latest');
    const growth = ({ name, ends }: MirroredTopic): string | undefined =>
      now.get(name)?.join() === ends.join()
        ? undefined
        : 'it has changed at the source; stop its producers, and promote again';
    return (await cancels(growth)) ? undefined : [...found.values()];
  }

  #transition(
    mirror: MirrorEntry,
    event: string,
    topics: readonly MirroredTopicTransition[],
    problem = '',
  ): Promise<void> {
    return this.#alter(mirror, {
      case: 'transition',
      value: { event, topics, problem, closes: false },
    });
  }

  #alter({ name, changeId }: MirrorEntry, change: MirrorChange['change']): Promise<void> {
    return this.#deps.changes.alter({ name, basis: changeId, id: changeId, change });
  }

  #topics(): MirroredTopic[] {
    const image = this.#deps.image();
    return topicsOfMirror(image, this.#link.name).filter(({ topicId }) =>
      image.topicsById.has(topicId),
    );
  }
}
