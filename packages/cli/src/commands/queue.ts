/** `relevo queue`: shows queues and their jobs, and controls them. */
import { escapeControlCharactersDeep } from '@relevo/base/printable';
import { Command, Option } from 'commander';
import { RelevoError, type Admin, type JobName, type JobReceipt } from '@relevo/client';
import { LISTABLE_JOB_STATES } from '@relevo/domain/queue-headers';
import type { ListableJobState } from '@relevo/domain/queue-headers';
import { summarizeQueue } from '@relevo/domain/queue-summary';
import { stringifyWithRawJson } from '@relevo/http-api/json-text';
import { commandAction, integerOptionParser, withClusterConnectionOptions } from '../context.ts';
import type { CommandContext, ProcessHost } from '../context.ts';
import { EXIT_CODES, usageError } from '../exit-codes.ts';
import type { ExitCode } from '../exit-codes.ts';
import {
  describeEachGroupOrQueue,
  printOverviewOnceOrWatch,
  withWatchOptions,
} from '../group/overview.ts';
import type { WatchOptions } from '../group/overview.ts';
import {
  resetOffsetsAfterDryRun,
  printParsedOffsetResetTime,
  printOffsetResets,
  withOffsetResetOptions,
} from '../group/reset-command.ts';
import type { OffsetResetFlags } from '../group/reset-command.ts';
import { parseOffsetResetPosition } from '../group/reset-options.ts';
import { formatTable } from '../cli-output.ts';
import {
  missingBrokerAnswers,
  checkNoAnswerMissing,
  emptyOrIncompleteListText,
  missingQueueAndMqttLagAnswers,
} from '../partial-answers.ts';
import { withDeadLetterCount } from '../queue/dead-letter-count.ts';
import type { QueueWithDeadLetterCount } from '../queue/dead-letter-count.ts';
import {
  jobJson,
  jobText,
  jobsTable,
  queueLagOf,
  queueJson,
  queueLagTable,
  queueListTable,
  queueText,
  queueSettingsTable,
} from '../queue/queue-view.ts';
import {
  RecordDecoder,
  withSchemaDecodeOptions,
  type SchemaDecodeFlags,
} from '../record-decoder.ts';
import { recordJson } from '../record-json.ts';
import { changeRetention } from '../retention-changes.ts';
import { collectOptionValues, keyValueOptionParser } from '../setting-options.ts';
import type { CliKeyValueSettings } from '../setting-options.ts';
import { precheckAndRunCommandSteps } from '../steps.ts';
import { ignoreErrorCode } from '../streams/application.ts';
import { formatCountWithNoun } from '../units.ts';

const DAY_MS = 86_400_000;
/** The errors for a listed queue that the user may not describe, or that has just been deleted. */
const NOT_DESCRIBABLE = [
  'GROUP_AUTHORIZATION_FAILED',
  'TOPIC_AUTHORIZATION_FAILED',
  'GROUP_ID_NOT_FOUND',
];

