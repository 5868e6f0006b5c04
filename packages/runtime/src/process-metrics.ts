/**
 * CPU, memory and other process metrics, computed at each scrape. There is no histogram of the
 * event loop's delay, because it would wake an idle process 100 times per second.
 */
import { readdirSync } from 'node:fs';
import { performance } from 'node:perf_hooks';
import { fileDescriptorLimit } from './descriptor-budget.ts';
import { heapLimitBytes } from './heap-limit.ts';
import { memoryLimitBytes } from './memory-limit.ts';

export interface ProcessMetric {
  readonly name: string;
  readonly help: string;
  readonly type: 'counter' | 'gauge';
  readonly read: () => number;
}

export function processMetrics(): readonly ProcessMetric[] {
  const startSeconds = Math.round(Date.now() / 1000 - process.uptime());
  const filesMax = fileDescriptorLimit() ?? 0;
  return [
    {
      name: 'process_cpu_seconds_total',
      help: 'CPU time used, user and system, in seconds.',
      type: 'counter',
      read: () => (process.cpuUsage().user + process.cpuUsage().system) / 1e6,
    },
    {
      name: 'process_start_time_seconds',
      help: 'Start of the process since 1970 in seconds.',
      type: 'gauge',
      read: () => startSeconds,
    },
    {
      name: 'process_resident_memory_bytes',
      help: 'Resident memory size in bytes.',
      type: 'gauge',
      read: () => process.memoryUsage.rss(),
    },
    {
      name: 'process_memory_limit_bytes',
      help: 'Memory that the process may use: the limit of its container, or the memory of the machine.',
      type: 'gauge',
      read: memoryLimitBytes,
    },
    {
      name: 'process_open_fds',
      help: 'Open file descriptors.',
      type: 'gauge',
      read: () => openFiles(filesMax),
    },
    {
      name: 'process_max_fds',
      help: 'The limit of open file descriptors at the start; 0 if the system tells none.',
      type: 'gauge',
      read: () => filesMax,
    },
    {
      name: 'nodejs_heap_size_total_bytes',
      help: 'Heap size in bytes.',
      type: 'gauge',
      read: () => process.memoryUsage().heapTotal,
    },
    {
      name: 'nodejs_heap_size_used_bytes',
      help: 'Heap in use in bytes.',
      type: 'gauge',
      read: () => process.memoryUsage().heapUsed,
    },
    {
      name: 'nodejs_heap_size_limit_bytes',
      help: 'Maximum heap size; the process ends if it needs more.',
      type: 'gauge',
      read: heapLimitBytes,
    },
    {
      name: 'nodejs_external_memory_bytes',
      help: 'Memory outside the heap in bytes.',
      type: 'gauge',
      read: () => process.memoryUsage().external,
    },
    {
      name: 'nodejs_eventloop_utilization',
      help: 'Share of the time since the last collection in which the event loop was busy.',
      type: 'gauge',
      read: utilizationReader(),
    },
  ];
}

function utilizationReader(): () => number {
  // Each reading covers the time since the previous one; the first, since the process started.
  let before = { idle: 0, active: 0, utilization: 0 };
  return () => {
    const now = performance.eventLoopUtilization();
    const { utilization } = performance.eventLoopUtilization(now, before);
    before = now;
    return utilization;
  };
}

/** Counts the open file descriptors of this process. Returns 0 on systems without /proc. */
function openFiles(filesMax: number): number {
  try {
    return readdirSync('/proc/self/fd').length - 1;
  } catch (error) {
    // The listing needs a descriptor too.
    return (error as NodeJS.ErrnoException).code === 'EMFILE' ? filesMax : 0;
  }
}
