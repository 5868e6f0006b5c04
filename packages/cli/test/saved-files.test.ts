/** Files as people save them, values as they type them, and their text on a terminal. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { Relevo } from '@relevo/client';
import { startCluster, type TestCluster } from '@relevo/testing';
import { relevo as run, type Outcome } from './host.ts';

let cluster: TestCluster;
let directory = '';
beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), 'relevo-files-'));
  cluster = await startCluster({ brokers: 1, settings: { 'offsets.topic.num.partitions': 1 } });
});
afterAll(async () => {
  await cluster.stop();
  rmSync(directory, { recursive: true });
});

type Options = Parameters<typeof run>[1];
const relevo = (argv: readonly string[], options: Options = {}): Promise<Outcome> =>
  run(argv, { ...options, env: { RELEVO_BOOTSTRAP: cluster.bootstrap.join(), ...options.env } });

async function ok(argv: readonly string[], options?: Options): Promise<Outcome> {
  const outcome = await relevo(argv, options);
  expect(outcome).toMatchObject({ exitCode: 0 });
  return outcome;
}

let topics = 0;
async function newTopic(): Promise<string> {
  const topic = `t${topics++}`;
  await ok(['topic', 'create', topic, '-c', 'retention.ms=-1']);
  return topic;
}

function saved(content: string | Uint8Array): string {
  writeFileSync(join(directory, 'saved'), content);
  return join(directory, 'saved');
}

/** Produces `input` from a file and byte by byte from stdin, which must give the same records. */
async function stored(
  input: string | Uint8Array,
  flags: readonly string[],
  format = '%k=%v|',
): Promise<{ records: Buffer; stderr: string }> {
  const topic = await newTopic();
  const { stderr } = await ok(['produce', topic, ...flags, '--file', saved(input)]);
  const records = (await ok(['consume', topic, '--format', format])).stdoutBytes;
  const stdin = Readable.from([...Buffer.from(input)].map((byte) => Buffer.of(byte)));
  await ok(['produce', topic, ...flags], { stdin });
  const both = await ok(['consume', topic, '--format', format]);
  expect(both.stdoutBytes).toEqual(Buffer.concat([records, records]));
  return { records, stderr };
}

