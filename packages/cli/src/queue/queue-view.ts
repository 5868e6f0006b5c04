/** Formats the output of `relevo queue`: share groups (queues) and their records (jobs). */
import { escapeControlCharacters } from '@relevo/base/printable';
import type {
  DescribedQueuePartition,
  DescribedQueueSetting,
  JobStatus,
  PeekedJob,
} from '@relevo/client';
import { summarizeQueue, type QueueSummary } from '@relevo/domain/queue-summary';
import { recordKeyDisplayText } from '../group/group-view.ts';
import {
  recordKeyJson,
  memberProblemLine,
  memberProblemLines,
  memberNotes,
  stalledJobAdvice,
} from '../group/problem-view.ts';
import { formatTable } from '../cli-output.ts';
import { bytesJson } from '../record-json.ts';
import type { TerminalStyle } from '../style.ts';
import { formatCountWithNoun } from '../units.ts';
import { deadLetterCountText } from './dead-letter-count.ts';
import type { QueueWithDeadLetterCount, DeadLetterCount } from './dead-letter-count.ts';

/** The most characters of a key, value or error in a table. */
const CELL_LENGTH_MAX = 60;

export interface QueueLag {
  readonly group: string;
  readonly status: QueueSummary['status'];
  readonly isPaused: boolean;
  readonly workers: number;
  /** The number of unfinished jobs, or null if a partition's leader did not answer. */
  readonly lag: number | null;
  readonly held: number;
  readonly delayed: number;
  readonly deadLetters: DeadLetterCount | null;
}

export function queueLagOf(queue: QueueWithDeadLetterCount): QueueLag {
  const { group, isPaused, workers, deadLetters } = queue;
  const { status, backlog } = summarizeQueue(queue);
  const { held = 0, delayed = 0 } = backlog ?? {};
  const lag = backlog?.isComplete ? backlog.unfinished : null;
  return { group, status, isPaused, workers: workers.length, lag, held, delayed, deadLetters };
}

export const queueListTable = (
  queues: readonly (QueueSummary & { group: string; members: number })[],
  style: TerminalStyle,
): string =>
  formatTable(
    ['queue', 'status', 'unfinished', 'workers'],
    queues.map(({ group, status, backlog, members }) => [
      group,
      statusWarning(status, style) || status,
      backlog?.isComplete === false ? `at least ${backlog.unfinished}` : backlog?.unfinished,
      members,
    ]),
    style,
  );

/** Colours a status that needs attention. It is empty for the others. */
function statusWarning(status: QueueSummary['status'], style: TerminalStyle): string {
  if (status === 'stable' || status === 'no-workers') return '';
  return status === 'paused' ? style.yellow(status) : style.red(status);
}

export const queueLagTable = (lags: readonly QueueLag[], style: TerminalStyle): string =>
  formatTable(
    ['queue', 'workers', 'unfinished', 'held', 'delayed', ''],
    lags.map(({ group, workers, lag, held, delayed, status, deadLetters }) => [
      group,
      workers,
      lag ?? undefined,
      held,
      delayed,
      [statusWarning(status, style), deadLetterCountText(deadLetters, style)]
        .filter(Boolean)
        .join(', '),
    ]),
    style,
  );

export function queueText(queue: QueueWithDeadLetterCount, style: TerminalStyle): string {
  const { group, workers, partitions, settings } = queue;
  const status = statusWarning(summarizeQueue(queue).status, style);
  const parts = [
    `queue ${style.bold(group)}: ${formatCountWithNoun(workers.length, 'worker')}${status && `, ${status}`}`,
  ];
  const dead = deadLetterCountText(queue.deadLetters, style);
  if (dead !== '') parts.push(dead);
  for (const { warning } of settings) if (warning) parts.push(`warning: ${warning}`);
  if (workers.length > 0) {
    const rows = workers.map(({ memberId, host, topics, report }) => [
      memberId,
      host,
      topics.join(','),
      memberNotes(report).join(', '),
    ]);
    parts.push(formatTable(['worker', 'host', 'topics', ''], rows, style));
  }
  if (partitions.length > 0) {
    const rows = partitions.map((one) => [
      one.topic,
      one.partition,
      one.startOffset,
      one.lag,
      one.held,
      one.delayed,
    ]);
    parts.push(
      formatTable(['topic', 'partition', 'start', 'unfinished', 'held', 'delayed'], rows, style),
    );
  }
  parts.push(
    ...partitions.flatMap((partition) => stallLines(partition, style)),
    ...workers.flatMap(({ memberId, report }) => memberProblemLines(memberId, report, style)),
  );
  return [...parts, queueSettingsTable(settings, style)].join('\n\n');
}

