/** `relevo mirror`: replicates topics from another Kafka or Relevo cluster, and fails over to the copies. */
import { Command } from 'commander';
import { escapeControlCharactersDeep } from '@relevo/base/printable';
import type { MirrorStatus } from '@relevo/client';
import {
  commandAction,
  withClusterConnectionOptions,
  type CommandContext,
  type ProcessHost,
} from '../context.ts';
import { CommandError, EXIT_CODES, usageError, type ExitCode } from '../exit-codes.ts';
import { watchUntilInterrupted } from '../live-display.ts';
import {
  mirrorDefinitionFrom,
  parseRegexListRejectingGlobs,
  withMirrorDefinitionOptions,
} from '../mirror/definition.ts';
import type { MirrorDefinitionFlags } from '../mirror/definition.ts';
import * as view from '../mirror/mirror-view.ts';
import { runSwitch } from '../mirror/switching.ts';
import { PROGRESS_LINE_INTERVAL_MS, progressReporter } from '../moves/following.ts';
import type { CliOutput } from '../cli-output.ts';
import { parseDurationOption } from '../quantity-options.ts';
import { relevoCommandLineText } from '../suggested-command.ts';
import { formatCountWithNoun } from '../units.ts';

const WATCHED_ROWS_MAX = 12;
const EXAMPLES = `
To move from Kafka:
  relevo mirror create old --from kafka-1:9092 --topics 'shop.*'
  relevo mirror status old --watch
  relevo mirror verify old
  relevo mirror promote old --execute    # after its clients have stopped

Between two Relevo clusters:
  relevo mirror switch east --execute    # at the new site; or failover
  relevo mirror rejoin west --from west-1:9092 --topics '*' --execute    # at the old one`;
const PATTERNS = `
A pattern is a name, '*', or a regular expression for the whole name: 'shop.*'.
Separate several with commas, or repeat the option.`;
const WITHOUT_SCHEMAS = [
  '--without-schemas',
  'also if records need schemas that this cluster lacks',
] as const;

type Options = Readonly<
  Partial<
    Record<
      | 'watch'
      | 'execute'
      | 'force'
      | 'deleteTopics'
      | 'asCopied'
      | 'cancel'
      | 'dryRun'
      | 'withoutSchemas',
      boolean
    >
  >
> & {
  readonly topics?: readonly string[];
  readonly quietTime?: number;
};

export function mirrorCommand(host: ProcessHost): Command {
  const mirror = new Command('mirror')
    .description('Copy topics from Kafka or Relevo with their offsets, and take them over.')
    .addHelpText('after', EXAMPLES);
  const add = (name: string, description: string): Command =>
    mirror.command(`${name} <mirror>`).description(description);
  const addForTopics = (name: string, description: string, unnamed = 'all'): Command =>
    add(name, description)
      .option('--topics <patterns>', `these topics (default: ${unnamed})`, someTopics)
      .addHelpText('after', PATTERNS);
  withMirrorDefinitionOptions(add('create', 'report what would not carry over, and start to copy'))
    .option('--dry-run', 'only report; exit code 1 if something blocks it')
    .addHelpText('after', `${PATTERNS}\n${EXAMPLES}`)
    .action(commandAction(host, create));
  mirror.command('list').description('list the mirrors').action(commandAction(host, list));
  add('status', 'show progress, lag and time left; exit code 1 if there is a problem')
    .option('-w, --watch', 'refresh until Ctrl-C')
    .action(commandAction(host, status));
  addForTopics('verify', 'compare both sides; exit code 1 if records differ or are missing').action(
    commandAction(host, verify),
  );
  addForTopics('promote', 'copy the rest and allow writes; only checks, unless --execute is given')
    .option('--execute', 'promote the topics; this cannot be undone')
    .option(
      '--quiet-time <duration>',
      'how long the source must stand still (default: 3s)',
      (text) => parseDurationOption(text, '--quiet-time'),
    )
    .option(...WITHOUT_SCHEMAS)
    .action(commandAction(host, promote));
  addForTopics(
    'failover',
    'if the source is gone: go back to the last whole moment, and allow writes',
  )
    .option('--force', 'also if the source still answers')
    .option('--as-copied', 'keep all that was copied, although groups may then skip work')
    .option('--dry-run', 'only show what it would cut')
    .action(commandAction(host, failover));
  addForTopics(
    'switch',
    'freeze a Relevo source, and promote; only checks, unless --execute is given',
  )
    .option('--execute', 'switch; writes pause until the clients connect here')
    .option('--cancel', 'end a switch that has not finished, and thaw the source')
    .option(...WITHOUT_SCHEMAS)
    .action(commandAction(host, switchOver));
  withMirrorDefinitionOptions(
    add('rejoin', 'at an old site: follow the new one; only checks, unless --execute is given'),
  )
    .option('--execute', 'save the records that only this site has, remove them, and follow')
    .option('--end-drill', 'this site was promoted, but the applications stayed at the source')
    .addHelpText('after', `${PATTERNS}\n${EXAMPLES}`)
    .action(commandAction(host, rejoin));
  add('pause', 'stop copying; the topics stay read-only').action(
    commandAction(host, toggle('pause')),
  );
  add('resume', 'go on copying').action(commandAction(host, toggle('resume')));
  withMirrorDefinitionOptions(add('alter', 'change the given options, and keep the others'))
    .addHelpText('after', `${PATTERNS}\nA list replaces the stored one, and '' clears it.`)
    .action(commandAction(host, alter));
  addForTopics('resync', 'delete topics here, and copy them again', 'the stopped ones').action(
    commandAction(host, resync),
  );
  add('delete', 'delete a mirror; its promoted topics stay')
    .option('--delete-topics', 'also delete its topics that are not promoted')
    .action(commandAction(host, remove));
  mirror.commands.forEach(withClusterConnectionOptions);
  return mirror;
}

