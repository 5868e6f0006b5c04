/** `relevo connect run`. If one pipeline stops, all are stopped and the process exits with an error. */
import { setMaxListeners } from 'node:events';
import { onAbort } from '@relevo/client/internal';
import type { Pipeline, TaskStatus } from '@relevo/connect';
import type { CommandContext } from '../context.ts';
import { PROGRESS_LINE_INTERVAL_MS } from '../moves/following.ts';
import type { CliOutput } from '../cli-output.ts';
import {
  rethrowAsCommandError,
  loadConnectLibrary,
  localPipelines,
  type PipelineFileFlags,
} from './pipelines.ts';
import { serveHealthProbes, type HealthProbeTargets } from './probes.ts';
import { connectorTaskProgressText } from './status.ts';

export async function runPipelines(
  context: CommandContext,
  file: string,
  options: PipelineFileFlags & { readonly http?: string },
): Promise<void> {
  context.host.runAsService?.();
  const address = options.http ?? context.host.env['RELEVO_CONNECT_HTTP'];
  const probed: HealthProbeTargets = { pipelines: new Map() };
  const stopProbes = address ? await serveHealthProbes(address, probed) : undefined;
  try {
    await runAll(context, await localPipelines(context, file, options), options, probed);
  } finally {
    stopProbes?.();
  }
}

async function runAll(
  context: CommandContext,
  pipelines: readonly Pipeline[],
  options: PipelineFileFlags,
  probed: HealthProbeTargets,
): Promise<void> {
  const { runPipeline } = await loadConnectLibrary();
  for (const { id } of pipelines) probed.pipelines.set(id, undefined);
  const relevo = (probed.relevo = await context.waitForCluster());
  for (const { logger } of pipelines) {
    relevo.on('disconnected', (status) => {
      if (status.state === 'disconnected')
        logger.warn('waiting for the cluster', { why: status.reason });
    });
    relevo.on('connected', () => logger.info('connected to the cluster again'));
  }
  const stopping = new AbortController();
  setMaxListeners(0, stopping.signal);
  onAbort(context.signal, () => stopping.abort());
  const show = statusDisplay(context.out);
  const runs = pipelines.map((pipeline) => {
    pipeline.logger.info('joining its group; a worker without a task stands by');
    return runPipeline(relevo, pipeline, {
      ...(options.host !== undefined && { host: options.host }),
      signal: stopping.signal,
      onStart: (tasks) => probed.pipelines.set(pipeline.id, tasks),
      onStatus: (status) => show(pipeline, status),
    });
  });
  try {
    await Promise.all(runs).catch(rethrowAsCommandError());
  } finally {
    stopping.abort();
    await Promise.allSettled(runs);
    context.out.progressDone();
  }
}

/** Shows changes of task state, and the progress of initial snapshots. With --json, it prints each status. */
function statusDisplay(out: CliOutput): (pipeline: Pipeline, status: TaskStatus) => void {
  const states = new Map<string, string>();
  const copies = new Map<string, NonNullable<TaskStatus['progress']>>();
  let lineMs = -Infinity;
  return ({ id, logger }, status) => {
    if (out.json) return out.line(JSON.stringify({ pipeline: id, ...status }));
    const { task, state, records, progress } = status;
    if (states.get(`${id}/${task}`) !== state) logger.info(state, { task, records });
    states.set(`${id}/${task}`, state);
    if (progress !== undefined && state === 'running') copies.set(id, progress);
    else if (copies.delete(id)) out.progressDone();
    if (copies.size === 0) return;
    const sum = (part: 'done' | 'total'): number =>
      [...copies.values()].reduce((all, each) => all + each[part], 0);
    const line = `first copy ${connectorTaskProgressText({ done: sum('done'), total: sum('total') })}`;
    out.progress(line);
    if (out.progressTerminal || performance.now() - lineMs < PROGRESS_LINE_INTERVAL_MS) return;
    lineMs = performance.now();
    out.note(line);
  };
}