/** Names the job that holds up a partition, and its key. */
function stallLines(
  { topic, partition, stall }: DescribedQueuePartition,
  style: TerminalStyle,
): string[] {
  if (stall === undefined) return [];
  const { key, waiting, deliverAtMs, holder } = stall;
  const facts = [
    ...(key === undefined ? [] : [`key ${recordKeyDisplayText(key)}`]),
    `${formatCountWithNoun(waiting, 'job')} behind it`,
    ...(deliverAtMs === undefined ? [] : [`comes again at ${new Date(deliverAtMs).toISOString()}`]),
    ...(holder === undefined ? [] : [`held by ${holder}`]),
  ];
  const head = style.red(`${topic}-${partition} hands out no jobs:`);
  return [
    [
      head,
      memberProblemLine({ ...stall, topic, partition }),
      facts.join(', '),
      stalledJobAdvice(stall),
    ].join('\n  '),
  ];
}

export const queueJson = (queue: QueueWithDeadLetterCount): object => ({
  ...queue,
  ...summarizeQueue(queue),
  partitions: queue.partitions.map(({ stall, ...partition }) => ({
    ...partition,
    ...(stall !== undefined && { stall: { ...stall, ...recordKeyJson(stall.key) } }),
  })),
});

export const queueSettingsTable = (
  settings: readonly DescribedQueueSetting[],
  style: TerminalStyle,
): string =>
  formatTable(
    ['setting', 'value', ''],
    settings.map(({ name, value, isDefault }) => [
      name,
      value || undefined,
      isDefault ? 'default' : '',
    ]),
    style,
  );

export const jobsTable = (jobs: readonly PeekedJob[], style: TerminalStyle): string =>
  formatTable(
    ['topic', 'partition', 'offset', 'state', 'attempts', 'key', 'value', 'last error'],
    jobs.map((job) => [
      job.topic,
      job.partition,
      job.offset,
      stateText(job),
      job.attempts,
      ...[job.key, job.value, job.error].map(cell),
    ]),
    style,
  );

export function jobText(job: JobStatus): string {
  const { topic, partition, offset, attempts, holder, progress, result, error } = job;
  const facts = Object.entries({
    attempts: attempts || undefined,
    finished: job.finishedAtMs && new Date(job.finishedAtMs).toISOString(),
    holder,
    progress,
    result,
    error,
  });
  return [
    `job ${offset} of ${topic}-${partition}: ${stateText(job)}`,
    ...facts.flatMap(([name, value]) =>
      value === undefined ? [] : [`${name}: ${escapeControlCharacters(String(value))}`],
    ),
  ].join('\n');
}

export function jobJson(job: JobStatus): object {
  const {
    topic,
    partition,
    offset,
    state,
    attempts,
    deliverAtMs = null,
    holder = null,
    error = null,
  } = job;
  return {
    topic,
    partition,
    offset,
    state,
    attempts,
    deliverAtMs,
    holder,
    error,
    finishedAtMs: job.finishedAtMs,
    ...bytesJson('progress', job.progress ?? null),
    ...bytesJson('result', job.result ?? null),
  };
}

const stateText = ({ state, deliverAtMs }: JobStatus): string =>
  state === 'delayed' && deliverAtMs !== undefined
    ? `delayed until ${new Date(deliverAtMs).toISOString()}`
    : state;

function cell(data: Buffer | string | null | undefined): string | undefined {
  if (data === null || data === undefined) return undefined;
  const text = data.toString();
  return text.length > CELL_LENGTH_MAX ? `${text.slice(0, CELL_LENGTH_MAX)}…` : text;
}
