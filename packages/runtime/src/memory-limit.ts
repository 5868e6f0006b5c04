/** How much memory this process may use. */
import { readFileSync } from 'node:fs';
import { totalmem } from 'node:os';

/** Above `memory.max` a process is killed, and above `memory.high` it is slowed down until it is useless. */
const V2_LIMITS = ['memory.max', 'memory.high'];

/** Returns the lowest limit of the process's cgroups, as in a container, or else the memory of the machine. */
export function memoryLimitBytes(): number {
  // Without a limit, Node.js returns 0, nothing, or an impossibly large number.
  return Math.min(process.constrainedMemory() || Infinity, cgroupLimitBytes(textOf), totalmem());
}

/**
 * Returns the lowest memory limit of the process's cgroup and of those above it, in cgroups v1 and
 * v2. Node.js reads only the former, and so misses the limit of a pod, a task or a systemd slice.
 * `read` returns the text of a file, or nothing if there is none.
 */
export function cgroupLimitBytes(read: (path: string) => string): number {
  const groups = read('/proc/self/cgroup');
  const v1 = /^\d+:(?:\w+,)*memory(?:,\w+)*:(.*)$/m.exec(groups)?.[1];
  const names = (v1 ?? /^0::(.*)$/m.exec(groups)?.[1] ?? '').split('/').filter(Boolean);
  // A container often has its own cgroup mounted as the root, so the search ends there.
  const paths = [...names.keys(), names.length].map((depth) => names.slice(0, depth));
  const limits = paths.flatMap((path) =>
    v1 === undefined
      ? V2_LIMITS.map((name) => read(['/sys/fs/cgroup', ...path, name].join('/')))
      : /^hierarchical_memory_limit (\d+)$/m.exec(
          read(['/sys/fs/cgroup/memory', ...path, 'memory.stat'].join('/')),
        )?.[1],
  );
  return Math.min(...limits.map((text) => Number(text) || Infinity));
}

function textOf(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    // Only Linux has cgroups, and a container may hide them.
    return '';
  }
}
