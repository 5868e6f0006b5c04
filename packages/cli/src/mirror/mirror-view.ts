/**
 * Formats the output of `relevo mirror`. Much of the text comes from the source cluster, so callers
 * must first escape control characters with `escapeControlCharactersDeep`.
 */
import { WARNING_SHELL_COMMAND_MARKER } from '@relevo/base/shell-words';
import type {
  MirroredTopicStatus,
  MirrorPlan,
  MirrorStatus,
  VerifiedPartition,
} from '@relevo/client';
import { progressBar, secondsText } from '../moves/moves-view.ts';
import { formatTable } from '../cli-output.ts';
import type { TerminalStyle } from '../style.ts';
import { isoTime } from '../time.ts';
import { bytesText, formatCount, formatCountWithNoun } from '../units.ts';

const NAMES_MAX = 20;

export function mirrorPlanText(
  { topics, groups, warnings, blockers }: MirrorPlan,
  style: TerminalStyle,
): string {
  const rows = topics.map(({ name, partitions, lag }) => [name, partitions, known(lag)]);
  return [
    ...(rows.length > 0
      ? [formatTable(['topic', 'partitions', 'offsets to copy'], rows, style), '']
      : []),
    ...(groups.length > 0 ? [`with the offsets of ${countedNameListText(groups, 'group')}`] : []),
    ...warnings.map((warning) =>
      warning.startsWith(WARNING_SHELL_COMMAND_MARKER)
        ? `  ${warning.slice(WARNING_SHELL_COMMAND_MARKER.length)}`
        : `${style.yellow('warning:')} ${warning}`,
    ),
    ...blockers.map((blocker) => `${style.red('blocked:')} ${blocker}`),
  ].join('\n');
}

export function mirrorListText(mirrors: readonly MirrorStatus[], style: TerminalStyle): string {
  if (mirrors.length === 0) return 'there are no mirrors';
  const rows = mirrors.map((one) => [
    one.name,
    sourceOf(one),
    one.state,
    one.topics.length,
    known(one.lag),
    mirrorProblemsOf(one).length,
  ]);
  return formatTable(['mirror', 'source', 'state', 'topics', 'lag', 'problems'], rows, style);
}

/** Formats a mirror's status. Topics with problems or high lag come first, because only `rowsMax` are shown. */
export function mirrorStatusText(
  status: MirrorStatus,
  style: TerminalStyle,
  rowsMax: number = Infinity,
): string {
  const { name, state, topics, lag, bytesPerSecond, timeLeftMs } = status;
  const rows = topics
    .toSorted((a, b) => Number(b.problem !== '') - Number(a.problem !== '') || b.lag - a.lag)
    .slice(0, rowsMax)
    .map((one) => [one.name, one.state, one.partitions.length, barOf([one]), known(one.lag)]);
  const gaps = topics.flatMap((topic) => {
    const skipped = sum(topic.partitions.map((one) => one.skipped));
    return skipped > 0
      ? `${topic.name}: the source deleted ${formatCountWithNoun(skipped, 'unread offset')}`
      : [];
  });
  const notes = [
    ...mirrorProblemsOf(status).map((problem) => `${style.red('problem:')} ${problem}`),
    ...[...status.warnings, ...gaps].map((warning) => `${style.yellow('warning:')} ${warning}`),
  ];
  const left = timeLeftMs < 0 ? 'time left unknown' : `${secondsText(timeLeftMs)} left`;
  const open = topics.filter((one) => !['promoted', 'deleted'].includes(one.state));
  const isLive = open.every((one) => one.problem === '' && one.state !== 'paused');
  const lagText = lag < 0 ? 'lag unknown' : `${isLive ? '' : 'last known '}lag ${formatCount(lag)}`;
  const pace = `${lagText}, ${bytesText(bytesPerSecond)}/s${lag > 0 ? `, ${left}` : ''}`;
  return [
    `mirror ${name} from ${sourceOf(status)}: ${style.bold(state)}`,
    ...(state === 'promoted' ? [] : [`${barOf(open) ?? ''}  ${pace}`.trim()]),
    ...(status.moment ? [failoverForecast(status)] : []),
    '',
    formatTable(['topic', 'state', 'partitions', 'progress', 'lag'], rows, style),
    ...(topics.length > rowsMax
      ? [`… and ${formatCountWithNoun(topics.length - rowsMax, 'more topic')}`]
      : []),
    ...shortened(notes, rowsMax / 2),
  ].join('\n');
}

/** Lists a mirror's problems. Topics with the same problem, such as an unreachable source, share one line. */
export function mirrorProblemsOf({ problems, topics }: MirrorStatus): readonly string[] {
  const ofTopics = [...new Set(topics.map((one) => one.problem))].filter(Boolean).map((problem) => {
    const names = topics.filter((one) => one.problem === problem).map((one) => one.name);
    return `${shortened(names, 3).join(', ')}: ${problem}`;
  });
  return [...problems, ...ofTopics];
}

export function mirrorVerificationResultText(
  partitions: readonly VerifiedPartition[],
  style: TerminalStyle,
): string {
  const all = formatCountWithNoun(partitions.length, 'partition');
  const differences = partitions.flatMap(({ topic, partition, difference }) =>
    difference === '' ? [] : `${topic}-${partition}: ${difference}`,
  );
  if (differences.length > 0)
    return [...differences, `${style.red('DIFFERENT')}: ${differences.length} of ${all}`].join(
      '\n',
    );
  const compared = `${formatCountWithNoun(sum(partitions.map((one) => one.records)), 'record')} in ${all}`;
  const lag = sum(partitions.map((one) => one.lag));
  return lag === 0
    ? `${style.green('equal')}: ${compared}`
    : `${style.yellow('equal so far, but behind')}: ${compared}; the source has ${formatCountWithNoun(lag, 'more offset')}`;
}

