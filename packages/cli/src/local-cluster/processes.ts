/** The broker processes of `relevo start`. */
import { spawn, type ChildProcess } from 'node:child_process';
import { closeSync, existsSync, openSync, readFileSync, statSync } from 'node:fs';
import { request } from 'node:http';
import { request as requestWithTls } from 'node:https';
import { devNull } from 'node:os';
import { setTimeout as delay } from 'node:timers/promises';
import { errorMessageOf } from '@relevo/base/errors';
import { logOutput, type LogOutput } from '@relevo/runtime/log-output';
import type { ProcessHost } from '../context.ts';
import { CommandError, EXIT_CODES, type ExitCode } from '../exit-codes.ts';
import { httpUrlOf } from './http-port.ts';
import { hasDecommissionMarkerFile, type LocalBroker } from './layout.ts';

/** Time between readiness checks of a starting broker. */
const POLL_MS = 15;
const PROBE_TIMEOUT_MS = 1000;
const ERROR_LINES_SHOWN = 5;

export interface BrokerExit {
  readonly broker: LocalBroker;
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
}

export class BrokerProcess {
  readonly broker: LocalBroker;
  /** Resolves when the process has ended, for any reason. */
  readonly ended: Promise<BrokerExit>;
  readonly #child: ChildProcess;
  readonly #httpUrl: string;
  #end: BrokerExit | undefined;
  /** The byte position in the broker's log file at which this process's output begins. */
  readonly #logStart: number;

