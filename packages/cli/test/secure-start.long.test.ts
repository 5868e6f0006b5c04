/** `relevo start --secure`. */
import { readFileSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { relevo } from './host.ts';
import { StartedCluster } from './started-cluster.ts';

test('it stays secure when it is moved, restarted and grown', async () => {
  const cluster = await StartedCluster.start(1, undefined, 2, ['--secure']);
  onTestFinished(() => cluster.destroy());
  const file = (name: string) => join(cluster.data, 'secure', name);
  const ok = async (...words: string[]) => {
    const exported = [...cluster.output.matchAll(/(RELEVO_\w+)='?([^\s']+)/g)];
    const env = Object.fromEntries(exported.map(([, name = '', value = '']) => [name, value]));
    const { exitCode, stdout, stderr } = await relevo(words, {
      env: { ...env, RELEVO_BOOTSTRAP: cluster.bootstrap },
      stdin: 'kept\n',
    });
    expect(exitCode, stdout + stderr).toBe(0);
    return stdout;
  };
  const password = readFileSync(file('admin-password'), 'utf8').trim();
  expect(cluster.output).not.toContain(password);
  expect(cluster.output).toContain(`Console and HTTP API: https://localhost:${cluster.port + 1}/`);
  for (const name of ['admin-password', 'ca.key', 'broker.key', 'kcat.conf', 'client.properties'])
    expect(statSync(file(name)).mode & 0o077).toBe(0);
  await ok('topic', 'create', 'orders');
  await ok('produce', 'orders');
  await cluster.signal('SIGINT');

  cluster.move('café');
  rmSync(file('broker.pem'));
  await cluster.start();
  expect(readFileSync(file('kcat.conf'), 'utf8')).toContain(
    `${password}\nssl.ca.location=${file('ca.pem')}`,
  );
  expect(readFileSync(file('client.properties'), 'utf8')).toContain('caf\\u00e9');
  await ok('start', '--brokers', '2', '--data', cluster.data);
  const second = ['-b', `localhost:${cluster.port + 10}`];
  expect(await ok('consume', 'orders', ...second)).toBe('kept\n');
  expect(await ok('doctor', ...second)).toMatch(/rights +cluster: enforced/);
  const { stderr } = await relevo(['topic', 'list', '--ca', file('ca.pem'), ...second]);
  expect(stderr).toContain('needs a login');
});

test('a plain cluster is not taken for a secure one', async () => {
  const cluster = await StartedCluster.start(1);
  onTestFinished(() => cluster.destroy());
  const run = (line: string) =>
    relevo(line.split(' '), { env: { RELEVO_BOOTSTRAP: cluster.bootstrap } });
  expect((await run(`start --secure --data ${cluster.data}`)).stderr).toContain(
    'created without --secure',
  );
  expect((await run('doctor --tls')).stdout).toContain('does not speak TLS');
  expect(await run('audit --json')).toMatchObject({ exitCode: 0, stdout: '', stderr: '' });
});
