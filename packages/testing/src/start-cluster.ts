import { SILENT_LOGGER } from '@relevo/base/ports';
import { createLogger } from '@relevo/runtime/logger';
import { Broker } from './broker.ts';
import { brokerConfigs } from './broker-configs.ts';
import { openDataDirectory } from './data-directory.ts';
import { freePorts } from './free-ports.ts';
import { checkedOptions } from './options.ts';
import type { CheckedOptions, ClusterOptions } from './options.ts';
import { RunningCluster } from './running-cluster.ts';
import type { BrokerMaker } from './running-cluster.ts';
import type { TestCluster } from './test-cluster.ts';

/** Another program may take a port between the search and the start. */
const PORT_ATTEMPTS_MAX = 5;

/**
 * Starts brokers in this process and resolves when all of them serve clients. They are those that
 * production runs, with real consensus and replication. Call `stop` at the end. Rejects with a
 * TypeError for a wrong option, and otherwise with an Error that says which broker did not start
 * and why; then nothing stays behind.
 */
export async function startCluster(options: ClusterOptions = {}): Promise<TestCluster> {
  const checked = checkedOptions(options);
  for (let attempt = 1; ; attempt++) {
    const free = await freePorts(2 * checked.brokers);
    const ports = free.slice(0, checked.brokers);
    const kafkaPorts = free.slice(checked.brokers);
    // Before anything is written, so that a wrong setting leaves no trace.
    brokerConfigs(
      { clusterId: 'unknown', path: '.', ports, kafkaPorts, founders: checked.brokers },
      checked,
    );
    const { directory } = checked;
    const data = openDataDirectory({ path: directory, ports, kafkaPorts, mustMove: attempt > 1 });
    const cluster = new RunningCluster(data, brokerMaker(checked));
    try {
      if (checked.secure) await cluster.secure();
      await cluster.start();
      return cluster;
    } catch (error) {
      await cluster.stop();
      if (!isPortTaken(error) || attempt === PORT_ATTEMPTS_MAX) throw error;
    }
  }
}

function brokerMaker(options: CheckedOptions): BrokerMaker {
  const { flush, startTimeoutMs, logLevel } = options;
  const logger =
    options.logger ??
    (logLevel === 'silent' ? SILENT_LOGGER : createLogger({ level: logLevel, pretty: true }));
  return (data, from, onRemoved) =>
    brokerConfigs(data, options)
      .slice(from)
      .map((config) => new Broker({ config, flush, logger, startTimeoutMs, onRemoved }));
}

function isPortTaken(error: unknown): boolean {
  if (!(error instanceof Error)) return false;
  return error.message.includes('EADDRINUSE') || isPortTaken(error.cause);
}
