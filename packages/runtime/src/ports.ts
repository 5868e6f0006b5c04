/** Creates the Node.js implementations of the I/O interfaces (`InjectableIoPorts`): clock, disk, network and so on. */
import type { Logger, InjectableIoPorts } from '@relevo/base/ports';
import { ConnectionLimiter, CONNECTION_AND_CALL_LIMITS } from './client-limits.ts';
import type { ConnectionAndCallLimits } from './client-limits.ts';
import { CryptoRandom, NodeTimers, SystemClock } from './clock.ts';
import { crc32c } from './crc32c.ts';
import { cryptography } from './cryptography.ts';
import type { GrpcHealthAndReflectionOptions } from './grpc-reflection.ts';
import { systemDisk } from './windows-disk.ts';
import { hmacSha256 } from './hmac.ts';
import { droppedLogLines } from './log-output.ts';
import { createLogger } from './logger.ts';
import type { ClosableLogger, LoggerOptions } from './logger.ts';
import { sharedBufferPool } from './memory.ts';
import { PromMetrics } from './metrics.ts';
import { createNetworkStack } from './network.ts';
import type { NetworkStack, NetworkStackOptions } from './network.ts';
import { createEventLoopTimeBudget } from './thread-budget.ts';
import { FileDescriptorBudget, fileDescriptorLimit } from './descriptor-budget.ts';

export interface IoPortsOptions {
  readonly logger?: LoggerOptions;
  /** Adds health checks and reflection to each listener. Default: none. */
  readonly describe?: GrpcHealthAndReflectionOptions | undefined;
  /** Limits for clients. They are read at each use, so they may change. Default: `CONNECTION_AND_CALL_LIMITS`. */
  readonly clientLimits?: ConnectionAndCallLimits;
  /** Keeps clients within the process's limit of open files. Only for a process that is one broker. Default: false. */
  readonly budgetsDescriptors?: boolean;
  /** The TLS and listener options. Default: no TLS, and a separate TCP port for each listener. */
  readonly network?: NetworkStackOptions;
}

/** The process's I/O interfaces (`InjectableIoPorts`), typed as their Node.js implementations, which have extra methods. */
export interface ProcessIoPorts extends InjectableIoPorts, NetworkStack {
  readonly logger: ClosableLogger;
  readonly metrics: PromMetrics;
  readonly clients: ConnectionLimiter;
  readonly transport: NetworkStack['transport'];
}

/** Creates the Node.js implementations of all I/O interfaces. Throws if the TLS files cannot be used. */
export function createIoPorts(options: IoPortsOptions = {}): ProcessIoPorts {
  const logger = createLogger(options.logger);
  const metrics = new PromMetrics();
  metrics.measure(
    'relevo_log_lines_dropped_total',
    "Lines of the process's log that were dropped, because its disk was full or nobody read it.",
    () => [{ value: droppedLogLines() }],
    'counter',
  );
  const clients = connectionLimiter(options, logger, metrics);
  const threadBudget = createEventLoopTimeBudget();
  return {
    clock: new SystemClock(),
    timers: new NodeTimers(),
    random: new CryptoRandom(),
    disk: systemDisk(),
    ...createNetworkStack(options.network ?? {}, {
      logger,
      clients,
      threadBudget,
      describe: options.describe,
    }),
    logger,
    metrics,
    clients,
    memory: sharedBufferPool,
    crc32c,
    hmacSha256,
    cryptography,
    threadBudget,
  };
}

/** The minimum time between two warnings that a client was refused because of a limit. */
const REFUSAL_LINE_MS = 10_000;

function connectionLimiter(
  { clientLimits: limits = CONNECTION_AND_CALL_LIMITS, budgetsDescriptors = false }: IoPortsOptions,
  logger: Logger,
  metrics: PromMetrics,
): ConnectionLimiter {
  const refused = metrics.counter(
    'relevo_client_refusals_total',
    'Client calls rejected and connections closed because too many were open.',
  );
  let nextLineMs = 0;
  const onRefused = (why: string): void => {
    refused.add(1);
    const nowMs = performance.now();
    if (nowMs < nextLineMs) return;
    nextLineMs = nowMs + REFUSAL_LINE_MS;
    logger.warn('client limit reached', { example: why });
  };
  const limit = budgetsDescriptors ? fileDescriptorLimit() : undefined;
  const descriptors = limit === undefined ? undefined : new FileDescriptorBudget(limit, onRefused);
  if (
    descriptors !== undefined &&
    descriptors.clientsMax < Math.min(limits.connections, CONNECTION_AND_CALL_LIMITS.connections)
  ) {
    logger.warn('the limit of open files is low', {
      limit,
      clientsAtMost: descriptors.clientsMax,
      do: 'raise it to 100,000: with LimitNOFILE of systemd, --ulimit nofile of Docker, or ulimit -n',
    });
  }
  const limiter = new ConnectionLimiter(limits, onRefused, descriptors);
  metrics.measure(
    'relevo_client_connections',
    'Open connections, including those of other nodes.',
    () => [{ value: limiter.connections }],
  );
  metrics.measure('relevo_client_calls', 'Open calls and streams of clients.', () => [
    { value: limiter.calls },
  ]);
  return limiter;
}
