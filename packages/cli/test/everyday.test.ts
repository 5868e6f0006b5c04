/** The commands of an ordinary day, against three brokers started by `relevo start`. */
import { readFileSync } from 'node:fs';
import { Readable, Writable } from 'node:stream';
import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { VERSION } from '@relevo/base/version';
import { Relevo } from '@relevo/client';
import { relevo as run, type Outcome } from './host.ts';
import { StartedCluster } from './started-cluster.ts';

let cluster: StartedCluster;
beforeAll(async () => {
  cluster = await StartedCluster.start(3);
});
afterAll(() => cluster.destroy());

const relevo = (argv: readonly string[], stdin?: string | Uint8Array): Promise<Outcome> =>
  run(argv, {
    env: { RELEVO_BOOTSTRAP: cluster.bootstrap },
    ...(stdin !== undefined && { stdin }),
  });

/** Runs a command that must succeed. */
async function ok(argv: readonly string[], stdin?: string | Uint8Array): Promise<string> {
  const { exitCode, stdout, stderr } = await relevo(argv, stdin);
  expect({ exitCode, stderr }).toMatchObject({ exitCode: 0 });
  return stdout;
}

const json = async (argv: readonly string[]): Promise<unknown> =>
  JSON.parse(await ok([...argv, '--json']));

const lines = (from: number, to: number): string =>
  Array.from({ length: to - from }, (_, index) => `${from + index}\n`).join('');

/** For records with timestamps of 1970, which retention would delete during the test. */
const KEEP_FOREVER = ['-c', 'retention.ms=-1'];

/** JSON lines for `produce`: a record per timestamp, with its partition. */
const timed = (records: readonly (readonly [partition: number, timestamp: number])[]): string =>
  records
    .map(([partition, timestamp]) =>
      JSON.stringify({ partition, timestamp, value: `${partition}:${timestamp}` }),
    )
    .join('\n');

