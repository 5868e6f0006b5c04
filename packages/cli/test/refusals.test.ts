/** Slips of an operator: the command refuses them without a change, or says what it has understood and done. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Writable } from 'node:stream';
import type { Command } from 'commander';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { Relevo } from '@relevo/client';
import type { ProcessHost } from '#compiled/context';
import { programWithAllCommands } from '#compiled/program';
import { relevo as run, type Outcome } from './host.ts';
import { PROGRAM, StartedCluster } from './started-cluster.ts';

const LONG_WAIT = { timeout: 30_000 };

let cluster: StartedCluster;
let client: Relevo;
beforeAll(async () => {
  cluster = await StartedCluster.start(1);
  client = await Relevo.connect({ bootstrap: cluster.bootstrap });
});
afterAll(async () => {
  await client.close();
  await cluster.destroy();
});

/** Runs a command line. In it, `""` is an empty word. */
const relevo = (line: string, options: Parameters<typeof run>[1] = {}): Promise<Outcome> =>
  run(
    line.split(' ').map((word) => (word === '""' ? '' : word)),
    {
      env: { RELEVO_BOOTSTRAP: cluster.bootstrap, XDG_CONFIG_HOME: cluster.directory },
      ...options,
    },
  );

async function ended(exitCode: number, line: string, stdin = ''): Promise<Outcome> {
  const outcome = await relevo(line, { stdin });
  expect(outcome.exitCode, `${line}: ${outcome.stderr}`).toBe(exitCode);
  return outcome;
}

const ok = async (line: string, stdin = ''): Promise<string> =>
  (await ended(0, line, stdin)).stdout;
const refusal = async (line: string, stdin = ''): Promise<string> =>
  (await ended(1, line, stdin)).stderr;
const notes = async (line: string): Promise<string> => (await ended(0, line)).stderr;

/** Creates a topic with this many records in each partition. */
async function filled(topic: string, ...sizes: number[]): Promise<void> {
  await ok(`topic create ${topic} -p ${sizes.length}`);
  for (const [partition, size] of sizes.entries())
    await ok(`produce ${topic} --partition ${partition}`, 'record\n'.repeat(size));
}

/** Runs `use` while `consume` is a member of a group or queue, and then stops it as Ctrl-C does. */
async function whileReading(
  kind: 'group' | 'share',
  name: string,
  topic: string,
  use: () => Promise<void>,
): Promise<void> {
  const stop = new AbortController();
  const from = kind === 'group' ? ' --from earliest' : '';
  const reading = relevo(`consume ${topic} --${kind} ${name}${from}`, { signal: stop.signal });
  try {
    await vi.waitFor(async () => {
      const { partitions } = await (kind === 'group'
        ? client.admin.describeGroup(name)
        : client.admin.queues.describe(name));
      expect(partitions).toMatchObject(
        expect.arrayContaining([expect.objectContaining({ topic, lag: 0 })]),
      );
    }, LONG_WAIT);
    await use();
  } finally {
    stop.abort();
  }
  expect((await reading).exitCode).toBe(0);
}

describe('an empty value', () => {
  test('removes no member', async () => {
    await filled('lonely', 1);
    await whileReading('group', 'one', 'lonely', async () => {
      expect((await ended(2, 'group remove-member one ""')).stderr).toContain(
        '<member> must not be empty',
      );
    });
  });

  test.each([
    'topic purge t --id ""',
    'topic restore t --id=',
    'cluster elect-preferred ""',
    'schedule list ""',
    'schema list ""',
    'mqtt clients ""',
    'transaction find-hanging --topic ""',
    'queue redrive q --topic ""',
    'backup restore latest --topic ""',
    'mirror create m --topics t --groups ""',
    'topic delete t ""',
  ])('is refused in: %s', async (line) => {
    expect((await ended(2, line)).stderr).toContain('must not be empty');
  });

  test('is refused as an argument of every command', async () => {
    const host = { stdout: process.stdout, stderr: process.stderr, env: {} } as ProcessHost;
    const lines = (command: Command, path: string[]): string[] => [
      ...(command.registeredArguments.length > 0
        ? [[...path, ...command.registeredArguments.map(() => '""')].join(' ')]
        : []),
      ...command.commands.flatMap((below) => lines(below, [...path, below.name()])),
    ];
    const all = lines(await programWithAllCommands(host), []);
    expect(all.length).toBeGreaterThan(70);
    for (const line of all) await ended(2, line);
  });

  test('keeps working where it has a meaning', async () => {
    await ok('mqtt clients --after ""');
    await ok('topic create unlimited -c cleanup.policy=');
    expect(await ok('consume unlimited --format ""')).toBe('');
    expect(await refusal('mirror alter none --exclude "" --groups ""')).toContain('none');
  });
});

