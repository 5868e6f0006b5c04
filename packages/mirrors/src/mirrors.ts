/** The admin operations on mirrors, which any broker can serve. `mirrors.proto` describes each. */
import { bytesEqual } from '@relevo/base/bytes';
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import { uuidFromBytes } from '@relevo/base/ids';
import { sleep } from '@relevo/base/sleep';
import type { MirrorChange } from '@relevo/controller/mirrors/mirror-changes';
import { checkNewMirror } from '@relevo/controller/mirrors/mirror-commands';
import { NO_MIRROR_DIVERGENCE_POINT } from '@relevo/controller/mirrors/mirror-moments';
import { mirrorNamed } from '@relevo/controller/mirrors/mirror-rules';
import {
  awaitsMirrorTruncation,
  isTopicStillMirrored,
  topicsOfMirror,
} from '@relevo/controller/parts/mirrors';
import type { MirrorEntry, MirroredTopic } from '@relevo/controller/parts/mirrors';
import { mirrorArguments, unfinishedSwitchAdvice } from '@relevo/domain/mirror-hints';
import { retryWhileTransient } from '@relevo/domain/transient-errors';
import type * as api from '@relevo/rpc/gen/client/mirrors';
import { topicEnds } from '@relevo/rpc/gen/cluster/controller-admin';
import type {
  AuthorizerAndAuditLog,
  Caller,
  ClusterImageWaiter,
  MetadataCatchUpWaiter,
} from './broker-services.ts';
import {
  freezeSourceTopics,
  planSwitchover,
  prepareSourceTopicUnfreeze,
} from './handover/planned-switch.ts';
import { planMirrorRejoin } from './handover/rejoin-plan.ts';
import { strandedRecordBackupTopicName } from './handover/stranded-records.ts';
import {
  askForUnfinishedSwitch,
  checkSwitchIsUndoable,
  checkSwitchIsWanted,
  frozenTopicsOf,
} from './handover/unfinished-switch.ts';
import { checkNoReverseMirrors } from './leftovers.ts';
import {
  checkMirrorDefinition,
  openMirrorLink,
  createIncludeExcludeMatcher,
  mirroredTopicStopReason,
  unmatchedPatterns,
  mirroringHaltReason,
  sourceLossReason,
  TOPIC_RECREATED_REASON,
} from './mirror-link.ts';
import { decodeMirrorDefinition, encodeMirrorDefinition } from './mirror-definitions.ts';
import type { BrokerMirrorManager } from './broker-mirror-manager.ts';
import {
  checkNoMirrorPlanBlockers,
  planMirrorDefinition,
  planMirrorPromotion,
} from './mirror-plans.ts';
import type { MirrorPlansDeps } from './mirror-plans.ts';
import { withMissingSchemas } from './missing-schemas.ts';
import { isLostAtSource } from './moments/lost-history.ts';
import {
  isOwnRegistry,
  listOwnRegistry,
  OWN_REGISTRY,
  supportsOwnRegistry,
} from './source-registry.ts';
import {
  fetchSourceOffsets,
  topicsSelectedByMirror,
  unmirrorableTopicReason,
} from './source-topics.ts';
import { MirrorSourceError } from './source/source.ts';
import type { SourceMetadata } from './source/source.ts';
import { mirrorStatus } from './status.ts';
import { verifyMirroredTopics } from './verify.ts';
import type { MirrorVerifyDeps } from './verify.ts';

const QUIET_MS = 3_000;
const QUIET_MAX_MS = 60_000;
/** How long a failover waits to see if the source still answers. A slower source counts as down. */
const PROBE_MS = 1_500;
const MOMENT_WAIT_MS = 5_000;
/** How long an admin call waits for the mirror's coordinator to create the topics. */
const CREATION_WAIT_MS = 20_000;

const NO_PLAN: api.MirrorPlan = { topics: [], groups: [], warnings: [], blockers: [] };
const NO_DEFINITION: api.MirrorDefinition = {
  source: undefined,
  registry: undefined,
  options: undefined,
};

export type MirrorAdminDeps = MirrorPlansDeps &
  MirrorVerifyDeps & {
    readonly access: AuthorizerAndAuditLog;
    readonly admin: ClusterImageWaiter;
    readonly freshness: MetadataCatchUpWaiter;
    readonly host: BrokerMirrorManager;
  };