describe('queue', () => {
  test('describe and doctor say what holds up a queue or a group, and keys stay text', async () => {
    const client = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
    try {
      await ok(['topic', 'create', 'mails', '-p', '1']);
      const key = 'acme\u202e';
      await client
        .producer()
        .send(Array.from({ length: 9_100 }, () => ({ topic: 'mails', key, value: '' })));
      const worker = client.queue({ group: 'sender', topics: ['mails'], by: 'key' });
      void worker.run({ handler: (job) => job.postpone({ delayMs: 3_600_000 }) });
      await client.consumer({ group: 'early', topics: ['planned'], from: 'latest' }).start();
      const shows = (argv: readonly string[], text: RegExp): Promise<void> =>
        vi.waitFor(async () => expect(await ok(argv)).toMatch(text), {
          timeout: 40_000,
          interval: 500,
        });
      await shows(
        ['queue', 'describe', 'sender'],
        /postponed for .*: mails-0 at offset 0.*\n  key "acme\\u202e", [\d,]+ jobs behind it/,
      );
      expect(await json(['queue', 'describe', 'sender'])).toMatchObject([
        { partitions: [{ stall: { cause: 'postponed', offset: 0, key } }] },
      ]);
      expect(await ok(['queue', 'list'])).toMatch(/sender +stalled +9,?100 +1/);
      await ok(['queue', 'pause', 'sender']);
      expect(await json(['queue', 'list'])).toMatchObject([
        { group: 'sender', state: 'Stable', status: 'paused', backlog: { unfinished: 9_100 } },
      ]);
      await ok(['queue', 'resume', 'sender']);
      await shows(['queue', 'lag'], /sender .* stalled/);
      for (const more of [[], ['--why']])
        await shows(
          ['group', 'describe', 'early', ...more],
          /stalled:\n  missing-topic for .*: planned: /,
        );
      const { stdout } = await relevo(['doctor']);
      expect(stdout).toMatch(/warn +readers +group early: missing-topic/);
      expect(stdout).toMatch(/warn +readers +queue sender: postponed .* mails-0 at offset 0/);
      expect(stdout).not.toContain('acme');
    } finally {
      await client.close();
    }
    await ok(['queue', 'delete', 'sender']);
    await ok(['group', 'delete', 'early']);
  }, 90_000);

  test('jobs are printed once, and a queue can be inspected and controlled', async () => {
    await ok(['topic', 'create', 'chores', '-p', '1']);
    await ok(['topic', 'create', 'chores-failed', '-p', '1']);
    await ok([
      'queue',
      'create',
      'helpers',
      '--topic',
      'chores',
      '-c',
      'errors.deadletterqueue.topic.name=chores-failed',
    ]);
    await ok(['produce', 'chores', '--deliver-at', '30d'], 'later\n');
    await ok(['produce', 'chores'], lines(0, 30));
    const take = (count: number): Promise<string> =>
      ok(['consume', 'chores', '--share', 'helpers', '--max', String(count)]);
    const taken = (await take(10)) + (await take(20));
    expect(taken.split('\n').toSorted()).toEqual(lines(0, 30).split('\n').toSorted());

    expect(await ok(['queue', 'list'])).toContain('helpers');
    expect(await ok(['queue', 'peek', 'helpers'])).toMatch(/delayed until .* later/);
    expect(await json(['queue', 'peek', 'helpers'])).toMatchObject([
      { state: 'delayed', value: 'later' },
    ]);
    expect(await ok(['queue', 'job', 'helpers', 'chores', '0', '1', '--wait'])).toBe(
      'job 1 of chores-0: done\n',
    );
    expect(await ok(['queue', 'redrive', 'helpers'])).toBe('sent 0 jobs back from chores-failed\n');
    const origin = ['group=helpers', 'topic=chores', 'partition=0'];
    const headers = origin.flatMap((one) => ['--header', `relevo-dead-letter-${one}`]);
    await ok(['produce', 'chores-failed', ...headers], lines(0, 2));
    expect(await ok(['queue', 'lag'])).toContain('2 dead letters');
    await ok(['queue', 'pause', 'helpers']);
    expect(await json(['queue', 'lag'])).toMatchObject([{ isPaused: true, lag: 1, delayed: 1 }]);
    await ok(['queue', 'resume', 'helpers']);
    expect(await ok(['queue', 'failed', 'helpers'])).toBe('no failed jobs\n');
    const misspelt = await relevo(['queue', 'cancel', 'hlepers', 'chores', '0', '0']);
    expect(misspelt.stderr).toContain('no queue "hlepers" reads the topic "chores"');
    expect(await ok(['queue', 'cancel', 'helpers', 'chores', '0', '0'])).toBe(
      'job 0 of chores-0 is cancelled, and will not run\n',
    );
    await vi.waitFor(
      () => ok(['queue', 'reset', 'helpers', '--to', 'latest', '--execute']),
      30_000,
    );
    expect(await ok(['queue', 'describe', 'helpers'])).toMatch(/chores +0 +31 +0/);
    expect(await ok(['queue', 'delete', 'helpers'])).toBe('deleted queue helpers\n');
  });

  test('a failed job is listed with its data, and retried once', async () => {
    await ok(['topic', 'create', 'errands', '-p', '1']);
    await ok(['produce', 'errands', '--job-id', 'shop'], 'shop\n');
    const client = await Relevo.connect({ bootstrap: cluster.bootstrap });
    for await (const job of client.queue({ group: 'runner', topics: ['errands'] })) {
      await job.reject('closed');
      break;
    }
    await client.close();
    const list = ['queue', 'peek', 'runner', '--state', 'failed'];
    expect(await ok(list)).toMatch(/failed +1 .* shop +closed/);
    const retry = ['queue', 'retry', 'runner', 'errands', '0', '0'];
    expect(await ok([...retry.slice(0, 4), '--job-id', 'shop'])).toBe(
      'job shop of errands runs again as job 1\n',
    );
    expect(await ok(retry)).toBe('job 0 of errands-0 was already retried as job 1\n');
    expect(await ok(list)).toBe('no failed jobs\n');
    expect(await ok(retry.with(1, 'job'))).toBe('job 1 of errands-0: waiting\n');
    await ok(['topic', 'delete-records', 'errands', '--before', 'latest']);
    const lost = await relevo([...retry.with(1, 'job'), '--wait']);
    expect(lost).toMatchObject({
      exitCode: 1,
      stdout: expect.stringContaining('errands-0: deleted'),
    });
    expect(await ok(['queue', 'failed', 'runner'])).toMatch(/errands +0 +1 +deleted .*was deleted/);
  });

  test('times that are probably mistaken are refused', async () => {
    for (const [option, advice] of [
      ['--deliver-at=@60000', 'looks like a delay'],
      [
        `--header=relevo-deliver-at=${Math.floor(Date.now() / 3_600_000) * 3600 + 1}`,
        'looks like seconds',
      ],
    ]) {
      const { exitCode, stderr } = await relevo(['produce', 'chores', option], 'x\ny\n');
      expect([exitCode > 0, stderr]).toEqual([true, expect.stringContaining(advice)]);
    }
    const stored = '{"offset":7,"value":"x","headers":{"relevo-deliver-at":"60000"}}';
    await ok(['produce', 'chores', '--format', 'json'], stored);
  });

  test('a job is sent, replaced, shown and cancelled by its name', async () => {
    await ok(['topic', 'create', 'trials', '-p', '1']);
    expect(await ok(['queue', 'create', 'trial', '--topic', 'trials'])).toBe(
      'queue trial reads trials\n',
    );
    const name = ['--job-id', 'anna'];
    const send = (...more: string[]) => ok(['produce', 'trials', ...more], 'remind\n');
    const queue = (verb: string) => ['queue', verb, 'trial', 'trials', ...name];
    expect(await send(...name)).toContain('1 record written');
    expect(await send(...name)).toContain('1 repeat left out');
    expect(await send(...name, '--replace-in', 'trial')).toContain('replaced 1 waiting job');
    expect(await ok(queue('job'))).toBe('job 1 of trials-0: waiting\n');
    expect(await ok(queue('cancel'))).toContain('job anna of trials is cancelled');
    expect((await relevo([...queue('job'), '--wait'])).exitCode).toBe(1);
    expect(await send(...name)).toContain('1 record written');

    await send('--id', 'ben');
    await ok(['queue', 'cancel', 'trial', 'trials', '0', '3']);
    expect(await send('--id', 'ben')).toContain('1 repeat left out, 1 of a cancelled job');
    for (const mistake of [
      [...queue('job'), '0', '0'],
      queue('cancel').slice(0, -2),
      ['produce', 'trials', '--replace-in', 'trial'],
      ['produce', 'trials', '--id', 'a', ...name],
    ])
      expect((await relevo(mistake, 'x')).exitCode).toBe(2);
  });

  test('a delay of a year is refused', async () => {
    const { exitCode, stderr } = await relevo(['produce', 'chores', '--deliver-at', '365d'], 'x');
    expect(exitCode).toBe(2);
    expect(stderr).toContain('at most 30 days ahead');
  });
});

