/** Profiles in a directory of their own. That commands use them is seen by where they try to connect. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Command } from 'commander';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { clusterCommand } from '#compiled/commands/cluster';
import { consumeCommand } from '#compiled/commands/consume';
import type { ProcessHost } from '#compiled/context';
import { applyProfile, type CliProfile } from '#compiled/profiles';
import { relevo as run, type Outcome } from './host.ts';

let home: string;
beforeEach(() => {
  home = mkdtempSync(join(tmpdir(), 'relevo-profiles-'));
});
afterEach(() => rmSync(home, { recursive: true, force: true }));

const relevo = (line: string, env: Record<string, string> = {}): Promise<Outcome> =>
  run(line.split(' '), { env: { XDG_CONFIG_HOME: home, ...env } });

async function ok(line: string, env?: Record<string, string>): Promise<string> {
  const { exitCode, stdout, stderr } = await relevo(line, env);
  expect({ exitCode, stderr }).toEqual({ exitCode: 0, stderr: '' });
  return stdout;
}

/** The invalid address that the command has found: nothing is dialled. */
async function addressOf(line: string, env?: Record<string, string>): Promise<string | undefined> {
  const { stderr } = await relevo(line, env);
  return /"(.*)" is not a valid broker address/.exec(stderr)?.[1];
}

test('a profile can be created, changed, listed, used and deleted', async () => {
  expect(await ok('profile list')).toContain('no profiles yet');
  expect(await ok('profile set prod bootstrap=a:9093,b:9093 consume.format=json')).toContain(
    'saved profile prod',
  );
  await ok('profile create dev bootstrap=localhost:9093 json=true');
  expect(await ok('profile use prod')).toBe('the current profile is now prod\n');
  await ok('profile set prod consume.format= consume.max=10');
  expect(JSON.parse(await ok('profile list --json'))).toEqual({
    current: 'prod',
    profiles: {
      prod: { bootstrap: 'a:9093,b:9093', 'consume.max': '10' },
      dev: { bootstrap: 'localhost:9093', json: 'true' },
    },
  });
  expect(await ok('profile list')).toMatch(/^prod +current +a:9093,b:9093 +consume\.max=10$/m);
  await ok('profile delete prod');
  expect(JSON.parse(await ok('profile list --json'))).toMatchObject({ current: null });
});

test('the address comes from the first of option, --profile, variable, current profile', async () => {
  await ok('profile set one bootstrap=one');
  await ok('profile set two bootstrap=two');
  expect(await addressOf('topic list --profile one')).toBe('one');
  expect(await addressOf('topic list', { RELEVO_PROFILE: 'two' })).toBe('two');
  await ok('profile use one');
  expect(await addressOf('topic list')).toBe('one');
  const env = { RELEVO_BOOTSTRAP: 'variable' };
  expect(await addressOf('topic list', env)).toBe('variable');
  expect(await addressOf('topic list --profile two', env)).toBe('two');
  expect(await addressOf('topic list --profile two --bootstrap option', env)).toBe('option');
});

test('"profile use" and "profile list" name the variables that win over the profile', async () => {
  await ok('profile set one bootstrap=one:1');
  await ok('profile set two bootstrap=two:1');
  await ok('profile set bare json=true');
  for (const line of ['profile use one', 'profile list']) {
    expect(await ok(line)).not.toContain('is set');
    expect(await ok(line, { RELEVO_BOOTSTRAP: 'a:1' })).toContain(
      'RELEVO_BOOTSTRAP is set: commands connect to a:1, not to the address of profile one',
    );
    expect(await ok(line, { RELEVO_PROFILE: 'two' })).toContain(
      'RELEVO_PROFILE is set: commands use profile two',
    );
  }
  expect(await ok('profile use bare', { RELEVO_BOOTSTRAP: 'a:1' })).not.toContain('is set');
});

test('options of a profile count unless the command line gives them', async () => {
  await ok('profile set json json=true');
  await ok('profile set odd consume.from=nowhere');
  const wrong = await relevo('topic alter t --profile json');
  expect(JSON.parse(wrong.stderr)).toMatchObject({ error: { code: 'USAGE' } });
  expect((await relevo('consume t --profile odd')).stderr).toContain(
    '--from nowhere: use earliest',
  );
  expect((await relevo('consume t --profile odd --from here')).stderr).toContain(
    '--from here: use',
  );
});

/** The options of `consume` or `cluster status` after the profile was applied. */
async function optionsOf(line: string, settings: CliProfile): Promise<object> {
  const [name, ...argv] = line.split(' ');
  const host = { env: {} } as ProcessHost;
  const top = name === 'consume' ? consumeCommand(host) : clusterCommand(host);
  // The settings' names begin with the names of the commands above.
  new Command('relevo').addCommand(top);
  const command = top.commands[0] ?? top;
  command.action(() => undefined);
  await command.parseAsync(argv, { from: 'user' });
  applyProfile(command, { name: 'p', settings });
  return command.opts();
}

test.each([
  ['consume t --json', { 'consume.format': '%k' }, { json: true }],
  ['consume t --until 1', { 'consume.follow': 'true' }, { until: '1' }],
  ['consume t --follow', { 'consume.until': '1' }, { follow: true }],
  ['consume t --last 2', { 'consume.from': '5' }, { last: 2 }],
  ['consume t --from 5', { 'consume.last': '2' }, { from: '5' }],
  ['consume t', { json: 'true', 'consume.format': '%k' }, { json: true, format: '%k' }],
  ['cluster --check', { 'cluster.watch': 'true' }, { every: 500, check: true }],
])('relevo %s wins over the profile %j', async (line, settings, expected) => {
  expect(await optionsOf(line, settings)).toEqual(expected);
});

test('options of a profile that cannot be used together are refused', async () => {
  await ok('profile set both consume.follow=true consume.until=1');
  const { exitCode, stderr } = await relevo('consume t --profile both');
  expect(stderr).toContain('profile "both": --follow cannot be used with --until');
  expect(exitCode).toBe(2);
});

test.each([
  ['profile set p bootstrp=a:1', 'did you mean "bootstrap"?'],
  ['profile set p consume.max=many', 'consume.max=many: Use an integer'],
  ['profile set p json=yes', 'json=yes: use true or false'],
  ['profile set p a', '"a" is not KEY=VALUE'],
  ['profile use prd', 'profile "prd" does not exist: did you mean "prod"?'],
  ['topic list --profile prd', 'profile "prd" does not exist: did you mean "prod"?'],
])('relevo %s says what is wrong', async (line, expected) => {
  await ok('profile set prod bootstrap=a:9093');
  const { exitCode, stderr } = await relevo(line);
  expect(stderr).toContain(expected);
  expect(exitCode).toBe(2);
});

test('a damaged file is an error that names it, and is not overwritten', async () => {
  await ok('profile set prod bootstrap=a:9093');
  const file = join(home, 'relevo', 'profiles.json');
  writeFileSync(file, '{"profiles":');
  for (const line of ['topic list', 'profile set prod json=true']) {
    const { exitCode, stderr } = await relevo(line);
    expect(stderr).toContain(`cannot use ${file}: `);
    expect(exitCode).toBe(78);
  }
  expect(readFileSync(file, 'utf8')).toBe('{"profiles":');
});
