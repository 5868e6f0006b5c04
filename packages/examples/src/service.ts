/** Code that both services share: connect to the cluster, create the topic, shut down. */
import { RelevoError, Relevo } from '@relevo/client';
import { pino, type Logger } from 'pino';
import {
  EXIT_CONFIGURATION,
  readExampleAppSettings,
  SettingsError,
  type ExampleAppSettings,
} from './settings.ts';

/** Long enough for a cluster that starts together with its clients. */
const CONNECT_TIMEOUT_MS = 60_000;
const TRY_AGAIN_MS = 500;
/** Time between log lines about the same failure: the first interval and the longest. */
const REPEAT_MS = { first: 2_000, most: 60_000 } as const;

/** Errors that a retry cannot fix: someone has to change a setting. */
const MISTAKES: ReadonlySet<string> = new Set([
  'INVALID_ARGUMENT',
  'INVALID_TOPIC_EXCEPTION',
  'INVALID_PARTITIONS',
  'INVALID_CONFIG',
]);

export interface ServiceContext {
  readonly relevo: Relevo;
  readonly settings: ExampleAppSettings;
  readonly logger: Logger;
  /** Aborted at SIGTERM or SIGINT. */
  readonly signal: AbortSignal;
}

/** Runs a service until it is stopped or fails, then exits the process. */
export async function runService(
  name: string,
  service: (context: ServiceContext) => Promise<void>,
): Promise<void> {
  const logger = pino({ name });
  const stop = new AbortController();
  for (const signal of ['SIGTERM', 'SIGINT'] as const) process.on(signal, () => stop.abort());
  try {
    const settings = readExampleAppSettings(process.env);
    const relevo = await connect(settings, logger, stop.signal);
    // On a stop, give the service 5 s to finish, and then the client 20 s to close. Together that
    // is less than the 30 s after which Kubernetes kills the process.
    stop.signal.addEventListener('abort', () =>
      setTimeout(() => void relevo.close({ timeoutMs: 20_000 }), 5_000).unref(),
    );
    await service({ relevo, settings, logger, signal: stop.signal });
    await relevo.close();
    logger.info('stopped');
  } catch (error) {
    if (stop.signal.aborted) process.exit(0);
    if (isMistake(error)) {
      console.error(error.message);
      process.exit(EXIT_CONFIGURATION);
    }
    logger.fatal({ err: error }, 'the service failed');
    process.exit(1);
  }
}

const isMistake = (error: unknown): error is Error =>
  error instanceof SettingsError || (error instanceof RelevoError && MISTAKES.has(error.code));

async function connect(
  settings: ExampleAppSettings,
  logger: Logger,
  signal: AbortSignal,
): Promise<Relevo> {
  const { RELEVO_BOOTSTRAP: brokers, TOPIC: topic } = settings;
  const relevo = await Relevo.connect({
    brokers: [...brokers],
    connectTimeoutMs: CONNECT_TIMEOUT_MS,
    // The service may start before the brokers.
    waitForBrokers: true,
    signal,
  });
  const { PARTITIONS: partitions, REPLICATION_FACTOR: replicationFactor } = settings;
  let repeatMs: number = REPEAT_MS.first;
  let quietUntil = 0;
  for (;;) {
    try {
      await relevo.admin.createTopic({ topic, partitions, replicationFactor, ifNotExists: true });
      return relevo;
    } catch (error) {
      if (!(error instanceof RelevoError)) throw error;
      // These errors can mean that not all brokers have joined yet, so they are retried.
      const early = error.code === 'INVALID_REPLICATION_FACTOR' || error.retriable;
      if (!early || signal.aborted) throw error;
      if (performance.now() >= quietUntil) {
        logger.warn(
          { topic, code: error.code, reason: error.message },
          'cannot create the topic yet; retrying',
        );
        quietUntil = performance.now() + repeatMs;
        repeatMs = Math.min(repeatMs * 2, REPEAT_MS.most);
      }
      await new Promise((resolve) => setTimeout(resolve, TRY_AGAIN_MS));
    }
  }
}
