/**
 * Stops writes to the source's topics ("freezes" them) for a planned switchover to this cluster.
 * The source then acknowledges no record that would be missing when the copies here become
 * writable.
 */
import { ApiError, errorCodeFromWireNumber } from '@relevo/base/errors';
import { sleep } from '@relevo/base/sleep';
import { topicsOfMirror } from '@relevo/controller/parts/mirrors';
import type { MirroredTopic } from '@relevo/controller/parts/mirrors';
import { TOPIC_FROZEN_SETTING } from '@relevo/controller/topics/topic-state';
import { isUnfinishedSwitch } from '@relevo/domain/mirror-hints';
import { errorMessageWithRetryAdvice, withRetryAdvice } from '@relevo/domain/transient-errors';
import { IncrementalAlterConfigsApi } from '@relevo/kafka-protocol/gen/apis';
import type { MirrorPlan } from '@relevo/rpc/gen/client/mirrors';
import { formatMessageWithNames } from '../copy-support.ts';
import { mirroringHaltReason } from '../mirror-link.ts';
import type { MirrorLink } from '../mirror-link.ts';
import {
  sendRelevoRequestToMirrorSource,
  describeMirrorSourceTopics,
  NEEDS_RELEVO_SOURCE_MESSAGE,
} from '../moments/ask-source.ts';
import { deletedCopyPromotionWarnings } from '../mirror-plans.ts';
import { schemaContextWarnings } from '../topic-contexts.ts';
import type { RunningMirror, RunningMirrorDeps } from '../running-mirror.ts';
import {
  fetchSourceOffsets,
  topicsSelectedByMirror,
  unmirrorableTopicReason,
} from '../source-topics.ts';
import { MirrorSourceError } from '../source/source.ts';

/** Kafka's codes in IncrementalAlterConfigs. */
const TOPIC_RESOURCE = 2;
const SET_OPERATION = 0;
const POLL_MS = 50;
/** A switchover blocks writes until the mirror has caught up. It is refused if that needs longer than this. */
const CATCH_UP_MS = 3_000;
/** How many schema syncs a record may have to wait for: the one that is already running, and the next. */
const SCHEMA_ROUNDS = 2;
const SETTLE_MS = 15_000;

/** Dry run of a switchover to this cluster. With `isAll`, every topic that the mirror selects must exist here. */
export async function planSwitchover(
  deps: RunningMirrorDeps,
  mirror: RunningMirror,
  entries: readonly MirroredTopic[],
  isAll: boolean,
): Promise<MirrorPlan> {
  const { link } = mirror;
  const described = await describeMirrorSourceTopics(link.source, entries);
  if (described === undefined)
    return {
      topics: [],
      groups: [],
      warnings: [],
      blockers: [`${NEEDS_RELEVO_SOURCE_MESSAGE}: use "relevo mirror promote ${link.name}"`],
    };
  const names = new Set(entries.map(({ name }) => name));
  const warnings = [
    ...(await deps.groupOffsets.check(link, names)).warnings,
    ...(await deps.aclCopy.preview(link)),
  ];
  const groups = (await deps.groupOffsets.read(link, names)).map(({ group }) => group);
  const metadata = await link.source.metadata();
  const sources = entries.flatMap(({ name }) => metadata.topics.get(name) ?? []);
  warnings.push(...(await schemaContextWarnings(deps, link, sources)));
  const blockers = entries.flatMap((entry) => {
    let why =
      mirroringHaltReason(deps.image(), link, entry) ??
      unmirrorableTopicReason(metadata.topics.get(entry.name), entry);
    if (described.get(entry.name)?.isMirrored === true) why ??= 'the source itself only mirrors it';
    return why === undefined ? [] : `topic "${entry.name}": ${why}`;
  });
  const known = new Set(topicsOfMirror(deps.image(), link.name).map(({ name }) => name));
  const missing = isAll
    ? topicsSelectedByMirror(link, metadata).filter(({ name }) => !known.has(name))
    : [];
  blockers.push(
    ...formatMessageWithNames(
      'these topics have no copy yet; try again shortly, or choose others with --topics',
      missing.map(({ name }) => name),
    ),
  );
  if (blockers.length === 0)
    await changeFreeze(link, entries, 'check').catch((error: unknown) =>
      blockers.push(errorMessageWithRetryAdvice(error)),
    );

  const ends = await fetchSourceOffsets(
    link.source,
    entries.flatMap(({ name }) => metadata.topics.get(name) ?? []),
    'latest',
  );
  let untilMs = deps.clock.monotonicMs() + CATCH_UP_MS;
  let rounds = link.registry === undefined ? 0 : SCHEMA_ROUNDS;
  for (; ; await sleep(deps.timers, POLL_MS)) {
    const { partitionAt, reports } = await mirror.clusterProgress();
    const topics = entries.map(({ name, topicId }) => {
      const lags = (ends.get(name) ?? []).map((end, at) =>
        Math.max(end - (partitionAt(topicId, at)?.endOffset ?? 0), 0),
      );
      return { name, partitions: lags.length, lag: lags.reduce((sum, lag) => sum + lag, 0) };
    });
    const behind = topics.filter(({ lag }) => lag > 0).map(({ name }) => name);
    const mayCatchUp = behind.length > 0 && blockers.length === 0;
    if (mayCatchUp && deps.clock.monotonicMs() < untilMs) continue;
    // The missing records may only be waiting for the next sync of schemas. A real switchover would
    // start that sync early, so do not count this delay: wait for the sync, and measure again.
    if (mayCatchUp && rounds-- > 0) {
      await mirror.schemas
        .next()
        .catch((error: unknown) => blockers.push(errorMessageWithRetryAdvice(error)));
      untilMs = deps.clock.monotonicMs() + CATCH_UP_MS / SCHEMA_ROUNDS;
      continue;
    }
    blockers.push(
      ...formatMessageWithNames(
        `writes would pause for over ${CATCH_UP_MS / 1000} s; wait until these topics have caught up`,
        behind,
      ),
    );
    const reported = reports
      .flatMap((report) => [...report.problems, ...report.warnings])
      .filter((text) => !isUnfinishedSwitch(text));
    if (isAll) reported.push(...deletedCopyPromotionWarnings(deps, link, metadata));
    return { topics, groups, blockers, warnings: [...new Set([...warnings, ...reported])] };
  }
}

