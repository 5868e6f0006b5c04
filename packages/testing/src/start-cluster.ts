import { StoreError } from '@relevo/base/object-store';
import { SILENT_LOGGER } from '@relevo/base/ports';
import type { NodeConfig } from '@relevo/node/config/node-config';
import { createLogger } from '@relevo/runtime/logger';
import { openArchiveObjectStore, probeObjectStore } from '@relevo/server/machine-setup';
import { TestBroker } from './broker.ts';
import { buildTestBrokerConfigs } from './broker-configs.ts';
import { openTestClusterDataDirectory } from './data-directory.ts';
import { findFreePorts } from './free-ports.ts';
import { validateTestClusterOptions } from './options.ts';
import type { ValidatedTestClusterOptions, ClusterOptions } from './options.ts';
import { RunningTestCluster } from './running-cluster.ts';
import type { TestBrokerFactory } from './running-cluster.ts';
import type { TestCluster } from './test-cluster.ts';

/** How often the start is tried. Another program may take a free port before the broker listens on it. */
const PORT_ATTEMPTS_MAX = 5;
const PROBE_TIMEOUT_MS = 5000;

/**
 * Starts real brokers in this process, with real consensus and replication, and resolves when all
 * of them serve clients. Call `stop` at the end. Rejects with a TypeError for a wrong option. If a
 * broker does not start, it cleans up and rejects with an Error that names the broker and the
 * reason.
 */
export async function startCluster(options: ClusterOptions = {}): Promise<TestCluster> {
  const checked = validateTestClusterOptions(options);
  const { brokers, directory } = checked;
  for (let attempt = 1; ; attempt++) {
    const free = await findFreePorts(4 * brokers);
    const ports = {
      ports: free.slice(0, brokers),
      kafkaPorts: free.slice(brokers, 2 * brokers),
      httpPorts: free.slice(2 * brokers, 3 * brokers),
      mqttPorts: free.slice(3 * brokers),
    };
    // Validate the settings before anything is written, so that a wrong one leaves no files.
    buildTestBrokerConfigs(
      { clusterId: 'unknown', path: '.', ...ports, founders: brokers },
      checked,
    );
    const data = openTestClusterDataDirectory({ path: directory, ...ports, mustMove: attempt > 1 });
    const cluster = new RunningTestCluster(data, brokerMaker(checked), checked.mqtt);
    try {
      if (checked.secure) await cluster.secure();
      await checkStore(buildTestBrokerConfigs(data, checked));
      await cluster.start();
      return cluster;
    } catch (error) {
      await cluster.stop();
      if (!isPortTaken(error) || attempt === PORT_ATTEMPTS_MAX) throw error;
    }
  }
}

/** Throws if the object store refuses access, which brokers would only log. An unreachable store is tolerated. */
async function checkStore([config]: readonly NodeConfig[]): Promise<void> {
  if (!config?.['archive.store']) return;
  const store = openArchiveObjectStore(config, AbortSignal.timeout(PROBE_TIMEOUT_MS));
  if (store === undefined) return;
  await probeObjectStore(store, config).catch((error: unknown) => {
    if (!(error instanceof StoreError) || error.code !== 'UNAVAILABLE') throw error;
  });
}

function brokerMaker(options: ValidatedTestClusterOptions): TestBrokerFactory {
  const { flush, startTimeoutMs, logLevel } = options;
  const logger =
    options.logger ??
    (logLevel === 'silent' ? SILENT_LOGGER : createLogger({ level: logLevel, pretty: true }));
  return (data, from, onRemoved) =>
    buildTestBrokerConfigs(data, options)
      .slice(from)
      .map((config) => new TestBroker({ config, flush, logger, startTimeoutMs, onRemoved }));
}

function isPortTaken(error: unknown): boolean {
  if (!(error instanceof Error)) return false;
  return error.message.includes('EADDRINUSE') || isPortTaken(error.cause);
}
