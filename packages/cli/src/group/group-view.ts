/** Shows groups as text, for `group describe` and `group lag`. */
import { escapeControlCharacters } from '@relevo/base/printable';
import type { DescribedGroup, DescribedMember, Rebalance } from '@relevo/client';
import { skipGapsCommand } from '@relevo/domain/group-stops';
import {
  blockingTransactions,
  lagText,
  lagTimeText,
  totalLag,
  type ReportedLag,
} from '@relevo/domain/group-lag';
import { consumerProblemsOf } from '@relevo/domain/reader-report';
import { formatTable } from '../cli-output.ts';
import type { TerminalStyle } from '../style.ts';
import { formatCount, durationText, formatCountWithNoun } from '../units.ts';
import { memberProblemLines, memberNotes } from './problem-view.ts';

/** How many characters of a member's UUID are shown. That is enough to tell the members of a group apart. */
const ID_LENGTH = 8;
const KEY_LENGTH_MAX = 64;
/** The most partitions that are listed as having lost unread records. `--json` has all offsets. */
const GAPS_SHOWN = 10;
/** The most rebalances that `--why` lists. `--json` has all that the coordinator remembers. */
const REBALANCES_SHOWN = 10;

export function groupText(group: DescribedGroup, nowMs: number, style: TerminalStyle): string {
  return [
    headline(group, style),
    membersTable(group, nowMs, style),
    partitionsTable(group, style),
    ...problemLines(group, style),
    ...stalledMemberLines(group, nowMs, style),
    ...blockedLines(group, nowMs, style),
    missedText(group, style),
  ]
    .filter((part) => part !== '')
    .join('\n\n');
}

function headline(group: DescribedGroup, style: TerminalStyle): string {
  const { group: name, type, state, members, coordinator, assignor, epoch } = group;
  const other = type === 'offsets' ? 'only committed offsets' : `${type} group`;
  const kind = type === 'consumer' ? `epoch ${epoch}, ${assignor} assignor` : other;
  const who = formatCountWithNoun(members.length, 'member');
  return `${style.bold(name)}: ${groupStateText(state, style)}, ${who}, ${kind}, coordinated by broker ${coordinator}`;
}

export const groupStateText = (state: string, style: TerminalStyle): string =>
  state === 'Stable' || state === 'Empty' ? state : style.yellow(state);

function membersTable({ members }: DescribedGroup, nowMs: number, style: TerminalStyle): string {
  if (members.length === 0) return '';
  return formatTable(
    ['member', 'host', 'partitions', 'joined', 'last heartbeat', ''],
    members.map((member) => [
      memberDisplayName(member),
      member.host,
      member.owned.length,
      `${durationText(Math.max(0, nowMs - member.joinedMs))} ago`,
      `${durationText(member.silentMs)} ago`,
      style.yellow(memberNote(member)),
    ]),
    style,
  );
}

/** Returns a member's instance id, or else the start of its long random id. Commands accept both. */
export const memberDisplayName = ({ memberId, instanceId }: DescribedMember): string =>
  instanceId ?? shortId(memberId);

/** Shortens a member id for display, by cutting the UUID at its end to the first few characters. */
function shortId(memberId: string): string {
  const [, name = '', uuid] =
    /^(.*?)([0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}|[\w-]{22})$/.exec(memberId) ?? [];
  return uuid === undefined ? memberId : `${name}${uuid.slice(0, ID_LENGTH)}`;
}

function memberNote({ isDisconnected, owned, target, report }: DescribedMember): string {
  if (isDisconnected) return 'connection lost: it is removed soon, unless it returns';
  const has = new Set(owned.map(partitionKey));
  const should = new Set(target.map(partitionKey));
  const extra = [...has].filter((key) => !should.has(key)).length;
  const missing = [...should].filter((key) => !has.has(key)).length;
  const parts = [
    ...(extra > 0 ? [`must give up ${extra}`] : []),
    ...(missing > 0 ? [`waits for ${missing}`] : []),
    ...memberNotes(report),
  ];
  return parts.join(', ');
}

const partitionKey = (at: { readonly topic: string; readonly partition: number }): string =>
  `${at.topic}-${at.partition}`;

function partitionsTable(group: DescribedGroup, style: TerminalStyle): string {
  const names = memberNames(group);
  return formatTable(
    ['topic', 'partition', 'committed', 'end', 'lag', 'behind by', 'member'],
    group.partitions.map((at) => [
      at.topic,
      at.partition,
      at.offset,
      at.highWatermark,
      ...lagCells(at),
      at.memberId === undefined ? '-' : (names.get(at.memberId) ?? shortId(at.memberId)),
    ]),
    style,
  );
}

const memberNames = ({ members }: DescribedGroup): ReadonlyMap<string, string> =>
  new Map(members.map((member) => [member.memberId, memberDisplayName(member)]));

