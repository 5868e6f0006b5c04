/** A cluster with a store, and the command line of its operator. */
import { expect, onTestFinished } from 'vitest';
import { relevo } from '../../../packages/cli/test/host.ts';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';

export async function operate(store: string, { brokers = 1, settings = {}, env = {} } = {}) {
  const cluster = await TestCluster.start({
    brokers,
    settings: {
      ...LONG_TIMEOUTS,
      ...(store && { 'archive.store': store }),
      'backup.interval.ms': 0,
      'default.replication.factor': brokers,
      'offsets.topic.num.partitions': 2,
      'http.api': true,
      ...settings,
    },
  });
  onTestFinished(() => cluster.destroy());
  const run = async (exitCode: number, line: string, options = {}): Promise<string> => {
    const done = await relevo(line.split(' '), {
      ...options,
      env: { RELEVO_BOOTSTRAP: cluster.bootstrap.join(), ...env },
    });
    const text = done.stdout + done.stderr;
    expect(done.exitCode, `${line}: ${text}`).toBe(exitCode);
    return text;
  };
  return {
    cluster,
    /** For words with spaces, and for any exit code. */
    run: (words: string[]) =>
      relevo(words, { env: { RELEVO_BOOTSTRAP: cluster.bootstrap.join(), ...env } }),
    /** These return both streams. */
    ok: (line: string, options = {}) => run(0, line, options),
    fails: (line: string, exitCode = 1) => run(exitCode, line),
    json: async (line: string) => JSON.parse(await run(0, `${line} --json`)),
  };
}
