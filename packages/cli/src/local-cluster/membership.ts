/** Brokers that join or leave a local cluster while it runs. */
import { setTimeout as delay } from 'node:timers/promises';
import { errorMessageOf } from '@relevo/base/errors';
import { joinAsProseList } from '@relevo/base/list-text';
import { quoteForShell } from '@relevo/base/shell-words';
import type { CommandContext } from '../context.ts';
import { CommandError } from '../exit-codes.ts';
import { durationText } from '../units.ts';
import { httpUrlOf } from './http-port.ts';
import { localClusterConnectionFlags, writeDecommissionMarkerFile } from './layout.ts';
import type { LocalCluster, PlannedLocalCluster } from './layout.ts';
import { isReadyOverHttp, brokerExitText, type BrokerProcess } from './processes.ts';

const POLL_MS = 50;

/** Waits until the added brokers are ready. The `relevo start` process that runs the cluster launches them. */
export async function untilAddedBrokersReady(
  { host, out, signal }: CommandContext,
  cluster: PlannedLocalCluster,
  timeoutMs: number,
): Promise<void> {
  const endMs = performance.now() + timeoutMs;
  for (const broker of cluster.added) {
    const { id, logFile } = broker;
    const url = httpUrlOf(broker, host.env);
    while (!(await isReadyOverHttp(url))) {
      if (performance.now() > endMs) {
        throw new CommandError(
          `broker ${id} was not ready after ${durationText(timeoutMs)}; see ${logFile}. If there is no such ` +
            `file, stop process ${cluster.runBy} and run relevo start --data ${quoteForShell(cluster.directory)}`,
        );
      }
      await delay(POLL_MS, undefined, { signal });
    }
  }
  out.line(addedBrokersMessage(cluster));
}

export function addedBrokersMessage({ added, brokers, secure }: PlannedLocalCluster): string {
  const ids = joinAsProseList(
    added.map(({ id }) => id),
    'and',
  );
  const connection = localClusterConnectionFlags(brokers, secure);
  return [
    `${added.length === 1 ? `Broker ${ids} has` : `Brokers ${ids} have`} joined. With balancer.mode auto, replicas move there by themselves:`,
    `  npx relevo cluster moves --watch ${connection}`,
    `  npx relevo cluster rebalance ${connection}`,
  ].join('\n');
}

/** Says why a broker has ended. One that was decommissioned is not started again. */
export async function reportBrokerExit(
  { out, signal }: CommandContext,
  cluster: LocalCluster,
  one: BrokerProcess,
  processes: readonly BrokerProcess[],
): Promise<void> {
  const end = await one.ended;
  const { id, configFile, logFile } = one.broker;
  const others = processes.filter(({ running }) => running).map(({ broker }) => broker);
  if (one.wasDecommissioned) {
    try {
      writeDecommissionMarkerFile(cluster, id);
    } catch (error) {
      // A full disk must not stop the other brokers. At the next start, this one ends by itself.
      out.note(`could not note that broker ${id} has left: ${errorMessageOf(error)}`);
    }
    const elsewhere =
      id < (others[0]?.id ?? 0) ? `; commands now need ${localClusterConnectionFlags(others)}` : '';
    out.note(`broker ${id} was decommissioned, and is not started again${elsewhere}`);
    return;
  }
  if (signal.aborted) return;
  out.note(
    `broker ${id} ended (${brokerExitText(end)}); see ${logFile}; to restart it:`,
    `  npx relevo broker --config ${quoteForShell(configFile)}`,
  );
}
