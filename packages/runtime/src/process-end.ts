/** Logs whatever ends a broker's process, apart from SIGKILL and the like, which no process can see. */
import { usesTerminal } from './hangup.ts';
import type { ClosableLogger } from './logger.ts';

const EXIT_FAILED = 1;

/** The signals that end a process by default, and that Node.js does not use itself. */
const FATAL_SIGNALS = ['SIGQUIT', 'SIGUSR2', 'SIGALRM', 'SIGVTALRM', 'SIGXCPU', 'SIGPWR'] as const;

export interface OwnProcessExitWatcher {
  /** Resolves with the name of the first SIGTERM or SIGINT; a second one ends the process at once. */
  readonly stopSignal: Promise<string>;
  /** Call this when the log says why the process ends. Any other exit is logged as unexpected. */
  markExplained(): void;
}

export function watchOwnProcessExit(logger: ClosableLogger): OwnProcessExitWatcher {
  let isExplained = false;
  const explain = (event: string, fields: Record<string, unknown>): void => {
    isExplained = true;
    logger.error(event, fields);
    logger.flush();
  };
  process.on('exit', (exitCode) => isExplained || explain('exiting unexpectedly', { exitCode }));
  // An uncaught error is a bug: the data on disk is safe, but the state in memory cannot be trusted.
  const crash = (error: unknown): never => {
    explain('crashed', { error });
    process.exit(EXIT_FAILED);
  };
  process.on('uncaughtException', crash).on('unhandledRejection', crash);

  const die = (signal: NodeJS.Signals): void => {
    explain('ended by a signal', { signal });
    // Without a listener the signal has its default action, so that the parent sees the cause.
    process.removeAllListeners(signal).kill(process.pid, signal);
  };
  const ignore = (signal: NodeJS.Signals): void => logger.info('ignoring a signal', { signal });
  // The default action does not apply to PID 1 in a container (kill(2)).
  const onFatal = process.pid === 1 ? ignore : die;
  process.on('SIGHUP', usesTerminal() ? onFatal : ignore);
  // A flag such as --heapsnapshot-signal gives a signal another meaning.
  for (const signal of FATAL_SIGNALS)
    if (process.listenerCount(signal) === 0) process.on(signal, onFatal);

  const stopSignal = new Promise<string>((resolve) => {
    let isAsked = false;
    const ask = (signal: NodeJS.Signals): void => {
      if (isAsked) {
        explain('a second signal cuts the shutdown short', { signal });
        process.exit(EXIT_FAILED);
      }
      isAsked = true;
      resolve(signal);
    };
    process.on('SIGTERM', ask).on('SIGINT', ask);
  });
  return { stopSignal, markExplained: () => void (isExplained = true) };
}