describe('group', () => {
  /** The columns of the only line that begins with `start`. */
  const row = (text: string, start: string): readonly string[] =>
    text
      .split('\n')
      .find((line) => line.startsWith(start))
      ?.split(/ {2,}/) ?? [];

  test('a group continues where it was, and its offsets can be moved, exported and imported', async () => {
    await ok(['topic', 'create', 'work', '-p', '1']);
    await ok(['produce', 'work'], lines(0, 100));
    const take = (count: number): Promise<string> =>
      ok(['consume', 'work', '--group', 'crew', '--from', 'earliest', '--max', String(count)]);
    expect(await take(10)).toBe(lines(0, 10));
    expect(await take(20)).toBe(lines(10, 30));

    expect(row(await ok(['group', 'list']), 'crew').slice(0, 3)).toEqual(['crew', 'Empty', '0']);
    expect(row(await ok(['group', 'describe', 'crew']), 'work').slice(1, 5)).toEqual([
      ...['0', '30', '100', '70'],
    ]);
    expect(await json(['group', 'lag', 'crew'])).toMatchObject([{ group: 'crew', lag: 70 }]);

    const plan = await relevo(['group', 'reset-offsets', 'crew', '--to', 'earliest']);
    expect(plan).toMatchObject({ exitCode: 0 });
    expect(plan.stderr).toContain('nothing was changed; add --execute');
    expect(row(plan.stdout, 'crew').slice(2, 6)).toEqual(['0', '30', '0', '-30']);
    expect(await take(1)).toBe(lines(30, 31));

    const saved = await ok(['group', 'export', 'crew']);
    expect(saved).toBe('work,0,31\n');
    await ok(['group', 'reset-offsets', 'crew', '--shift-by', '-11', '--execute']);
    expect(await take(1)).toBe(lines(20, 21));
    await ok(['group', 'import', '-', '--group', 'crew', '--execute'], saved);
    expect(await take(1)).toBe(lines(31, 32));

    await ok(['group', 'delete', 'crew']);
    const gone = await relevo(['group', 'describe', 'crew']);
    expect(gone).toMatchObject({ exitCode: 1, stdout: '' });
    expect(gone.stderr).toContain('crew');
  });

  test('a new group needs --from, if its topic has records', async () => {
    await ok(['topic', 'create', 'unsaid', '-p', '1']);
    await ok(['produce', 'unsaid'], lines(0, 2));
    const argv = ['consume', 'unsaid', '--group', 'unsaid', '--max', '1'];
    const refused = await relevo(argv);
    expect(refused).toMatchObject({ exitCode: 2, stdout: '' });
    expect(refused.stderr).toContain('--from earliest');
    expect(await ok([...argv, '--from', 'earliest'])).toBe(lines(0, 1));
    expect(await ok(argv)).toBe(lines(1, 2));
  });

  test('a group stops at a gap, and the printed command moves only the partitions with one', async () => {
    await ok(['topic', 'create', 'lossy', '-p', '3']);
    for (const partition of ['0', '1', '2'])
      await ok(['produce', 'lossy', '--partition', partition], lines(0, 10));
    await ok(['group', 'reset-offsets', 'away', '--topic', 'lossy', '--to', '2', '--execute']);
    const client = await Relevo.connect({ bootstrap: cluster.bootstrap.split(',') });
    onTestFinished(() => client.close());
    await client.admin.deleteRecords({ topic: 'lossy', partitions: [0, 2], before: 7 });
    const argv = ['consume', 'lossy', '--group', 'away', '--max', '14'];
    const { exitCode, stderr } = await relevo(argv);
    expect(exitCode).toBe(1);
    expect(stderr).toMatch(/offsets 2 to 6 of lossy-[02] were deleted.*--skip-gaps/);
    await ok(['group', 'reset-offsets', 'away', '--topic', 'lossy:1', '--to', '4', '--execute']);
    await ok(/run: relevo (.*)/.exec(stderr)?.[1]?.split(' ') ?? []);
    expect(await ok(['group', 'export', 'away'])).toBe('lossy,0,7\nlossy,1,4\nlossy,2,7\n');
    expect(await ok(['group', 'skip-gaps', 'away'])).toContain('no gap');

    await client.admin.deleteRecords({ topic: 'lossy', before: 9 });
    const skipping = await relevo([...argv.slice(0, -1), '3', '--skip-gaps']);
    expect(skipping).toMatchObject({ exitCode: 0, stdout: lines(9, 10).repeat(3) });
    expect(skipping.stderr).toContain('offsets 4 to 8 of lossy-1');
  });

  test.each([
    ['ENOSPC', 1],
    ['EPIPE', 0],
  ])('records that stdout refuses with %s are not committed', async (code, exitCode) => {
    await ok(['topic', 'create', code, '-p', '1']);
    await ok(['produce', code], lines(0, 10));
    const error = Object.assign(new Error(code), { code });
    const stdout = new Writable({
      write: (_chunk, _encoding, done) => void setImmediate(done, error),
    });
    const env = { RELEVO_BOOTSTRAP: cluster.bootstrap };
    const argv = ['consume', code, '--group', code, '--from', 'earliest'];
    expect(await run(argv, { env, stdout })).toMatchObject({ exitCode });
    await ok(['produce', code], lines(10, 11));
    expect(await ok([...argv, '--max', '1'])).toBe(lines(0, 1));
  });

  test('a member that is removed while it writes joins again', async () => {
    const group = 'removed';
    await ok(['topic', 'create', group, '-p', '1']);
    await ok(['produce', group], lines(0, 1));
    const remove = async (): Promise<void> => {
      const client = await Relevo.connect({ bootstrap: cluster.bootstrap.split(',') });
      const { members } = await client.admin.describeGroup(group);
      for (const { memberId } of members) await client.admin.removeGroupMember({ group, memberId });
      await client.close();
    };
    let removed: Promise<void> | undefined;
    const stdout = new Writable({
      highWaterMark: 1,
      write: (_chunk, _encoding, end) => void (removed ??= remove()).then(() => end(), end),
    });
    const env = { RELEVO_BOOTSTRAP: cluster.bootstrap };
    const outcome = await run(
      ['consume', group, '--group', group, '--from', 'earliest', '--max', '2'],
      { env, stdout },
    );
    expect(outcome).toMatchObject({ exitCode: 0 });
    expect(await ok(['group', 'export', group])).toBe('removed,0,1\n');
  });

  test('the offsets of a group with members are not moved', async () => {
    await ok(['topic', 'create', 'busy', '-p', '1']);
    await ok(['produce', 'busy'], lines(0, 1));
    const consuming = relevo([
      'consume',
      'busy',
      '--group',
      'busy',
      '--from',
      'earliest',
      '--max',
      '2',
    ]);
    await vi.waitFor(
      async () => {
        const { stdout } = await relevo(['group', 'list']);
        expect(row(stdout, 'busy').slice(0, 3)).toEqual(['busy', 'Stable', '1']);
      },
      { timeout: 20_000, interval: 100 },
    );
    const refused = await relevo([
      'group',
      'reset-offsets',
      'busy',
      '--to',
      'earliest',
      '--execute',
    ]);
    expect(refused).toMatchObject({ exitCode: 1, stdout: '' });
    expect(refused.stderr).toContain('has 1 member');
    await ok(['produce', 'busy'], lines(1, 2));
    expect((await consuming).stdout).toBe(lines(0, 2));
  });
});