/** Parses --topics. An empty value is refused, so that an unset shell variable cannot select all topics. */
function someTopics(text: string, before?: readonly string[]): readonly string[] {
  if (parseRegexListRejectingGlobs(text).length === 0)
    throw usageError('--topics needs a name or a pattern');
  return parseRegexListRejectingGlobs(text, before);
}

async function create(
  context: CommandContext,
  name: string,
  options: MirrorDefinitionFlags,
): Promise<void> {
  const { connect, out, host } = context;
  const { parts, warnings } = await mirrorDefinitionFrom(host, options);
  if (!parts.source?.bootstrap?.length) throw usageError("give the source's address with --from");
  if (!parts.options?.topics?.length) throw usageError("choose topics with --topics; '*' is all");
  const { mirrors } = (await connect()).admin;
  const checked = await mirrors.create(name, parts, { validateOnly: true });
  const plan = {
    ...checked,
    warnings: [...warnings, ...checked.warnings],
  };
  if (!out.json) out.result(plan, (shown) => view.mirrorPlanText(shown, out.style));
  const created = options['dryRun'] !== true && plan.blockers.length === 0;
  if (created) await mirrors.create(name, parts);
  out.result({ name, ...plan, created }, () => (created ? `created mirror ${name}` : ''));
  if (plan.blockers.length > 0)
    throw new CommandError('the mirror is blocked; nothing was changed');
  hint(out, created ? followHint(context, name) : 'nothing was changed');
}

async function alter(
  { connect, out, host }: CommandContext,
  name: string,
  options: MirrorDefinitionFlags,
): Promise<void> {
  const { mirrors } = (await connect()).admin;
  const { definition } = await mirrors.status(name);
  const { parts, warnings } = await mirrorDefinitionFrom(host, options, definition);
  if (!Object.values(parts).some(Boolean)) throw usageError('name what to change; see --help');
  const plan = await mirrors.alter(name, parts);
  out.result(
    {
      name,
      ...plan,
      warnings: [...warnings, ...plan.warnings],
      altered: true,
    },
    (shown) => `${view.mirrorPlanText(shown, out.style)}\naltered mirror ${name}`.trimStart(),
  );
}

async function list({ connect, out }: CommandContext): Promise<void> {
  const mirrors = await (await connect()).admin.mirrors.list();
  out.result({ mirrors }, (shown) => view.mirrorListText(shown.mirrors, out.style));
}

