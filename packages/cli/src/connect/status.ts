/** `relevo connect status`: shows the state, position, lag and last error of pipelines. */
import { escapeControlCharacters } from '@relevo/base/printable';
import { pipelineIdsFromTopicNames } from '@relevo/domain/pipeline-status';
import type { PipelineStatus, TaskStatus } from '@relevo/domain/pipeline-status';
import type { CommandContext } from '../context.ts';
import { CommandError, EXIT_CODES, type ExitCode } from '../exit-codes.ts';
import { describeEachGroupOrQueue } from '../group/overview.ts';
import { progressBar } from '../moves/moves-view.ts';
import { formatTable } from '../cli-output.ts';
import { topicNames } from '../streams/application.ts';
import type { TerminalStyle } from '../style.ts';
import { isoTime } from '../time.ts';
import { bytesText, formatCount, durationText, formatCountWithNoun } from '../units.ts';
import { loadConnectLibrary, loadPipelineFiles } from './pipelines.ts';

export async function printPipelineStatus(
  context: CommandContext,
  which: string | undefined,
): Promise<ExitCode> {
  const { out } = context;
  const { describePipeline } = await loadConnectLibrary();
  const ids = await idsOf(context, which);
  const relevo = await context.connect();
  const all = await describeEachGroupOrQueue(ids, (id) => describePipeline(relevo, id));
  out.result(
    all,
    (shown) =>
      shown.map((each) => statusText(each, out.style)).join('\n\n') ||
      'no pipelines yet; one appears when it first runs',
  );
  return all.some(isAiling) ? EXIT_CODES.failed : EXIT_CODES.ok;
}

async function idsOf(context: CommandContext, which: string | undefined): Promise<string[]> {
  if (which !== undefined && /[/\\]|\.(ya?ml|json)$/i.test(which))
    return (await loadPipelineFiles(context, which, {})).map(({ id }) => id);
  const all = pipelineIdsFromTopicNames(await topicNames((await context.connect()).admin));
  if (which === undefined) return all;
  const named = all.filter((id) => id === which || id.startsWith(`${which}.`));
  if (named.length > 0) return named;
  throw new CommandError(
    escapeControlCharacters(
      `no pipeline "${which}" has run, or you may not see it; pipelines: ${all.join(', ') || 'none'}`,
    ),
  );
}

const isAiling = ({ state }: PipelineStatus): boolean =>
  ['retrying', 'stalled', 'failed', 'lost'].includes(state);

function statusText(pipeline: PipelineStatus, style: TerminalStyle): string {
  const { id, kind = 'no tasks yet', state, workers, tasks, progress, lastError } = pipeline;
  const rows = tasks.map((task) => [
    task.task,
    task.state,
    task.worker,
    task.position ?? '-',
    lagText(task),
    task.oldestUnfinishedMs === undefined ? '-' : durationText(task.oldestUnfinishedMs),
    task.records,
    task.deadLetters,
  ]);
  return [
    `${style.bold(id)} (${kind}): ${isAiling(pipeline) ? style.red(state) : state}, ${formatCountWithNoun(workers, 'worker')}`,
    rows.length > 0 &&
      formatTable(
        ['task', 'state', 'worker', 'position', 'lag', 'unfinished for', 'records', 'dead letters'],
        rows,
        style,
      ),
    ...new Set(
      [...tasks, pipeline].flatMap(({ problem }) =>
        problem ? escapeControlCharacters(problemText(problem)) : [],
      ),
    ),
    progress && `first copy ${connectorTaskProgressText(progress)}`,
    lastError && `last error or warning, at ${isoTime(lastError.atMs)}: ${lastError.message}`,
  ]
    .filter(Boolean)
    .join('\n');
}

const problemText = ({ message, cause, forMs }: NonNullable<TaskStatus['problem']>): string =>
  `${message} (${cause}${forMs === undefined ? '' : `, for ${durationText(forMs)}`})`;

function lagText({ lag }: Pick<TaskStatus, 'lag'>): string {
  if (lag === undefined) return '-';
  if (lag.unit === 'records')
    return (lag.isBound ? 'up to ' : '') + formatCountWithNoun(lag.amount, 'record');
  return (lag.unit === 'ms' ? durationText : bytesText)(lag.amount);
}

export const connectorTaskProgressText = ({
  done,
  total,
}: NonNullable<TaskStatus['progress']>): string =>
  `${progressBar(done / Math.max(total, 1))}  ${formatCount(done)} of about ${formatCount(Math.max(done, total))} rows`;
