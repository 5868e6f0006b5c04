/** The commands that the command line suggests address the cluster that the user has named. */
import { startCluster } from '@relevo/testing';
import { expect, onTestFinished, test } from 'vitest';
import { relevo, type Outcome } from './host.ts';

async function start(): Promise<{ grpc: string; kafka: string }> {
  const cluster = await startCluster({
    brokers: 1,
    logLevel: 'silent',
    settings: { 'deleted.topic.retention.ms': 3_600_000 },
  });
  onTestFinished(() => cluster.stop());
  return { grpc: String(cluster.bootstrap), kafka: String(cluster.kafkaBootstrap) };
}

test('the hint of mirror create repeats the address from the command line', async () => {
  const [source, target] = [await start(), await start()];
  for (const topic of ['old', 'other']) await relevo(['topic', 'create', topic, '-b', source.grpc]);
  const create = (name: string): string[] =>
    `mirror create ${name} --from ${source.kafka} --topics ${name}`.split(' ');
  const typed = await relevo([...create('old'), '-b', target.grpc]);
  expect(typed.stderr).toContain(
    `to follow: relevo mirror status old --watch --bootstrap ${target.grpc}\n`,
  );
  // The environment also applies to the copied command.
  const inherited = await relevo(create('other'), { env: { RELEVO_BOOTSTRAP: target.grpc } });
  expect(inherited.stderr).toContain('to follow: relevo mirror status other --watch\n');
});

test('pasted hints restore and erase a topic of the named cluster, not of the default one', async () => {
  const [usual, named] = [await start(), await start()];
  const run = (line: string) => relevo(line.split(' '), { env: { RELEVO_BOOTSTRAP: usual.grpc } });
  const runNamed = (line: string) => run(`${line} -b ${named.grpc}`);
  const paste = ({ stderr }: Outcome) => run(/with: relevo (.*)/.exec(stderr)[1]);
  const keptTopics = () =>
    Promise.all(
      [run, runNamed].map(
        async (each) => JSON.parse((await each('topic list --deleted --json')).stdout).length,
      ),
    );
  await run('topic create orders');
  await run('topic delete orders');

  await runNamed('topic create orders');
  await paste(await runNamed('topic delete orders'));
  expect(await keptTopics()).toEqual([1, 0]);

  await runNamed('topic delete orders');
  await runNamed('topic create orders');
  await paste(await runNamed('topic delete orders --purge'));
  expect(await keptTopics()).toEqual([1, 0]);
});
