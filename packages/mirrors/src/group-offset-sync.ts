/**
 * Copies the committed offsets of consumer groups from a mirror's source, in repeated rounds. Each
 * round registers a random id with the local group coordinators, then reads the source's offsets,
 * and commits them, capped at the local high watermarks. The id is a fencing token: a coordinator
 * accepts only the latest round, so delayed offsets from any broker cannot overwrite newer ones.
 */
import { ApiError } from '@relevo/base/errors';
import { partitionName, uuidFromBytes } from '@relevo/base/ids';
import { createRpcRoute } from '@relevo/base/ports';
import type { RpcRoute } from '@relevo/base/ports';
import {
  mirrorCheckpointOf,
  isTopicStillMirrored,
  topicsOfMirror,
} from '@relevo/controller/parts/mirrors';
import type { MirroredTopic } from '@relevo/controller/parts/mirrors';
import type { MirroredStateEntry } from '@relevo/coordination/carried/entries';
import { GROUPS_TOPIC } from '@relevo/domain/groups-topic';
import { kafkaAclOperationCode } from '@relevo/kafka-protocol/acl-bindings';
import { DescribeClusterApi } from '@relevo/kafka-protocol/gen/apis';
import { describeClusterRequest } from '@relevo/kafka-protocol/gen/describe-cluster-request';
import { MirrorPeersService as methods } from '@relevo/rpc/gen/cluster/mirror-peers';
import type { OffsetCopy } from '@relevo/rpc/gen/cluster/mirror-peers';
import type { LocalConsumerGroups, LocatedCoordinator } from './broker-services.ts';
import {
  abridgedList,
  chunksOf,
  formatMessageWithNames,
  groupBy,
  runAllCollectingApiErrors,
} from './copy-support.ts';
import { isLiteralName, unmatchedPatterns } from './mirror-link.ts';
import type { MirrorValidationFindings, MirrorLink } from './mirror-link.ts';
import { deniedSourceGroups, fetchSourceGroupOffsets, listSourceGroups } from './source-groups.ts';
import type { SourceGroup } from './source-groups.ts';
import { MirrorSourceError, UnsupportedApiError } from './source/source.ts';
import { importMirroredStateRpcRoute } from './state/adoptions.ts';
import { findFailoverStateLossWarnings } from './state/gaps.ts';
import {
  groupOffsetStateEntries,
  readShareGroupOffsets,
  sourceTopicKey,
} from './state/inexact-state.ts';
import { OffsetDeletionDetector } from './state/offset-deletion-detector.ts';
import { MirroredStateImportRunner } from './state/mirrored-state-import-runner.ts';
import type { MirroredStateImportRunnerDeps } from './state/mirrored-state-import-runner.ts';

export type { SourceGroup };

const DEADLINE_MS = 10_000;
/**
 * Limit for the offsets in one commit. This many fit into one write of a group coordinator, even
 * with the longest metadata.
 */
const OFFSETS_PER_COPY = 50;
const CALL_CHARACTERS = 200_000;
/** A made-up group name, to test whether the mirror's user has a right on all groups. */
const ANY_GROUP = 'relevo-mirror-any-group';

export interface GroupOffsetSyncDeps extends MirroredStateImportRunnerDeps {
  readonly groups: LocalConsumerGroups;
}

export class GroupOffsetSync {
  readonly #deps: GroupOffsetSyncDeps;
  readonly #import: MirroredStateImportRunner;
  /** For each mirror, by name: the detector of group offsets that were deleted in its source cluster. */
  readonly #deletions = new Map<string, OffsetDeletionDetector>();

  constructor(deps: GroupOffsetSyncDeps) {
    this.#deps = deps;
    this.#import = new MirroredStateImportRunner(deps);
  }

  deletionsOf({ name }: MirrorLink): OffsetDeletionDetector {
    return this.#deletions.getOrInsertComputed(name, () => new OffsetDeletionDetector());
  }

  /** Returns the selected groups that had offsets at the source lately. */
  knownGroups(link: MirrorLink): string[] {
    return this.deletionsOf(link).groups.filter(link.selectsGroup);
  }

