/** A profile fills in what a command lacks, and does not send it elsewhere. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { startCluster } from '@relevo/testing';
import { afterAll, expect, test } from 'vitest';
import { relevo, type Outcome } from './host.ts';

const cluster = await startCluster({ brokers: 1, settings: { 'deleted.topic.retention.ms': 1e7 } });
const home = mkdtempSync(join(tmpdir(), 'relevo-profiles-'));
afterAll(() => cluster.stop().finally(() => rmSync(home, { recursive: true })));
const address = String(cluster.bootstrap);

async function run(line: string, stdin = '', env = {}): Promise<Outcome> {
  const outcome = await relevo(line.split(' '), { stdin, env: { XDG_CONFIG_HOME: home, ...env } });
  expect(outcome.exitCode, `${line}: ${outcome.stdout}${outcome.stderr}`).toBe(0);
  return outcome;
}
const ok = async (line: string, stdin = ''): Promise<string> => (await run(line, stdin)).stdout;

await ok(`profile set plain bootstrap=${address}`);
await ok('profile use plain');
await ok(
  `profile set p bootstrap=${address} group=mine topic=a partition=0 broker=1 as=b2 host=10.0.0.1 topics=a`,
);
for (const topic of ['a', 'b']) {
  await ok(`topic create ${topic} --partitions 2`);
  for (const partition of [0, 1]) await ok(`produce ${topic} --partition ${partition}`, '1\n2\n');
}

test('group import takes the group of the profile only if the file names none', async () => {
  await ok('group import - --execute --profile p', 'b,0,1\n');
  await ok('group import - --execute --profile p', 'billing,b,0,2\n');
  expect(await ok('group export mine billing')).toBe('mine,b,0,1\nbilling,b,0,2\n');
});

test.each([
  ['topic delete-records b --before latest', '--partition 0'],
  ['group reset-offsets billing --to 0 --execute', '--topic a'],
  ['group delete billing', '--topic a'],
  ['queue reset q --to earliest --execute', '--topic a'],
  ['queue redrive q', '--topic a'],
  ['config set log.retention.ms=30d', '--broker 1'],
  ['backup restore latest --execute', '--topic a'],
  ['acl allow anna --consume a', '--host 10.0.0.1'],
  ['mirror promote old --execute', '--topics a'],
])('"%s" is refused, because it would change more than the profile says', async (line, option) => {
  const outcome = await relevo(`${line} --profile p`.split(' '), {
    env: { XDG_CONFIG_HOME: home },
  });
  expect(outcome.exitCode, outcome.stderr).toBe(2);
  expect(outcome.stderr.replaceAll(/(--\w+)=/g, '$1 ')).toContain(`add ${option}`);
  expect(await ok('consume b')).toHaveLength('1\n2\n1\n2\n'.length);
  expect(await ok('group export billing')).toBe('b,0,2\n');
});

test('a change is narrowed by its own option, or by a setting that names the command', async () => {
  await ok('group import - --execute', 'g,a,0,1\ng,b,0,1\n');
  await ok(`profile set exact bootstrap=${address} group.reset-offsets.topic=a`);
  await ok('group reset-offsets g --to 0 --execute --profile exact');
  expect(await ok('group export g')).toBe('a,0,0\na,1,0\nb,0,1\n');
  await ok('topic delete-records b --before latest --partition 1 --profile p');
  expect(await ok('consume b')).toBe('1\n2\n');
});

test('the command that a refusal prints removes the setting', async () => {
  await ok(`profile set once bootstrap=${address} partition=1`);
  const line = 'topic delete-records b --before latest --profile once';
  const { stderr } = await relevo(line.split(' '), { env: { XDG_CONFIG_HOME: home } });
  await ok(/relevo (profile set .*)/.exec(stderr)?.[1] ?? '');
  await ok(line);
  expect(await ok('consume b')).toBe('');
});

test('a benchmark does not write to the topic of the profile', async () => {
  await ok('bench produce --records 5 --partitions 1 --profile p');
  expect(await ok('consume a')).toHaveLength('1\n2\n1\n2\n'.length);
});

test('a restored topic has its own name', async () => {
  await ok('topic create c');
  await ok('topic delete c');
  expect(await ok('topic restore c --profile p')).toContain('restored topic c:');
});

test('a printed command names the profile, or its address if the login is from variables', async () => {
  await ok('topic create d');
  const { stderr } = await run('topic delete d');
  expect(stderr).toContain(`at ${address} (from profile plain)\n`);
  expect(stderr).toMatch(/relevo topic restore d --id\S* ?\S* --profile plain\n/);
  const { stdout } = await run('user list', '', { RELEVO_TLS: 'false' });
  expect(stdout).toContain(`relevo user create NAME --bootstrap ${address}\n`);
});