describe('a refusal changes nothing', () => {
  test('delete-records, if one partition is too short', async () => {
    await filled('uneven', 20, 10);
    const message = await refusal('topic delete-records uneven --before 15');
    expect(await ok('topic offsets uneven --json')).toContain('"records":30');
    expect(message).toContain('uneven-1 has committed records up to offset 10');
    expect(await ok('topic delete-records uneven --before 15 --partition 0')).toContain(
      'offset 15',
    );
  });

  test('group import, if a later group has a misspelt topic or members', async () => {
    await filled('imported', 5);
    await ok('group import - --group first --execute', 'imported,0,1\n');
    await refusal('group import - --execute', 'first,imported,0,4\nsecond,imprted,0,4\n');
    await whileReading('group', 'second', 'imported', async () => {
      await refusal('group import - --execute', 'first,imported,0,4\nsecond,imported,0,4\n');
    });
    expect(await ok('group export first')).toBe('imported,0,1\n');
    await ok('group import - --execute', 'first,imported,0,4\nthird,imported,0,2\n');
    expect(await ok('group export first third')).toBe('first,imported,0,4\nthird,imported,0,2\n');
  });

  test('a shift, if one partition has no offset', async () => {
    await filled('shifted', 5, 5);
    await ok('group import - --group shifter --execute', 'shifted,0,1\n');
    await refusal('group reset-offsets shifter --topic shifted --shift-by 2 --execute');
    expect(await ok('group export shifter')).toBe('shifted,0,1\n');
  });

  test('topic delete and topic alter', async () => {
    await ok('topic create stays -p 2');
    expect(await refusal('topic delete stays stais')).toContain('nothing was changed');
    await refusal('topic alter stays -p 1 -c retention.ms=12345');
    expect(await ok('topic describe stays')).not.toContain('12345');
    expect(await ok('topic delete stays stays')).toBe('deleted topic stays\n');
  });

  test('group delete, of groups and of offsets', async () => {
    await filled('read', 1);
    await filled('unread', 1);
    await ok('group import - --execute', 'idle,unread,0,1\nbusy,unread,0,1\n');
    await refusal('group delete idle missing');
    await whileReading('group', 'busy', 'read', async () => {
      await refusal('group delete idle busy');
      await refusal('group delete busy --topic unread --topic read');
    });
    expect(await ok('group export idle busy')).toBe(
      'idle,unread,0,1\nbusy,read,0,1\nbusy,unread,0,1\n',
    );
    await ok('group delete idle busy');
  });

  test('queue pause and queue delete', async () => {
    await filled('jobs', 1);
    await whileReading('share', 'resting', 'jobs', async () => {
      await refusal('queue pause resting missing');
    });
    expect((await client.admin.queues.describe('resting')).isPaused).toBe(false);
    await whileReading('share', 'working', 'jobs', async () => {
      await refusal('queue delete resting working');
    });
    await ok('queue delete resting working');
  });

  test('schema register, if a later subject is read-only', async () => {
    const files = ['open', 'shut'].map((name) => join(cluster.directory, `${name}-value.avsc`));
    for (const file of files) writeFileSync(file, '"string"');
    await ok('schema settings shut-value --mode readonly');
    await refusal(`schema register ${files.join(' ')}`);
    expect(await ok('schema list')).not.toContain('open-value');
  });

  test('if a later step still fails, the error says what was done', async () => {
    await filled('gone', 1);
    await ok('topic create spared');
    await ok('group import - --group any --execute', 'gone,0,1\n');
    const { error } = JSON.parse(
      await refusal('topic delete gone __consumer_offsets spared --json'),
    );
    expect(error.message).toContain(
      'done: topic gone; not tried: topic spared; failed at topic __consumer_offsets: ',
    );
    expect(error.code).not.toBe('FAILED');
  });
});