async function status(context: CommandContext, name: string, options: Options): Promise<ExitCode> {
  const { out } = context;
  const { mirrors } = (await context.connect()).admin;
  if (options.watch !== true) {
    const found = await mirrors.settledStatus(name);
    out.result(found, (shown) => view.mirrorStatusText(shown, out.style));
    return view.mirrorProblemsOf(found).length > 0 ? EXIT_CODES.failed : EXIT_CODES.ok;
  }
  // Fail now if the mirror is unknown or access is denied. `watchUntilInterrupted` below would retry forever.
  await mirrors.status(name);
  await watchUntilInterrupted(
    context,
    out.terminal || out.json ? 1000 : PROGRESS_LINE_INTERVAL_MS,
    async () => {
      const now = await mirrors.status(name, { signal: context.signal });
      if (out.json) return JSON.stringify(now);
      return view.mirrorStatusText(escapeControlCharactersDeep(now), out.style, WATCHED_ROWS_MAX);
    },
  );
  return EXIT_CODES.ok;
}

async function verify(
  { connect, out }: CommandContext,
  name: string,
  { topics = [] }: Options,
): Promise<ExitCode> {
  const { mirrors } = (await connect()).admin;
  const show = progressReporter(out);
  const partitions = await mirrors.verify(name, {
    topics,
    onProgress: ({ topic, partition, startOffset, endOffset, offset }) =>
      show((offset - startOffset) / (endOffset - startOffset || 1), `of ${topic}-${partition}`),
  });
  if (!out.json) out.progressDone();
  const equal = partitions.every(({ difference }) => difference === '');
  const behind = partitions.some(({ lag }) => lag > 0);
  out.result({ name, equal, behind, partitions }, (all) =>
    view.mirrorVerificationResultText(all.partitions, out.style),
  );
  return equal ? EXIT_CODES.ok : EXIT_CODES.failed;
}

async function promote(
  { connect, out }: CommandContext,
  name: string,
  { topics = [], execute = false, quietTime: quietMs = 0, withoutSchemas = false }: Options,
): Promise<void> {
  const { mirrors } = (await connect()).admin;
  if (!out.json) out.progress('checking that the source stands still…');
  const plan = await mirrors.promote(name, {
    topics,
    execute,
    quietMs,
    withoutSchemas,
    onProgress: waiting(out),
  });
  if (!out.json) out.progressDone();
  out.result({ name, ...plan, executed: execute }, (shown) =>
    view.mirrorPlanText(shown, out.style),
  );
  if (plan.blockers.length > 0)
    throw new CommandError('the promotion is blocked; nothing was changed');
  if (!out.json)
    out.line(
      `${execute ? 'promoted' : 'would promote'} ${formatCountWithNoun(plan.topics.length, 'topic')}`,
    );
  hint(
    out,
    execute ? 'now start the clients here' : 'nothing was changed; add --execute to promote',
  );
}

async function switchOver(
  context: CommandContext,
  name: string,
  { topics = [], execute = false, cancel = false, withoutSchemas = false }: Options,
): Promise<void> {
  const { connect, out } = context;
  const { mirrors } = (await connect()).admin;
  const options = { topics, execute, cancel, withoutSchemas, onProgress: waiting(out) };
  const plan = await runSwitch(context, mirrors, name, options);
  if (!out.json) out.progressDone();
  const counted = formatCountWithNoun(plan.topics.length, 'topic');
  out.result({ name, ...plan, executed: execute && !cancel, cancelled: cancel }, (shown) =>
    cancel ? `thawed ${counted} at the source` : view.mirrorPlanText(shown, out.style),
  );
  if (plan.blockers.length > 0)
    throw new CommandError('the switch is blocked; nothing was changed');
  if (cancel) return;
  if (!out.json) out.line(`${execute ? 'switched' : 'would switch'} ${counted}`);
  hint(
    out,
    execute
      ? 'now start the clients here, and let the old site follow this one: see "relevo mirror rejoin --help"'
      : 'nothing was changed; add --execute to switch',
  );
}

