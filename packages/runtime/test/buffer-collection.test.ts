import { spawnSync } from 'node:child_process';
import { expect, test } from 'vitest';

/** Sends itself 512 MiB. Its young generation is large, like that of a broker that was busy from its start. */
const program = (setUp: string) => `
  import { once } from 'node:events';
  import { connect } from 'node:net';
  import { PerformanceObserver, constants } from 'node:perf_hooks';
  import { collectBuffersEarly } from '@relevo/runtime/buffer-collection';
  import { createIoPorts } from '@relevo/runtime/ports';
  ${setUp}
  let full = 0;
  new PerformanceObserver((list) => {
    for (const { detail } of list.getEntries())
      if (detail.kind === constants.NODE_PERFORMANCE_GC_MAJOR) full++;
  }).observe({ entryTypes: ['gc'] });
  const { sockets } = createIoPorts({ logger: { level: 'silent' } });
  const { address } = await sockets.listen('127.0.0.1:0', () => ({
    onBytes() {},
    onEnd() {
      console.log(full);
      process.exit();
    },
  }));
  const client = connect(Number(address.split(':')[1]), '127.0.0.1');
  const bytes = Buffer.alloc(2 ** 20);
  for (let count = 0; count < 512; count++) if (!client.write(bytes)) await once(client, 'drain');
  client.end();`;

function numberPrintedBy(source: string): number {
  const { stdout, stderr } = spawnSync(
    process.execPath,
    ['--min-semi-space-size=32', '--input-type=module', '--expose-gc', '--eval', source],
    { cwd: import.meta.dirname, encoding: 'utf8', timeout: 100_000 },
  );
  expect(stderr).toBe('');
  return Number.parseInt(stdout, 10);
}

test('the buffers of sockets bring on no full collections', () => {
  expect(numberPrintedBy(program('collectBuffersEarly();'))).toBeLessThanOrEqual(1);
});

test('V8 still needs that help', () => {
  expect(numberPrintedBy(program(''))).toBeGreaterThanOrEqual(4);
});

test('a scavenge frees what zstd has decompressed', () => {
  const heldBytes = numberPrintedBy(`
    import { compressionCodecs } from '@relevo/runtime/compression';
    const packed = await compressionCodecs.compress('zstd', Buffer.alloc(65_536));
    for (let count = 0; count < 300; count++) await compressionCodecs.decompress('zstd', packed, 65_536);
    for (let count = 0; count < 3; count++) await gc({ type: 'minor', execution: 'async' });
    console.log(process.memoryUsage().arrayBuffers);`);
  expect(heldBytes).toBeLessThan(100 * 65_536);
});
