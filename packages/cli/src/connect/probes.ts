/** The probes and metrics of `relevo connect run`. They need no login, so they show no key, position or error text. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import { errorMessageOf } from '@relevo/base/errors';
import { parseHostPort } from '@relevo/base/host-port';
import type { Health, Relevo } from '@relevo/client';
import type { TaskStatus } from '@relevo/connect';
import { CommandError, usageError } from '../exit-codes.ts';
import { connectorMetricsText } from './metrics.ts';

export interface HealthProbeTargets {
  /** Undefined until the cluster has been reached. */
  relevo?: Relevo;
  /** A function that returns the tasks of each pipeline, by its id. Undefined until the pipeline has started. */
  readonly pipelines: Map<string, (() => TaskStatus[]) | undefined>;
}

/** Listens at `address`, or on all interfaces if it is only a port. Returns a function that ends that. */
export async function serveHealthProbes(
  address: string,
  probed: HealthProbeTargets,
): Promise<() => void> {
  const isPort = /^\d+$/.test(address);
  const { host, port = 0 } = parseHostPort(isPort ? `any:${address}` : address) ?? {};
  if (port === 0)
    throw usageError(
      `"${address}" is no address for probes; set --http (or RELEVO_CONNECT_HTTP) to PORT or HOST:PORT`,
    );
  const server = createServer(({ url = '' }, response) => {
    const [path] = url.split('?');
    const answer = (status: number, type: string, body: string): void =>
      void response.writeHead(status, { 'content-type': type }).end(body);
    if (path === '/metrics')
      return answer(200, 'text/plain; version=0.0.4', connectorMetricsText(tasksOf(probed)));
    if (path !== '/healthz' && path !== '/readyz')
      return answer(404, 'text/plain', 'use /healthz, /readyz or /metrics\n');
    const health = healthOf(probed);
    const isGood = path === '/healthz' ? health.isLive : health.isReady;
    // `relevo health` prints the `reason`.
    const body = JSON.stringify({ ...health, reason: health.reasons[0] });
    answer(isGood ? 200 : 503, 'application/json', body);
  });
  await once(server.listen({ port, ...(!isPort && { host }) }), 'listening').catch(
    (error: unknown) => {
      throw new CommandError(
        `cannot serve probes at ${address}: ${errorMessageOf(error)}; choose another with --http`,
      );
    },
  );
  return () => server.close().closeAllConnections();
}

const tasksOf = ({ pipelines }: HealthProbeTargets): (TaskStatus & { pipeline: string })[] =>
  [...pipelines].flatMap(
    ([pipeline, tasks]) => tasks?.().map((task) => ({ ...task, pipeline })) ?? [],
  );

function healthOf(probed: HealthProbeTargets): Health {
  const waiting = 'waiting for the cluster';
  if (probed.relevo === undefined)
    return { isLive: true, isReady: false, reasons: [waiting], readers: [], writers: [] };
  // A task that has hung before it finished any record would hang there again after a restart.
  const mayRestartHelp = tasksOf(probed).some(
    ({ problem, records }) => problem?.cause === 'hanging' && records > 0,
  );
  const health = probed.relevo.health(mayRestartHelp ? {} : { hangingMs: Infinity });
  const starting = [...probed.pipelines].flatMap(([id, tasks]) =>
    tasks ? [] : `pipeline "${id}": ${waiting}`,
  );
  return {
    ...health,
    isReady: health.isReady && starting.length === 0,
    reasons: [...health.reasons, ...starting],
  };
}