async function rejoin(
  context: CommandContext,
  name: string,
  options: MirrorDefinitionFlags,
): Promise<void> {
  const { connect, out, host } = context;
  const { mirrors } = (await connect()).admin;
  const stored = (await mirrors.list()).find((one) => one.name === name)?.definition;
  const { parts, warnings } = await mirrorDefinitionFrom(host, options, stored);
  if (!stored && !parts.source?.bootstrap?.length)
    throw usageError("give the new site's address with --from");
  if (!stored && !parts.options?.topics?.length)
    throw usageError("choose topics with --topics; '*' is all");
  const execute = options['execute'] === true;
  const plan = await mirrors.rejoin(name, parts, {
    execute,
    endDrill: options['endDrill'] === true,
    onProgress: waiting(out, 'mirroring'),
  });
  if (!out.json) out.progressDone();
  const saved = execute ? view.mirrorSavedRecordsOf((await mirrors.status(name)).topics) : [];
  out.result(
    {
      name,
      ...plan,
      warnings: [...warnings, ...plan.warnings],
      executed: execute,
      saved,
    },
    (shown) =>
      [view.mirrorPlanText(shown, out.style), ...shown.saved.map(view.mirrorSavedRecordsText)].join(
        '\n',
      ),
  );
  if (plan.blockers.length > 0)
    throw new CommandError('the rejoin is blocked; nothing was changed');
  if (execute && !out.json) out.line(`rejoined: this site follows ${name}`);
  hint(out, execute ? followHint(context, name) : 'nothing was changed; add --execute to rejoin');
}

async function failover(
  { connect, out }: CommandContext,
  name: string,
  { topics = [], force = false, asCopied = false, dryRun = false }: Options,
): Promise<void> {
  const { mirrors } = (await connect()).admin;
  if (dryRun) {
    const preview = await mirrors.previewFailover(name, { topics, force, asCopied });
    out.result(preview, (shown) => view.mirrorFailoverPreviewText(shown, out.style));
    return hint(out, 'nothing was changed');
  }
  const promoted = await mirrors.failover(name, {
    topics,
    force,
    asCopied,
    onProgress: waiting(out),
  });
  if (!out.json) out.progressDone();
  out.result({ name, topics: promoted }, (shown) =>
    view.mirrorFailoverText(shown.topics, out.style),
  );
}

const toggle =
  (verb: 'pause' | 'resume') =>
  async ({ connect, out }: CommandContext, name: string): Promise<void> => {
    await (await connect()).admin.mirrors[verb](name);
    out.result({ name, paused: verb === 'pause' }, () => `${verb}d mirror ${name}`);
  };

async function resync(
  { connect, out }: CommandContext,
  name: string,
  given: Options,
): Promise<void> {
  const topics = await (await connect()).admin.mirrors.resync(name, { topics: given.topics ?? [] });
  out.result({ name, topics }, (shown) =>
    topics.length === 0
      ? 'no topic is stopped; choose others with --topics'
      : `deleted, and copying again, ${view.countedNameListText(shown.topics, 'topic')}`,
  );
}

async function remove(
  { connect, out }: CommandContext,
  name: string,
  { deleteTopics = false }: Options,
): Promise<void> {
  const topics = await (await connect()).admin.mirrors.delete(name, { deleteTopics });
  const rest = topics.length === 0 ? '' : ` and ${view.countedNameListText(topics, 'topic')}`;
  out.result({ name, deleted: true, topics }, () => `deleted mirror ${name}${rest}`);
}

function waiting(out: CliOutput, goal = 'promoted'): (status: MirrorStatus) => void {
  const show = progressReporter(out);
  return (now) => {
    const done = now.topics.filter(({ state }) => state === goal).length;
    const text = `${done} of ${formatCountWithNoun(now.topics.length, 'topic')} ${goal}; Ctrl-C ends only the wait`;
    show(done / (now.topics.length || 1), text, view.mirrorProblemsOf(now)[0]);
  };
}

function followHint(context: CommandContext, name: string): string {
  return `to follow: ${relevoCommandLineText(context, 'mirror status --watch', name)}`;
}

function hint(out: CliOutput, text: string): void {
  if (!out.json) out.note(text);
}
