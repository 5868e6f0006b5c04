/**
 * Real brokers whose wall clocks a test shifts one by one, before they start or while they run. It needs Linux with glibc,
 * and `cc`. `RELEVO_CLOCKS_ROOT` names the built workspace of another version, whose brokers then run.
 */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { onTestFinished } from 'vitest';
import { cachedFolder } from '../../lib/cached-folder.ts';
import { LONG_TIMEOUTS, TestCluster, type ClusterOptions } from '../../lib/cluster.ts';
import { CLI, ROOT } from '../../lib/paths.ts';

export const DAY_MS: number = 24 * 3_600_000;
export const YEAR_MS: number = 365 * DAY_MS;
/** The workspace whose brokers run. */
export const BROKERS_ROOT: string = process.env['RELEVO_CLOCKS_ROOT'] ?? ROOT;

const SOURCE = join(import.meta.dirname, 'shifted-clock.c');
const BROKERS_MAX = 9;

/** The clocks of the brokers with the ids 1 to 9, until the end of the current test. At first all are right. */
export class ShiftedClocks {
  readonly #folder = mkdtempSync(join(tmpdir(), 'relevo-clocks-'));
  /** For brokers that are configured by `broker-ID.yaml`, or for the `relevo start` that runs them. */
  readonly environment: Readonly<Record<string, string>> = {
    LD_PRELOAD: builtLibrary(),
    SHIFTED_CLOCKS: this.#folder,
  };

  constructor() {
    for (let id = 1; id <= BROKERS_MAX; id++) writeFileSync(this.#fileOf(id), Buffer.alloc(8));
    onTestFinished(() => rmSync(this.#folder, { recursive: true, force: true }));
  }

  /** Sets how far a broker's clock is ahead of the true time. It holds at once, and across restarts. */
  set(id: number, aheadMs: number): void {
    // The broker has mapped the file, and would crash if it were truncated.
    writeFileSync(this.#fileOf(id), BigInt64Array.of(BigInt(aheadMs)), { flag: 'r+' });
  }

  setAll(aheadMs: number): void {
    for (let id = 1; id <= BROKERS_MAX; id++) this.set(id, aheadMs);
  }

  #fileOf(id: number): string {
    return join(this.#folder, `broker-${id}.yaml`);
  }
}

/** Starts a cluster for the current test. `aheadMs` has the clocks that are wrong from the start, by broker id. */
export async function startWithClocks(
  options: ClusterOptions & { readonly aheadMs?: Readonly<Record<number, number>> } = {},
): Promise<{ cluster: TestCluster; clocks: ShiftedClocks }> {
  const clocks = new ShiftedClocks();
  for (const [id, ms] of Object.entries(options.aheadMs ?? {})) clocks.set(Number(id), ms);
  const cluster = await TestCluster.start({
    cli: join(BROKERS_ROOT, relative(ROOT, CLI)),
    ...options,
    settings: { ...LONG_TIMEOUTS, ...options.settings },
    environment: { ...clocks.environment, ...options.environment },
  });
  onTestFinished(() => cluster.destroy());
  return { cluster, clocks };
}

function builtLibrary(): string {
  const version = `${process.arch} ${readFileSync(SOURCE, 'utf8')}`;
  const folder = cachedFolder('shifted-clock', version, (to) => {
    execFileSync('cc', ['-shared', '-fPIC', '-O2', '-o', join(to, 'clock.so'), SOURCE, '-ldl']);
  });
  return join(folder, 'clock.so');
}
