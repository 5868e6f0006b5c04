/**
 * The command tree. Each command has its own module, loaded only when it is used: `relevo broker` must not
 * load what only `relevo bench` needs.
 */
import { styleText } from 'node:util';
import { AmbiguousQuantityError } from '@relevo/base/quantities';
import { VERSION } from '@relevo/base/version';
import { Command, CommanderError } from 'commander';
import { printError, type ProcessHost } from './context.ts';
import { refuseEmptyOptionValues } from './empty-values.ts';
import { CommandError, EXIT_CODES } from './exit-codes.ts';
import { withKafkaOptionHint } from './foreign-options.ts';
import { CliOutput } from './cli-output.ts';
import { hasColours, sanitizeForTerminal, terminalStyleOf } from './style.ts';

interface Entry {
  readonly summary: string;
  readonly load: () => Promise<(host: ProcessHost) => Command>;
}

const COMMANDS: Readonly<Record<string, Entry>> = {
  start: {
    summary: 'run a cluster on this machine until Ctrl-C',
    load: async () => (await import('./commands/start.ts')).startCommand,
  },
  broker: {
    summary: 'run one broker from its configuration file',
    load: async () => (await import('./commands/broker.ts')).brokerCommand,
  },
  health: {
    summary: 'ask one broker whether it is ready',
    load: async () => (await import('./commands/health.ts')).healthCommand,
  },
  topic: {
    summary: 'create, list, describe, alter and delete topics',
    load: async () => (await import('./commands/topic.ts')).topicCommand,
  },
  produce: {
    summary: 'write lines of input as records to a topic',
    load: async () => (await import('./commands/produce.ts')).produceCommand,
  },
  consume: {
    summary: 'read records from a topic',
    load: async () => (await import('./commands/consume.ts')).consumeCommand,
  },
  schema: {
    summary: 'register, check and import schemas; generate types',
    load: async () => (await import('./commands/schema.ts')).schemaCommand,
  },
  group: {
    summary: 'show groups of consumers and their lag, move their offsets',
    load: async () => (await import('./commands/group.ts')).groupCommand,
  },
  transaction: {
    summary: 'show transactions and producers, abort those that block readers',
    load: async () => (await import('./commands/transaction.ts')).transactionCommand,
  },
  schedule: {
    summary: 'list schedules with their next time, and remove them',
    load: async () => (await import('./commands/schedule.ts')).scheduleCommand,
  },
  mqtt: {
    summary: 'show where MQTT clients are and how far behind; delete sessions',
    load: async () => (await import('./commands/mqtt.ts')).mqttCommand,
  },
  queue: {
    summary: 'show queues and their jobs, pause them, retry dead letters',
    load: async () => (await import('./commands/queue.ts')).queueCommand,
  },
  streams: {
    summary: 'show stream applications and their lag, reset them',
    load: async () => (await import('./commands/streams.ts')).streamsCommand,
  },
  connect: {
    summary: 'copy data between topics and files, databases or HTTP',
    load: async () => (await import('./commands/connect.ts')).connectCommand,
  },
  verify: {
    summary: 'check receipts against the logs of all replicas',
    load: async () => (await import('./commands/verify.ts')).verifyCommand,
  },
  cluster: {
    summary: 'show the cluster, rebalance it, decommission brokers',
    load: async () => (await import('./commands/cluster.ts')).clusterCommand,
  },
  config: {
    summary: 'show and change the settings of running brokers',
    load: async () => (await import('./commands/config.ts')).configCommand,
  },
  user: {
    summary: 'create and delete users, change their passwords',
    load: async () => (await import('./commands/user.ts')).userCommand,
  },
  acl: {
    summary: 'grant and revoke rights, explain denials, suggest rules',
    load: async () => (await import('./commands/acl.ts')).aclCommand,
  },
  role: {
    summary: 'give users the rights of a role',
    load: async () => (await import('./commands/role.ts')).roleCommand,
  },
  quota: {
    summary: 'limit the traffic of users and clients',
    load: async () => (await import('./commands/quota.ts')).quotaCommand,
  },
  audit: {
    summary: 'print logins, denials and administrative changes',
    load: async () => (await import('./commands/audit.ts')).auditCommand,
  },
  backup: {
    summary: 'list, create and verify restore points; restore a topic or a cluster',
    load: async () => (await import('./commands/backup.ts')).backupCommand,
  },
  mirror: {
    summary: 'copy topics from Kafka or Relevo with their offsets, and take them over',
    load: async () => (await import('./commands/mirror.ts')).mirrorCommand,
  },
  doctor: {
    summary: 'find out why a client cannot work with a cluster',
    load: async () => (await import('./commands/doctor.ts')).doctorCommand,
  },
  secret: {
    summary: 'create the secret that the nodes of a cluster share',
    load: async () => (await import('./commands/secret.ts')).secretCommand,
  },
  log: {
    summary: 'sizes of the logs; dump, verify or repair a data directory, offline',
    load: async () => (await import('./commands/log.ts')).logCommand,
  },
  bench: {
    summary: 'measure throughput and latency',
    load: async () => (await import('./commands/bench.ts')).benchCommand,
  },
  profile: {
    summary: 'keep addresses and options of clusters under names',
    load: async () => {
      const { profileCommand } = await import('./commands/profile.ts');
      return (host) => profileCommand(host, () => programWithAllCommands(host));
    },
  },
  completion: {
    summary: 'complete commands, options and topics with the Tab key',
    load: async () => (await import('./commands/completion.ts')).completionCommand,
  },
};

