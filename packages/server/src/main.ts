/**
 * The entry point of a broker process. Reads the configuration, starts the node, serves HTTP, and
 * shuts down cleanly on SIGTERM or SIGINT.
 */
import { errorMessageOf } from '@relevo/base/errors';
import { MEMORY_BYTES_MIN } from '@relevo/base/memory-share';
import { escapeControlCharacters } from '@relevo/base/printable';
import { VERSION } from '@relevo/base/version';
import { readNodeConfig } from '@relevo/node/config/config-file';
import type { NodeConfig } from '@relevo/node/config/node-config';
import { kubernetesServiceVariables } from '@relevo/node/config/service-links';
import { StartError } from '@relevo/node/start-error';
import type { ConnectionAndCallLimits } from '@relevo/runtime/client-limits';
import { compressionCodecs } from '@relevo/runtime/compression';
import { adaptHeapGrowth } from '@relevo/runtime/heap-growth-tuner';
import { configuredHeapBytes, heapLimitBytes } from '@relevo/runtime/heap-limit';
import { ownRoutableIpAddresses } from '@relevo/runtime/host-addresses';
import type { HealthAndMetricsServer } from '@relevo/runtime/http-server';
import { logOutput } from '@relevo/runtime/log-output';
import { sharedBufferPool } from '@relevo/runtime/memory';
import { memoryLimitBytes } from '@relevo/runtime/memory-limit';
import { createIoPorts, type ProcessIoPorts } from '@relevo/runtime/ports';
import { closeNewFilesToOthers, watchOpenFiles } from '@relevo/runtime/private-files';
import { watchOwnProcessExit } from '@relevo/runtime/process-end';
import { schemaRegistryHttpGet } from '@relevo/runtime/registry-get';
import { mirrorSourceAuthHelpers } from '@relevo/runtime/source-logins';
import { DirectoryStore } from '@relevo/runtime/stores/directory-store';
import {
  listenerNetworkOptionsOf,
  openArchiveObjectStore,
  dnsPrefetchMetadataObserver,
  probeObjectStore,
  readSecrets,
  serveHttp,
} from './machine-setup.ts';
import { createNode } from './node.ts';
import type { Node, NodeStartOptions } from './node-types.ts';

/**
 * The exit codes of the process. `configuration` is EX_CONFIG of sysexits: a restart without a
 * change will not help.
 */
const EXIT = { ok: 0, failed: 1, configuration: 78 } as const;

/** The process exits by force if the shutdown takes longer than this. */
const FORCED_EXIT_MS = 25_000;

/**
 * Runs a broker until it is told to stop; resolves with the process's exit code. Without a file all
 * settings come from the environment and from flags.
 */
