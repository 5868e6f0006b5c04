import { execFileSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { cgroupLimitBytes } from '@relevo/runtime/memory-limit';

const V1_ROOT = '/sys/fs/cgroup/memory';

test.each<[string, string, Record<string, string>, number]>([
  ['v2, a container', '0::/\n', { '/sys/fs/cgroup/memory.max': '300\n' }, 300],
  [
    'v2, a unit in a slice with a lower limit',
    '0::/a.slice/b.service\n',
    {
      '/sys/fs/cgroup/a.slice/memory.max': '200\n',
      '/sys/fs/cgroup/a.slice/b.service/memory.max': '300\n',
    },
    200,
  ],
  [
    'v2, a slice that is throttled below the limit of its unit',
    '0::/a.slice/b.service\n',
    {
      '/sys/fs/cgroup/a.slice/memory.max': 'max\n',
      '/sys/fs/cgroup/a.slice/memory.high': '200\n',
      '/sys/fs/cgroup/a.slice/b.service/memory.max': '300\n',
    },
    200,
  ],
  ['v2, no limit', '0::/a\n', { '/sys/fs/cgroup/a/memory.max': 'max\n' }, Infinity],
  [
    'v1, a container that has its cgroup mounted as the root',
    '5:cpu:/x\n4:memory:/docker/abc\n0::/\n',
    { [`${V1_ROOT}/memory.stat`]: 'cache 1\nhierarchical_memory_limit 300\n' },
    300,
  ],
  ['no cgroups', '', {}, Infinity],
])('the memory limit of a cgroup: %s', (_, groups, files, bytes) => {
  const all: Record<string, string> = { ...files, '/proc/self/cgroup': groups };
  expect(cgroupLimitBytes((path) => all[path] ?? '')).toBe(bytes);
});

test.each([[[]], [['--max-semi-space-size=64']]])(
  "the heap's limit leaves out the young generation: %j",
  (flags) => {
    // Only a worker is told the limit of the old generation, and it has the same default.
    const program = `
    import { Worker } from 'node:worker_threads';
    import { heapLimitBytes } from '@relevo/runtime/heap-limit';
    const worker = new Worker('setInterval(() => {}, 1000)', { eval: true });
    worker.on('online', () => {
      console.log(heapLimitBytes() / 2 ** 20 / worker.resourceLimits.maxOldGenerationSizeMb);
      worker.terminate();
    });`;
    const args = [...flags, '--input-type=module', '-e', program];
    const ratio = execFileSync(process.execPath, args, {
      cwd: import.meta.dirname,
      encoding: 'utf8',
    });
    expect(Number(ratio)).toBeCloseTo(1, 2);
  },
);