/** Runs one command line and sets `host.exitCode`. User errors are printed, not thrown. */
export async function runProgram(argv: readonly string[], host: ProcessHost): Promise<void> {
  const out = new CliOutput(host, asksForJson(argv));
  if (argv[0] === COMPLETE) {
    const { printCompletionSuggestions: printSuggestions } =
      await import('./commands/completion.ts');
    await printSuggestions(host, argv.slice(1), (name) => programWith(host, [name]));
    await out.settled().catch(() => undefined);
    return;
  }
  const program = await programWith(host, [named(argv)], out.json);
  try {
    await program.parseAsync(argv, { from: 'user' });
  } catch (thrown) {
    if (thrown instanceof CommandError || thrown instanceof AmbiguousQuantityError) {
      host.exitCode = printError(out, thrown);
      return;
    }
    if (!(thrown instanceof CommanderError)) throw thrown;
    host.exitCode = thrown.exitCode === 0 ? EXIT_CODES.ok : EXIT_CODES.usage;
    // Waits for the output of --help and --version.
    await out.settled().catch((lost: unknown) => {
      host.exitCode = printError(out, lost);
    });
    if (thrown.code === 'commander.version' && host.exitCode === EXIT_CODES.ok) {
      // Print the git commit on stderr, because scripts expect only the version number on stdout.
      const { findGitCommit: findCommit } = await import('./commit.ts');
      host.stderr.write(`commit ${findCommit() ?? 'unknown'}\n`);
    }
  }
}

/** The hidden command that the shell completion scripts call. */
const COMPLETE = '__complete';

/** Builds the CLI's command tree. Only the commands in `names` are loaded; the others are stubs for --help. */
async function programWith(
  host: ProcessHost,
  names: readonly (string | undefined)[],
  json = false,
): Promise<Command> {
  const program = new Command('relevo')
    .description('A replicated event log.')
    .version(VERSION, '-V, --version', 'print the version, and on stderr the commit')
    .showSuggestionAfterError(true);
  for (const [name, { summary, load }] of Object.entries(COMMANDS)) {
    if (names.includes(name)) program.addCommand((await load())(host).summary(summary));
    else program.addCommand(new Command(name).description(summary).allowUnknownOption());
  }
  settle(program, host, json);
  return program;
}

export const programWithAllCommands = (host: ProcessHost): Promise<Command> =>
  programWith(host, Object.keys(COMMANDS));

export async function loadCommands(
  names: readonly string[] = Object.keys(COMMANDS),
): Promise<void> {
  for (const name of names) await COMMANDS[name]?.load();
}

/** The command in `argv`: the first word that is not an option; for `help COMMAND` the second. */
function named(argv: readonly string[]): string | undefined {
  const words = argv.filter((word) => !word.startsWith('-'));
  return words[0] === 'help' ? words[1] : words[0];
}

/** Whether --json is among the options. The parser cannot say so, because it stops at the first error. */
const asksForJson = (argv: readonly string[]): boolean =>
  argv.find((word) => word === '--json' || word === '--') === '--json';

/** Makes `command` and its subcommands print to the host, and throw instead of exiting the process. */
function settle(command: Command, host: ProcessHost, json: boolean): void {
  const noteStyle = terminalStyleOf(host.stderr, host.env);
  command.exitOverride();
  refuseEmptyOptionValues(command);
  command.configureOutput({
    writeOut: (text) => host.stdout.write(text),
    writeErr: (text) => host.stderr.write(text),
    outputError: (text, write) => {
      const hinted = withKafkaOptionHint(command, text);
      if (json) throw new CommandError(hinted.replace(/^error: /, '').trimEnd(), EXIT_CODES.usage);
      write(sanitizeForTerminal(hinted.replace(/^error: /, `${noteStyle.red('relevo:')} `)));
    },
    getOutHasColors: () => hasColours(host.stdout, host.env),
    getErrHasColors: () => hasColours(host.stderr, host.env),
  });
  // Always style the help text. Commander strips the styles if the output has no colour support.
  const bold = (text: string): string => styleText('bold', text, { validateStream: false });
  command.configureHelp({ styleTitle: bold, styleCommandText: bold, styleOptionTerm: bold });
  command.showHelpAfterError(`(use --help for usage)`);
  for (const below of command.commands) settle(below, host, json);
}
