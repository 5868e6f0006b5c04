/** `relevo start` deletes only what it has written, and its advice is for the cluster in its directory. */
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, expect, onTestFinished, test } from 'vitest';
import {
  planLocalCluster,
  removePidFile,
  writeLocalClusterFiles,
} from '#compiled/local-cluster/layout';
import type { LocalClusterLayoutOptions } from '#compiled/local-cluster/layout';
import { relevo } from './host.ts';
import { argumentsOf, commandsIn } from './pasting.ts';
import { StartedCluster } from './started-cluster.ts';

let directory = '';
beforeEach(() => {
  directory = fs.mkdtempSync(join(tmpdir(), 'own files-'));
});
afterEach(() => fs.rmSync(directory, { recursive: true }));

function layOut(options: Partial<LocalClusterLayoutOptions> = {}): void {
  const cluster = planLocalCluster({ directory, fresh: false, brokers: 1, ...options });
  writeLocalClusterFiles(cluster);
  removePidFile(cluster);
}

function write(names: readonly string[], root = directory): void {
  for (const path of names.map((name) => join(root, name))) {
    fs.mkdirSync(dirname(path), { recursive: true });
    fs.writeFileSync(path, '{"mine":true}');
  }
}

const existing = (names: readonly string[], root = directory): string[] =>
  names.filter((name) => fs.existsSync(join(root, name)));

test("a project with another tool's cluster.json is refused, also with --fresh", () => {
  const project = ['app.js', '.git/HEAD', 'cluster.json', 'broker-1.yaml'];
  write(project);
  for (const fresh of [false, true])
    expect(() => layOut({ fresh })).toThrow(/has not written.*choose another one with --data$/);
  expect(existing(project)).toEqual(project);
});

test('--fresh deletes the cluster, and names what it has left', async () => {
  const others = ['.git/HEAD', 'app.js', 'broker-1.yaml.bak', 'broker-7/a', 'secure/ca.pem'];
  const old = ['broker-1/old', 'broker-2/old', 'broker-2.log.1', 'broker-2.removed'];
  const prepare = (data: string): void => {
    layOut({ directory: data, brokers: 2 });
    write([...others, ...old], data);
  };
  const cluster = await StartedCluster.start(1, prepare, 1, ['--fresh']);
  onTestFinished(() => cluster.destroy());
  expect(existing([...others, ...old, 'broker-2.yaml'], cluster.data)).toEqual(others);
  expect(cluster.output).toContain('.git, app.js, broker-1.yaml.bak, broker-7, secure/ca.pem\n');
}, 60_000);

test('of a secure cluster, --fresh deletes its own keys, also if cluster.json is damaged', () => {
  layOut({ secure: true });
  const names = ['secure/ca.key', 'secure/admin-password', 'secure/client.key'];
  write([...names, 'cluster.json']);
  layOut({ fresh: true });
  expect(existing(names)).toEqual(['secure/client.key']);
});

test('a new cluster does not take over files of others, and the old one then stays', () => {
  layOut();
  const names = ['broker-1/old', 'broker-2/mine', 'secure/ca.key'];
  write(names);
  expect(() => layOut({ fresh: true, brokers: 2, secure: true })).toThrow(
    'has not written: broker-2, secure/ca.key; move them away',
  );
  expect(existing(names)).toEqual(names);
});

test('--fresh follows no link, and leaves the root of a file system in place', () => {
  layOut({ brokers: 2 });
  const names = ['disk/records', 'broker-2/lost+found/1', 'broker-2/old'];
  write(names);
  fs.symlinkSync(join(directory, 'disk'), join(directory, 'broker-1'));
  layOut({ fresh: true, brokers: 2 });
  expect(existing([...names, 'broker-1'])).toEqual(['disk/records', 'broker-2/lost+found/1']);
});

test('an empty --data is not the working directory', async () => {
  const { exitCode, stderr } = await relevo(['start', '--data', '']);
  expect([exitCode, stderr]).toEqual([2, expect.stringMatching(/--data.* empty/)]);
  expect(stderr).not.toContain(process.cwd());
});

test.each([9203, 9093])('the advice to decommission names the cluster on port %i', async (port) => {
  layOut({ brokers: 4, port, secure: true });
  const { stderr } = await relevo(['start', '--data', directory, '--brokers', '3']);
  expect(commandsIn(stderr).map(argumentsOf)).toEqual([
    [
      ...['cluster', 'decommission', '4', '--bootstrap', `localhost:${port}`],
      ...['--ca', join(directory, 'secure/ca.pem'), '--user', 'admin'],
      ...['--password-file', join(directory, 'secure/admin-password')],
    ],
  ]);
});
