/** `relevo broker`: one broker in this process. */
import { Command, Option } from 'commander';
import type { ProcessHost } from '../context.ts';
import { CommandError, EXIT_CODES, type ExitCode } from '../exit-codes.ts';

interface BrokerOptions {
  readonly config?: string;
  readonly set: Readonly<Record<string, string>>;
  readonly pretty?: boolean;
  readonly stopWithStdin?: boolean;
  readonly forceNewCluster?: boolean;
  readonly bootstrap?: string | true;
}

export function brokerCommand(host: ProcessHost): Command {
  return new Command('broker')
    .description(
      'Run one broker until SIGTERM or SIGINT. Settings come from the file, RELEVO_… environment variables ' +
        '(dots become underscores) and --set; later ones override earlier ones.',
    )
    .option('-c, --config <file>', 'YAML file with settings (default: RELEVO_CONFIG, else none)')
    .option(
      '--set <key=value>',
      'one setting; overrides file and environment; may be repeated',
      setting,
      {},
    )
    .option('--pretty', 'print readable log lines instead of JSON')
    .option(
      '--stop-with-stdin',
      'stop when stdin closes, so that the broker ends with its parent process',
    )
    .option(
      '--force-new-cluster',
      'create the cluster without the other voters, or continue alone with the log of this one. ' +
        'Use it once, by hand, on ONE broker, and only if the other voters are lost for good',
    )
    .addOption(new Option('--bootstrap [addresses]').hideHelp())
    .action(async (options: BrokerOptions) => {
      if (options.bootstrap !== undefined) throw new CommandError(NO_BOOTSTRAP, EXIT_CODES.usage);
      if (options.stopWithStdin === true) stopWithStdin(host);
      const { runBroker } = await import('@relevo/server/main');
      const flags = { ...options.set, ...(options.pretty === true && { 'log.pretty': 'true' }) };
      host.exitCode = exitCodeOf(
        await runBroker(options.config ?? host.env['RELEVO_CONFIG'], flags, {
          forceNewCluster: options.forceNewCluster ?? false,
        }),
      );
    });
}

/** The error for `relevo broker --bootstrap`. In all other commands, that option is the list of addresses. */
const NO_BOOTSTRAP =
  'relevo broker has no option --bootstrap. To continue without the other voters, because they are lost for ' +
  'good, use --force-new-cluster. Brokers find each other through the setting controller.quorum.voters';

const exitCodeOf = (code: number): ExitCode =>
  code === EXIT_CODES.ok || code === EXIT_CODES.configuration ? code : EXIT_CODES.failed;

function setting(text: string, earlier: Readonly<Record<string, string>>): Record<string, string> {
  const at = text.indexOf('=');
  if (at <= 0) throw new CommandError(`--set ${text}: use KEY=VALUE`, EXIT_CODES.usage);
  return { ...earlier, [text.slice(0, at)]: text.slice(at + 1) };
}

function stopWithStdin(host: ProcessHost): void {
  host.stdin.once('end', () => {
    // On Windows a real signal would end the process without running its handlers.
    if (!process.emit('SIGTERM', 'SIGTERM')) process.kill(process.pid, 'SIGTERM');
  });
  host.stdin.resume();
}
