/**
 * Takes a snapshot of this cluster's offsets (a "moment"), as a failover point for a cluster that
 * mirrors it. Any broker can do so, in three round trips to the partition leaders:
 *
 *     prepare   Each leader catches up with the metadata, and confirms that it is ready.
 *     hold      Each leader pauses its high watermarks, and reports them.
 *     release   Each leader confirms that they have stayed paused, and lets them advance again.
 *
 * So all the offsets were current at the same instant. Appends and replication go on meanwhile, but
 * producers' acknowledgements wait for one round trip.
 */
import { timeoutPlusConnectLatency } from '@relevo/base/connect-latency';
import type { RoundTripTimeDeps } from '@relevo/base/connect-latency';
import { ApiError } from '@relevo/base/errors';
import { NO_BROKER, uuid, uuidFromBytes } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import { createRpcRoute } from '@relevo/base/ports';
import type { InjectableIoPorts, RpcRoute } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import { unpromotedMirrorTopic } from '@relevo/controller/parts/mirrors';
import { topicTimelineOf } from '@relevo/controller/metadata/topic-image';
import type { LiveTopic } from '@relevo/controller/metadata/topic-image';
import { isTopicFrozen } from '@relevo/controller/topics/topic-state';
import { REDACTABLE_INTERNAL_TOPICS } from '@relevo/coordination/carried/masks';
import { MIRROR_STATE_CHUNKS_TOPIC } from '@relevo/coordination/mirrors/chunk-shard';
import { AUDIT_TOPIC } from '@relevo/domain/audit-event';
import { GROUPS_TOPIC } from '@relevo/domain/groups-topic';
import {
  MomentPeersService as methods,
  sourceAnswer,
  sourceQuestion,
} from '@relevo/rpc/gen/cluster/mirror-source';
import type * as wire from '@relevo/rpc/gen/cluster/mirror-source';
import type {
  AuthorizerAndAuditLog,
  BrokerCalls,
  Caller,
  ClusterImageWaiter,
  MetadataCatchUpWaiter,
} from '../broker-services.ts';
import { groupBy } from '../copy-support.ts';
import { answerRegistryQuestion } from '../source-registry.ts';
import { AclFilteredInternalTopicReader } from './acl-filtered-internal-topic-reader.ts';
import type { AclFilteredInternalTopicReaderDeps } from './acl-filtered-internal-topic-reader.ts';

const STEP_MS = 2_000;

export interface FailoverPointSnapshotterDeps
  extends
    Pick<InjectableIoPorts, 'clock' | 'random'>,
    RoundTripTimeDeps,
    AclFilteredInternalTopicReaderDeps {
  readonly nodeId: BrokerId;
  readonly admin: ClusterImageWaiter;
  readonly freshness: MetadataCatchUpWaiter;
  readonly brokerCalls: BrokerCalls;
  /** Asks the transaction coordinators to abort the open transactions of these producers. */
  readonly abortTransactions: (producerIds: readonly number[]) => Promise<void>;
}

type Allows = (
  operation: Parameters<AuthorizerAndAuditLog['allows']>[1],
  type: Parameters<AuthorizerAndAuditLog['allows']>[2],
  name: string,
) => boolean;

export class FailoverPointSnapshotter {
  readonly #deps: FailoverPointSnapshotterDeps;
  readonly #masked: AclFilteredInternalTopicReader;
  /** For each offset snapshot in progress, by id: the function that lets the high watermarks advance again. */
  readonly #holds = new Map<string, () => void>();

  constructor(deps: FailoverPointSnapshotterDeps) {
    this.#deps = deps;
    this.#masked = new AclFilteredInternalTopicReader(deps);
  }

