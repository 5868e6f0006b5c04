/** `relevo connect`: runs and inspects the pipelines of `@relevo/connect`. */
import { writeFile } from 'node:fs/promises';
import { Command } from 'commander';
import { escapeControlCharacters } from '@relevo/base/printable';
import {
  rethrowAsCommandError,
  loadConnectLibrary,
  localPipelines,
  loadPipelineFiles,
  type PipelineFileFlags,
} from '../connect/pipelines.ts';
import { runPipelines } from '../connect/run.ts';
import { printPipelineStatus } from '../connect/status.ts';
import {
  commandAction,
  integerOptionParser,
  withClusterConnectionOptions,
  withOutputOptions,
} from '../context.ts';
import type { CommandContext, ProcessHost } from '../context.ts';
import { CommandError, EXIT_CODES, usageError, type ExitCode } from '../exit-codes.ts';
import { expandHomeInPathOption } from '../path-option.ts';
import { aclCommandLine, aclPrincipalStringOf } from '../security/rule-options.ts';
import { quoteForShell } from '@relevo/base/shell-words';
import { formatCount } from '../units.ts';

const HOST = [
  '--host <name>',
  'the name of this machine, for file sources (default: its host name)',
] as const;
const COLOURS = { ok: 'green', warning: 'yellow', failed: 'red' } as const;
const SHOWN_LENGTH_MAX = 1_000;

export function connectCommand(host: ProcessHost): Command {
  const connect = new Command('connect').description(
    'Copy data between topics and files, databases or HTTP, as a YAML file describes it.',
  );
  const withFile = (name: string, description: string): Command =>
    connect
      .command(`${name} <file>`)
      .description(description)
      .option('--pipeline <name>', 'only this pipeline of the file');
  withOutputOptions(connect.command('init'))
    .description('write a pipeline file with comments')
    .argument(
      '<kind>',
      'files-in, postgres-in, mongodb-in, files-out, s3-out, hdfs-out, postgres-out, mongodb-out, cassandra-out or http-out',
    )
    .argument('[file]', 'default: KIND.yaml')
    .action(commandAction(host, init));
  withFile('check', 'test settings, connections and rights, and show a sample. Writes nothing')
    .option(...HOST)
    .option('--sample <n>', 'how many records to read (default: 3)', integerOptionParser(0, 1_000))
    .action(commandAction(host, check));
  withFile('run', 'run the pipelines until Ctrl-C. Several workers share the work')
    .option(...HOST)
    .option(
      '--http <[host:]port>',
      'serve /healthz, /readyz and /metrics there (RELEVO_CONNECT_HTTP)',
    )
    .action(commandAction(host, runPipelines));
  connect
    .command('status')
    .description(
      'show position, lag and last error; exit code 1 if a pipeline is stalled, retrying, failed or lost',
    )
    .argument('[pipeline]', 'a name, or a YAML file (default: all)')
    .action(commandAction(host, printPipelineStatus));
  withFile(
    'verify',
    'compare tables or written files with their topics; exit code 1 if they differ',
  ).action(commandAction(host, verify));
  withFile(
    'reset',
    'delete the positions of a stopped pipeline. Only shows what would be deleted, unless --execute is given',
  )
    .option('--execute', 'delete them')
    .option(
      '--drop-unrecorded',
      'also delete a replication slot or offsets that this cluster has no record of, or only a restored or mirrored one. Another cluster may need them',
    )
    .action(commandAction(host, reset));
  connect.commands.slice(1).forEach(withClusterConnectionOptions);
  return connect;
}

async function init(
  { out, host }: CommandContext,
  kind: string,
  file = `${kind}.yaml`,
): Promise<void> {
  const text = await (
    await loadConnectLibrary()
  )
    .pipelineTemplate(kind)
    .catch(rethrowAsCommandError(EXIT_CODES.usage));
  await writeFile(expandHomeInPathOption(file, host.env), text, { flag: 'wx' }).catch(
    (error: NodeJS.ErrnoException) => {
      if (error.code !== 'EEXIST') throw error;
      throw new CommandError(
        escapeControlCharacters(
          `${file} exists; name another file: relevo connect init ${kind} FILE`,
        ),
      );
    },
  );
  out.result(
    { kind, file },
    (shown) =>
      `wrote ${shown.file}; edit it, then run: relevo connect check ${quoteForShell(file)}`,
  );
}