export function queueCommand(host: ProcessHost): Command {
  const queue = new Command('queue').description(
    'Show queues (share groups): workers, jobs and lag. Create them, pause them, change them, and retry their dead letters.',
  );
  const add = (usage: string, description: string): Command =>
    queue.command(usage).description(description);
  const addForJob = (name: string, description: string): Command =>
    add(`${name} <queue> <topic>`, description)
      .argument('[partition]', 'partition of the job', integerOptionParser(0, 2 ** 31 - 1))
      .argument('[offset]', 'offset of the job', integerOptionParser(0, Number.MAX_SAFE_INTEGER))
      .option('--job-id <name>', 'the name of the job, in place of partition and offset');
  add(
    'create <queue>',
    'create a queue before its first worker; an existing one keeps its progress',
  )
    .option(
      '--topic <topic>',
      'a topic that the queue reads; may be repeated',
      collectOptionValues,
      [],
    )
    .addOption(settingOption())
    .action(commandAction(host, create));
  add('list', 'list the queues, with their status and backlog').action(
    commandAction(host, listQueues),
  );
  add('describe <queue...>', 'show workers, partitions and settings').action(
    commandAction(host, describeQueues),
  );
  withWatchOptions(
    add('lag [queue...]', 'show how many jobs are unfinished or dead; without names: all queues'),
  ).action(commandAction(host, showLag));
  withSchemaDecodeOptions(
    add(
      'peek <queue>',
      'show the first unfinished jobs, or those in one state, without taking them',
    ),
  )
    .option('--topic <topic>', 'only jobs of this topic')
    .addOption(
      new Option('--state <state>', 'only jobs in this state').choices(LISTABLE_JOB_STATES),
    )
    .option('-n, --max <n>', 'show at most this many jobs', integerOptionParser(1, 1000), 10)
    .action(commandAction(host, peek));
  addForJob('job', 'show state, progress and result of one job')
    .option(
      '--wait',
      'wait until the job is finished, at most a day; exit with 1 if it has failed or was cancelled',
    )
    .action(commandAction(host, showJob));
  addForJob('cancel', 'cancel one job; exit with 1 if it had already finished').action(
    commandAction(host, cancelJob),
  );
  add(
    'failed <queue>',
    'list the jobs that have failed for good or were deleted, with their errors',
  )
    .option('-n, --max <n>', 'show at most this many jobs', integerOptionParser(1, 1000), 100)
    .option(
      '--skip <n>',
      'leave out this many of the newest',
      integerOptionParser(0, 2 ** 31 - 1),
      0,
    )
    .action(commandAction(host, listFailed));
  addForJob('retry', 'run one failed job again; a repeat makes no second copy').action(
    commandAction(host, retryJob),
  );
  add(
    'redrive <queue>',
    'send the dead letters back as new jobs; the next call continues after them',
  )
    .option('--topic <topic>', 'the dead-letter topic (default: that of the queue)')
    .option(
      '-n, --max <n>',
      'send back at most this many jobs',
      integerOptionParser(1, Number.MAX_SAFE_INTEGER),
    )
    .option(
      '--to <topic>',
      'also send jobs to this topic, which the queue does not read; may be repeated',
      collectOptionValues,
      [],
    )
    .option('--dry-run', 'only count the jobs')
    .action(commandAction(host, redrive));
  add('pause <queue...>', 'deliver no more jobs; workers finish those that they have').action(
    commandAction(host, forEach('pause')),
  );
  add('resume <queue...>', 'deliver jobs again').action(commandAction(host, forEach('resume')));
  add('alter <queue>', 'change settings')
    .addOption(settingOption())
    .option(
      '--unset <key>',
      'reset a setting to its default; may be repeated',
      collectOptionValues,
      [],
    )
    .action(commandAction(host, alter));
  withOffsetResetOptions(
    add(
      'reset <queue>',
      'move the start of a queue without workers, and forget attempts, delays and results. Only shows what would change, unless --execute is given',
    ),
  ).action(commandAction(host, reset));
  add('delete <queue...>', 'delete queues without workers; their topics stay').action(
    commandAction(host, forEach('delete')),
  );
  for (const command of queue.commands) withClusterConnectionOptions(command);
  return queue;
}

const settingOption = (): Option =>
  new Option('-c, --config <key=value>', 'queue setting; may be repeated')
    .argParser(keyValueOptionParser('share.delivery.count.limit=3'))
    .default({});

async function create(
  { connect, out, signal }: CommandContext,
  group: string,
  { topic: topics, config: set }: { topic: string[]; config: CliKeyValueSettings },
): Promise<void> {
  if (topics.length === 0) throw usageError("name the queue's topics with --topic");
  await (await connect()).admin.queues.create(group, { topics, set, signal });
  out.result({ group, topics }, (shown) => `queue ${shown.group} reads ${shown.topics.join(', ')}`);
}

async function listQueues({ connect, out }: CommandContext): Promise<void> {
  const { queues } = (await connect()).admin;
  const { groups, missingBrokers } = await queues.list();
  const gaps = missingBrokerAnswers(missingBrokers);
  const described = await describeEachGroupOrQueue(
    groups.map(({ group }) => group),
    (group) =>
      queues.describe(group).catch((error: unknown) => {
        if (!(error instanceof RelevoError)) throw error;
        if (!NOT_DESCRIBABLE.includes(error.code)) gaps.push(error.message);
        return undefined;
      }),
  );
  gaps.push(...missingQueueAndMqttLagAnswers(described.flatMap((one) => one?.partitions ?? [])));
  const listed = groups.map((one, index) => ({ ...one, ...summarizeQueue(described[index]) }));
  out.result(listed, (shown) =>
    shown.length === 0
      ? emptyOrIncompleteListText('no queues yet; workers create them', gaps)
      : queueListTable(shown, out.style),
  );
  checkNoAnswerMissing(gaps);
}

const describeAll = (admin: Admin, names: readonly string[]): Promise<QueueWithDeadLetterCount[]> =>
  describeEachGroupOrQueue(names, async (name) =>
    withDeadLetterCount(admin, await admin.queues.describe(name)),
  );