describe('consume', () => {
  test('--last gives the newest records of all partitions, oldest first', async () => {
    await ok(['topic', 'create', 'newest', '-p', '3', ...KEEP_FOREVER]);
    const records = timed([
      ...[[0, 1000] as const, [0, 4000] as const, [0, 5000] as const],
      ...[[1, 2000] as const, [1, 3000] as const],
    ]);
    await ok(['produce', 'newest', '--format', 'json', '--same-partitions'], records);
    expect(await ok(['consume', 'newest', '--last', '3'])).toBe('1:3000\n0:4000\n0:5000\n');
    expect(await ok(['consume', 'newest', '--last', '2', '--until', '@4000'])).toBe(
      '1:2000\n1:3000\n',
    );
    expect(await ok(['consume', 'newest', '--last', '9', '--partition', '1'])).toBe(
      '1:2000\n1:3000\n',
    );
    expect(await ok(['consume', 'newest', '--last', '2', '--max', '1'])).toBe('0:4000\n');
  });

  test('--last keeps the order of a partition whose timestamps go back', async () => {
    await ok(['topic', 'create', 'backwards', '-p', '2', ...KEEP_FOREVER]);
    const records = timed([
      [0, 9000],
      [0, 1000],
      [0, 2000],
      [1, 3000],
    ]);
    await ok(['produce', 'backwards', '--format', 'json', '--same-partitions'], records);
    expect(await ok(['consume', 'backwards', '--last', '3'])).toBe('0:9000\n0:1000\n0:2000\n');
  });

  test('--last reads only the end of a long topic, and --follow continues after it', async () => {
    await ok(['topic', 'create', 'tail', '-p', '1']);
    await ok(['produce', 'tail'], lines(0, 20_000));
    expect(await ok(['consume', 'tail', '--last', '1000'])).toBe(lines(19_000, 20_000));
    const following = relevo(['consume', 'tail', '--last', '2', '--follow', '--max', '4']);
    await ok(['produce', 'tail'], lines(20_000, 20_005));
    const { stdout } = await following;
    const first = Number(stdout.split('\n')[0]);
    expect(first).toBeGreaterThanOrEqual(19_998);
    expect(stdout).toBe(lines(first, first + 4));
  });

  test('--until stops before an offset or a time', async () => {
    await ok(['topic', 'create', 'until', '-p', '1']);
    await ok(['produce', 'until'], lines(0, 100));
    expect(await ok(['consume', 'until', '--until', '3'])).toBe(lines(0, 3));
    expect(await ok(['consume', 'until', '--from', '90', '--until', '95'])).toBe(lines(90, 95));
    expect(await ok(['consume', 'until', '--from', '95', '--until', '90'])).toBe('');
    expect(await ok(['consume', 'until', '--until', '1000'])).toBe(lines(0, 100));
    expect(await ok(['consume', 'until', '--until', '1h'])).toBe('');
    expect(await ok(['consume', 'until', '--until', '2999-01-01'])).toBe(lines(0, 100));
    const wrong = await relevo(['consume', 'until', '--until', 'soon']);
    expect(wrong).toMatchObject({ exitCode: 2 });
    expect(wrong.stderr).toContain('--until soon: use earliest, latest, an offset (42)');
  });
});

