/** `relevo doctor`: finds out, from the client's side, why a client cannot work with a cluster. */
import { Command } from 'commander';
import {
  commandAction,
  withClusterConnectionOptions,
  type CommandContext,
  type ProcessHost,
} from '../context.ts';
import { collectDoctorFacts } from '../doctor/examine.ts';
import { doctorFindingsText, overallFindingStatus } from '../doctor/findings.ts';
import { runDoctorChecks } from '../doctor/checks.ts';
import { parseHostPort } from '../doctor/reach.ts';
import { EXIT_CODES, usageError, type ExitCode } from '../exit-codes.ts';

/** The most bootstrap addresses that the doctor accepts. More would add nothing, and each takes time. */
const GIVEN_MAX = 32;

interface DoctorOptions {
  readonly strict?: boolean;
}

export function doctorCommand(host: ProcessHost): Command {
  return withClusterConnectionOptions(
    new Command('doctor')
      .description(
        'Find out why a client on this machine cannot work with a cluster: checks names, connections, TLS, the login, ' +
          'advertised addresses, versions, clocks, the controller quorum, partitions, overload, and what the loss of a zone would do. Each line is ok, warn ' +
          'or FAIL, with what to change. Exit code 0: no FAIL; 1: at least one. Results come within 12 s, or later on a slow link; if ' +
          'name servers do not answer, the process may end later.',
      )
      .option('--strict', 'exit with 1 for a warning too')
      .action(commandAction(host, doctor)),
  );
}

async function doctor(context: CommandContext, options: DoctorOptions): Promise<ExitCode> {
  const given = [...new Set(context.bootstrap)];
  const wrong = given.find((address) => parseHostPort(address) === undefined);
  if (wrong !== undefined) {
    throw usageError(`"${wrong}" is not a valid broker address; use --bootstrap host:port`);
  }
  if (given.length > GIVEN_MAX) {
    throw usageError(`${given.length} addresses were given; the maximum is ${GIVEN_MAX}`);
  }
  const security = await context.security(given);
  const facts = await unlessStopped(collectDoctorFacts(given, security), context.signal);
  const findings = runDoctorChecks(facts);
  const verdict = overallFindingStatus(findings);
  context.out.result({ checks: findings, verdict }, ({ checks }) =>
    doctorFindingsText(checks, context.out.style),
  );
  const hasFailed = verdict === 'fail' || (verdict === 'warn' && options.strict === true);
  return hasFailed ? EXIT_CODES.failed : EXIT_CODES.ok;
}

/** Rejects when `signal` is aborted. The work itself is not cancelled; it has its own time limits. */
async function unlessStopped<Value>(work: Promise<Value>, signal: AbortSignal): Promise<Value> {
  signal.throwIfAborted();
  let stop = (): void => undefined;
  const stopped = new Promise<never>((_, reject) => {
    stop = () => reject(new DOMException('doctor was stopped', 'AbortError'));
    signal.addEventListener('abort', stop);
  });
  try {
    return await Promise.race([work, stopped]);
  } finally {
    signal.removeEventListener('abort', stop);
  }
}
