/** Runs the commands of the guides for operators. Only ports, paths and placeholders are replaced. */
import { execSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { relevo } from '../../packages/cli/test/host.ts';
import { LineProcess } from '../lib/line-process.ts';
import { CLI, ROOT } from '../lib/paths.ts';
import { freeStartPort } from '../lib/ports.ts';
import { storeDirectory } from '../lib/store-directory.ts';
import { operate } from './backup/operator.ts';

const read = (path: string): string => readFileSync(join(ROOT, path), 'utf8');

/** A reader who types the commands of a page from top to bottom. */
function readerOf(page: string) {
  const left = [...page.matchAll(/^```sh\n([^]*?)^```/gm)]
    .flatMap(([, block]) => block.split('\n'))
    .map((line) => line.replace(/ *#.*/, ''))
    .filter(Boolean);
  const home = storeDirectory();
  const env = { XDG_CONFIG_HOME: home, RELEVO_BOOTSTRAP: '' };
  const values = new Map([['/tmp', home]]);
  const next = (): string =>
    left
      .shift()
      .replaceAll(new RegExp([...values.keys()].join('|'), 'g'), (key) => values.get(key));

  /** Runs the next command, a `relevo start`, and returns its Ctrl-C. */
  async function start(): Promise<() => Promise<void>> {
    const port = await freeStartPort(3);
    const printed = Number(/--port (\d+)/.exec(left[0])?.[1] ?? 9093);
    values.set(`${printed}`, `${port}`).set(`${printed - 1}`, `${port - 1}`);
    env.RELEVO_BOOTSTRAP = `127.0.0.1:${port}`;
    const words = [CLI, ...next().split(' ').slice(1), '--port', `${port}`];
    let output = '';
    const add = (text: string): void => void (output += text);
    const child = new LineProcess(process.execPath, words, { onLine: add, onErrors: add });
    const stop = (): Promise<void> => {
      child.signal('SIGINT');
      return child.ended();
    };
    onTestFinished(stop);
    await expect.poll(() => output, { timeout: 60_000 }).toContain('Relevo is running');
    return stop;
  }

  /** Runs the commands up to the first that has `last` in it, and returns what that one printed. */
  async function upTo(last: string): Promise<string> {
    const line = next();
    const [, before, command, after] = /^(?:(.*) \| )?relevo (.*?)(?: \| (.*))?$/.exec(line);
    const words = command.replaceAll("'", '').split(' ');
    const stdin = before && execSync(before);
    const { exitCode, stdout, stderr } = await relevo(words, { env, stdin });
    expect(exitCode, `${line}\n${stdout}${stderr}`).toBe(0);
    if (!line.includes(last)) return upTo(last);
    return after ? String(execSync(after, { input: stdout })) : stdout;
  }
  return { left, env, values, next, start, upTo };
}

test('backups bring back a topic and a cluster', async () => {
  const { left, env, values, start, upTo } = readerOf(read('docs/archive.md'));
  const stop = await start();
  values.set('POINT', /\d{8}-\d{6}-\w+/.exec(await upTo('backup create'))[0]);
  expect(await upTo('consume')).toBe('1\n2\n3\n');
  await stop();
  const stopAgain = await start();
  expect(await upTo('consume')).toBe('1\n2\n3\n');
  await stopAgain();

  // The other sections are for a cluster that is alone in its store.
  const { cluster, ok } = await operate(storeDirectory());
  env.RELEVO_BOOTSTRAP = cluster.bootstrap.join();
  values.set('broker.yaml', cluster.broker(1).configFile);
  await ok('topic create orders');
  expect(await upTo('verify')).toContain('intact');
  expect(await upTo('drill')).toContain('passed');
  await upTo('topic create clicks');
  // backup/faults.long.test.ts runs these, with a cluster that is gone.
  expect(left).toEqual(['relevo backup folders', 'relevo backup release FOLDER']);
});

test('two sites switch there and back', async () => {
  // test/faults/chaos/failover.ts runs the rest of the page.
  const { left, start, upTo } = readerOf(read('docs/failover.md').split('## The commands')[0]);
  await start();
  await start();
  expect(await upTo('consume')).toBe('1\n2\n3\n4\n5\n');
  expect(left).toEqual([]);
});

test('the doctor says what the loss of a zone would do', async () => {
  const { left, start, upTo } = readerOf(read('docs/zones.md'));
  await start();
  expect((await upTo('doctor')).match(/its loss would lose nothing/g)).toHaveLength(3);
  expect(await upTo('doctor')).toMatch(/only complete replicas.*fragile-0/);
  await upTo('leader.preferred.racks');
  expect(left).toEqual([]);
});

test('the drill before production loses no record', async () => {
  const { left, env, values, next, upTo } = readerOf(read('docs/production.md'));
  const { cluster } = await operate(storeDirectory(), { brokers: 3 });
  env.RELEVO_BOOTSTRAP = cluster.bootstrap.join();
  values.set('broker.yaml', cluster.broker(1).configFile);
  await upTo('produce');
  expect(next()).toBe('systemctl kill --signal KILL relevo@3');
  await cluster.broker(3).kill();
  expect(Number(await upTo('consume'))).toBe(2000);
  expect(next()).toBe('systemctl start relevo@3');
  cluster.broker(3).start();
  expect(await upTo('backup drill')).toMatch(/drill +6 +2,?000/);
  await upTo('topic delete');
  expect(left).toEqual([]);
});

test('the alerts to set up before production exist', () => {
  const rules = read('deploy/observability/alerts.yml');
  for (const name of read('docs/production.md').match(/Relevo[A-Z]\w+/g))
    expect(rules).toContain(`alert: ${name}\n`);
});