  /** @param pretty Whether readable log lines are also shown on the host's stderr. */
  constructor(broker: LocalBroker, host: ProcessHost, pretty: boolean) {
    this.broker = broker;
    this.#logStart = logSize(broker.logFile);
    const log = openLog(broker, host);
    this.#child = spawn(process.execPath, commandLine(host.program, broker, pretty), {
      // Give the broker its own process group, so that Ctrl-C reaches only this parent process.
      detached: true,
      windowsHide: true,
      // The broker stops when its stdin pipe closes, so it cannot outlive this parent process.
      stdio: ['pipe', pretty ? 'pipe' : log, pretty ? 'pipe' : log],
    });
    this.#httpUrl = httpUrlOf(broker, host.env);
    if (pretty) show(this.#child, broker, host, logOutput(log));
    else closeSync(log);
    this.ended = new Promise((resolve) => {
      const end = (code: number | null, signal: NodeJS.Signals | null): void => {
        this.#end = { broker, code, signal };
        resolve(this.#end);
      };
      this.#child.once('exit', end);
      this.#child.once('error', () => end(EXIT_CODES.failed, null));
    });
  }

  get running(): boolean {
    return this.#end === undefined;
  }

  /** Whether the process has ended because its broker was decommissioned. */
  get wasDecommissioned(): boolean {
    return this.#end?.code === EXIT_CODES.ok && hasDecommissionMarkerFile(this.broker.configFile);
  }

  /** Resolves when the broker is ready, or has exited after a decommission. Rejects on a crash or an abort. */
  async ready(signal: AbortSignal): Promise<void> {
    while (!this.wasDecommissioned && !(await isReadyOverHttp(this.#httpUrl))) {
      this.checkRunning();
      await delay(POLL_MS, undefined, { signal });
    }
    // Check again: this broker may have exited, and another process on its port may have answered
    // the probe.
    this.checkRunning();
  }

  /** Throws if the process has failed, with the errors from its log. */
  checkRunning(): void {
    if (this.#end !== undefined && !this.wasDecommissioned) throw this.#startFailure(this.#end);
  }

  /** Asks the broker to stop, and sends SIGKILL after `waitLimitMs`. Returns whether the process ended without SIGKILL. */
  async stop(waitLimitMs: number): Promise<boolean> {
    // On Windows, any signal kills a process at once. Closing its stdin stops the broker cleanly.
    if (process.platform === 'win32') this.#child.stdin?.destroy();
    else this.#child.kill('SIGTERM');
    const waitLimit = new AbortController();
    const late = delay(waitLimitMs, true, { signal: waitLimit.signal, ref: false }).catch(
      () => false,
    );
    if (!(await Promise.race([this.ended.then(() => false), late]))) {
      waitLimit.abort();
      return true;
    }
    this.#child.kill('SIGKILL');
    await this.ended;
    return false;
  }

  #startFailure(end: BrokerExit): CommandError {
    const exitCode: ExitCode =
      end.code === EXIT_CODES.configuration ? EXIT_CODES.configuration : EXIT_CODES.failed;
    const { id, logFile } = this.broker;
    const log = existsSync(logFile) ? readFileSync(logFile).subarray(this.#logStart) : '';
    const errors = lastLoggedErrors(log.toString());
    return new CommandError(
      `broker ${id} ended during startup (${brokerExitText(end)}); its log is ${logFile}${errors}`,
      exitCode,
    );
  }
}

export const brokerExitText = ({ code, signal }: Pick<BrokerExit, 'code' | 'signal'>): string =>
  signal === null ? `exit code ${code}` : `signal ${signal}`;

function commandLine(program: string, broker: LocalBroker, pretty: boolean): string[] {
  return [
    ...process.execArgv,
    program,
    'broker',
    '--config',
    broker.configFile,
    '--stop-with-stdin',
    ...(pretty ? ['--pretty'] : []),
  ];
}

/** Opens a broker's log file. On a disk that has no room for another file, the broker runs without one. */
function openLog({ id, logFile }: LocalBroker, host: ProcessHost): number {
  try {
    return openSync(logFile, 'a');
  } catch (error) {
    host.stderr.write(`broker ${id} runs without a log file: ${errorMessageOf(error)}\n`);
    return openSync(devNull, 'w');
  }
}

/** Copies a broker's output to the log file and, with its id in front, to the terminal. */
function show(child: ChildProcess, broker: LocalBroker, host: ProcessHost, file: LogOutput): void {
  for (const stream of [child.stdout, child.stderr]) {
    let rest = '';
    stream?.setEncoding('utf8').on('data', (text: string) => {
      const lines = (rest + text).split('\n');
      rest = lines.pop() ?? '';
      for (const line of lines) {
        file.write(`${line}\n`);
        host.stderr.write(`[${broker.id}] ${line}\n`);
      }
    });
  }
}

/** Asks /readyz; no answer counts as not ready. */
export function isReadyOverHttp(url: string): Promise<boolean> {
  return new Promise((resolve) => {
    // Skip certificate verification: the broker is local, and the request contains no secret.
    const options = { timeout: PROBE_TIMEOUT_MS, agent: false, rejectUnauthorized: false };
    const asked = (url.startsWith('https:') ? requestWithTls : request)(`${url}/readyz`, options);
    asked.once('response', (response) => {
      response.resume();
      resolve(response.statusCode === 200);
    });
    asked.once('timeout', () => asked.destroy());
    asked.once('error', () => resolve(false));
    asked.end();
  });
}

function logSize(path: string): number {
  try {
    return statSync(path).size;
  } catch {
    return 0;
  }
}

/**
 * Extracts from a broker's log why it exited. A fatal error is printed as plain text, so this
 * returns the last non-JSON lines or, if there are none, the last errors among the JSON lines.
 */
export function lastLoggedErrors(log: string): string {
  const lines = log.split('\n').filter((line) => line.trim() !== '');
  const words = lines.filter((line) => parseLine(line) === undefined);
  const logged = lines.flatMap((line) => {
    const entry = parseLine(line);
    return entry !== undefined && isError(entry) ? [errorMessage(entry)] : [];
  });
  return (words.length > 0 ? words : logged)
    .slice(-ERROR_LINES_SHOWN)
    .map((message) => `\n  ${message}`)
    .join('');
}

type Entry = Readonly<Record<string, unknown>>;

function parseLine(line: string): Entry | undefined {
  try {
    const value: unknown = JSON.parse(line);
    return typeof value === 'object' && value !== null ? { ...value } : undefined;
  } catch {
    return undefined;
  }
}

const isError = (entry: Entry): boolean => entry['level'] === 'error';

function errorMessage(entry: Entry): string {
  const reason = entry['reason'];
  const event = String(entry['event']);
  return typeof reason === 'string' ? `${event}: ${reason}` : event;
}