describe('produce --format json', () => {
  test('writes what consume --json has printed: every byte, key, header, tombstone and time', async () => {
    await ok(['topic', 'create', 'original', '-p', '3', ...KEEP_FOREVER]);
    await ok(['topic', 'create', 'copy', '-p', '3', ...KEEP_FOREVER]);
    const binary = Buffer.from(Array.from({ length: 256 }, (_, byte) => byte));
    const base64 = binary.toString('base64');
    const input = [
      { key: 'k1', value: 'paid' },
      { key: 'k1', value: null, headers: [] },
      { key: null, value: '' },
      { key: '', value: '\uFEFFwith a byte order mark\r\n\u0000€😀' },
      { key: base64, keyEncoding: 'base64', value: base64, valueEncoding: 'base64' },
      {
        value: 'with headers',
        timestamp: 1000,
        headers: [
          { key: 'a', value: 'one' },
          { key: 'a', value: null },
          { key: 'b', value: base64, valueEncoding: 'base64' },
        ],
      },
    ];
    const text = input.map((record) => `${JSON.stringify(record)}\n`).join('');
    await ok(['produce', 'original', '--format', 'json'], text);
    const printed = await ok(['consume', 'original', '--json']);
    expect(printed.trim().split('\n')).toHaveLength(input.length);
    for (const record of input) {
      const { key = null, value, headers = [] } = record;
      const found = printed
        .trim()
        .split('\n')
        .some((line) => {
          const parsed = JSON.parse(line) as typeof record;
          return (
            parsed.key === key &&
            parsed.value === value &&
            JSON.stringify(parsed.headers) === JSON.stringify(headers)
          );
        });
      expect({ found, record }).toMatchObject({ found: true });
    }

    await ok(['produce', 'copy', '--format', 'json', '--same-partitions'], `${printed}\n`);
    const copied = await ok(['consume', 'copy', '--json']);
    const sorted = (from: string): string[] => from.split('\n').toSorted();
    expect(sorted(copied.replaceAll('"topic":"copy"', '"topic":"original"'))).toEqual(
      sorted(printed),
    );
    const raw = await relevo(['consume', 'copy', '--format', '%k%v', '--max', '9']);
    expect(raw.stdoutBytes.includes(Buffer.concat([binary, binary]))).toBe(true);
  });

  test.each([
    ['{"value":"a"}\nnot json', 'line 2: not JSON'],
    ['{"key":"a"}', 'line 1: "value" is missing; use null for a tombstone'],
    ['{"valeu":"a"}', 'line 1: "valeu" is not a field of a record; did you mean "value"?'],
    ['{"value":"a","timestamp":"2026-11-21 08:00"}', 'or a time with its zone'],
    ['{"value":"a","timestamp":1795248000.5}', 'a whole number of ms since 1970'],
    ['{"value":"?","valueEncoding":"base64"}', '"value" is not valid base64'],
    ['{"value":"\\ud800"}', 'half of a surrogate pair'],
    ['["a"]', 'item 1: the line must be an object like'],
    ['{"value":"a","headers":"a=b"}', '"headers" must be a list like'],
  ])('%s is rejected', async (input, expected) => {
    await ok(['topic', 'create', 'strict', '--if-not-exists']);
    const { exitCode, stderr } = await relevo(['produce', 'strict', '--format', 'json'], input);
    expect(stderr).toContain(expected);
    expect(exitCode).toBe(1);
  });
});