async function check(
  context: CommandContext,
  file: string,
  options: PipelineFileFlags & { sample?: number },
): Promise<ExitCode> {
  const { out } = context;
  const { checkPipeline } = await loadConnectLibrary();
  const all = [];
  for (const pipeline of await localPipelines(context, file, options)) {
    const checked = await checkPipeline(await context.connect(), pipeline, options);
    const missing = checked.missingRights;
    const grant =
      missing &&
      aclCommandLine(
        context,
        'allow',
        { principal: aclPrincipalStringOf(missing) },
        missing.rights,
      );
    all.push({ id: pipeline.id, ...checked, grant });
  }
  const cut = (text: string): string =>
    text.length > SHOWN_LENGTH_MAX ? `${text.slice(0, SHOWN_LENGTH_MAX)}…` : text;
  out.result(all, (shown) =>
    shown
      .flatMap(({ id, ok, findings, sample, grant }) => [
        `${out.style.bold(id)}: ${ok ? 'ready' : 'not ready'}`,
        ...findings.map(
          ({ level, text }) => `  ${out.style[COLOURS[level]](level.padEnd(7))}  ${text}`,
        ),
        ...(grant === undefined ? [] : [`           an operator can run: ${grant}`]),
        ...sample.map(
          ({ topic, key, value }) =>
            `  sample   ${topic}  ${cut(key ?? '(no key)')}  ${cut(value ?? '(tombstone)')}`,
        ),
      ])
      .join('\n'),
  );
  return all.every(({ ok }) => ok) ? EXIT_CODES.ok : EXIT_CODES.failed;
}

async function verify(
  context: CommandContext,
  file: string,
  options: PipelineFileFlags,
): Promise<ExitCode> {
  const { verifyPipeline } = await loadConnectLibrary();
  const pipelines = await loadPipelineFiles(context, file, options);
  const hasComparison = pipelines.some(({ connector }) => connector.verify !== undefined);
  const all = [];
  for (const pipeline of pipelines) {
    if (hasComparison && pipeline.connector.verify === undefined) {
      pipeline.logger.info('left out, because its kind has no comparison');
      continue;
    }
    const verdict = await verifyPipeline(await context.connect(), pipeline).catch(
      rethrowAsCommandError(),
    );
    all.push({ id: pipeline.id, ...verdict });
  }
  context.out.result(all, (shown) =>
    shown
      .flatMap(({ id, counts, differences }) => [
        `${id}: ${Object.entries(counts)
          .map(([kind, amount]) => `${formatCount(amount)} ${kind}`)
          .join(', ')}`,
        ...differences.map(({ kind, what }) => `  ${kind.padEnd(9)}  ${what}`),
      ])
      .join('\n'),
  );
  return all.some(({ differences }) => differences.length > 0) ? EXIT_CODES.failed : EXIT_CODES.ok;
}

async function reset(
  context: CommandContext,
  file: string,
  options: PipelineFileFlags & { execute?: boolean; dropUnrecorded?: boolean },
): Promise<void> {
  const { out } = context;
  const { resetPipeline } = await loadConnectLibrary();
  const all = await loadPipelineFiles(context, file, options);
  const [pipeline] = all;
  if (pipeline === undefined || all.length > 1)
    throw usageError(`choose one with --pipeline: ${all.map(({ id }) => id).join(', ')}`);
  const executed = options.execute === true;
  const deletes = await resetPipeline(await context.connect(), pipeline, options).catch(
    rethrowAsCommandError(),
  );
  const start =
    pipeline.direction === 'sink'
      ? `at the ${pipeline.from ?? 'earliest'} records`
      : 'like its first';
  out.result({ id: pipeline.id, executed, deletes }, (shown) =>
    [
      ...shown.deletes.map((what) => `${executed ? 'deleted' : 'would delete'} ${what}`),
      `its next run then begins ${start}; what it has copied stays, and may be copied again`,
    ].join('\n'),
  );
  if (!executed && !out.json) out.note('nothing was changed; add --execute to delete them');
}