/** Stops writes to the source's topics. Returns their end offsets once pending writes and transactions end. */
export async function freezeSourceTopics(
  { clock, timers }: RunningMirrorDeps,
  link: MirrorLink,
  entries: readonly MirroredTopic[],
): Promise<ReadonlyMap<string, readonly number[]>> {
  await changeFreeze(link, entries, 'freeze');
  const question = { topics: entries.map(({ name }) => name), wantsMoment: true, isFinal: true };
  let why = '';
  for (
    const untilMs = clock.monotonicMs() + SETTLE_MS;
    clock.monotonicMs() < untilMs;
    await sleep(timers, POLL_MS)
  ) {
    try {
      const { topics = [] } = (await sendRelevoRequestToMirrorSource(link.source, question)) ?? {};
      const ends = new Map(
        topics.filter((one) => one.isFrozen && one.isSettled).map((one) => [one.name, one.ends]),
      );
      const busy = entries.find(({ name }) => !ends.has(name));
      if (busy === undefined) return ends;
      why = `a write or transaction in "${busy.name}" does not end`;
    } catch (error) {
      if (!(error instanceof MirrorSourceError)) throw error;
      why = error.message;
    }
  }
  throw new ApiError('POLICY_VIOLATION', `the source has not come to rest: ${why}`);
}

/**
 * Returns a function that unblocks writes to the source's topics after a cancelled switchover. It
 * lifts only blocks that were set before this call, and rejects if this call could not reach the
 * source.
 */
export async function prepareSourceTopicUnfreeze(
  link: () => MirrorLink,
): Promise<(entries: readonly MirroredTopic[]) => Promise<void>> {
  const asked = sendRelevoRequestToMirrorSource(link().source, {});
  await Promise.allSettled([asked]);
  return async (entries) => {
    const thawAfter = (await asked)?.lastClaim;
    if (thawAfter !== undefined)
      await sendRelevoRequestToMirrorSource(link().source, {
        topics: entries.map(({ name }) => name),
        thawAfter,
      });
  };
}

async function changeFreeze(
  { source }: MirrorLink,
  entries: readonly MirroredTopic[],
  change: 'freeze' | 'check',
): Promise<void> {
  const configs = [{ name: TOPIC_FROZEN_SETTING, configOperation: SET_OPERATION, value: 'true' }];
  const resources = entries.map(({ name }) => ({
    resourceType: TOPIC_RESOURCE,
    resourceName: name,
    configs,
  }));
  const request = { resources, validateOnly: change === 'check' };
  const { responses } = await source.call('any', IncrementalAlterConfigsApi, () => request);
  const failed = responses.find(({ errorCode }) => errorCode !== 0);
  if (failed === undefined) return;
  const isDenied = errorCodeFromWireNumber(failed.errorCode) === 'TOPIC_AUTHORIZATION_FAILED';
  const why = isDenied
    ? "the mirror's user needs the right AlterConfigs on it"
    : failed.errorMessage;
  const text = `${TOPIC_FROZEN_SETTING} of "${failed.resourceName}" cannot be changed at the source: ${why}`;
  // Mark the error as retriable only in a dry run (`check`). Retrying a real request could make the
  // source's topics read-only after the operator has cancelled the switchover.
  throw new MirrorSourceError(
    change === 'check' ? withRetryAdvice(errorCodeFromWireNumber(failed.errorCode), text) : text,
  );
}
