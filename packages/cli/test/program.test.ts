import { describe, expect, test } from 'vitest';
import { relevo } from './host.ts';

describe('relevo', () => {
  test('--help lists the commands on stdout', async () => {
    const { exitCode, stdout, stderr } = await relevo(['--help']);
    expect(exitCode).toBe(0);
    expect(stderr).toBe('');
    for (const name of [
      'start',
      'broker',
      'topic',
      'produce',
      'consume',
      'cluster',
      'log',
      'bench',
    ]) {
      expect(stdout).toMatch(new RegExp(`^  ${name} `, 'm'));
    }
  });

  test.each([
    [['topic', '--help'], 'create [options] <topic>'],
    [['help', 'topic'], 'create [options] <topic>'],
    [['start', '--help'], '--fresh'],
    [['produce', '--help'], '--key-separator'],
  ])('%j shows the options of the command', async (argv, expected) => {
    const { exitCode, stdout } = await relevo(argv);
    expect(exitCode).toBe(0);
    expect(stdout).toContain(expected);
  });

  test.each<[string[], string]>([
    [['topics', 'list'], "unknown command 'topics'"],
    [['topic', 'lst'], 'Did you mean list?'],
    [['topic', 'list', '--jsn'], 'Did you mean --json?'],
    [['topic', 'create'], "missing required argument 'topic'"],
    [['topic', 'create', 't', '-p', '0'], 'Use an integer from 1 to 10000.'],
    [['topic', 'create', 't', '-c', 'retention.ms'], 'use KEY=VALUE'],
    [['topic', 'alter', 't'], 'nothing to change'],
    [['produce', 't', '--acks', '2'], 'Allowed choices are all, leader, none.'],
    [['produce', 't', '--key-separator', ''], '--key-separator must not be empty'],
    [['produce', 't', '--key-separator', '\\q'], 'is not a valid escape'],
    [['broker', '--bootstrap'], 'use --force-new-cluster'],
    [['broker', '--bootstrap', 'localhost:9093'], 'controller.quorum.voters'],
    [['start', '--brokers', 'many'], 'Use an integer from 1 to 32.'],
    [['consume', 't', '--last', '5', '--from', 'latest'], 'cannot be used with option'],
    [['consume', 't', '--until', '5', '--follow'], 'cannot be used with option'],
    [['produce', 't', '--same-partitions'], '--same-partitions needs --format json'],
    [['produce', 't', '--format', 'json', '-K', ':'], '--key-separator cannot be used'],
    [[], 'Usage: relevo'],
  ])('%j is a usage error (2) that says what to do', async (argv, expected) => {
    const { exitCode, stdout, stderr } = await relevo(argv);
    expect(stderr).toContain(expected);
    expect(stdout).toBe('');
    expect(exitCode).toBe(2);
  });

  test.each<[string, string]>([
    ['consume --bootstrap-server localhost:9093 t', "'--bootstrap-server': use --bootstrap"],
    ['consume --topic t --from-beginning', 'the topic is an argument'],
    ['consume t --from-beginning', "'--from-beginning': leave it out"],
    ['consume t -o -5', 'use --from (earliest, latest, an offset, a time) or --last N'],
    ['consume t -c 5', 'use --max'],
    ['consume t --property=print.key=true', 'use --format'],
    ['consume t -f %k', '-f means --follow; for a format, use --format'],
    ['produce t -z lz4', 'use --compression'],
    ['produce --broker-list localhost:9093 t', 'use --bootstrap'],
    ['topic --list', 'use relevo topic list'],
    ['topic create t --brokers localhost:9093', 'use --bootstrap'],
    ['topic alter t --add-config a=b', 'use --config KEY=VALUE'],
    ['-L', 'use relevo cluster status and relevo topic list'],
    ['-C -t t', 'use relevo consume TOPIC'],
  ])('relevo %s, an option of another tool, says what to use', async (line, expected) => {
    const { exitCode, stderr } = await relevo(line.split(' '));
    expect(stderr).toContain(expected);
    expect(exitCode).toBe(2);
  });
});

/** The start of a colour. */
const COLOUR = '\u001b[';

describe('colours', () => {
  const help = async (env: Record<string, string>, tty: boolean): Promise<string> =>
    (await relevo(['topic', '--help'], { env, tty })).stdout;
  const error = async (env: Record<string, string>, tty: boolean): Promise<string> =>
    (await relevo(['topic', 'create', 't', '-c', 'x'], { env, tty })).stderr;

  test.each<[string, Record<string, string>, boolean, boolean]>([
    ['a terminal', {}, true, true],
    ['a pipe', {}, false, false],
    ['NO_COLOR', { NO_COLOR: '1' }, true, false],
    ['an empty NO_COLOR', { NO_COLOR: '' }, true, true],
    ['FORCE_COLOR in a pipe', { FORCE_COLOR: '1' }, false, true],
    ['FORCE_COLOR=0', { FORCE_COLOR: '0' }, true, false],
    ['a terminal without colours', { TERM: 'dumb' }, true, false],
  ])('%s', async (_, env, tty, expected) => {
    expect((await help(env, tty)).includes(COLOUR)).toBe(expected);
    expect((await error(env, tty)).includes(COLOUR)).toBe(expected);
  });
});
