/** Imports the state of a source cluster's consumer groups, share groups and MQTT sessions into this cluster. */
import type { Timers } from '@relevo/base/ports';
import { nextTurn } from '@relevo/base/sleep';
import { awaitsMirrorTruncation } from '@relevo/controller/parts/mirrors';
import type { MirroredTopic } from '@relevo/controller/parts/mirrors';
import {
  GROUPS_PAST_TRUNCATION_LABEL,
  UNFENCED_PRODUCERS_LABEL,
  MQTT_RETAINED_MESSAGES_TOPIC,
  MQTT_SESSIONS_TOPIC,
  mirroredEntriesOfType,
  unpackMirroredStateEntry,
} from '@relevo/coordination/carried/entries';
import type { MirroredStateEntry } from '@relevo/coordination/carried/entries';
import { GROUPS_TOPIC, SHARE_STATE_TOPIC } from '@relevo/domain/groups-topic';
import { SCHEDULES_TOPIC } from '@relevo/domain/schedules';
import type { StateFinding, StateScope } from '@relevo/rpc/gen/cluster/mirror-state';
import type { LocalConsumerGroups, EarliestOrLatestOffsetFinder } from '../broker-services.ts';
import { abridgedList, formatMessageWithNames, groupBy } from '../copy-support.ts';
import type { MirrorLink } from '../mirror-link.ts';
import { byGroup, queueEntries, sendMirroredStateToCoordinators } from './adoptions.ts';
import type { MirroredStateDistributionDeps } from './adoptions.ts';
import { sourceTopicKey } from './inexact-state.ts';
import {
  copyShareGroupSettingsOnPromotion,
  previewShareGroupSettingsCopy,
} from './queue-settings.ts';
import { ITEMS_PER_EVENT_LOOP_TURN } from './internal-topic-replayer.ts';

/** The most messages for the operator that an import returns. They take up room in the cluster metadata. */
const NOTES_MAX = 30;

export interface MirroredStateImportRunnerDeps extends MirroredStateDistributionDeps {
  readonly timers: Timers;
  readonly offsets: EarliestOrLatestOffsetFinder;
  readonly groups: Pick<LocalConsumerGroups, 'removeReaders'>;
  /**
   * Aborts the open transactions that write to these topics or belong to these producers, and fences
   * their producers. Rejects unless all coordinators answer.
   */
  readonly fenceTransactions: (touched: {
    readonly topics?: readonly string[];
    readonly producerIds?: readonly number[];
  }) => Promise<void>;
}

export class MirroredStateImportRunner {
  readonly #deps: MirroredStateImportRunnerDeps;

  constructor(deps: MirroredStateImportRunnerDeps) {
    this.#deps = deps;
  }