describe('produce', () => {
  const text = 'k1:paid\r\nk2:😀\r\n';
  test.each([
    ['a byte order mark', `\uFEFF${text}`],
    ['CRLF', text],
    ['CR alone', text.replaceAll('\n', '')],
    ['blank last lines', 'k1:paid\nk2:😀\n\n \n'],
    ['two marks', '\uFEFFk1:paid\n\uFEFFk2:😀'],
    ['UTF-16', Buffer.from(`\uFEFF${text}\r\n`, 'utf16le')],
    ['big-endian UTF-16', Buffer.from(`\uFEFF${text}`, 'utf16le').swap16()],
  ])('reads keys and values with %s like clean ones', async (_, input) => {
    expect(String((await stored(input, ['-K', ':'])).records)).toBe('k1=paid|k2=😀|');
  });

  test('refuses keys and values in UTF-16 without a mark', async () => {
    const file = saved(Buffer.from(text, 'utf16le'));
    const { stderr } = await relevo(['produce', await newTopic(), '-K', ':', '-f', file]);
    expect(stderr).toContain('UTF-16 without a byte order mark; save it as UTF-8');
  });

  test.each([
    ['fffe0001800d0a', []],
    ['feffd800000a', []],
    ['efbbbf00ff0d0a', []],
    ['61006200630a', []],
    ['efbbbf610d0a0a', ['--input', 'binary']],
  ])('keeps the bytes %s %j', async (hex, flags) => {
    const { records } = await stored(Buffer.from(hex, 'hex'), flags, '%v\\n');
    expect(records.toString('hex')).toBe(hex);
  });

  test('refuses plain lines with a CR, unless they are declared to be text or binary', async () => {
    expect(await relevo(['produce', await newTopic()], { stdin: 'a\r\nb\r\n' })).toMatchObject({
      exitCode: 1,
      stdout: expect.stringContaining('0 records'),
      stderr: expect.stringMatching(/--input text.*--input binary/),
    });
    expect(String((await stored('a\r\n', ['--input', 'binary'], '%v|')).records)).toBe('a\r|');
    expect(String((await stored('a\r\nb\r\n', ['--input', 'text'], '%v|')).records)).toBe('a|b|');
  });

  test.each([
    ['mixed line ends', 'k1:a\nk2:b\r\nk3:c\r\n', 2],
    ['Windows-1252 in the first line', 'k1:café\r\nk2:b\r\n', 1],
    ['Windows-1252 in a later line', 'k1:a\r\nk2:café\r\n', 2],
  ])('refuses keys and values with %s, which would keep a CR', async (_, text, line) => {
    const file = saved(Buffer.from(text, 'latin1'));
    const { stderr } = await relevo(['produce', await newTopic(), '-K', ':', '-f', file]);
    expect(stderr).toMatch(new RegExp(`line ${line} ends with a CR.*no records were sent`));
  });

  test.each(['[{"key":"k","value":"a"}]', '[\r\n  {"key":"k",\r\n"value":"a"}\r\n]'])(
    'reads the records of the array %j',
    async (text) => {
      expect(String((await stored(text, ['--format', 'json'])).records)).toBe('k=a|');
    },
  );

  test.each([
    ['{"value":"a"}\n[{"value":"a"}]', "jq -c '.[]'"],
    ['{\n  "value": "a"\n}', 'jq -c .'],
  ])('says how to turn %j into JSON lines', async (text, advice) => {
    const argv = ['produce', await newTopic(), '--format', 'json', '--file', saved(text)];
    expect(await relevo(argv)).toMatchObject({
      exitCode: 1,
      stderr: expect.stringContaining(advice),
    });
  });

  test('finds a file under ~, which shells do not expand after =', async () => {
    saved('a\n');
    const argv = ['produce', await newTopic(), '--file=~/saved'];
    expect((await ok(argv, { env: { HOME: directory } })).stdout).toContain('1 record written');
  });

  test('sends nothing of a file with a wrong line', async () => {
    const topic = await newTopic();
    const { stderr } = await relevo(['produce', topic, '-K', ':', '-f', saved('k:v\nnone\n')]);
    expect(stderr).toMatch(/line 2 has no key separator.*no records were sent/);
    expect((await ok(['consume', topic])).stdout).toBe('');
  });

  test('stores other JSON than strings as it is written', async () => {
    const value = '{"id":9007199254740993, "total":1.10,"value":["\\"}",{}]}';
    const line = `{"headers":{"n":1.0},"timestamp":"2026-11-21T09:00:00+01:00","value": ${value} ,"key":7}`;
    const { records } = await stored(line, ['--format', 'json'], '%k %v %h %T');
    expect(String(records)).toBe(`7 ${value} n=1.0 1795248000000`);
  });

  test('refuses timestamps in seconds, but copies them from a topic, and takes a date of 1970', async () => {
    const topic = await newTopic();
    const stdin = '{"value":"x","timestamp":1795248000}';
    expect(await relevo(['produce', topic, '--format', 'json'], { stdin })).toMatchObject({
      exitCode: 1,
      stderr: expect.stringMatching(/line 1: timestamp 1795248000 looks like seconds/),
    });
    expect((await ok(['consume', topic])).stdout).toBe('');
    const input =
      '{"value":"x","timestamp":"1970-01-21T18:40:48Z"}\n{"value":"x","offset":7,"timestamp":1795248000}';
    const { records } = await stored(input, ['--format', 'json'], '%T|');
    expect(String(records)).toBe('1795248000|1795248000|');
  });
});

test('a profile may have a byte order mark, booleans, numbers and a list of addresses', async () => {
  const topic = await newTopic();
  await ok(['produce', topic], { stdin: 'a\nb\n' });
  const p = { bootstrap: cluster.bootstrap, json: true, 'consume.max': 1 };
  mkdirSync(join(directory, 'relevo'));
  writeFileSync(
    join(directory, 'relevo/profiles.json'),
    `\uFEFF${JSON.stringify({ profiles: { p } })}`,
  );
  const { stdout } = await ok(['consume', topic, '--profile', 'p'], {
    env: { XDG_CONFIG_HOME: directory },
  });
  expect(JSON.parse(stdout)).toMatchObject({ value: 'a' });
});

test('settings and options take durations and sizes', async () => {
  const topic = await newTopic();
  const { stdout } = await ok([
    'topic',
    'alter',
    topic,
    '-c',
    'retention.ms=7d',
    '-c',
    'retention.bytes=1GB',
  ]);
  expect(stdout).toMatch(/^retention.bytes +1000000000 .*\nretention.ms +604800000 /m);
  const settings = [
    '-c',
    'share.retry.backoff.ms=1h30m',
    '-c',
    'share.auto.offset.reset=by_duration:2h',
  ];
  await ok(['queue', 'create', 'q', '--topic', topic]);
  expect((await ok(['queue', 'alter', 'q', ...settings])).stdout).toMatch(
    /by_duration:PT7200S.*backoff.ms +5400000/s,
  );
  await ok(['produce', topic, '--linger', '0.01s', '--deliver-at', 'PT2H']);
  await ok(['transaction', 'list', '--older-than', '1h30m']);
  for (const argv of [
    ['topic', 'alter', topic, '-c', 'retention.ms=60.000'],
    ['consume', topic, '--from', '1M'],
  ]) {
    expect(await relevo(argv)).toMatchObject({
      exitCode: 2,
      stderr: expect.stringContaining('is ambiguous'),
    });
  }
});