describe('topic', () => {
  test('offsets shows the first and next offset and the number of records', async () => {
    await ok(['topic', 'create', 'counted', '-p', '2']);
    await ok(['produce', 'counted', '-p', '1'], lines(0, 1234));
    expect(await ok(['topic', 'offsets', 'counted'])).toMatch(
      /^counted: 1,234 records\npartition +earliest +latest +records\n0 +0 +0 +0\n1 +0 +1234 +1234\n$/,
    );
    expect(await json(['topic', 'offsets', 'counted'])).toEqual([
      {
        topic: 'counted',
        records: 1234,
        partitions: [
          { partition: 0, earliest: 0, latest: 0, records: 0 },
          { partition: 1, earliest: 0, latest: 1234, records: 1234 },
        ],
      },
    ]);
  });

  test('delete-records deletes the oldest records, or all', async () => {
    await ok(['topic', 'create', 'shortened', '-p', '2']);
    await ok(['produce', 'shortened', '-p', '1'], lines(0, 10));
    expect(
      await ok(['topic', 'delete-records', 'shortened', '--partition', '1', '--before', '4']),
    ).toBe('shortened-1 now starts at offset 4\n');
    const { exitCode, stderr } = await relevo(
      ...([['topic', 'delete-records', 'shortened', '--before', '11']] as const),
    );
    expect([exitCode, stderr]).toEqual([1, expect.stringContaining('committed records up to')]);
    expect(await json(['topic', 'delete-records', 'shortened', '--before', 'latest'])).toEqual({
      changedCluster: expect.objectContaining({ bootstrap: [cluster.bootstrap] }),
      topic: 'shortened',
      partitions: [
        { partition: 0, earliest: 0 },
        { partition: 1, earliest: 10 },
      ],
    });
  });

  test('describe shows each setting with its value and source', async () => {
    await ok(['topic', 'create', 'settled', '-c', 'retention.ms=3600000']);
    const text = await ok(['topic', 'describe', 'settled']);
    expect(text).toMatch(/^retention\.ms +3600000 +topic$/m);
    expect(text).toMatch(/^max\.message\.bytes +1048588 +default$/m);
  });
});

