/**
 * What every command gets. A command module exports a function that takes a `ProcessHost` and returns a
 * commander `Command`. Its action is wrapped by `commandAction`, which creates the `CommandContext` from the
 * common options, prints errors, and sets the exit code:
 *
 *     export function logCommand(host: Host): Command {
 *       const log = new Command('log').description('look into a data directory, offline');
 *       withOutputOptions(log.command('dump').argument('<dir>')).action(
 *         action(host, async (context, dir: string, options: { from?: string }) => {
 *           context.out.result({ dir }, () => `…`);
 *           return EXIT.ok;
 *         }),
 *       );
 *       return log;
 *     }
 */
import type { Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { Command, InvalidArgumentError } from 'commander';
import type { Relevo } from '@relevo/client';
import type { ConnectionSecurity } from '@relevo/client/internal';
import { ApiError } from '@relevo/base/errors';
import { parseHostPort } from '@relevo/base/host-port';
import { RpcError } from '@relevo/base/ports';
import { AmbiguousQuantityError } from '@relevo/base/quantities';
import { EncodingError } from '@relevo/base/text-files';
import { isDestructiveCommand } from './destructive-commands.ts';
import { CommandError, EXIT_CODES, usageError, type ExitCode } from './exit-codes.ts';
import { DEFAULT_BOOTSTRAP, applyProfile, chosenProfile } from './profiles.ts';
import { CliOutput, type StandardStreams } from './cli-output.ts';
import type { ConnectionFlags } from './printed-commands.ts';
import { typedConnectionFlags, withCredentialOptions } from './security/credential-options.ts';
import {
  CONNECT_TIMEOUT_MS,
  credentialsFromEnvironment,
  connectionSecurityFrom,
} from './security/credentials.ts';

/** A command's access to its process: standard streams, environment, signals and exit code. Tests supply a fake. */
export interface ProcessHost extends StandardStreams {
  readonly stdin: Readable & { readonly isTTY?: boolean };
  readonly env: Readonly<Record<string, string | undefined>>;
  /** The path of the CLI's entry script, which is used to spawn broker processes. */
  readonly program: string;
  /**
   * Aborted when the user wants to stop (Ctrl-C, SIGTERM). Reading it installs the signal handlers, so a command that
   * reads it must end by itself.
   */
  readonly signal: AbortSignal;
  /** The exit code of the process; set by `commandAction`. */
  exitCode: ExitCode;
  /**
   * For commands that run until they are stopped. From then on stdout and stderr are a log, which drops what it
   * cannot write, `nohup` protects the command, and new files are closed to other users.
   */
  runAsService?(): void;
}

export interface CommandContext {
  readonly host: ProcessHost;
  readonly out: CliOutput;
  readonly signal: AbortSignal;
  /** gRPC addresses of the first brokers to contact. */
  readonly bootstrap: readonly string[];
  /** The options of the command line that say where and how to connect, by their long names. */
  readonly connectionOptions: ConnectionFlags;
  /** The options with which a printed command reaches the same cluster, whatever the environment is then. */
  readonly connection: ConnectionFlags;
  /** Whether an option's value is from the profile, and not from the command line. */
  readonly isFromProfile: (option: string) => boolean;
  /** Returns the TLS options and credentials for connecting. The first call may prompt for a password. */
  readonly security: (addresses?: readonly string[]) => Promise<ConnectionSecurity>;
  /**
   * Returns the command's client, and connects it on the first call. The client is closed when the
   * command ends. With --follow or --watch, connecting is retried without a time limit.
   */
  readonly connect: (signal?: AbortSignal) => Promise<Relevo>;
  /** Connects to the cluster, retrying without a time limit. Tells the user why it is still waiting. */
  readonly waitForCluster: () => Promise<Relevo>;
  /** Extends a timeout by twice the time that `connect` took, to allow for a new connection on a slow link. */
  readonly allowing: (timeoutMs: number) => number;
}

const CONNECT_AGAIN_MS = 500;
const WAITING_LINE_MS = 30_000;

interface CommonOptions {
  readonly json?: boolean;
  readonly follow?: boolean;
  readonly watch?: boolean;
  readonly bootstrap?: string;
  readonly profile?: string;
}

export const withOutputOptions = (command: Command): Command =>
  command.option('--json', 'print JSON: one object, or one object per line for streams');

/** Adds --json, --bootstrap, --profile, and the options for TLS and logins. */
export const withClusterConnectionOptions = (command: Command): Command =>
  withCredentialOptions(withOutputOptions(command))
    .option(
      '-b, --bootstrap <addresses>',
      `gRPC addresses of some brokers, comma-separated (RELEVO_BOOTSTRAP; ${DEFAULT_BOOTSTRAP})`,
    )
    .option('--profile <name>', 'use the address and options of this profile (RELEVO_PROFILE)');

/**
 * Makes a commander action from `run`. `run` gets the context, then the arguments and options from
 * commander, and resolves to the exit code; undefined means 0.
 */
export function commandAction<Args extends readonly unknown[]>(
  host: ProcessHost,
  run: (context: CommandContext, ...args: Args) => Promise<ExitCode | void> | void,
): (...args: unknown[]) => Promise<void> {
  return async (...args) => {
    const command = args.at(-1);
    if (!(command instanceof Command))
      throw new TypeError('the action was not called by commander');
    let out = new CliOutput(host, command.opts<CommonOptions>().json === true);
    let session: ClusterSession | undefined;
    try {
      const unused = useProfile(host, command);
      if (command.opts<CommonOptions>().json === true && !out.json) out = new CliOutput(host, true);
      if (unused.length > 0 && !out.json) out.note(...unused);
      session = new ClusterSession(host, typedConnectionFlags(command));
      if (talksToCluster(command)) out.connection = connectionInUse(host.env, session.given);
      out.names = command.args;
      const context = contextOf(host, out, session, command);
      // The cast is safe, because commander has already validated the arguments and options.
      host.exitCode =
        (await run(context, ...(args.slice(0, -1) as unknown as Args))) ?? EXIT_CODES.ok;
    } catch (thrown) {
      out.progressDone();
      host.exitCode = printError(out, thrown);
    } finally {
      await session?.close();
    }
    try {
      await out.settled();
    } catch (thrown) {
      const exitCode = printError(out, thrown);
      if (host.exitCode === EXIT_CODES.ok) host.exitCode = exitCode;
    }
  };
}

function contextOf(
  host: ProcessHost,
  out: CliOutput,
  session: ClusterSession,
  command: Command,
): CommandContext {
  const { follow, watch } = command.opts<CommonOptions>();
  const waits = follow === true || watch === true;
  return {
    host,
    out,
    get signal() {
      return host.signal;
    },
    get bootstrap() {
      return session.bootstrap;
    },
    connectionOptions: session.given,
    connection: out.connection,
    isFromProfile: (option) => command.getOptionValueSource(option) === 'config',
    security: (addresses) => session.security(addresses),
    connect: async (signal) => {
      const relevo = await (waits ? session.waitForCluster(out) : session.connect(signal));
      if (isDestructiveCommand(command)) {
        const from = chosenAddress(host.env, session.given)?.name ?? 'the default';
        out.changedCluster = { id: relevo.clusterId, bootstrap: session.bootstrap, from };
      }
      return relevo;
    },
    waitForCluster: () => session.waitForCluster(out),
    allowing: (timeoutMs) => timeoutMs + 2 * session.connectedInMs,
  };
}

const talksToCluster = ({ options }: Command): boolean =>
  options.some(({ long }) => long === '--profile');

/** Completes the options of a command that talks to a cluster. Returns notes about settings that it leaves out. */
function useProfile({ env }: ProcessHost, command: Command): readonly string[] {
  if (!talksToCluster(command)) return [];
  const profile = chosenProfile(env, command.opts<CommonOptions>().profile);
  return profile === undefined ? [] : applyProfile(command, profile);
}

/**
 * Returns the bootstrap addresses. In order of precedence, they come from --bootstrap, --profile,
 * RELEVO_BOOTSTRAP , the current profile, or the default.
 */
export function resolveBootstrapAddresses(
  env: ProcessHost['env'],
  options: AddressOptions,
): readonly string[] {
  const { value = DEFAULT_BOOTSTRAP } = chosenAddress(env, options) ?? {};
  const addresses = value.split(',').map((address) => address.trim());
  const wrong = addresses.find((address) => (parseHostPort(address)?.port ?? 0) === 0);
  if (wrong === undefined) return addresses;
  throw usageError(
    `"${wrong}" is not a valid broker address; set --bootstrap (or RELEVO_BOOTSTRAP) to host:port, or ` +
      `several separated by commas, for example ${DEFAULT_BOOTSTRAP}`,
  );
}

interface AddressOptions {
  readonly bootstrap?: string | undefined;
  readonly profile?: string | undefined;
}

/** The bootstrap addresses as the user wrote them, and the name of their source. Undefined means the default. */
function chosenAddress(
  env: ProcessHost['env'],
  options: AddressOptions,
): { readonly name: string; readonly value: string; readonly profile?: string } | undefined {
  if (options.bootstrap !== undefined) return { name: '--bootstrap', value: options.bootstrap };
  const given = env['RELEVO_BOOTSTRAP'];
  const variable = given === undefined ? undefined : { name: 'RELEVO_BOOTSTRAP', value: given };
  if (variable !== undefined && options.profile === undefined) return variable;
  const profile = chosenProfile(env, options.profile);
  const value = profile?.settings['bootstrap'];
  if (profile === undefined || value === undefined) return variable;
  return { name: `profile ${profile.name}`, value, profile: profile.name };
}

/**
 * The typed options, and the address if it is from a variable or a profile. A variable may have been set for
 * one command only, and the current profile may be another when a command is pasted.
 */
function connectionInUse(env: ProcessHost['env'], typed: ConnectionFlags): ConnectionFlags {
  const address = chosenAddress(env, typed);
  if (address === undefined) return typed;
  const { value, profile } = address;
  // With --profile, the profile's login would win over the one in the variables.
  const hasLogin = credentialsFromEnvironment(env).some((source) =>
    Object.values(source).some(Boolean),
  );
  const namesProfile = profile !== undefined && (typed['profile'] !== undefined || !hasLogin);
  return namesProfile ? { ...typed, profile } : { ...typed, bootstrap: value };
}

class ClusterSession {
  readonly given: CommandContext['connectionOptions'];
  connectedInMs = 0;
  readonly #host: ProcessHost;
  #security: Promise<ConnectionSecurity> | undefined;
  #connection: Promise<Relevo> | undefined;

  constructor(host: ProcessHost, given: CommandContext['connectionOptions']) {
    this.#host = host;
    this.given = given;
  }

  /** The bootstrap addresses. They are parsed lazily, so that an invalid one does not fail offline commands. */
  get bootstrap(): readonly string[] {
    return resolveBootstrapAddresses(this.#host.env, this.given);
  }

  security(addresses = this.bootstrap): Promise<ConnectionSecurity> {
    const mayAsk = this.#host.stdin.isTTY === true;
    this.#security ??= connectionSecurityFrom(this.#host, this.given, { addresses, mayAsk });
    return this.#security;
  }

  connect(signal: AbortSignal | undefined): Promise<Relevo> {
    this.#connection ??= this.#connect(signal);
    return this.#connection;
  }

  waitForCluster(out: CliOutput): Promise<Relevo> {
    this.#connection ??= this.#waitForCluster(out);
    return this.#connection;
  }

  async #waitForCluster(out: CliOutput): Promise<Relevo> {
    const { signal } = this.#host;
    for (let lineMs = -Infinity; ; await sleep(CONNECT_AGAIN_MS, undefined, { signal })) {
      try {
        return await this.#connect(signal);
      } catch (error) {
        // Retry only if no broker was reachable. Authentication and TLS errors would just recur.
        if (!isClientError(error) || error.code !== 'NO_BROKER') throw error;
        const { code, message } = error;
        if (message.includes('TLS failed')) throw error;
        if (performance.now() - lineMs < WAITING_LINE_MS) continue;
        lineMs = performance.now();
        out.note(
          out.json
            ? JSON.stringify({ waiting: { code, message } })
            : `waiting for the cluster: ${message}`,
        );
      }
    }
  }

  async #connect(signal: AbortSignal | undefined): Promise<Relevo> {
    const { Relevo } = await import('@relevo/client');
    const security = await this.security();
    const startMs = performance.now();
    const relevo = await Relevo.connect({
      brokers: this.bootstrap,
      ...security,
      connectTimeoutMs: CONNECT_TIMEOUT_MS,
      // Hide the client's warnings about retries. A final failure is thrown, and printed then.
      logLevel: 'error',
      ...(signal !== undefined && { signal }),
    });
    this.connectedInMs = Math.ceil(performance.now() - startMs);
    return relevo;
  }

  async close(): Promise<void> {
    const connection = await this.#connection?.catch(() => undefined);
    await connection?.close();
  }
}