test('commands say which moment they understood', async () => {
  const topic = await newTopic();
  const stdin = '{"value":"a","timestamp":1700000000000}\n{"value":"b","timestamp":1700000060000}';
  await ok(['produce', topic, '--format', 'json'], { stdin });
  const reset = await ok(['group', 'reset-offsets', 'g', '--topic', topic, '--to', '@1700000060']);
  expect(reset.stderr).toContain('--to @1700000060 means 2023-11-14T22:14:20.000Z');
  expect(reset.stdout).toMatch(/^g +t\d+ +0 +- +1 /m);
  vi.stubEnv('TZ', 'Europe/Madrid');
  const { stderr } = await ok([
    'consume',
    topic,
    '--from',
    '2026-12-26T00:00',
    '--until',
    '2026-12-26',
  ]).finally(() => vi.unstubAllEnvs());
  expect(stderr).toBe(
    '--from 2026-12-26T00:00 means 2026-12-25T23:00:00.000Z (2026-12-26T00:00:00 local time)\n' +
      '--until 2026-12-26 means 2026-12-26T00:00:00.000Z (2026-12-26T01:00:00 local time)\n',
  );
});

test('group import reads a spreadsheet, and what group export wrote', async () => {
  const topic = await newTopic();
  await ok(['produce', topic], { stdin: 'a\nb\n' });
  const sheet = Buffer.from(`\uFEFFTOPIC\tPARTITION\tOFFSET\r\n${topic}\t0\t1\r\n`, 'utf16le');
  const groups = ['=1+1', 'say "hi"\r\nback\\slash'];
  for (const group of groups)
    await ok(['group', 'import', saved(sheet), '--group', group, '--execute']);
  const { stdout } = await ok(['group', 'export', ...groups]);
  expect(stdout).toBe(`"'=1+1","${topic}","0","1"\n"say ""hi""\r\nback\\slash",${topic},0,1\n`);
  await ok(['group', 'delete', ...groups]);
  await ok(['group', 'import', '-', '--execute'], { stdin: stdout });
  expect((await ok(['group', 'export', ...groups])).stdout).toBe(stdout);
});

describe("users' text", () => {
  const EVIL = 'x\u001b[31m\u001b]0;t\u0007\u009b\u202e\r\nforged';
  const SHOWN = 'x\\u001b[31m\\u001b]0;t\\u0007\\u009b\\u202e\\r\\nforged';

  test('is escaped by consume on a terminal, and kept in a pipe', async () => {
    const topic = await newTopic();
    const stdin = JSON.stringify({ key: EVIL, value: EVIL, headers: [{ key: EVIL, value: EVIL }] });
    await ok(['produce', topic, '--format', 'json'], { stdin });
    const argv = ['consume', topic, '--format', '%k %v %h\\n'];
    expect((await ok(argv)).stdout).toBe(`${EVIL} ${EVIL} ${EVIL}=${EVIL}\n`);
    expect((await ok(argv, { tty: true })).stdout).toBe(`${SHOWN} ${SHOWN} ${SHOWN}=${SHOWN}\n`);
    expect((await ok(['consume', topic, '--json'], { tty: true })).stdout).toContain(
      `"value":"${SHOWN}"`,
    );
  });

  test('reaches the terminal from no command', async () => {
    const topic = await newTopic();
    await ok(['produce', topic], { stdin: 'a\n' });
    const client = await Relevo.connect({ brokers: cluster.bootstrap, logLevel: 'silent' });
    try {
      const member = client.consumer({
        group: EVIL,
        instanceId: EVIL,
        topics: [topic],
        from: 'earliest',
      });
      await member.batches()[Symbol.asyncIterator]().next();
      await member.commit();
      await ok(['group', 'reset-offsets', 'other', '--topic', topic, '--to', '0', '--execute']);
      for (const argv of [
        ['group', 'list'],
        ['group', 'list', '--json'],
        ['group', 'lag'],
        ['group', 'describe', EVIL],
        ['group', 'describe', EVIL, '--why'],
        ['group', 'describe', `${EVIL}?`],
        ['group', 'export', EVIL, 'other'],
        ['group', 'delete', EVIL],
        ['group', 'remove-member', EVIL, 'nobody'],
        ['group', 'reset-offsets', `${EVIL}?`, '--topic', topic, '--to', '0'],
        ['queue', 'describe', `${EVIL}?`],
        ['transaction', 'describe', EVIL],
        ['topic', 'alter', topic, '-c', `cleanup.policy=${EVIL}`],
        ['verify', 'receipt', EVIL],
        ['consume', topic, '--from', EVIL],
      ]) {
        const { stdout, stderr } = await relevo(argv, { tty: true });
        expect(stdout + stderr, argv.join(' ')).toContain(SHOWN);
        expect(stdout + stderr, argv.join(' ')).not.toMatch(/[\u009b\u202e]|\]0;t[^\\]|^forged/m);
      }
      const { stdout } = await ok(['__complete', 'group', 'describe', '']);
      expect(stdout).toContain('other\tgroup\n');
      expect(stdout).not.toContain('forged');
    } finally {
      await client.close();
    }
  });
});