/** Returns two table cells: the lag in records and in time. An exact count is a number, to be right-aligned. */
export function lagCells(lag: ReportedLag): [number | string | undefined, string] {
  const text = lagText(lag, String);
  const age = text === '0' ? undefined : lagTimeText(lag, durationText);
  return [text !== undefined && /^\d+$/.test(text) ? Number(text) : text, age ?? '-'];
}

/** Names each open transaction that the group waits for. */
function blockedLines(
  { partitions }: DescribedGroup,
  nowMs: number,
  style: TerminalStyle,
): string[] {
  return blockingTransactions(partitions).map(
    ({ transactionalId, producerId, sinceMs, places }) => {
      const [name, advice] =
        transactionalId === undefined
          ? [`of producer ${producerId}`, 'See "relevo transaction find-hanging".']
          : [
              `"${transactionalId}"`,
              'If its producer hangs, end it with "relevo transaction abort".',
            ];
      const age = durationText(Math.max(0, nowMs - sinceMs));
      return `${style.red(`blocked by transaction ${name}, open for ${age}`)}: ${places.join(', ')}\nMembers with read_committed cannot get past it. ${advice}`;
    },
  );
}

const problemLines = ({ members }: DescribedGroup, style: TerminalStyle): string[] =>
  members.flatMap((member) => memberProblemLines(memberDisplayName(member), member.report, style));

/** Describes each stalled group member, with the records at which it is stuck. */
export function stalledMemberLines(
  group: DescribedGroup,
  nowMs: number,
  style: TerminalStyle,
): string[] {
  const stalls = group.partitions.filter(({ stall }) => stall !== undefined);
  const stalled = Map.groupBy(stalls, ({ memberId }) => memberId ?? '');
  const names = memberNames(group);
  return [...stalled].map(([memberId, partitions]) => {
    const who = names.get(memberId) ?? shortId(memberId);
    const sinceMs = Math.min(...partitions.map(({ stall }) => stall?.sinceMs ?? nowMs));
    const forText = durationText(Math.max(0, nowMs - sinceMs));
    const records = partitions.map(({ stall, ...at }) => {
      const key = stall?.key === undefined ? '' : `, key ${recordKeyDisplayText(stall.key)}`;
      return `${partitionKey(at)} at offset ${stall?.offset}${key}`;
    });
    const where =
      records.length === 1
        ? records.join('')
        : `at one or more of these records:\n  ${records.join('\n  ')}`;
    const fact = `${style.red(`${who} has been stalled for ${forText}`)}, although it is alive: ${where}`;
    if (consumerProblemsOf(group.members.filter((each) => each.memberId === memberId)).length > 0)
      return fact;
    return `${fact}\nLook for a handler that hangs or keeps failing, or a missing commit.\nRelevo's SDK names the record at which a consumer hangs: search the member's log for "processing a record takes long".`;
  });
}

/** Returns a warning with the offset ranges that retention deleted before the group read them, if any. */
function missedText({ group, partitions }: DescribedGroup, style: TerminalStyle): string {
  const gaps = partitions.flatMap((at) => {
    const { offset: from = Infinity, logStartOffset: to = 0, missedDeletionsBelow: end } = at;
    if (from < to) return `${partitionKey(at)} (offsets ${from} to ${to - 1})`;
    return end === undefined ? [] : `${partitionKey(at)} (deletions at ${from} to ${end - 1})`;
  });
  if (gaps.length === 0) return '';
  const more = gaps.length > GAPS_SHOWN ? ` and ${gaps.length - GAPS_SHOWN} more` : '';
  const where = gaps.slice(0, GAPS_SHOWN).join(', ') + more;
  return `${style.yellow('retention has deleted records that the group had not read:')} ${where}\nTo go on after them, stop its members and run: ${skipGapsCommand(group)}`;
}

export function recordKeyDisplayText(key: Buffer): string {
  const text = key.toString();
  const isText = Buffer.from(text).equals(key) && !/\p{Cc}/u.test(text);
  const shown = isText ? JSON.stringify(text) : `0x${key.toString('hex')}`;
  return shown.length <= KEY_LENGTH_MAX ? shown : `${shown.slice(0, KEY_LENGTH_MAX)}…`;
}

/** Formats the output of `--why`: each partition's owner, when and why it was assigned, and recent rebalances. */
export function assignmentReasonsText(
  group: DescribedGroup,
  nowMs: number,
  style: TerminalStyle,
): string {
  const names = memberNames(group);
  const nameFor = (memberId: string): string => names.get(memberId) ?? shortId(memberId);
  const partitions = group.partitions.map((at) => {
    const { memberId, assignedMs, reason } = at;
    const where = style.bold(partitionKey(at));
    const because = reason === '' ? '' : `: ${named(reason, names)}`;
    if (memberId === undefined) return `${where}: nobody has it${because}`;
    return `${where}: ${nameFor(memberId)} has had it since ${sinceText(assignedMs, nowMs)}${because}`;
  });
  const rebalances = group.rebalances
    .slice(0, REBALANCES_SHOWN)
    .map((rebalance) => rebalanceText(rebalance, nowMs, { names, nameFor }));
  const { length } = rebalances;
  return [
    headline(group, style),
    partitions.join('\n') || 'It has no partitions.',
    ...problemLines(group, style),
    ...stalledMemberLines(group, nowMs, style),
    ...blockedLines(group, nowMs, style),
    length === 0
      ? 'Nothing has moved since this coordinator took over.'
      : `${style.bold(length === 1 ? 'The last rebalance' : `The last ${length} rebalances`)}\n${rebalances.join('\n')}`,
  ].join('\n\n');
}

