/** The full run of CI fails on a skip that is not on its list. */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';

const SCRIPT = join(import.meta.dirname, '..', '..', 'scripts', 'check-skips.mjs');

const report = (status: string, fullName: string): string =>
  JSON.stringify({
    testResults: [{ name: 'a.test.ts', assertionResults: [{ status, fullName }] }],
  });

test.each([
  ['test.json', report('passed', 'rows arrive'), ''],
  ['test.json', report('skipped', 'a directory without write permission is DENIED'), ''],
  ['bench.json', '{"recordsPerS":1}', ''],
  ['test.json', report('skipped', 'rows arrive'), 'test.json: a.test.ts: rows arrive'],
  ['test.json', report('todo', 'rows arrive'), 'test.json: a.test.ts: rows arrive'],
  ['tour.log', 'ok\nSKIPPED: needs kcat\nok\n', 'tour.log: SKIPPED: needs kcat'],
])('only a skip without a reason fails the run (%#)', (file, text, complaint) => {
  const logs = mkdtempSync(join(tmpdir(), 'relevo-skips-'));
  onTestFinished(() => rmSync(logs, { recursive: true }));
  writeFileSync(join(logs, file), text);
  const { status, stderr } = spawnSync(process.execPath, [SCRIPT, logs], { encoding: 'utf8' });
  expect([status, stderr.split('\n')[0]]).toEqual([complaint === '' ? 0 : 1, complaint]);
});