  routes(): RpcRoute[] {
    return [
      createRpcRoute(methods.prepareMoment, (step) => this.#prepare(step)),
      createRpcRoute(methods.holdMoment, async (step) => this.#hold(step)),
      createRpcRoute(methods.releaseMoment, async ({ id }) => {
        const release = this.#holds.get(id);
        if (release === undefined) throw noMoment('its brokers did not all answer in time');
        this.#holds.delete(id);
        release();
        return { marks: [] };
      }),
    ];
  }

  async answer(caller: Caller, question: wire.SourceQuestion): Promise<wire.SourceAnswer> {
    const allows: Allows = (...right) => this.#deps.access.allows(caller, ...right);
    const answer =
      question.positions.length > 0
        ? sourceAnswer({ reads: await this.#masked.read(caller, question.positions) })
        : await this.#answer(question, allows);
    const isMasked = answer.reads.length + answer.maskedTopics.length > 0;
    const hasRules = question.wantsRules && allows('describeRights', 'cluster', '');
    const rules = (hasRules ? [...this.#deps.image().acls.values()] : []).filter(
      ({ type }) => type === 'subject' || type === 'mqttTopic',
    );
    const schemas = answerRegistryQuestion(this.#deps.image(), question, (subject) =>
      allows('readSchemas', 'subject', subject),
    );
    return {
      ...answer,
      ...schemas,
      hasRules,
      rules,
      maskId: isMasked ? this.#masked.maskId(caller) : '',
    };
  }

  /** Takes a snapshot of this cluster's own offsets, after its coordinators have committed pending writes. */
  localFailoverPoint(topics: readonly string[]): Promise<wire.SourceAnswer> {
    return this.#answer(sourceQuestion({ topics, wantsMoment: true, isFinal: true }), () => true);
  }

  async #answer(question: wire.SourceQuestion, allows: Allows): Promise<wire.SourceAnswer> {
    const { freshness, clock } = this.#deps;
    await freshness.untilCurrent();
    const image = this.#deps.image();
    const topics = topicsNamed(image, question.topics).filter(({ name }) =>
      allows('listOffsets', 'topic', name),
    );
    const { lastClaim } = image;
    if (!question.wantsMoment || topics.length === 0)
      return sourceAnswer({ lastClaim, topics: topics.map((one) => described(image, one)) });

    const mayMask = question.takesMasked && allows('readMaskedState', 'cluster', '');
    const maskedTopics = REDACTABLE_INTERNAL_TOPICS.filter(
      (name) => mayMask && !allows('fetch', 'topic', name),
    );
    const mayRead = (name: string): boolean =>
      maskedTopics.includes(name) || allows('fetch', 'topic', name);
    const allState = stateTopicsOf(image);
    const state = allState.filter(({ name }) => mayRead(name));
    const timeMs = clock.wallMs();
    // `holds` pauses the high watermarks, so that end offsets and group offsets are from the same
    // instant. That delays producers, so skip it if the caller may not read group offsets anyway.
    const options = { isFinal: question.isFinal, holds: mayRead(GROUPS_TOPIC) };
    const marks = await this.#find(image, [...topics, ...state], options);
    return sourceAnswer({
      maskedTopics,
      lastClaim,
      timeMs,
      topics: topics.map((one) => described(image, one, marks.get(one.id))),
      stateTopics: state.map((one) => described(image, one, marks.get(one.id))),
      deniedTopics: [...new Set([GROUPS_TOPIC, ...allState.map(({ name }) => name)])].filter(
        (name) => !mayRead(name),
      ),
      groupSettings: [...image.groupSettings]
        .filter(([group]) => allows('describeGroup', 'group', group))
        .map(([group, settings]) => ({
          group,
          settings,
          deadLetterOwner: image.deadLetterOwners.get(group)?.user ?? '',
        })),
    });
  }

  /** Collects the partitions' current offsets from their leaders: by topic id, sorted by partition number. */
  async #find(
    image: ClusterImage,
    topics: readonly LiveTopic[],
    { isFinal, holds }: { readonly isFinal: boolean; readonly holds: boolean },
  ): Promise<Map<string, wire.PartitionMark[]>> {
    const { brokerCalls, freshness, random } = this.#deps;
    const leaderless = topics.find(({ partitions }) =>
      partitions.some(({ leader }) => leader === NO_BROKER),
    );
    if (leaderless) throw noMoment(`a partition of "${leaderless.name}" has no leader`);
    const leaders = [
      ...new Set(topics.flatMap(({ partitions }) => partitions.map(({ leader }) => leader))),
    ];
    const step = {
      id: uuidFromBytes(random.bytes(16)),
      metadataIndex: image.index,
      topicIds: topics.map(({ id }) => id),
      isFinal,
    };
    const askAll = (method: typeof methods.holdMoment): Promise<wire.PartitionMarks[]> =>
      Promise.all(
        leaders.map((id) =>
          brokerCalls.call(id, method, step, timeoutPlusConnectLatency(this.#deps, STEP_MS)),
        ),
      );
    let answers = await askAll(methods.prepareMoment);
    if (holds) {
      answers = await askAll(methods.holdMoment).catch(async (error: unknown) => {
        await Promise.allSettled([askAll(methods.releaseMoment)]);
        throw error;
      });
      await askAll(methods.releaseMoment);
    }
    const all = answers.flatMap(({ marks }) => marks).sort((a, b) => a.partition - b.partition);
    const marks = new Map(groupBy(all, ({ topicId }) => topicId));

    // If a leader has changed or a partition was added meanwhile, the collected offsets may miss
    // committed records. Check that against current metadata.
    await freshness.untilCurrent();
    const now = this.#deps.image();
    const epochsOf = (some: readonly { readonly leaderEpoch: number }[] = []): string =>
      some.map(({ leaderEpoch }) => leaderEpoch).join();
    const isSame = topics.every(
      ({ id }) => epochsOf(marks.get(id)) === epochsOf(now.topicsById.get(id)?.partitions),
    );
    if (isSame && stateTopicsOf(now).length === stateTopicsOf(image).length) return marks;
    throw noMoment('its leaders have changed meanwhile');
  }

  async #prepare(step: wire.MomentStep): Promise<wire.PartitionMarks> {
    const { admin, image, partitions, localState, abortTransactions } = this.#deps;
    await admin.untilImage(({ index }) => index >= step.metadataIndex, STEP_MS);
    if (image().index < step.metadataIndex) throw noMoment('a broker lacks the latest metadata');
    if (step.isFinal) {
      const open = partitions
        .openTransactions()
        .filter(({ held }) => isTopicFrozen(image(), held.topicId));
      if (open.length > 0) await abortTransactions(open.map(({ producerId }) => producerId));
      await localState.flush();
    }
    return this.#marks(step);
  }

  #hold(step: wire.MomentStep): wire.PartitionMarks {
    const marks = this.#marks(step);
    const release = this.#deps.partitions.holdWatermarks(() => this.#holds.delete(step.id));
    this.#holds.set(step.id, release);
    return marks;
  }

  #marks({ topicIds }: wire.MomentStep): wire.PartitionMarks {
    const { image, partitions, nodeId } = this.#deps;
    const topics = topicIds.flatMap((id) => image().topicsById.get(uuid(id)) ?? []);
    const marks = topics.flatMap(({ id: topicId, name, partitions: placed }) =>
      placed.flatMap(({ leader }, partition) => {
        if (leader !== nodeId) return [];
        const at = { topicId, partition };
        const led = partitions.led(at);
        if (led === undefined || !partitions.knowsCommitted(at))
          throw noMoment(`the leader of ${name}-${partition} does not know yet what is committed`);
        const {
          leaderEpoch,
          highWatermark,
          logStartOffset: logStart,
          lastStableOffset: lastStable,
        } = led;
        return {
          ...at,
          leaderEpoch,
          highWatermark,
          logStart,
          lastStable,
          logEnd: led.logEndOffset,
        };
      }),
    );
    return { marks };
  }
}

const noMoment = (why: string): ApiError =>
  new ApiError('LEADER_NOT_AVAILABLE', `it has no moment now, because ${why}`);

const topicsNamed = ({ topicsByName }: ClusterImage, names: readonly string[]): LiveTopic[] =>
  [...new Set(names)]
    .flatMap((name) => topicsByName.get(name) ?? [])
    .filter(({ internal }) => !internal);

const stateTopicsOf = ({ topicsById }: ClusterImage): LiveTopic[] =>
  [...topicsById.values()].filter(
    ({ internal, name }) =>
      internal && !name.startsWith(AUDIT_TOPIC) && name !== MIRROR_STATE_CHUNKS_TOPIC,
  );

function described(
  image: ClusterImage,
  topic: LiveTopic,
  marks: readonly wire.PartitionMark[] = [],
): wire.DescribedTopic {
  const { id, name, storageName } = topic;
  return {
    id,
    name,
    storageName,
    timeline: topicTimelineOf(topic),
    promotedMs: image.mirroredTopics.get(id)?.cut?.timeMs ?? -1,
    isMirrored: unpromotedMirrorTopic(image, id) !== undefined,
    isFrozen: isTopicFrozen(image, id),
    leaders: topic.partitions.map(({ leader }) => leader),
    starts: marks.map(({ logStart }) => logStart),
    stables: marks.map(({ lastStable }) => lastStable),
    ends: marks.map(({ highWatermark }) => highWatermark),
    isSettled: marks.every(({ lastStable, logEnd }) => lastStable === logEnd),
  };
}