describe('exit code 0 means done', () => {
  test.each(['SIGINT', 'SIGTERM'] as const)('consume fails after %s', async (signal) => {
    await ok(`topic create ${signal} -p 1`);
    await ok(`produce ${signal}`, `${'x'.repeat(1000)}\n`.repeat(20_000));
    const argv = [PROGRAM, 'consume', signal, '--json', '-b', cluster.bootstrap];
    const child = spawn(process.execPath, argv, { stdio: ['ignore', 'pipe', 'ignore'] });
    const exit = once(child, 'exit');
    // The pipe is not read until the signal is sent, so the command cannot be done by then.
    await once(child.stdout, 'readable');
    child.kill(signal);
    child.stdout.resume();
    expect(await exit).toEqual([1, null]);
  });

  test.each([
    ['--last 3', 1],
    ['--follow', 0],
  ])('consume %s ends with %i when it is stopped', async (options, exitCode) => {
    const topic = `stopped${exitCode}`;
    await filled(topic, 5);
    const stop = new AbortController();
    const stdout = new Writable({
      write(_chunk, _encoding, done): void {
        stop.abort();
        done();
      },
    });
    const outcome = await relevo(`consume ${topic} ${options}`, { signal: stop.signal, stdout });
    expect(outcome.exitCode).toBe(exitCode);
  });

  test.each(['bench produce -p 1', 'bench end-to-end -p 1', 'audit'])(
    '%s fails when it is stopped',
    async (line) => {
      const { exitCode, stderr } = await relevo(line, { signal: AbortSignal.abort() });
      expect(exitCode, stderr).toBe(1);
      expect(await ok('topic list')).not.toContain('bench-');
    },
  );

  test('the lag is complete although a topic was deleted', async () => {
    await filled('brief', 1);
    await ok('group import - --group outlives --execute', 'brief,0,1\n');
    await whileReading('share', 'outlasts', 'brief', () => Promise.resolve());
    for (const deletion of ['topic delete brief', 'topic purge brief']) {
      await ok(deletion);
      await ok('group lag outlives');
      await ok('queue lag outlasts');
    }
  });
});

describe('a setting that keeps less is shown in words', () => {
  test('of a topic, if no record is due', async () => {
    await filled('aging', 3);
    expect(await notes('topic alter aging -c retention.ms=1h')).toContain(
      'warning: retention.ms keeps records for 1 h instead of for 7 d',
    );
    expect(await notes('topic alter aging -c retention.ms=30d')).not.toContain('warning');
    expect(await notes('topic alter aging --unset retention.ms')).toContain(
      'for 7 d instead of for 30 d',
    );
    expect(await notes('topic create young -c retention.ms=7')).toContain('keeps records for 7 ms');
  });

  test('of the cluster and of a queue', async () => {
    await filled('inherits', 3);
    expect(await notes('config set log.retention.ms=7 --dry-run')).toMatch(
      /for 7 ms instead of for 7 d\n.*up to [1-9][\d,]* records would be deleted/,
    );
    expect(await notes('config set offsets.retention.minutes=90')).toContain('for 1 h 30 min');
    await ok('queue create fresh --topic inherits');
    expect(await notes('queue alter fresh -c share.result.retention.ms=7')).toContain('for 7 ms');
  });
});

test('a time is not taken for an offset', async () => {
  await filled('backlog', 5);
  await ok('group import - --group late --execute', 'backlog,0,1\n');
  await ok('queue create later --topic backlog');
  const ms = Date.now() - 3_600_000;
  for (const time of [ms, Math.floor(ms / 1000)]) {
    for (const line of [
      `group reset-offsets late --to ${time} --execute`,
      `group reset-offsets late --to ${time}`,
      `queue reset later --topic backlog --to ${time} --execute`,
      `consume backlog --until ${time}`,
      `consume backlog --from ${time}`,
      `topic delete-records backlog --before ${time}`,
    ])
      expect(await refusal(line)).toContain(`@${time}`);
    expect(await refusal('group import - --execute', `late,backlog,0,${time}\n`)).toContain(
      `@${time}`,
    );
  }
  expect(await refusal(`log dump ${cluster.data} --from ${ms}`)).toContain('looks like the time');
  expect(await ok('group export late')).toBe('backlog,0,1\n');
  await ok(`group reset-offsets late --to @${ms} --execute`);
  expect(await ok('group export late')).toBe('backlog,0,0\n');
  await ok('group reset-offsets late --to 999999999 --execute');
  expect(await ok('group export late')).toBe('backlog,0,5\n');
});

test.each([
  ['topic list --json --jsn', 'unknown option'],
  ['topic create --json', 'missing required argument'],
  ['topic create t -p 0 --json', 'Use an integer'],
  ['topic create t -c retention.ms --json', 'use KEY=VALUE'],
  ['topic create t -c retention.ms=1.500 --json', 'ambiguous'],
  ['consume t --from-beginning --json', 'leave it out'],
  ['topics list --json', 'unknown command'],
  ['topic delete "" --json', 'must not be empty'],
])('the error of "%s" is JSON', async (line, words) => {
  expect(JSON.parse((await ended(2, line)).stderr)).toEqual({
    error: { code: 'USAGE', message: expect.stringContaining(words) },
  });
});