/** Says how far a failover would go back, and what it would cut. */
function failoverForecast({ moment, topics }: MirrorStatus): string {
  const inside = topics.filter(({ failoverCut }) => failoverCut !== undefined);
  const cuts = inside.flatMap(({ name, failoverCut = 0 }) =>
    failoverCut === 0
      ? []
      : `${failoverCut < 0 ? 'an unknown number of offsets' : formatCountWithNoun(failoverCut, 'offset')} from ${name}`,
  );
  if (moment === undefined) return 'a failover would keep all that was copied';
  const cut = cuts.length === 0 ? 'nothing' : shortened(cuts, 3).join(', ');
  return `a failover would take ${momentText({ ...moment, isExact: inside.length > 0 })}, and cut ${cut}`;
}

export function mirrorFailoverPreviewText(status: MirrorStatus, style: TerminalStyle): string {
  const rows = status.topics.map(({ name, failoverCut, lag }) => [
    name,
    failoverCut === undefined ? 'outside' : 'inside',
    known(failoverCut ?? 0),
    known(lag),
  ]);
  return [
    formatTable(['topic', 'moment', 'offsets to cut and save', 'last known lag'], rows, style),
    '',
    failoverForecast(status),
    ...status.warnings.map((warning) => `${style.yellow('warning:')} ${warning}`),
  ].join('\n');
}

export function mirrorFailoverText(
  topics: readonly MirroredTopicStatus[],
  style: TerminalStyle,
): string {
  const partitions = topics.flatMap((topic) =>
    topic.partitions.map((one) => ({ ...one, id: `${topic.name}-${one.partition}` })),
  );
  const rows = partitions.map(({ id, endOffset, lag, sourceSeenMs }) => [
    id,
    known(endOffset),
    known(lag),
    sourceSeenMs > 0 ? isoTime(sourceSeenMs) : 'unknown',
  ]);
  const aborts = partitions.flatMap(({ id, aborted }) =>
    aborted.map(
      (one) =>
        `${id}: aborted the transaction of producer ${one.producerId} from offset ${one.firstOffset}`,
    ),
  );
  const uncopied = topics.flatMap(({ name, lag, partitions: copies }) => {
    const more = lag < 0 ? 0 : lag - sum(copies.map((one) => one.lag));
    return more > 0
      ? `${name}: ${formatCountWithNoun(more, 'more offset')} at the source, in partitions that had no copy`
      : [];
  });
  return [
    formatTable(['partition', 'end offset', 'last known lag', 'as of'], rows, style),
    '',
    ...uncopied,
    ...(aborts.length > 0 ? aborts : ['no transaction was open']),
    ...handoverLines(topics),
    `${formatCountWithNoun(topics.length, 'topic')} can now be written to; this cluster lacks the last known lag, and what the source got after the time under "as of"`,
  ].join('\n');
}

function handoverLines(topics: readonly MirroredTopicStatus[]): string[] {
  const handovers = topics.flatMap(({ handover }) => handover ?? []);
  const moments = new Set(handovers.flatMap(({ moment }) => (moment ? momentText(moment) : [])));
  const inexact = topics.filter(({ handover }) => !handover?.moment?.isExact);
  const names = countedNameListText(
    inexact.map(({ name }) => name),
    'topic',
  );
  const isCut = inexact.some(({ handover }) => handover?.savedTopic);
  return [
    ...[...moments].map((moment) => `the failover took ${moment}`),
    ...(inexact.length > 0
      ? [`transactions may be torn${isCut ? '' : ', since all that was copied stays'} in ${names}`]
      : []),
    ...mirrorSavedRecordsOf(topics).map(mirrorSavedRecordsText),
    ...handovers.flatMap(({ notes }) => notes),
  ];
}

const momentText = ({ timeMs, isExact }: NonNullable<MirrorStatus['moment']>): string =>
  `${isExact ? 'records, groups and queues' : 'groups and queues'} back to ${isoTime(timeMs)}`;

interface Saved {
  readonly topic: string;
  readonly savedTopic: string;
  readonly records: number;
}

export const mirrorSavedRecordsOf = (topics: readonly MirroredTopicStatus[]): Saved[] =>
  topics.flatMap(({ name: topic, handover }) =>
    handover?.savedTopic
      ? { topic, savedTopic: handover.savedTopic, records: handover.savedRecords }
      : [],
  );

export const mirrorSavedRecordsText = ({ topic, savedTopic, records }: Saved): string =>
  `${topic}: saved ${formatCountWithNoun(records, 'record')} in topic ${savedTopic}`;

export const countedNameListText = (names: readonly string[], kind: string): string =>
  `${formatCountWithNoun(names.length, kind)}: ${shortened(names, NAMES_MAX).join(', ')}`;

function barOf(topics: readonly MirroredTopicStatus[]): string | undefined {
  const partitions = topics.flatMap((topic) => topic.partitions);
  if (partitions.length === 0 || partitions.some((one) => one.lag < 0 || one.problem !== ''))
    return undefined;
  const copied = sum(partitions.map((one) => one.endOffset - one.startOffset));
  const lag = sum(partitions.map((one) => one.lag));
  return progressBar(lag === 0 ? 1 : copied / (copied + lag));
}

const shortened = (items: readonly string[], max: number): readonly string[] =>
  items.length > max
    ? [...items.slice(0, max), `… and ${formatCount(items.length - max)} more`]
    : items;
const sourceOf = ({ definition }: MirrorStatus): string =>
  definition?.source?.bootstrap.join(',') || 'an unknown address';
const known = (value: number): number | undefined => (value < 0 ? undefined : value);
const sum = (values: readonly number[]): number => values.reduce((a, b) => a + b, 0);