interface Probe {
  readonly isPromotable: boolean;
  readonly gone: readonly MirroredTopic[];
}

export class MirrorAdmin {
  readonly #deps: MirrorAdminDeps;

  constructor(deps: MirrorAdminDeps) {
    this.#deps = deps;
  }

  async create(caller: Caller, request: api.CreateMirrorRequest): Promise<api.MirrorPlan> {
    const { name, definition: given = NO_DEFINITION, validateOnly } = request;
    await this.#authorizeManagement(caller);
    const known = this.#deps.image().mirrors.get(name);
    const defaulted = known && isOwnRegistry(decodeMirrorDefinition(known).registry);
    const definition = altered(
      { ...NO_DEFINITION, registry: defaulted ? OWN_REGISTRY : undefined },
      given,
    );
    // Succeed if an identical mirror exists: the client may be retrying after a lost response, or
    // the operator repeats an interrupted command, which begins with a dry run.
    const isRepeat = known && bytesEqual(known.definition, encodeMirrorDefinition(definition));
    if (isRepeat && !validateOnly) return NO_PLAN;
    if (!isRepeat || known.isClosed || known.isPaused) checkNewMirror(this.#deps.image(), name);
    checkMirrorDefinition(definition);
    const { plan, sourceClusterId, registry } = await this.#plan(
      { name },
      definition,
      planMirrorDefinition,
      !known && !given.registry,
    );
    if (isRepeat && plan.blockers.length === 0) await this.#untilCreated(plan.topics);
    if (validateOnly) return plan;
    checkNoMirrorPlanBlockers(plan);
    const value = {
      sourceClusterId,
      definition: encodeMirrorDefinition({ ...definition, registry }),
      isPaused: false,
    };
    await this.#change(caller, { name, changeId: '' }, { case: 'update', value }, [
      'createMirror',
      audited({ ...definition, registry }),
    ]);
    await this.#untilCreated(plan.topics);
    return plan;
  }

  async alter(caller: Caller, request: api.AlterMirrorRequest): Promise<api.MirrorPlan> {
    const mirror = await this.#authorizeAndGetMirror(caller, request.name);
    const { definition: given = NO_DEFINITION, isPaused = mirror.isPaused } = request;
    const stored = decodeMirrorDefinition(mirror);
    const definition = altered(stored, given);
    const isOnlyPaused = isPaused && !given.source && !given.registry && !given.options;
    if (!isOnlyPaused) checkMirrorDefinition(definition);
    // Skip the validation against the source cluster if only the rate limit or the refresh interval
    // changes. Pausing or slowing a mirror must work even if the source is overloaded.
    const scopeOf = (one: api.MirrorDefinition): string =>
      encodeMirrorDefinition({
        ...one,
        options: one.options && { ...one.options, bytesPerSecond: 0, refreshMs: 0 },
      }).join();
    const plan =
      scopeOf(definition) === scopeOf(stored)
        ? NO_PLAN
        : (await this.#plan(mirror, definition, planMirrorDefinition)).plan;
    checkNoMirrorPlanBlockers(plan);
    const value = {
      sourceClusterId: mirror.sourceClusterId,
      definition: encodeMirrorDefinition(definition),
      isPaused,
    };
    await this.#change(caller, mirror, { case: 'update', value }, [
      'alterMirror',
      { ...audited(given), isPaused },
    ]);
    if (!isPaused) await this.#untilCreated(plan.topics);
    return plan;
  }

  async delete(
    caller: Caller,
    { name, deleteTopics }: api.DeleteMirrorRequest,
  ): Promise<api.MirrorTopicNames> {
    const mirror = await this.#authorizeAndGetMirror(caller, name);
    return this.#remove(
      caller,
      mirror,
      deleteTopics ? this.#topics(name, []).filter(isTopicStillMirrored) : [],
      true,
    );
  }

  async describe(
    caller: Caller,
    { name, asksSource }: api.DescribeMirrorsRequest,
  ): Promise<api.DescribeMirrorsResponse> {
    const { access, freshness, image, host } = this.#deps;
    access.check(caller, 'describeMirrors', 'cluster');
    await freshness.untilCurrent();
    const describe = async (one: string): Promise<api.MirrorStatus> => {
      const running = host.running(one);
      const [progress, update] = await Promise.all([
        running.clusterProgress(),
        asksSource ? askForUnfinishedSwitch(this.#deps, running.link) : undefined,
      ]);
      const seen = mirrorStatus(image(), mirrorNamed(image(), one), running.link, progress);
      const status = update?.(seen) ?? seen;
      return name === ''
        ? { ...status, topics: status.topics.map((topic) => ({ ...topic, partitions: [] })) }
        : status;
    };
    const names = name === '' ? [...image().mirrors.keys()].sort() : [name];
    const frozenTopics = (asksSource ? frozenTopicsOf(image()) : []).filter((topic) =>
      access.allows(caller, 'listOffsets', 'topic', topic),
    );
    return { mirrors: await Promise.all(names.map(describe)), frozenTopics };
  }

  async resync(
    caller: Caller,
    { name, topics }: api.ResyncMirrorRequest,
  ): Promise<api.MirrorTopicNames> {
    const { image, host } = this.#deps;
    const mirror = await this.#authorizeAndGetMirror(caller, name);
    const entries = this.#topics(name, topics, topics.length > 0).filter(
      (one) =>
        topics.length > 0 ||
        (isTopicStillMirrored(one) && mirroredTopicStopReason(image(), one) !== undefined),
    );
    if (entries.length === 0) return { topics: [] };
    const { link } = host.running(name);
    const metadata = await link.source.metadata();
    const available = new Set(topicsSelectedByMirror(link, metadata).map((one) => one.name));
    const blockers = entries.flatMap((one) => {
      if (!isTopicStillMirrored(one) && image().topicsById.has(one.topicId))
        return [
          `topic "${one.name}" is promoted, and may have records of its own: delete it first`,
        ];
      if (topics.length === 0 && (sourceLossReason(image(), one) || isLostAtSource(metadata, one)))
        return [
          `the source has lost records of topic "${one.name}", so this may be their last copy: it is deleted only if --topics names it`,
        ];
      return available.has(one.name)
        ? []
        : [`topic "${one.name}" is not selected, or the source does not have it any more`];
    });
    checkNoMirrorPlanBlockers({
      ...NO_PLAN,
      blockers: mirror.isPaused ? ['the mirror is paused: resume it first'] : blockers,
    });
    const answer = await this.#remove(caller, mirror, entries, false);
    await this.#untilCreated(entries);
    return answer;
  }

  async promote(caller: Caller, request: api.PromoteMirrorRequest): Promise<api.MirrorPlan> {
    const { host } = this.#deps;
    const mirror = await this.#authorizeAndGetMirror(caller, request.name);
    const quietMs = request.quietMs || QUIET_MS;
    if (quietMs < 0 || quietMs > QUIET_MAX_MS)
      throw new ApiError(
        'INVALID_REQUEST',
        `the quiet time is ${quietMs} ms: use 1 to ${QUIET_MAX_MS}`,
      );
    return this.#promoteWith(mirror, request.topics, async (entries, isAll) => {
      const running = host.running(mirror.name);
      const planned = await planMirrorPromotion(this.#deps, running, { entries, isAll, quietMs });
      const { ends, ...plan } = await withMissingSchemas(
        this.#deps,
        running,
        planned,
        request.withoutSchemas,
      );
      if (!request.execute) return plan;
      checkNoMirrorPlanBlockers(plan);
      await this.#change(caller, mirror, promotionOf(entries, ends, isAll), [
        'promoteMirror',
        request,
      ]);
      return plan;
    });
  }

  async switch(caller: Caller, request: api.SwitchMirrorRequest): Promise<api.MirrorPlan> {
    const mirror = await this.#authorizeAndGetMirror(caller, request.name);
    if (request.cancel) return this.#cancelSwitch(caller, mirror, request);
    const running = this.#deps.host.running(mirror.name);
    return this.#promoteWith(mirror, request.topics, async (entries, isAll) => {
      const planned = await planSwitchover(this.#deps, running, entries, isAll);
      const plan = await withMissingSchemas(this.#deps, running, planned, request.withoutSchemas);
      if (!request.execute) return plan;
      checkNoMirrorPlanBlockers(plan);
      checkSwitchIsWanted(this.#deps.image(), mirror, caller);
      const ends = await freezeSourceTopics(this.#deps, running.link, entries).catch(
        async (error: unknown) => {
          const outcome = await this.#cancelSwitch(caller, mirror, request).then(
            () => 'the source takes writes again',
            () =>
              `the source may still be frozen: ${unfinishedSwitchAdvice(mirrorArguments(mirror.name, request.topics))}`,
          );
          throw new ApiError('POLICY_VIOLATION', `${errorMessageOf(error)}; ${outcome}`, {
            cause: error,
          });
        },
      );
      await this.#change(caller, mirror, promotionOf(entries, ends, isAll), [
        'switchMirror',
        request,
      ]);
      return plan;
    });
  }

  /**
   * Cancels a switchover, and unblocks writes to the source's topics that are still being mirrored.
   * It lifts only blocks that existed when it began, so it cannot disturb a later switchover.
   */
  async #cancelSwitch(
    caller: Caller,
    mirror: MirrorEntry,
    request: api.SwitchMirrorRequest,
  ): Promise<api.MirrorPlan> {
    const thaw = await prepareSourceTopicUnfreeze(() => this.#deps.host.running(mirror.name).link);
    const following = (): MirroredTopic[] =>
      this.#topics(mirror.name, request.topics).filter(isTopicStillMirrored);
    const topics = following().map(({ topicId }) => topicEnds({ topicId }));
    const value = { event: 'cancel', topics, problem: '', closes: false };
    await this.#change(caller, mirror, { case: 'transition', value }, [
      'switchMirror',
      { ...request, cancel: true },
    ]);
    checkSwitchIsUndoable(this.#topics(mirror.name, request.topics));
    const entries = following();
    await thaw(entries);
    return { ...NO_PLAN, topics: this.#planned(entries) };
  }

  /**
   * Calls `begin` to start promoting (making writable) the matching topics that are still mirrored.
   * The returned plan also lists the matching topics whose promotion had already started.
   */
  async #promoteWith(
    mirror: MirrorEntry,
    patterns: readonly string[],
    begin: (entries: readonly MirroredTopic[], isAll: boolean) => Promise<api.MirrorPlan>,
  ): Promise<api.MirrorPlan> {
    const all = this.#topics(mirror.name, patterns);
    checkRejoined(all, mirrorArguments(mirror.name, patterns));
    const entries = all.filter(({ phase }) => phase === 'mirroring');
    const begun = this.#planned(all.filter(({ phase }) => phase !== 'mirroring'));
    const isAll = patterns.length === 0;
    if (entries.length === 0 && (mirror.isClosed || !isAll))
      return {
        ...NO_PLAN,
        topics: begun,
        warnings: ['these topics are already promoted, or being promoted'],
      };
    const plan = await begin(entries, isAll);
    return { ...plan, topics: [...plan.topics, ...begun] };
  }

  #planned(entries: readonly MirroredTopic[]): api.PlannedMirrorTopic[] {
    const { topicsById } = this.#deps.image();
    return entries.map(({ name, topicId }) => ({
      name,
      partitions: topicsById.get(topicId)?.partitions.length ?? 0,
      lag: 0,
    }));
  }

  async rejoin(caller: Caller, request: api.RejoinMirrorRequest): Promise<api.MirrorPlan> {
    const { name, definition: given = NO_DEFINITION, execute, endDrill } = request;
    const { image, changes, random } = this.#deps;
    await this.#authorizeManagement(caller);
    const known = image().mirrors.get(name);
    if (known === undefined) checkNewMirror(image(), name);
    const definition = altered(known ? decodeMirrorDefinition(known) : NO_DEFINITION, given);
    checkMirrorDefinition(definition);
    const {
      plan: { transitions, ...plan },
      sourceClusterId,
      registry,
    } = await this.#plan(
      known ?? { name },
      definition,
      (...plans) => planMirrorRejoin(...plans, endDrill),
      !known && !given.registry,
    );
    if (!execute) return plan;
    checkNoMirrorPlanBlockers(plan);
    const audit = ['rejoinMirror', { ...audited({ ...definition, registry }), endDrill }] as const;
    const update = {
      sourceClusterId,
      definition: encodeMirrorDefinition({ ...definition, registry }),
      isPaused: false,
    };
    const basis = await this.#change(
      caller,
      known ?? { name, changeId: '' },
      { case: 'update', value: update },
      audit,
    );
    const value = { event: 'rejoin', topics: transitions, problem: '', closes: false };
    // Send this second change without `caller`. The controller refuses a caller whose request is
    // older than the mirror's last change, which is now the one above. `basis`, the id of that
    // change, still ensures that no other change comes in between.
    const id = uuidFromBytes(random.bytes(16));
    await changes.alter({ name, basis, id, change: { case: 'transition', value } });
    await this.#untilCreated(plan.topics);
    return plan;
  }

  async failOver(
    caller: Caller,
    request: api.FailOverMirrorRequest,
  ): Promise<api.MirrorTopicNames> {
    const mirror = await this.#authorizeAndGetMirror(caller, request.name);
    const all = this.#topics(mirror.name, request.topics);
    const entries = all.filter(isTopicStillMirrored);
    const selection = mirrorArguments(mirror.name, request.topics);
    const { isPromotable, keepsAll, refusal } = await this.#planFailOver(mirror, entries, request);
    if (refusal !== undefined) throw new ApiError('POLICY_VIOLATION', refusal);
    if (request.asCopied) await this.#deps.stateImport.fenceWriters(all);
    else checkRejoined(all, selection);
    if (isPromotable && !keepsAll) await this.#untilFreshFailoverPoint(mirror);
    await this.#deps.schemaCopy.skipSourceIds(this.#deps.host.running(mirror.name).link);
    const topics = [
      ...entries,
      ...(request.asCopied ? all.filter(awaitsMirrorTruncation) : []),
    ].map((one) =>
      topicEnds({
        topicId: one.topicId,
        cut: keepsAll
          ? undefined
          : {
              ...NO_MIRROR_DIVERGENCE_POINT,
              savedTopic: strandedRecordBackupTopicName(one, this.#deps),
            },
      }),
    );
    const value = {
      event: keepsAll ? 'failOver' : 'failOverToMoment',
      topics,
      problem: '',
      closes: request.topics.length === 0,
    };
    await this.#change(caller, mirror, { case: 'transition', value }, ['failOverMirror', request]);
    return { topics: all.map(({ name }) => name) };
  }

  async previewFailOver(
    caller: Caller,
    request: api.FailOverMirrorRequest,
  ): Promise<api.MirrorStatus> {
    const mirror = await this.#authorizeAndGetMirror(caller, request.name);
    const all = this.#topics(mirror.name, request.topics);
    if (!request.asCopied) checkRejoined(all, mirrorArguments(mirror.name, request.topics));
    const { keepsAll, refusal } = await this.#planFailOver(
      mirror,
      all.filter(isTopicStillMirrored),
      request,
    );
    const running = this.#deps.host.running(mirror.name);
    const status = mirrorStatus(
      this.#deps.image(),
      mirror,
      running.link,
      await running.clusterProgress(),
    );
    const names = new Set(all.map(({ name }) => name));
    const topics = status.topics.filter(
      ({ name, state }) => names.has(name) && state !== 'promoted',
    );
    return {
      ...status,
      moment: keepsAll ? undefined : status.moment,
      topics: keepsAll ? topics.map((one) => ({ ...one, failoverCut: undefined })) : topics,
      warnings: status.warnings.concat(refusal ?? []),
    };
  }

  /** Decides whether a failover is refused, and whether it keeps all that was copied instead of going back to the moment. */
  async #planFailOver(
    mirror: MirrorEntry,
    entries: readonly MirroredTopic[],
    { topics, force, asCopied }: api.FailOverMirrorRequest,
  ): Promise<{
    readonly isPromotable: boolean;
    readonly keepsAll: boolean;
    readonly refusal: string | undefined;
  }> {
    const { isPromotable, gone } = await this.#probe(mirror, entries);
    const image = this.#deps.image();
    // Named topics that have all stopped or left the source stay as they are. But only the moment
    // has the whole state of a lost topic, if the topic is still inside it.
    const staysAsItIs = (one: MirroredTopic): boolean => {
      const reason = mirroredTopicStopReason(image, one);
      return gone.includes(one) || reason === TOPIC_RECREATED_REASON
        ? one.moment?.isReached !== true
        : reason !== undefined;
    };
    const areStopped = topics.length > 0 && entries.every(staysAsItIs);
    const answers = `the source of mirror "${mirror.name}" still answers: "relevo mirror promote ${mirrorArguments(mirror.name, topics)}" loses nothing, and --force fails over anyway`;
    return {
      isPromotable,
      keepsAll: asCopied || areStopped,
      refusal: isPromotable && !force ? answers : undefined,
    };
  }

  async *verify(
    caller: Caller,
    { name, topics }: api.VerifyMirrorRequest,
  ): AsyncGenerator<api.VerifiedPartition> {
    const mirror = await this.#authorizeAndGetMirror(caller, name);
    const link = openMirrorLink(mirror, decodeMirrorDefinition(mirror), this.#deps);
    try {
      // Also verify a topic that was deleted in this cluster but should still be mirrored, so that
      // it is reported as a difference from the source.
      const entries = this.#topics(name, topics, true).filter(
        (one) =>
          this.#deps.image().topicsById.has(one.topicId) ||
          (isTopicStillMirrored(one) && link.selectsTopic(one.name)),
      );
      await checkNoReverseMirrors(this.#deps.image(), link, entries);
      yield* verifyMirroredTopics(this.#deps, link, entries, topics.length === 0);
    } finally {
      link.source.close();
    }
  }

  /**
   * Throws unless the caller may manage mirrors. That also needs the right to alter settings,
   * because a mirror creates topics, commits offsets, adds ACLs, and makes the brokers connect to
   * any address.
   */
  async #authorizeManagement(caller: Caller): Promise<void> {
    const { access, freshness } = this.#deps;
    access.check(caller, 'alterMirrors', 'cluster');
    access.check(caller, 'alterSettings', 'cluster');
    await freshness.untilCurrent();
  }

  async #authorizeAndGetMirror(caller: Caller, name: string): Promise<MirrorEntry> {
    await this.#authorizeManagement(caller);
    return mirrorNamed(this.#deps.image(), name);
  }

  /**
   * Returns the mirror's topics that match the patterns, or all of them if there are no patterns.
   */
  #topics(mirror: string, patterns: readonly string[], withDeleted = false): MirroredTopic[] {
    const image = this.#deps.image();
    const all = topicsOfMirror(image, mirror)
      .filter(({ topicId }) => withDeleted || image.topicsById.has(topicId))
      .sort((a, b) => (a.name < b.name ? -1 : 1));
    const names = all.map(({ name }) => name);
    const [wrong] = unmatchedPatterns(patterns, names);
    if (wrong !== undefined)
      throw new ApiError(
        'INVALID_REQUEST',
        `no topic of mirror "${mirror}" matches "${wrong}": its status lists them`,
      );
    const selects = createIncludeExcludeMatcher(patterns.length === 0 ? ['*'] : patterns);
    return all.filter(({ name }) => selects(name));
  }

  /** Checks a definition against its source. With `mayDefault`, it gets the source's own registry if there is one. */
  async #plan<Plan>(
    mirror: Parameters<typeof openMirrorLink>[0],
    definition: api.MirrorDefinition,
    planWith: (...given: Parameters<typeof planMirrorDefinition>) => Promise<Plan>,
    mayDefault = false,
  ): Promise<
    { readonly plan: Plan; readonly sourceClusterId: string } & Pick<
      api.MirrorDefinition,
      'registry'
    >
  > {
    const link = openMirrorLink(mirror, definition, this.#deps);
    try {
      const metadata = await link.source.metadata();
      const hasOwn =
        mayDefault &&
        supportsOwnRegistry(this.#deps.image()) &&
        (await listOwnRegistry(link.source));
      const registry = hasOwn ? OWN_REGISTRY : definition.registry;
      return {
        plan: await planWith(this.#deps, { ...link, registry }, metadata),
        registry,
        sourceClusterId: metadata.clusterId,
      };
    } finally {
      link.source.close();
    }
  }

  /** Waits briefly until a failover would keep all records that the source had at the time of this call. */
  #untilFreshFailoverPoint({ name }: MirrorEntry): Promise<void> {
    const nowMs = this.#deps.clock.wallMs();
    return this.#deps.admin.untilImage(
      ({ mirrorMoments }) => (mirrorMoments.get(name)?.timeMs ?? -1) > nowMs,
      MOMENT_WAIT_MS,
    );
  }

  /** Quickly checks whether the source cluster still serves these topics, and which of them it has deleted. */
  async #probe({ name }: MirrorEntry, entries: readonly MirroredTopic[]): Promise<Probe> {
    const { image, host, timers } = this.#deps;
    const { link } = host.running(name);
    const unknown = { isPromotable: false, gone: [] };
    if (entries.length === 0 || entries.some((one) => mirroringHaltReason(image(), link, one)))
      return unknown;
    // Retry for a while, so that a leader election at the source is not mistaken for an outage.
    const patience = { waitMs: PROBE_MS, sleep: (delayMs: number) => sleep(timers, delayMs) };
    const look = async (): Promise<SourceMetadata> => {
      const metadata = await link.source.metadata(entries.map((one) => one.name));
      await fetchSourceOffsets(link.source, [...metadata.topics.values()], 'latest');
      return metadata;
    };
    const probe = async (): Promise<Probe> => {
      try {
        const { topics } = await retryWhileTransient(this.#deps, patience, look);
        return {
          isPromotable: !entries.some((one) => unmirrorableTopicReason(topics.get(one.name), one)),
          gone: entries.filter(
            (one) => topics.get(one.name)?.error === 'UNKNOWN_TOPIC_OR_PARTITION',
          ),
        };
      } catch (error) {
        if (error instanceof MirrorSourceError) return unknown;
        throw error;
      }
    };
    return Promise.race([probe(), sleep(timers, PROBE_MS).then(() => unknown)]);
  }

  async #remove(
    caller: Caller,
    mirror: MirrorEntry,
    entries: readonly MirroredTopic[],
    removesMirror: boolean,
  ): Promise<api.MirrorTopicNames> {
    const value = { topicIds: entries.map(({ topicId }) => topicId), removesMirror };
    const answer = { topics: entries.map(({ name }) => name) };
    await this.#change(caller, mirror, { case: 'removal', value }, [
      removesMirror ? 'deleteMirror' : 'resyncMirror',
      answer,
    ]);
    return answer;
  }

  /** Sends a change of the mirror to the controller, and writes it to the audit log. Returns the change's id. */
  async #change(
    caller: Caller,
    { name, changeId: basis }: Pick<MirrorEntry, 'name' | 'changeId'>,
    change: MirrorChange['change'],
    [operation, details]: readonly [operation: string, details: object],
  ): Promise<string> {
    const { access, changes, random } = this.#deps;
    const id = uuidFromBytes(random.bytes(16));
    await access.audited(
      caller,
      operation,
      { name, ...details },
      changes.alter({ name, basis, id, change }, caller),
    );
    return id;
  }

  #untilCreated(topics: readonly { readonly name: string }[]): Promise<void> {
    return this.#deps.admin.untilImage(
      ({ topicsByName }) => topics.every(({ name }) => topicsByName.has(name)),
      CREATION_WAIT_MS,
    );
  }
}

function promotionOf(
  entries: readonly MirroredTopic[],
  ends: ReadonlyMap<string, readonly number[]>,
  closes: boolean,
): MirrorChange['change'] {
  const topics = entries.map(({ topicId, name }) =>
    topicEnds({ topicId, ends: ends.get(name) ?? [] }),
  );
  return { case: 'transition', value: { event: 'promote', topics, problem: '', closes } };
}

function checkRejoined(entries: readonly MirroredTopic[], selection: string): void {
  const { name } = entries.find(({ phase }) => phase === 'rejoining') ?? {};
  if (name === undefined) return;
  const message = `topic "${name}" is still rejoining: wait, or keep it as it is with "relevo mirror failover ${selection} --as-copied"`;
  throw new ApiError('POLICY_VIOLATION', message);
}

function altered(stored: api.MirrorDefinition, given: api.MirrorDefinition): api.MirrorDefinition {
  const { source = stored.source, registry = stored.registry, options = stored.options } = given;
  return { source, registry: registry?.url === '' ? undefined : registry, options };
}

const audited = ({ source, registry, options }: api.MirrorDefinition): object => ({
  from: source?.bootstrap,
  username: source?.username,
  registry: registry?.url,
  options,
});
