/** Loads a pipeline file for a command. */
import { errorMessageOf } from '@relevo/base/errors';
import type { LogFields } from '@relevo/base/ports';
import { escapeControlCharacters } from '@relevo/base/printable';
import type { ClientLogger } from '@relevo/client';
import type * as Connect from '@relevo/connect';
import type { Pipeline } from '@relevo/connect';
import type { CommandContext } from '../context.ts';
import { CommandError, EXIT_CODES, usageError, type ExitCode } from '../exit-codes.ts';
import type { CliOutput } from '../cli-output.ts';
import { expandHomeInPathOption } from '../path-option.ts';

export interface PipelineFileFlags {
  readonly pipeline?: string;
  readonly host?: string;
}

/** Loads `@relevo/connect` lazily. Help and completion run from a bundle that does not include it. */
export const loadConnectLibrary = (): Promise<typeof Connect> => import('@relevo/connect');

/** Returns a `catch` handler that rethrows as a CommandError. It escapes the message, which may quote records. */
export const rethrowAsCommandError =
  (exitCode: ExitCode = EXIT_CODES.failed) =>
  (error: unknown): never => {
    throw new CommandError(escapeControlCharacters(errorMessageOf(error)), exitCode);
  };

export async function loadPipelineFiles(
  { host: { env }, out }: CommandContext,
  file: string,
  { pipeline: wanted }: PipelineFileFlags,
): Promise<Pipeline[]> {
  const { loadPipelines } = await loadConnectLibrary();
  const options = { environment: env, logger: loggerOf(out) };
  const all = await loadPipelines(expandHomeInPathOption(file, env), options).catch(
    rethrowAsCommandError(EXIT_CODES.configuration),
  );
  const chosen = all.filter(({ id, name }) => [undefined, id, name].includes(wanted));
  if (chosen.length > 0) return chosen;
  throw usageError(
    `${file} has no pipeline "${wanted}"; use ${all.map(({ id }) => id).join(', ')}`,
  );
}

/** Loads the pipelines that should run on this host. The file may also define pipelines for other hosts. */
export async function localPipelines(
  context: CommandContext,
  file: string,
  options: PipelineFileFlags,
): Promise<Pipeline[]> {
  const { runsOn } = await loadConnectLibrary();
  const all = await loadPipelineFiles(context, file, options);
  const local = all.filter((pipeline) => runsOn(pipeline, options.host));
  for (const { id, logger } of all.filter((pipeline) => !local.includes(pipeline)))
    logger.info('left out, because it belongs to another host', { id });
  if (local.length > 0) return local;
  throw new CommandError(
    'no pipeline belongs to this host; run the command there, or name this one with --host',
    EXIT_CODES.configuration,
  );
}

function loggerOf(out: CliOutput): ClientLogger {
  const write =
    (level: string) =>
    (event: string, { pipeline, ...fields }: LogFields = {}): void => {
      const time = new Date().toISOString();
      const facts = Object.entries(fields).map(([name, value]) => `; ${name}: ${String(value)}`);
      out.progressDone();
      out.note(
        out.json
          ? JSON.stringify({ ...fields, time, level, pipeline, event })
          : `${time} ${level} ${String(pipeline)}: ${event}${facts.join('')}`,
      );
    };
  return {
    debug: () => undefined,
    info: write('info'),
    warn: write('warn'),
    error: write('error'),
  };
}