interface Names {
  readonly names: ReadonlyMap<string, string>;
  readonly nameFor: (memberId: string) => string;
}

function rebalanceText(rebalance: Rebalance, nowMs: number, { names, nameFor }: Names): string {
  const { startedMs, tookMs, reason, movedPartitions, waits } = rebalance;
  const moved =
    movedPartitions === 0
      ? 'nothing moved'
      : `${formatCountWithNoun(movedPartitions, 'partition')} moved`;
  const took = tookMs === undefined ? 'not complete yet' : `took ${durationText(tookMs)}`;
  const first = `${clockText(startedMs, nowMs)}  ${named(reason, names)}: ${moved}, ${took}`;
  const others = waits
    .toSorted((a, b) => b.ms - a.ms)
    .map(({ memberId, forMemberId, ms }) => {
      const who = nameFor(forMemberId);
      return `    ${who} waited ${durationText(ms)} for ${nameFor(memberId)} to give up partitions`;
    });
  return [first, ...others].join('\n');
}

/** Replaces the long member ids in a message from the group coordinator with short names. */
function named(sentence: string, names: ReadonlyMap<string, string>): string {
  let text = sentence;
  for (const [memberId, name] of names) text = text.replaceAll(memberId, name);
  // Members that have left the group are not in `names`, so just shorten their ids.
  return text.replaceAll(/(?<=\bmember )\S+/g, shortId);
}

const sinceText = (ms: number, nowMs: number): string =>
  `${clockText(ms, nowMs)} (${durationText(Math.max(0, nowMs - ms))})`;

/** The time of day, with the date if it was not today. */
function clockText(ms: number, nowMs: number): string {
  const date = new Date(ms);
  const time = date.toTimeString().slice(0, 8);
  if (date.toDateString() === new Date(nowMs).toDateString()) return time;
  const two = (value: number): string => String(value).padStart(2, '0');
  return `${date.getFullYear()}-${two(date.getMonth() + 1)}-${two(date.getDate())} ${time}`;
}

/** How far a group is behind: one row of `group lag`. */
export interface GroupLag {
  readonly group: string;
  readonly state: string;
  readonly members: number;
  /** The number of unread records, summed over the partitions whose committed offset and end are known. */
  readonly lag: number;
  /** An upper bound for the lag that includes partitions without a committed offset. Undefined if `lag` is exact. */
  readonly maxLag: number | undefined;
  /** The age of the oldest unread record, in ms. */
  readonly lagMs: number;
  readonly stalledPartitions: number;
  /** Partitions whose lag is not known. */
  readonly unknownPartitions: number;
  /** The number of partitions whose lag is unknown because they have records but no committed offset. */
  readonly uncommittedPartitions: number;
  readonly unavailablePartitions: number;
  readonly blockedPartitions: number;
  /** The names of the open transactions that the group waits for. */
  readonly blockedBy: readonly string[];
  /** The cause of the main problem that the members report. */
  readonly cause: string | undefined;
}

export function groupLagOf({ group, state, members, partitions }: DescribedGroup): GroupLag {
  const { stalls: stalledPartitions, ...total } = totalLag(partitions);
  return {
    group,
    state,
    members: members.length,
    ...total,
    cause: consumerProblemsOf(members)[0]?.cause,
    stalledPartitions,
    unknownPartitions: partitions.filter(({ lag }) => lag === undefined).length,
    blockedBy: blockingTransactions(partitions).map(
      (open) => open.transactionalId ?? `(producer ${open.producerId})`,
    ),
  };
}

export const groupLagTable = (lags: readonly GroupLag[], style: TerminalStyle): string =>
  formatTable(
    ['group', 'state', 'members', 'lag', 'behind by', ''],
    lags.map(({ group, state, members, stalledPartitions, blockedBy, cause, ...lag }) => [
      ...[group, groupStateText(state, style), members, ...lagCells(lag)],
      [
        ...(stalledPartitions > 0 ? [style.red(`${stalledPartitions} stalled`)] : []),
        ...(cause === undefined || cause === 'transaction' ? [] : [style.red(cause)]),
        ...blockedBy.map((name) =>
          style.red(`blocked by transaction ${escapeControlCharacters(name)}`),
        ),
        ...(lag.uncommittedPartitions > 0
          ? [`no commit yet in ${formatCountWithNoun(lag.uncommittedPartitions, 'partition')}`]
          : []),
        ...(lag.unavailablePartitions > 0
          ? [`${formatCount(lag.unavailablePartitions)} not known`]
          : []),
      ].join(', '),
    ]),
    style,
  );