describe('the completion', () => {
  test('knows the topics', async () => {
    await ok(['topic', 'create', 'complete-me']);
    expect(await ok(['__complete', 'topic', 'describe', 'compl'])).toBe('complete-me\ttopic\n');
    expect(await ok(['__complete', 'bench', 'produce', '--topic=compl'])).toBe(
      '--topic=complete-me\ttopic\n',
    );
  });
});

describe('on a terminal', () => {
  const typed = (argv: readonly string[], stdin: Readable): Promise<Outcome> =>
    run(argv, { env: { RELEVO_BOOTSTRAP: cluster.bootstrap }, stdin, tty: true });

  test('no progress line overwrites what a person types', async () => {
    await ok(['topic', 'create', 'typed']);
    const slowly = Readable.from(
      (async function* () {
        yield Buffer.from('one\n');
        // Longer than the interval of the progress line.
        await delay(600);
        yield Buffer.from('two\n');
      })(),
    );
    const { stderr, exitCode } = await typed(['produce', 'typed'], slowly);
    expect({ stderr, exitCode }).toEqual({
      stderr: 'enter one record per line; Ctrl-D to finish\n',
      exitCode: 0,
    });
    expect(await ok(['consume', 'typed'])).toBe('one\ntwo\n');
  });

  test('results have colours, except JSON', async () => {
    const nothing = (): Readable => Readable.from([]);
    expect((await typed(['topic', 'describe', 'typed'], nothing())).stdout).toContain('\u001b[1m');
    const { stdout } = await typed(['cluster', 'status', '--json'], nothing());
    expect(stdout).not.toContain('\u001b');
  });
});

