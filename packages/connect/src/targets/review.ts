/**
 * Compares a pipeline's targets with those that its positions were taken for.
 *
 * | difference                                            | outcome                        |
 * | ----------------------------------------------------- | ------------------------------ |
 * | another table, collection, topic or outbox prefix     | refused, until it is accepted  |
 * | a sink's table or collection was created again        | refused, until it is accepted  |
 * | a sink's database lacks its offsets                   | refused, until it is accepted  |
 * | an addition, a removal, a URL, a path, a setting      | a warning                      |
 * | a password, or an address that leads to the offsets   | nothing                        |
 * | any, if there is no position and no other worker yet  | nothing                        |
 */
import { RelevoError } from '@relevo/client';
import type { Relevo } from '@relevo/client';
import {
  PIPELINE_GROUP_SUFFIX,
  PIPELINE_POSITIONS_SUFFIX,
  PIPELINE_STATUS_TOPIC_SUFFIX,
} from '@relevo/domain/pipeline-status';
import type { Pipeline } from '../pipeline/pipeline.ts';
import { undefinedIfNotFound } from '../status.ts';
import { readPipelineBinding } from './binding.ts';
import type { PipelineTargetBinding } from './binding.ts';
import { pipelineDatabaseOf, pipelineTargetsOf } from './pipeline-targets.ts';
import { shortDigest, isResourceIdentifiedByName } from './targets.ts';
import type { SinkDatabaseIdentity, PipelineResource } from './targets.ts';

/** Matches the id of a worker, whose parts `pipelineWorkerMemberName` writes. The workers of earlier releases do not match. */
const MEMBER = /^worker-\d+\.(\w+)\.(\w+)-/;
const DIGEST_LENGTH = 8;

/** What the cluster knows about a pipeline. */
export interface StoredPipelineState {
  readonly binding: PipelineTargetBinding | undefined;
  /** Set if this user may not read the binding. */
  readonly isHidden: boolean;
  /** Whether a worker has committed a position. */
  readonly hasPosition: boolean;
  /** Whether a live worker writes to other targets, or has other settings for a custom connector. */
  readonly hasRival: boolean;
  /** Whether a live worker connects to its database at another address. */
  readonly hasOtherAddress: boolean;
}

export interface PipelineTargetReview {
  /** Why the pipeline must not run, and what the user can do. */
  readonly refusal: string | undefined;
  readonly warning: string | undefined;
  /** Whether a live worker writes elsewhere, so that this one must stay out of the group. */
  readonly mustStandBy: boolean;
  /** Whether a target takes the place of another one. */
  readonly isReplaced: boolean;
  /** Whether the sink has written before, but not to this database. */
  readonly lacksOffsets: boolean;
}

export const WORKER_STANDBY_MESSAGE =
  'another worker of this name writes elsewhere or has other settings, so this one stands by until that one stops; if this file is a copy, give it another "name"';

export const statusTopicReadDeniedWarning = ({ id }: Pipeline): string =>
  `an edited table or topic would go unnoticed, because this user may not read "${id + PIPELINE_STATUS_TOPIC_SUFFIX}"`;

/**
 * The name of a worker in its group, which shows the others where it writes. The group assigns
 * partitions in the order of the names, so with the start time in front, a source's only partition
 * stays with the oldest worker.
 */
export const pipelineWorkerMemberName = (pipeline: Pipeline, startMs: number): string =>
  [`worker-${startMs}`, ...fingerprintsOf(pipeline)].join('.');

/** Call it before inspecting the database. Otherwise the database could seem to lack offsets that were just stored. */
export async function readPipelineState(
  relevo: Relevo,
  pipeline: Pipeline,
  signal: AbortSignal,
): Promise<StoredPipelineState> {
  const { admin } = relevo;
  let isHidden = false;
  const binding = await readPipelineBinding(relevo, pipeline.id, signal).catch((error: unknown) => {
    isHidden = error instanceof RelevoError && error.code === 'TOPIC_AUTHORIZATION_FAILED';
    if (!isHidden) throw error;
    return undefined;
  });
  const group = await admin
    .describeGroup(pipeline.id + PIPELINE_GROUP_SUFFIX, { signal })
    .catch(undefinedIfNotFound);
  const workers = (group?.members ?? [])
    .filter(({ isDisconnected }) => !isDisconnected)
    .map(({ memberId }) => MEMBER.exec(memberId))
    .filter((match) => match !== null);
  const [written, address] = fingerprintsOf(pipeline);
  // An offset without metadata only says where a sink begins: no worker has written up to it.
  const positions =
    pipeline.direction === 'sink'
      ? group?.partitions.filter(({ metadata }) => metadata !== '')
      : await admin
          .listOffsets({ topic: pipeline.id + PIPELINE_POSITIONS_SUFFIX, signal })
          .catch(undefinedIfNotFound);
  return {
    binding,
    isHidden,
    hasPosition: positions?.some(({ offset = 0 }) => offset > 0) === true,
    hasRival: workers.some((match) => match[1] !== written),
    hasOtherAddress: workers.some((match) => match[2] !== address),
  };
}