/** Prints an error on stderr and returns the exit code for it. */
export function printError(out: CliOutput, thrown: unknown): ExitCode {
  const { message, code, exitCode } = explainError(thrown);
  // Only the CLI's own error messages may span several lines. In other errors, a line break could
  // come from untrusted input, such as a group id, so it is escaped.
  const isLaidOut = thrown instanceof CommandError || code === 'INTERNAL';
  const text = `${out.noteStyle.red('relevo:')} ${message}`;
  if (out.json) out.note(JSON.stringify({ error: { code, message } }));
  else out.note(...(isLaidOut ? text.split('\n') : [text]));
  return exitCode;
}

const ASK_WHY = '; "relevo acl why" lists all that a task lacks';
/** Advice about this CLI that is appended to the SDK's error messages, by error code. */
const HINTS: Readonly<Record<string, string>> = {
  TOPIC_AUTHORIZATION_FAILED: ASK_WHY,
  GROUP_AUTHORIZATION_FAILED: ASK_WHY,
  SASL_AUTHENTICATION_FAILED: '; see "TLS and login" in --help',
};

interface Explanation {
  readonly message: string;
  /** Relevo's error code if there is one, else a short name for the kind of failure. */
  readonly code: string;
  readonly exitCode: ExitCode;
}

export function explainError(thrown: unknown): Explanation {
  if (thrown instanceof CommandError) {
    return { message: thrown.message, code: kindOf(thrown.exitCode), exitCode: thrown.exitCode };
  }
  if (thrown instanceof AmbiguousQuantityError) return explainError(usageError(thrown.message));
  if (thrown instanceof EncodingError) return explainError(new CommandError(thrown.message));
  if (thrown instanceof ApiError) {
    return { message: thrown.message, code: thrown.code, exitCode: EXIT_CODES.failed };
  }
  if (isClientError(thrown)) {
    return {
      message: thrown.message + (HINTS[thrown.code] ?? ''),
      code: thrown.code,
      exitCode: EXIT_CODES.failed,
    };
  }
  if (thrown instanceof RpcError) {
    const code = thrown.code ?? thrown.status;
    return { message: thrown.message, code, exitCode: EXIT_CODES.failed };
  }
  if (thrown instanceof Error && thrown.name === 'AbortError') {
    return { message: 'stopped before it finished', code: 'STOPPED', exitCode: EXIT_CODES.failed };
  }
  if (isSystemError(thrown)) {
    return { message: thrown.message, code: thrown.code, exitCode: EXIT_CODES.failed };
  }
  // A bug in Relevo: the bug report needs the stack.
  const message = thrown instanceof Error ? (thrown.stack ?? thrown.message) : String(thrown);
  return { message: `internal error: ${message}`, code: 'INTERNAL', exitCode: EXIT_CODES.failed };
}

const kindOf = (exitCode: ExitCode): string => {
  if (exitCode === EXIT_CODES.usage) return 'USAGE';
  return exitCode === EXIT_CODES.configuration ? 'CONFIGURATION' : 'FAILED';
};

const isSystemError = (thrown: unknown): thrown is Error & { readonly code: string } =>
  thrown instanceof Error && 'syscall' in thrown && 'code' in thrown;

/** Whether this is an error of the client SDK. It avoids `instanceof`, which would require loading the SDK. */
const isClientError = (thrown: unknown): thrown is Error & { readonly code: string } =>
  thrown instanceof Error && thrown.name === 'RelevoError' && 'code' in thrown;

/** An option parser for integers from `min` to `max`. */
export const integerOptionParser =
  (min: number, max: number) =>
  (text: string): number => {
    const value = Number(text);
    if (!/^-?\d+$/.test(text) || value < min || value > max) {
      throw new InvalidArgumentError(`Use an integer from ${min} to ${max}.`);
    }
    return value;
  };