describe('bench produce', () => {
  test('says that latency at full load is queueing, unless a rate is given', async () => {
    const bench = ['bench', 'produce', '-n', '1000'];
    expect((await relevo(bench)).stderr).toContain('latency at full load is mostly queueing');
    expect((await relevo([...bench, '--rate', '10000'])).stderr).not.toContain('queueing');
  });
});

describe('log dirs', () => {
  test('shows the size of each log on each broker', async () => {
    await ok(['topic', 'create', 'sized', '-p', '1']);
    await ok(['produce', 'sized'], `${'x'.repeat(100_000)}\n`);
    const shown = (await json(['log', 'dirs', 'sized'])) as {
      brokers: { id: number; directory: string; sizeBytes: number; freeBytes: number }[];
      partitions: { topic: string; replicas: { broker: number; sizeBytes: number }[] }[];
    };
    expect(shown.brokers.map(({ id }) => id)).toEqual([1, 2, 3]);
    for (const broker of shown.brokers) {
      expect(broker.directory).toContain(cluster.data);
      expect(broker.sizeBytes).toBeGreaterThan(100_000);
      expect(broker.sizeBytes).toBeLessThan(101_000);
      expect(broker.freeBytes).toBeGreaterThan(0);
    }
    expect(shown.partitions).toMatchObject([
      { topic: 'sized', partition: 0, replicas: [{ broker: 1 }, { broker: 2 }, { broker: 3 }] },
    ]);
    expect(await ok(['log', 'dirs'])).toMatch(
      /^sized-0 +300\.\d kB +1: 100\.\d kB, 2: 100\.\d kB/m,
    );
  });
});

/** Process ids of the brokers, from /proc. */
const brokerPids = (): readonly number[] =>
  readFileSync(`/proc/${cluster.pid}/task/${cluster.pid}/children`, 'utf8')
    .trim()
    .split(' ')
    .map(Number);

describe('cluster status', () => {
  test('shows the versions of the brokers and of this program', async () => {
    const text = await ok(['cluster', 'status']);
    expect(text).toContain(`version of this program: ${VERSION}\n`);
    expect(text).toMatch(new RegExp(`^3 .*serving .* ${VERSION}$`, 'm'));
    expect(await json(['cluster', 'status'])).toMatchObject({
      clientVersion: VERSION,
      brokers: [{ version: VERSION }, { version: VERSION }, { version: VERSION }],
    });
  });

  test('--check fails while a broker is down, and says why', async () => {
    const check = (): Promise<Outcome> => relevo(['cluster', 'status', '--check']);
    await vi.waitFor(async () => expect(await check()).toMatchObject({ exitCode: 0 }), 20_000);
    const [, , third = 0] = brokerPids();
    process.kill(third, 'SIGKILL');
    await vi.waitFor(async () => {
      const { exitCode, stderr, stdout } = await check();
      expect(exitCode).toBe(1);
      expect(stderr).toMatch(/^relevo: the cluster is not healthy: .*broker 3 is down or starting/);
      expect(stderr).toMatch(/\d+ partitions under-replicated/);
      expect(stdout).toMatch(/^3 .*fenced/m);
    }, 20_000);
    expect((await relevo(['cluster', 'status'])).exitCode).toBe(0);
    const sizes = await relevo(['log', 'dirs']);
    expect(sizes.exitCode).toBe(1);
    expect(sizes.stdout).toMatch(/^3 .*no answer from 127\.0\.0\.1:\d+/m);
  });
});