export const inspectSinkDatabase = async (
  pipeline: Pipeline,
  signal: AbortSignal,
): Promise<SinkDatabaseIdentity | undefined> =>
  pipeline.direction === 'sink'
    ? pipelineDatabaseOf(pipeline)?.inspect(pipeline.topics, signal)
    : undefined;

/** Without `found`, a sink's database is left out of the comparison. */
export function reviewPipelineTargets(
  pipeline: Pipeline,
  known: StoredPipelineState,
  found?: SinkDatabaseIdentity,
): PipelineTargetReview {
  const { binding, hasPosition, hasRival, hasOtherAddress } = known;
  const targets = pipelineTargetsOf(pipeline);
  const { replaced, changed } = compare(binding?.targets ?? targets, targets);
  const bound = binding?.database;
  const hasOffsets = found !== undefined && found.topicIds.length > 0;
  const isElsewhere = found !== undefined && bound?.id !== undefined && found.id !== bound.id;
  const lacksOffsets =
    found !== undefined && !hasOffsets && hasPosition && (isElsewhere || !bound?.awaitsOffsets);
  if (lacksOffsets) replaced.push('its database is new: it lacks the offsets that the sink stored');
  else if (found !== undefined && !isElsewhere && replaced.length === 0)
    for (const [name, id] of Object.entries(bound?.tableIds ?? {}))
      if (id !== '' && (found.tableIds[name] ?? id) !== id)
        replaced.push(`${name} was dropped, or replaced by another of that name`);

  const mustStandBy = hasRival || (hasOtherAddress && isElsewhere);
  const isReplaced = replaced.length > 0;
  const outcome = { refusal: undefined, warning: undefined, mustStandBy, isReplaced, lacksOffsets };
  if (!hasPosition && !hasOffsets && !mustStandBy) return outcome;
  // The token names one change of one binding, so it can stay in the file without accepting the next.
  const token = `c${shortDigest(JSON.stringify([binding?.id, targets]), DIGEST_LENGTH)}`;
  if (isReplaced && pipeline.acceptChange !== token)
    return { ...outcome, refusal: refusalOf(pipeline, replaced, token) };
  const all = [...replaced, ...changed].join('; ');
  const warning = `its targets have changed: ${all}. It goes on from its positions, so what it has copied is not copied again`;
  return all === '' ? outcome : { ...outcome, warning };
}

function compare(
  before: readonly PipelineResource[],
  after: readonly PipelineResource[],
): Record<'replaced' | 'changed', string[]> {
  const differences = { replaced: new Array<string>(), changed: new Array<string>() };
  for (const role of ['reads', 'writes'] as const) {
    const only = (
      these: readonly PipelineResource[],
      others: readonly PipelineResource[],
    ): PipelineResource[] =>
      these.filter(
        (one) =>
          one.role === role &&
          !others.some((other) => other.role === role && textOf([other]) === textOf([one])),
      );
    const [removed, added] = [only(before, after), only(after, before)];
    if (removed.length > 0 && added.length > 0)
      differences[added.some(isResourceIdentifiedByName) ? 'replaced' : 'changed'].push(
        `it ${role} ${textOf(added)} in place of ${textOf(removed)}`,
      );
    else if (added.length > 0) differences.changed.push(`it also ${role} ${textOf(added)}`);
    else if (removed.length > 0)
      differences.changed.push(`it no longer ${role} ${textOf(removed)}`);
  }
  return differences;
}

const textOf = (targets: readonly PipelineResource[]): string =>
  targets
    .map(({ kind, name }) => `${kind === 'setting' ? 'with ' : ''}the ${kind} ${name}`)
    .join(', ');

const refusalOf = ({ name }: Pipeline, replaced: readonly string[], token: string): string =>
  [
    `its positions were taken for something else: ${replaced.join('; ')}`,
    `If this file is a copy, give it another "name": "${name}" belongs to the original`,
    `To go on from here, without copying again what it has copied, put this into the file: acceptChange: ${token}`,
    'To start again instead, run "relevo connect reset FILE"',
  ].join('. ');

/** The digests of what a worker writes to, and of its database's address. Any setting of a custom connector may name a target. */
function fingerprintsOf(pipeline: Pipeline): [written: string, address: string] {
  const written = pipelineTargetsOf(pipeline)
    .filter(({ role, kind }) => role === 'writes' || kind === 'setting')
    .toSorted((a, b) => (a.name < b.name ? -1 : 1));
  return [
    shortDigest(textOf(written), DIGEST_LENGTH),
    shortDigest(pipelineDatabaseOf(pipeline)?.address() ?? '', DIGEST_LENGTH),
  ];
}