  routes(): RpcRoute[] {
    const { groups, freshness } = this.#deps;
    return [
      importMirroredStateRpcRoute(this.#deps),
      createRpcRoute(methods.beginOffsetRound, async ({ partitions, ...round }) => {
        await Promise.all(partitions.map((partition) => groups.beginOffsetRound(partition, round)));
        return { name: round.mirror };
      }),
      createRpcRoute(methods.copyOffsets, async ({ copies, ...round }) => {
        // The group coordinators need current metadata, to know whether each topic is still
        // mirrored.
        await freshness.untilCurrent();
        const [warnings, failures]: [string[], string[]] = [[], []];
        const write = async (copy: OffsetCopy): Promise<number> =>
          warnings.push(...(await groups.copyOffsets({ ...round, ...copy })));
        await runAllCollectingApiErrors(
          copies,
          failures,
          write,
          ({ group }) => `group "${group}": `,
        );
        return { warnings, failures };
      }),
    ];
  }

  /**
   * Returns the source's groups with offsets in these topics, sorted. Rejects if the list may be
   * incomplete.
   */
  async read(link: MirrorLink, topics: ReadonlySet<string>): Promise<SourceGroup[]> {
    const failures: string[] = [];
    const found = await fetchSourceGroupOffsets(
      link,
      await listSourceGroups(link, failures),
      failures,
      topics,
    );
    if (failures.length > 0) throw new MirrorSourceError(abridgedList(failures).join('; '));
    return found;
  }

  /** Returns the offsets that a group has in this cluster, by the names of their partitions. */
  async localCommittedOffsets(group: string): Promise<Map<string, number>> {
    const offsets = await this.#deps.groups.committedOffsets(group);
    return new Map(offsets.map((one) => [partitionName(one.topic, one.partition), one.offset]));
  }

  async check(link: MirrorLink, topics: ReadonlySet<string>): Promise<MirrorValidationFindings> {
    const failures: string[] = [];
    const listed = await listSourceGroups(link, failures);
    const found = await fetchSourceGroupOffsets(link, listed, failures, topics);
    // Only a new mirror warns about groups that already exist in this cluster. An existing mirror
    // has created such groups itself.
    const isNew = !this.#deps.image().mirrors.has(link.name);
    const here = new Set(
      isNew ? (await this.#deps.groups.list()).groups.map(({ group }) => group) : [],
    );
    const names = listed.map(({ group }) => group);
    const warnings = [
      ...formatMessageWithNames(
        'no group of the source matches these patterns',
        unmatchedPatterns(link.options.groups, names),
      ),
      ...(await findFailoverStateLossWarnings(link, listed, topics).catch(asWarning)),
      ...(await this.#import.compareSettings(link, topics).catch(asWarning)),
      ...formatMessageWithNames(
        'these groups also exist here; keep their members here stopped, or they get no offsets from the source',
        found.flatMap(({ group }) => (here.has(group) ? group : [])),
      ),
    ];
    const copies = topicsOfMirror(this.#deps.image(), link.name).filter(
      (one) => topics.has(one.name) && this.#deps.image().topicsById.has(one.topicId),
    );
    if (failures.length === 0)
      warnings.push(
        ...(await this.#import
          .compareOffsets(link, copies, entriesOf(found, copies))
          .catch(asWarning)),
      );
    const { clusterAuthorizedOperations: rights } = await link.source
      .call('any', DescribeClusterApi, () =>
        describeClusterRequest({ includeClusterAuthorizedOperations: true }),
      )
      .catch((error: unknown) => {
        // Kafka has DescribeCluster only from 2.8 on.
        if (error instanceof UnsupportedApiError) return { clusterAuthorizedOperations: 0 };
        throw error;
      });
    if ((rights & (1 << kafkaAclOperationCode('describe'))) === 0) {
      warnings.push(
        `the mirror's user may not describe the source cluster, so groups that it may not describe are left out unnoticed; it sees ${listed.length}`,
      );
      failures.push(...(await missingRights(link, listed.length)));
    }
    const state = (await link.source.metadata([GROUPS_TOPIC])).topics.get(GROUPS_TOPIC);
    if (state?.error === 'TOPIC_AUTHORIZATION_FAILED')
      warnings.push(
        `the mirror's user may not describe ${GROUPS_TOPIC}, so a promotion can miss groups whose coordinator is down`,
      );
    return { warnings, blockers: abridgedList(failures) };
  }

  /**
   * Copies the source's group offsets in these topics, and returns warnings. If some offsets fail,
   * it copies the others and then rejects. It also rejects if a newer call overtakes it.
   */
  async copy(link: MirrorLink, topics: readonly MirroredTopic[]): Promise<string[]> {
    const { groups, brokerCalls, random } = this.#deps;
    const followed = topics.filter(isTopicStillMirrored);
    if (followed.length === 0) return [];
    const [warnings, failures]: [string[], string[]] = [[], []];
    const round = { mirror: link.name, round: uuidFromBytes(random.bytes(16)) };
    const listed = await listSourceGroups(link, failures, this.knownGroups(link));
    const places = new Map<string, LocatedCoordinator>();
    await runAllCollectingApiErrors(listed, failures, async ({ group }) =>
      places.set(group, await groups.locate(group)),
    );
    await runAllCollectingApiErrors(
      groupBy(places.values(), ({ brokerId }) => brokerId),
      failures,
      ([broker, led]) => {
        const partitions = [...new Set(led.map(({ partition }) => partition))];
        return brokerCalls.call(
          broker,
          methods.beginOffsetRound,
          { ...round, partitions },
          DEADLINE_MS,
        );
      },
    );

    const final = namesOf(followed.filter(({ phase }) => phase === 'promoting'));
    const fromMs = this.#deps.clock.wallMs();
    const found = await fetchSourceGroupOffsets(link, listed, failures, namesOf(followed), final);
    const isComplete = failures.length === 0;
    const deleted = isComplete ? await this.#deleted(link, followed, found, fromMs) : [];
    const all = await this.#toLocalCommits(link, followed, [...found, ...deleted], failures);
    await runAllCollectingApiErrors(
      groupBy(all, ({ group }) => places.get(group)?.brokerId),
      failures,
      async ([broker, waiting]) => {
        if (broker === undefined) return;
        let size = 0;
        const calls = groupBy(waiting, (copy) =>
          Math.floor((size += JSON.stringify(copy).length) / CALL_CHARACTERS),
        );
        for (const [, copies] of calls) {
          const outcome = await brokerCalls.call(
            broker,
            methods.copyOffsets,
            { ...round, copies },
            DEADLINE_MS,
          );
          warnings.push(...outcome.warnings);
          failures.push(...outcome.failures);
        }
      },
    );
    if (failures.length > 0)
      throw new MirrorSourceError(
        `not all group offsets were copied: ${abridgedList(failures).join('; ')}`,
      );
    if (final.size === 0) {
      const problems: string[] = [];
      const { queues } = await readShareGroupOffsets(link, listed, problems, namesOf(followed));
      if (problems.length === 0)
        warnings.push(
          ...(await this.#import.copyShareStartOffsets(link, followed, queues).catch(asWarning)),
        );
      warnings.push(...problems);
    }
    return abridgedList(warnings);
  }

  /** Returns the group offsets that the source has deleted (not expired), with -1 as the offset value. */
  async #deleted(
    link: MirrorLink,
    followed: readonly MirroredTopic[],
    found: readonly SourceGroup[],
    fromMs: number,
  ): Promise<SourceGroup[]> {
    const { clock } = this.#deps;
    // If some topics are about to become writable, look for deleted offsets only in those. The
    // offsets were then fetched with `requireStable`, so `found` may lack offsets of the other
    // topics that an open transaction is updating. These must not be mistaken for deletions.
    const final = followed.filter(({ phase }) => phase === 'promoting');
    const names = new Map(
      (final.length > 0 ? final : followed).map(({ name, sourceTopicId }) => [
        sourceTopicKey(name, sourceTopicId),
        name,
      ]),
    );
    const read = { fromMs, toMs: clock.wallMs(), covers: (id: string) => names.has(id) };
    const deleted = await this.deletionsOf(link).deletedSince(
      link.source,
      entriesOf(found, followed),
      read,
    );
    return groupBy(deleted, ({ group }) => group).map(([group, all]) => ({
      group,
      hasMembers: false,
      offsets: all.map(({ topicId, partition }) => ({
        topic: names.get(topicId) ?? '',
        partition,
        offset: -1,
        metadata: '',
        isPermanent: false,
      })),
    }));
  }

  /**
   * Converts the source's group offsets into local commits, capped at the local high watermarks.
   * Skips topics that were re-created at the source and partitions whose mirroring has stopped,
   * because the same offset may mean different records in the two clusters.
   */
  async #toLocalCommits(
    link: MirrorLink,
    followed: readonly MirroredTopic[],
    found: readonly SourceGroup[],
    failures: string[],
  ): Promise<OffsetCopy[]> {
    const { image, offsets: logs } = this.#deps;
    const used = new Set(found.flatMap(({ offsets }) => offsets.map(({ topic }) => topic)));
    if (used.size === 0) return [];
    const { topics } = await link.source.metadata([...used]);
    const ids = new Map(followed.map(({ name, topicId }) => [name, topicId]));
    const ends = new Map<string, number>();
    await runAllCollectingApiErrors(
      followed,
      failures,
      async ({ name, topicId, sourceTopicId, phase }) => {
        if (!used.has(name)) return;
        if (topics.get(name)?.id !== sourceTopicId) {
          if (phase === 'promoting')
            failures.push(`the source does not show topic "${name}" with its old id`);
          return;
        }
        await runAllCollectingApiErrors(
          image().topicsById.get(topicId)?.partitions.keys() ?? [],
          failures,
          async (partition) => {
            if (mirrorCheckpointOf(image(), topicId, partition).stopReason === '')
              ends.set(partitionName(name, partition), await logs.find(name, partition, 'latest'));
          },
        );
      },
    );
    return found.flatMap(({ group, offsets: all }) => {
      const capped = all.flatMap((one) => {
        const end = ends.get(partitionName(one.topic, one.partition));
        return end === undefined ? [] : { ...one, offset: Math.min(one.offset, end) };
      });
      return groupBy(capped, ({ topic }) => ids.get(topic) ?? '').flatMap(([topicId, ofTopic]) =>
        chunksOf(ofTopic, OFFSETS_PER_COPY).map((offsets) => ({ group, topicId, offsets })),
      );
    });
  }
}

/**
 * Returns messages about consumer groups that the mirror should copy, but that its user may not
 * describe in the source cluster. `seen` is the number of groups that the user can see there.
 */
async function missingRights(link: MirrorLink, seen: number): Promise<string[]> {
  const names = [...link.options.groups.filter(isLiteralName), ...(seen === 0 ? [ANY_GROUP] : [])];
  const denied = await deniedSourceGroups(link, names.filter(link.selectsGroup));
  if (!denied.includes(ANY_GROUP))
    return formatMessageWithNames(
      "the mirror's user may not describe these groups at the source",
      denied,
    );
  return [
    "the mirror's user may describe no group of the source, so no offsets would follow: give it that right, name the groups with --groups, or use --exclude-groups '*'",
  ];
}

const namesOf = (topics: readonly MirroredTopic[]): Set<string> =>
  new Set(topics.map(({ name }) => name));

function entriesOf(
  groups: readonly SourceGroup[],
  topics: readonly MirroredTopic[],
): MirroredStateEntry<'offset'>[] {
  const ids = new Map(topics.map(({ name, sourceTopicId }) => [name, sourceTopicId]));
  return groupOffsetStateEntries(groups, (name) => sourceTopicKey(name, ids.get(name)));
}

function asWarning(error: unknown): string[] {
  if (!(error instanceof ApiError)) throw error;
  return [`the groups and queues here could not be compared with the source's: ${error.message}`];
}