export async function runBroker(
  configFile: string | undefined,
  flags: Readonly<Record<string, string>> = {},
  options: NodeStartOptions = {},
): Promise<number> {
  let config: NodeConfig;
  let secrets: ReturnType<typeof readSecrets>;
  let objectStore: ReturnType<typeof openArchiveObjectStore>;
  let clientLimits: ConnectionAndCallLimits;
  let ports: ProcessIoPorts;
  const memoryBytes = memoryLimitBytes();
  const warnings: string[] = [];
  const warn = (warning: string): void => void warnings.push(warning);
  try {
    config = readNodeConfig(configFile, { environment: process.env, flags, memoryBytes }, warn);
    secrets = readSecrets(config, warn);
    objectStore = openArchiveObjectStore(config);
    clientLimits = clientLimitsOf(config);
    ports = createIoPorts({
      logger: { level: config['log.level'], pretty: config['log.pretty'], to: 'stdout' },
      describe: { isReady: (): boolean => node.unready() === undefined },
      clientLimits,
      budgetsDescriptors: true,
      network: listenerNetworkOptionsOf(config),
    });
  } catch (error) {
    printLast(escapeControlCharacters(errorMessageOf(error), '\n'));
    return EXIT.configuration;
  }
  closeNewFilesToOthers();
  adaptHeapGrowth(memoryBytes);
  sharedBufferPool.fitInto(memoryBytes);
  for (const reason of warnings)
    ports.logger.warn('the configuration should be corrected', { reason });
  if (memoryBytes < MEMORY_BYTES_MIN) {
    ports.logger.warn('too little memory: the broker may be killed under load', {
      limitBytes: memoryBytes,
      do: `give its container at least ${MEMORY_BYTES_MIN / 2 ** 20} MiB, and better 1 GiB`,
    });
  }
  const links = kubernetesServiceVariables(process.env);
  if (links.length > 0) {
    ports.logger.warn('ignoring variables that Kubernetes sets for a service named relevo', {
      variables: links,
      do: 'set enableServiceLinks: false in the spec of the pod',
    });
  }
  const running = { version: VERSION, node: process.version };
  ports.metrics
    .gauge('relevo_build_info', 'Version of Relevo and of Node.js; the value is always 1.', running)
    .set(1);
  const end = watchOwnProcessExit(ports.logger);
  const prefetch = dnsPrefetchMetadataObserver(config);
  let openFiles = (): readonly string[] => [];
  const node = createNode(
    config,
    {
      ...ports,
      ...secrets,
      objectStore,
      openFiles: () => openFiles(),
      registryGet: schemaRegistryHttpGet,
      sourceLogins: mirrorSourceAuthHelpers,
      codecs: compressionCodecs,
      ipAddresses: ownRoutableIpAddresses(),
      // V8 allows a heap of 256 MiB however small the container is. In larger ones it takes half.
      heapBytes: Math.min(heapLimitBytes(), configuredHeapBytes() ?? memoryBytes / 2),
      memoryBytes,
    },
    {
      ...options,
      onImage(image): void {
        prefetch(image);
        options.onImage?.(image);
      },
    },
  );
  node.settings.watch('log.level', (level) => ports.logger.setLevel(level));
  node.settings.onChange((current) => Object.assign(clientLimits, clientLimitsOf(current)));
  // Listen for fatal errors before starting the node, because one can occur during the start, for
  // example if another node reports that this data directory is outdated.
  const fatal = new Promise<StartError>((resolve) => node.onFatal(resolve));
  let http: HealthAndMetricsServer | undefined;
  try {
    await node.start();
    if (node.unhealthy() === undefined) http = await serveHttp(config, ports, node);
  } catch (error) {
    await stopNode(node, ports);
    ports.logger.flush();
    end.markExplained();
    return reportFailure('cannot start', error);
  }
  const stores = objectStore instanceof DirectoryStore ? [objectStore.location] : [];
  openFiles = watchOpenFiles([config['log.dir'], ...stores], ports.logger);
  if (objectStore !== undefined) {
    probeObjectStore(objectStore, config).catch((error: unknown) =>
      ports.logger.error('archive.store does not work', { reason: errorMessageOf(error) }),
    );
  }
  const cause = await Promise.race([end.stopSignal, fatal]);
  const isFatal = cause instanceof StartError;
  const failed = isFatal && cause.kind !== 'decommissioned';
  ports.logger.info('stopping', {
    cause: failed ? 'the node has failed' : isFatal ? cause.kind : cause,
  });
  const forced = setTimeout(() => {
    ports.logger.error('the shutdown took too long: exiting now', { limitMs: FORCED_EXIT_MS });
    end.markExplained();
    process.exit(EXIT.failed);
  }, FORCED_EXIT_MS);
  forced.unref();
  const isClean = await stopNode(node, ports);
  await http?.close();
  if (isFatal && !failed) ports.logger.info('decommissioned', { reason: cause.message });
  else ports.logger.info('stopped');
  ports.logger.flush();
  end.markExplained();
  if (failed) return reportFailure('has failed', cause);
  const isQuiet = !['debug', 'info'].includes(config['log.level']);
  if (isFatal && isQuiet) printLast(`relevo: ${escapeControlCharacters(cause.message)}`);
  return isClean ? EXIT.ok : EXIT.failed;
}

const clientLimitsOf = (config: NodeConfig): ConnectionAndCallLimits => ({
  connections: config['max.connections'],
  calls: config['max.calls'],
  callsPerConnection: config['max.calls.per.connection'],
});

/**
 * Stops the node, and returns false if the shutdown fails, as it does on a failing disk. That error
 * is only logged, so that it does not hide why the node was stopped.
 */
async function stopNode(node: Node, ports: ProcessIoPorts): Promise<boolean> {
  try {
    await node.stop();
    return true;
  } catch (error) {
    ports.logger.error('the shutdown failed', { error });
    return false;
  }
}

/** Prints what is wrong and what to do as the last line, and returns the matching exit code. */
function reportFailure(what: 'cannot start' | 'has failed', error: unknown): number {
  const bug = error instanceof TypeError && error.stack !== undefined;
  printLast(`relevo: the broker ${what}: ${bug ? error.stack : errorMessageOf(error)}`);
  const configuration = error instanceof StartError && error.kind === 'configuration';
  return configuration ? EXIT.configuration : EXIT.failed;
}

/** Prints a line on stderr before the exit, without hanging if nobody reads it. */
function printLast(line: string): void {
  const stderr = logOutput(2);
  stderr.write(`${line}\n`);
  stderr.flush();
}
