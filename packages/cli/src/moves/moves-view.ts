/** Formats planned and running partition reassignments as text. */
import type { ListedMoves, MovePlan, PlannedMove, RunningMove } from '@relevo/client';
import { formatTable } from '../cli-output.ts';
import type { TerminalStyle } from '../style.ts';
import { bytesText, formatCount, durationText, formatCountWithNoun } from '../units.ts';

/** A table has at most this many rows, so that it fits on a screen. */
const ROWS_MAX = 20;
const BAR_WIDTH = 16;

/** Formats a reassignment plan: its moves, its notes and a summary. */
export function movePlanText(plan: MovePlan, style: TerminalStyle): string {
  const rows = plan.moves
    .slice(0, ROWS_MAX)
    .map((move) => [...describe(move), isReordering(move) ? 'leader only' : bytesText(move.bytes)]);
  return [
    ...(rows.length === 0 ? [] : [formatTable([...HEAD, 'to copy'], rows, style)]),
    ...moreLine(plan.moves.length),
    ...plan.notes.map((note) => style.yellow(note)),
    movePlanSummary(plan),
  ].join('\n');
}

export const movePlanSummary = ({ moves, bytes, expectedMs }: MovePlan): string =>
  moves.length === 0
    ? 'nothing to move'
    : `${formatCountWithNoun(moves.length, 'move')}, ${bytesText(bytes)} to copy, about ${secondsText(expectedMs)}`;

/** Formats the running reassignments as a table. Stalled ones come first, because the table has a row limit. */
export function replicaMovesText(listed: ListedMoves, style: TerminalStyle): string {
  const rows = listed.moves
    .toSorted((a, b) => Number(b.stalled !== '') - Number(a.stalled !== ''))
    .slice(0, ROWS_MAX)
    .map((move) => [
      ...describe(move),
      // The total is 0 if no broker has reported yet, or the partition is empty.
      progressBar(move.totalBytes === 0 ? 0 : move.copiedBytes / move.totalBytes),
      move.totalBytes === 0
        ? undefined
        : `${bytesText(move.copiedBytes)} of ${bytesText(move.totalBytes)}`,
      move.bytesPerSecond === 0 ? undefined : `${bytesText(move.bytesPerSecond)}/s`,
      move.stalled === '' ? timeLeft(move) : style.red('stalled'),
    ]);
  const head = [...HEAD, 'progress', 'copied', 'limit', 'time left'];
  return [
    ...(rows.length === 0
      ? []
      : [formatTable(head, rows, style), ...moreLine(listed.moves.length), '']),
    replicaMovesSummary(listed),
    ...decommissionLines(listed),
    ...stalledMoveLines(listed).map((line) => style.red(line)),
  ].join('\n');
}

export function replicaMovesSummary(listed: ListedMoves): string {
  const { moves, waiting, remainingMs } = listed;
  if (moves.length + waiting === 0) {
    return listed.rebalancing
      ? 'a rebalance plans its moves, or waits for brokers that are away'
      : 'no replicas are moving';
  }
  return [
    `${formatCountWithNoun(moves.length, 'move')} running`,
    ...(waiting === 0 ? [] : [`${formatCount(waiting)} waiting`]),
    `${bytesText(bytesLeftToMove(listed))} to copy`,
    ...(remainingMs < 0 ? [] : [`${secondsText(remainingMs)} left`]),
  ].join(', ');
}

export const bytesLeftToMove = ({ moves, waitingBytes }: ListedMoves): number =>
  moves.reduce((sum, move) => sum + Math.max(0, move.totalBytes - move.copiedBytes), waitingBytes);

export const decommissionLines = ({ decommissions }: ListedMoves): string[] =>
  decommissions.map(
    ({ brokerId, replicas }) =>
      `broker ${brokerId} is being decommissioned: ${formatCountWithNoun(replicas, 'replica')} left`,
  );

/** Describes the stalled reassignments and decommissions. Reassignments with the same cause share one line. */
export function stalledMoveLines({ moves, decommissions }: ListedMoves): string[] {
  const byCause = new Map<string, { readonly first: string; others: number }>();
  for (const { topic, partition, stalled } of moves) {
    const known = byCause.get(stalled);
    if (known !== undefined) known.others++;
    else if (stalled !== '') byCause.set(stalled, { first: `${topic}-${partition}`, others: 0 });
  }
  return [
    ...decommissions
      .filter(({ stalled }) => stalled !== '')
      .map(
        ({ brokerId, stalled }) => `the decommission of broker ${brokerId} is stalled: ${stalled}`,
      ),
    ...[...byCause].map(
      ([cause, { first, others }]) =>
        `${first} ${others === 0 ? 'is' : `and ${formatCount(others)} more are`} stalled: ${cause}`,
    ),
  ].slice(0, ROWS_MAX);
}

/** 0.25 → "████░░░░░░░░░░░░  25%" */
export function progressBar(part: number): string {
  const done = Math.min(1, Math.max(0, part));
  const bar = '█'.repeat(Math.floor(done * BAR_WIDTH)).padEnd(BAR_WIDTH, '░');
  return `${bar} ${String(Math.floor(done * 100)).padStart(3)}%`;
}

const HEAD = ['partition', 'from', 'to', 'reason'] as const;

const describe = ({ topic, partition, from, to, reason }: PlannedMove | RunningMove): string[] => [
  `${topic}-${partition}`,
  from.join(','),
  to.join(','),
  reason,
];

const isReordering = ({ from, to }: PlannedMove): boolean =>
  from.length === to.length && to.every((id) => from.includes(id));

const moreLine = (rows: number): string[] =>
  rows > ROWS_MAX ? [`… and ${formatCount(rows - ROWS_MAX)} more; --json lists all`] : [];

const timeLeft = ({ remainingMs }: RunningMove): string | undefined =>
  remainingMs < 0 ? undefined : secondsText(remainingMs);

/** Formats an estimated duration, rounded up to whole seconds. */
export const secondsText = (ms: number): string =>
  durationText(Math.max(1, Math.ceil(ms / 1000)) * 1000).replace('.0 s', ' s');