async function describeQueues(
  { connect, out }: CommandContext,
  names: readonly string[],
): Promise<void> {
  const queues = await describeAll((await connect()).admin, names);
  out.result(queues.map(queueJson), () =>
    escapeControlCharactersDeep(queues)
      .map((queue) => queueText(queue, out.style))
      .join('\n\n'),
  );
  checkNoAnswerMissing(
    missingQueueAndMqttLagAnswers(queues.flatMap(({ partitions }) => partitions)),
  );
}

async function showLag(
  context: CommandContext,
  names: readonly string[],
  options: WatchOptions,
): Promise<void> {
  const { out } = context;
  const { admin } = await context.connect();
  await printOverviewOnceOrWatch(context, options, async () => {
    const listed = names.length > 0 ? undefined : await admin.queues.list();
    const queues = await describeAll(admin, listed?.groups.map(({ group }) => group) ?? names);
    const gaps = [
      ...missingBrokerAnswers(listed?.missingBrokers ?? []),
      ...missingQueueAndMqttLagAnswers(queues.flatMap(({ partitions }) => partitions)),
    ];
    const lags = queues.map(queueLagOf);
    if (out.json) return { text: JSON.stringify(lags), gaps };
    const text =
      lags.length === 0
        ? emptyOrIncompleteListText('no queues yet', gaps)
        : queueLagTable(lags, out.style);
    return { text, gaps };
  });
}

async function peek(
  context: CommandContext,
  group: string,
  {
    topic,
    state,
    max: limit,
    ...options
  }: { topic?: string; state?: ListableJobState; max: number } & SchemaDecodeFlags,
): Promise<void> {
  const { connect, out, signal } = context;
  const { admin } = await connect();
  const stored = await admin.queues.peek(group, {
    limit,
    state,
    signal,
    ...(topic !== undefined && { topic }),
  });
  const decoder = new RecordDecoder(context, options);
  const jobs = stored.map(await decoder.load(stored));
  if (out.json)
    out.verbatimLine(
      stringifyWithRawJson(jobs.map((job) => ({ ...jobJson(job), ...recordJson(job) }))),
    );
  else
    out.verbatimLine(
      jobs.length === 0 ? `no ${state ?? 'unfinished'} jobs` : jobsTable(jobs, out.style),
    );
  decoder.finish();
}

type JobArguments<Options = object> = [
  group: string,
  topic: string,
  partition: number | undefined,
  offset: number | undefined,
  options: Options & { jobId?: string },
];

function jobIn(...[, topic, partition, offset, { jobId }]: JobArguments): JobReceipt | JobName {
  if (jobId !== undefined && partition === undefined) return { topic, jobId };
  if (jobId === undefined && partition !== undefined && offset !== undefined)
    return { topic, partition, offset };
  throw usageError('name the job either by partition and offset, or with --job-id');
}

const labelOf = (job: JobReceipt | JobName): string =>
  'jobId' in job
    ? `job ${job.jobId} of ${job.topic}`
    : `job ${job.offset} of ${job.topic}-${job.partition}`;

async function showJob(
  { connect, out, signal }: CommandContext,
  ...given: JobArguments<{ wait?: boolean }>
): Promise<ExitCode> {
  const [receipt, group, { wait = false }] = [jobIn(...given), given[0], given[4]];
  const { queues } = (await connect()).admin;
  // Check that the queue exists. With a mistyped name, the job's state would just stay "unknown".
  await queues.describe(group, { signal });
  const status = await (wait
    ? queues.waitForJob(group, receipt, { timeoutMs: DAY_MS, signal })
    : queues.job(group, receipt, { signal }));
  out.verbatimResult(jobJson(status), () => jobText(status));
  return wait && !['accepted', 'done'].includes(status.state) ? EXIT_CODES.failed : EXIT_CODES.ok;
}

const CANCELLATIONS = {
  cancelled: 'is cancelled, and will not run',
  running: 'is running: its worker is told to stop, and it will not be retried',
  finished: 'had already finished',
} as const;

async function cancelJob(
  { connect, out, signal }: CommandContext,
  ...given: JobArguments
): Promise<ExitCode> {
  const [receipt, group] = [jobIn(...given), given[0]];
  const answer = await (await connect()).admin.queues.cancel(group, receipt, { signal });
  out.result(
    { group, ...receipt, ...answer },
    (shown) => `${labelOf(shown)} ${CANCELLATIONS[answer.outcome]}`,
  );
  return answer.outcome === 'finished' ? EXIT_CODES.failed : EXIT_CODES.ok;
}

