/** Runs a topology in the test driver of each library. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { streams, testDriver } from '@relevo/streams';
import type { Command } from '../install.ts';
import type { Turn } from './inputs.ts';
import { build } from './topologies.ts';
import type { Topology } from './topologies.ts';

export interface Run {
  readonly topology: Topology;
  readonly turns: readonly Turn[];
}

export interface Output {
  readonly turn: number;
  readonly key: string | null;
  /** Of a window: `START END SUM`. */
  readonly value: string | null;
  readonly timestamp: number;
}

export const ORACLE_MS_MAX = 600_000;

/** All runs share one JVM. */
export function inKafkaStreams([java, ...args]: Command, runs: readonly Run[]): Output[][] {
  const source = join(import.meta.dirname, '../programs/StreamsOracle.java');
  const stateDir = mkdtempSync(join(tmpdir(), 'relevo-oracle-'));
  try {
    return JSON.parse(
      execFileSync(java, [...args, source, stateDir], {
        input: JSON.stringify(runs),
        encoding: 'utf8',
        maxBuffer: 2 ** 28,
        timeout: ORACLE_MS_MAX,
      }),
    );
  } finally {
    rmSync(stateDir, { recursive: true });
  }
}

/** The seed also checks that crashes and rebalances change nothing. */
export async function inRelevo(
  { topology, turns }: Run,
  seed: number,
  partitions = 1,
): Promise<Output[]> {
  const app = streams({ id: 'compared', idle: false });
  build(app, topology)
    .map((value) => (value === null ? null : String(value)))
    .to('out');
  const driver = testDriver(app, { seed, partitions });
  const outputs: Output[] = [];
  for (const [turn, inputs] of turns.entries()) {
    for (const { topic, ...input } of inputs) await driver.send(topic, input);
    for (const { key, value, timestamp } of driver.read<string | null>('out'))
      outputs.push({ turn, key, value, timestamp });
  }
  return outputs;
}
