/** This version opens the data directories of earlier ones, and goes on from there. */
import { appendFileSync, readFileSync } from 'node:fs';
import { expect, test, vi } from 'vitest';
import { TestCluster } from '../../lib/cluster.ts';
import { RELEASES } from '../../upgrade/earlier-version.ts';
import { OPENING_MS_MAX, RECORDINGS, openRecording } from '../../upgrade/open-recording.ts';

// A cluster mostly waits for its elections, so two at a time keep the gate within its minutes.
vi.setConfig({ maxConcurrency: 2 });

test('each release is recorded at its own commit', () => {
  const names = Object.entries(RELEASES).map(
    ([level, commit]) => `level-${level.padStart(2, '0')}-${commit}.json.gz`,
  );
  expect(RECORDINGS.slice(0, names.length)).toEqual(names);
});

test.concurrent.each(RECORDINGS)('%s', openRecording, OPENING_MS_MAX);

test('a node that does not support what the cluster uses exits with one line', async () => {
  const cluster = await TestCluster.start();
  try {
    const broker = cluster.broker(3);
    await broker.stop();
    const before = readFileSync(broker.logFile, 'utf8').length;
    appendFileSync(broker.configFile, '\nmetadata.version.max: 22\n');
    broker.start();
    expect(await broker.exited()).toBe(78);
    const said = readFileSync(broker.logFile, 'utf8').slice(before).split('\n');
    const problems = said.filter((line) => line !== '' && !line.includes('"level":"info"'));
    expect(problems).toHaveLength(1);
    expect(problems[0]).toMatch(/the cluster uses metadata\.version \d+, and this node/);
  } finally {
    await cluster.destroy();
  }
});