async function retryJob(
  { connect, out, signal }: CommandContext,
  ...given: JobArguments
): Promise<void> {
  const [receipt, group] = [jobIn(...given), given[0]];
  const copy = await (await connect()).admin.queues.retry(group, receipt, { signal });
  out.result(
    { group, ...copy },
    () =>
      `${labelOf(escapeControlCharactersDeep(receipt))} ${copy.isRepeat ? 'was already retried' : 'runs again'} as job ${copy.offset}`,
  );
}

async function listFailed(
  { connect, out, signal }: CommandContext,
  group: string,
  { max: limit, skip }: { max: number; skip: number },
): Promise<void> {
  const failed = await (await connect()).admin.queues.failed(group, { limit, skip, signal });
  const columns = ['topic', 'partition', 'offset', 'state', 'attempts', 'error'] as const;
  const rows = failed.jobs.map((job) => columns.map((column) => job[column]));
  out.verbatimResult(failed, ({ total }) =>
    total === 0
      ? 'no failed jobs'
      : `${formatTable(columns, rows, out.style)}\n${rows.length} of ${formatCountWithNoun(total, 'failed job')}`,
  );
}

async function redrive(
  { connect, out, signal }: CommandContext,
  group: string,
  {
    topic,
    to,
    max,
    dryRun = false,
  }: { topic?: string; to: string[]; max?: number; dryRun?: boolean },
): Promise<void> {
  const { admin } = await connect();
  const result = await admin.queues.redrive(group, {
    to,
    dryRun,
    signal,
    ...(topic !== undefined && { deadLetterTopic: topic }),
    ...(max !== undefined && { limit: max }),
  });
  const { redriven, skipped, deadLetterTopic } = result;
  out.result(
    { group, ...result, dryRun },
    (shown) =>
      `${dryRun ? 'would send' : 'sent'} ${formatCountWithNoun(redriven, 'job')} back from ${deadLetterTopic}` +
      (shown.topics?.length ? ` to ${shown.topics.map((one) => one.topic).join(', ')}` : '') +
      (skipped === 0
        ? ''
        : `; skipped ${formatCountWithNoun(skipped, 'record')} that did not come from ${shown.group}`) +
      (shown.withheld ?? [])
        .map(
          (one) =>
            `\nwithheld ${formatCountWithNoun(one.count, 'job')} for ${one.topic}, which ${shown.group} does not read: if they are genuine, name that topic with --to`,
        )
        .join(''),
  );
}

const forEach =
  (verb: 'pause' | 'resume' | 'delete') =>
  async ({ connect, out }: CommandContext, groups: readonly string[]): Promise<void> => {
    const { admin } = await connect();
    await precheckAndRunCommandSteps(
      [...new Set(groups)].map((group) => ({
        target: `queue ${group}`,
        check: async () => {
          const { workers } = await admin.queues.describe(group);
          if (verb !== 'delete' || workers.length === 0) return;
          const message = `queue "${group}" has ${formatCountWithNoun(workers.length, 'worker')}; stop them first`;
          throw new RelevoError('NON_EMPTY_GROUP', message);
        },
        run: async () => {
          await admin.queues[verb](group);
          out.result({ group, [`${verb}d`]: true }, (shown) => `${verb}d queue ${shown.group}`);
        },
      })),
    );
  };

async function alter(
  context: CommandContext,
  group: string,
  { config: set, unset }: { config: CliKeyValueSettings; unset: readonly string[] },
): Promise<void> {
  if (Object.keys(set).length + unset.length === 0) {
    throw usageError('nothing to change; use --config KEY=VALUE or --unset KEY');
  }
  const { out } = context;
  const { queues } = (await context.connect()).admin;
  const settings = await changeRetention(context, {
    set,
    unset,
    read: async () =>
      (await queues.describe(group).catch(ignoreErrorCode('GROUP_ID_NOT_FOUND')))?.settings ?? [],
    apply: () => queues.alter({ group, set, unset }),
  });
  out.result({ group, settings }, () => queueSettingsTable(settings, out.style));
  for (const { warning } of settings) if (warning) out.note(`warning: ${warning}`);
}

async function reset(
  { connect, out }: CommandContext,
  group: string,
  { topic: topics = [], execute = false, ...target }: OffsetResetFlags,
): Promise<ExitCode> {
  const to = parseOffsetResetPosition(target, Date.now());
  printParsedOffsetResetTime(out, target, to);
  const { queues } = (await connect()).admin;
  const offsets = await resetOffsetsAfterDryRun({ group, to, topics, execute }, (request) =>
    queues.reset(request),
  );
  return printOffsetResets(out, [{ group, offsets }], execute);
}