  /**
   * Imports the source's group and MQTT session state for topics that are about to become writable.
   * Idempotent. Returns messages for the operator, or rejects if a topic's phase changes meanwhile.
   */
  async apply(
    link: MirrorLink,
    state: ReadonlyMap<string, Uint8Array>,
    topics: readonly MirroredTopic[],
  ): Promise<string[]> {
    const parts = groupBy(topics, ({ phase }) => phase).filter(
      ([phase]) => phase === 'promoting' || phase === 'rewinding',
    );
    const scoped = await Promise.all(
      parts.map(async ([, part]) => [await this.#scopeOf(link, part), part] as const),
    );
    const entries: MirroredStateEntry[] = [];
    for (const value of [...state.values()])
      if (entries.push(unpackMirroredStateEntry(value)) % ITEMS_PER_EVENT_LOOP_TURN === 0)
        await nextTurn(this.#deps.timers);
    const findings = await Promise.all(
      scoped.map(([scope, part]) => this.#send(scope, part, entries)),
    );
    return [
      ...mirroredEntriesOfType(entries, 'gap').map(({ text }) => text),
      ...notesOf(findings.flat()),
    ];
  }

  /**
   * Aborts open transactions that wrote to topics which are becoming mirrors (`rejoining`), and
   * fences their producers. Their records in those topics are discarded, so a commit would not be
   * atomic.
   */
  async fenceWriters(entries: readonly MirroredTopic[]): Promise<void> {
    const { localState, freshness, fenceTransactions } = this.#deps;
    const topics = entries.flatMap(({ phase, name }) => (phase === 'rejoining' ? name : []));
    if (topics.length === 0) return;
    await freshness.untilCurrent();
    await localState.retry(() => fenceTransactions({ topics }));
  }

  /**
   * For local topics that are becoming mirrors, moves groups and MQTT sessions back to the offsets
   * at which the two clusters' logs diverge. Returns messages for the operator.
   */
  async forget(link: MirrorLink, topics: readonly MirroredTopic[]): Promise<string[]> {
    const part = topics.filter(({ phase }) => phase === 'rejoining');
    if (part.length === 0) return [];
    const findings = await this.#send(await this.#scopeOf(link, part), part, []);
    // Mirrored offsets can be committed only to groups without members. Evict the members now, so
    // that the mirror need not wait for the session timeout of consumers that have stopped.
    await this.#deps.groups.removeReaders(new Set(part.map(({ name }) => name)), link.selectsGroup);
    return notesOf(findings.filter(({ text }) => text === GROUPS_PAST_TRUNCATION_LABEL));
  }

  /**
   * Copies share groups' start offsets, and returns warnings. From then on, local members of these
   * groups get no records from the mirrored topics until those become writable.
   */
  copyShareStartOffsets(
    link: MirrorLink,
    topics: readonly MirroredTopic[],
    queues: readonly MirroredStateEntry<'queue'>[],
  ): Promise<string[]> {
    return this.#importForMirroringTopics(link, topics, SHARE_STATE_TOPIC, queues);
  }

  /** Warns of share groups whose settings in the source cluster would not take effect in this cluster. */
  async compareSettings(link: MirrorLink, topics: ReadonlySet<string>): Promise<string[]> {
    return notesOf(await previewShareGroupSettingsCopy(this.#deps, link, topics));
  }

  /** Given all group offsets of the source, warns of offsets that were copied earlier but are gone there. */
  compareOffsets(
    link: MirrorLink,
    topics: readonly MirroredTopic[],
    offsets: readonly MirroredStateEntry<'offset'>[],
  ): Promise<string[]> {
    return this.#importForMirroringTopics(link, topics, GROUPS_TOPIC, offsets);
  }

  async #importForMirroringTopics(
    link: MirrorLink,
    topics: readonly MirroredTopic[],
    internal: string,
    entries: readonly MirroredStateEntry<'queue' | 'offset'>[],
  ): Promise<string[]> {
    const part = topics.filter(({ phase }) => phase === 'mirroring');
    if (part.length === 0) return [];
    const scope = await this.#scopeOf(
      link,
      part,
      new Set(mirroredEntriesOfType(entries, 'queue').map(({ topicId }) => topicId)),
    );
    return notesOf(
      await sendMirroredStateToCoordinators(this.#deps, scope, internal, entries, byGroup),
    );
  }

  /**
   * Lists the topics, offset ranges and groups that an import covers. All topics must be in the
   * same mirror phase. For the source topic ids in `capped`, the ranges end at the local high
   * watermarks.
   */
  async #scopeOf(
    { name: mirror, options }: MirrorLink,
    topics: readonly MirroredTopic[],
    capped?: ReadonlySet<string>,
  ): Promise<StateScope> {
    const { image, offsets, freshness } = this.#deps;
    const changeId = image().mirrors.get(mirror)?.changeId ?? '';
    // Stale metadata could lack a topic like `__consumer_offsets`, so the import would skip its
    // coordinators.
    await freshness.untilCurrent();
    const bounds = topics.map(async (entry) => {
      const { topicId, phase } = entry;
      const topic = image().topicsById.get(topicId);
      const find = (which: 'earliest' | 'latest'): Promise<number[]> =>
        Promise.all(topic?.partitions.map((_, at) => offsets.find(topic.name, at, which)) ?? []);
      const fixed = awaitsMirrorTruncation(entry)
        ? (entry.cut?.ends ?? [])
        : phase === 'promoting'
          ? entry.ends
          : [];
      const isOpen =
        fixed.length === 0 && (phase === 'rewinding' || capped?.has(entry.sourceTopicId) === true);
      const starts = phase === 'rewinding' ? await find('earliest') : [];
      return { topicId, starts, ends: isOpen ? await find('latest') : fixed };
    });
    const { groups, excludedGroups } = options;
    return {
      mirror,
      changeId,
      phase: topics[0]?.phase ?? '',
      topics: await Promise.all(bounds),
      groups,
      excludedGroups,
      sparesTransactions: false,
    };
  }

  /**
   * Imports group offsets. That can discard the pending offsets of an open transaction, so such
   * transactions are aborted first. Otherwise they would commit their records without their
   * offsets.
   */
  async #sendGroups(
    scope: StateScope,
    entries: readonly MirroredStateEntry<'offset' | 'queue'>[],
  ): Promise<StateFinding[]> {
    const send = (sparesTransactions: boolean): Promise<StateFinding[]> =>
      sendMirroredStateToCoordinators(
        this.#deps,
        { ...scope, sparesTransactions },
        GROUPS_TOPIC,
        entries,
        byGroup,
      );
    const found = await send(true);
    const producerIds = found.flatMap(({ text, subject }) =>
      text === UNFENCED_PRODUCERS_LABEL ? Number(subject) : [],
    );
    if (producerIds.length === 0) return found;
    await this.#deps.fenceTransactions({ producerIds });
    return [
      ...found.filter(({ text }) => text !== UNFENCED_PRODUCERS_LABEL),
      ...(await send(false)),
    ];
  }

  async #sendSchedules(
    scope: StateScope,
    entries: readonly MirroredStateEntry<'schedule'>[],
  ): Promise<StateFinding[]> {
    return sendMirroredStateToCoordinators(this.#deps, scope, SCHEDULES_TOPIC, entries, () => 0);
  }

  async #send(
    scope: StateScope,
    topics: readonly MirroredTopic[],
    all: readonly MirroredStateEntry[],
  ): Promise<StateFinding[]> {
    const deps = this.#deps;
    const ids = new Set(
      topics.map(({ name, sourceTopicId }) => sourceTopicKey(name, sourceTopicId)),
    );
    const entries = all.filter((entry) => !('topicId' in entry) || ids.has(entry.topicId));
    const queues = mirroredEntriesOfType(entries, 'queue');
    const offsets = scope.phase === 'rewinding' ? mirroredEntriesOfType(entries, 'offset') : [];
    const mqtt = mirroredEntriesOfType(entries, 'topic').some(({ rowId }) => ids.has(rowId))
      ? entries
      : [];
    const sessions = mirroredEntriesOfType(
      mqtt,
      'client',
      'subscriptions',
      'progress',
      'outbox',
      'batch',
    );
    const sent = await Promise.all([
      this.#sendGroups(scope, [...offsets, ...queues]),
      this.#sendSchedules(scope, mirroredEntriesOfType(entries, 'schedule')),
      sendMirroredStateToCoordinators(
        deps,
        scope,
        SHARE_STATE_TOPIC,
        queueEntries(entries),
        byGroup,
      ),
      // An MQTT session keeps its partition (`shard`): all clusters have the same partition count.
      sendMirroredStateToCoordinators(
        deps,
        scope,
        MQTT_SESSIONS_TOPIC,
        sessions,
        ({ shard }) => shard,
      ),
      sendMirroredStateToCoordinators(
        deps,
        scope,
        MQTT_RETAINED_MESSAGES_TOPIC,
        mirroredEntriesOfType(mqtt, 'topic', 'position', 'message'),
        () => 0,
      ),
    ]);
    return copyShareGroupSettingsOnPromotion(deps, scope, all, queues, sent.flat());
  }
}

const notesOf = (findings: readonly StateFinding[]): string[] =>
  abridgedList(
    groupBy(findings, ({ text }) => text).flatMap(([text, all]) =>
      formatMessageWithNames(
        text,
        all.map(({ subject }) => subject),
      ),
    ),
    NOTES_MAX,
  );
