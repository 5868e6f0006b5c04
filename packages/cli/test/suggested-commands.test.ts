/** The commands that the command line suggests address the cluster that the user has named. */
import { Relevo } from '@relevo/client';
import { startCluster } from '@relevo/testing';
import { expect, onTestFinished, test } from 'vitest';
import { relevo, type Outcome } from './host.ts';
import { argumentsOf, commandsIn } from './pasting.ts';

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
  // The variable may have been set for this one command.
  const inherited = await relevo(create('other'), { env: { RELEVO_BOOTSTRAP: target.grpc } });
  expect(inherited.stderr).toContain(
    `to follow: relevo mirror status other --watch --bootstrap ${target.grpc}\n`,
  );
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

test.each(['orders', '-orders'])(
  'the undo works after the second deletion of %s',
  async (topic) => {
    const { grpc } = await start();
    const run = (verb: string) => relevo(['topic', verb, '-b', grpc, '--', topic]);
    await run('create');
    await run('delete');
    await run('create');
    await relevo(['produce', '-b', grpc, '--', topic], { stdin: 'second\n' });
    const [undo] = commandsIn((await run('delete')).stderr).map(argumentsOf);
    expect(await relevo(undo, { env: { RELEVO_BOOTSTRAP: grpc } })).toMatchObject({ exitCode: 0 });
    expect((await relevo(['consume', '-b', grpc, '--', topic])).stdout).toBe('second\n');
  },
);

test('JSON has the connection in its advice and names the changed cluster, but data stays as it is', async () => {
  const { grpc } = await start();
  const run = (line: string, stdin = '') =>
    relevo(line.split(' '), { stdin, env: { RELEVO_BOOTSTRAP: grpc } });
  expect(JSON.parse((await run('consume orders --json')).stderr).error.message).toContain(
    `relevo topic create orders --bootstrap ${grpc}`,
  );
  await run('topic create orders --partitions 1');
  await run('produce orders', 'first\nsee relevo doctor\n');
  await run('consume orders --share q --max 1');
  for (const line of ['consume orders --json', 'queue peek q --json'])
    expect((await run(line)).stdout).toContain('"see relevo doctor"');
  const schema = JSON.stringify({
    type: 'record',
    name: 'R',
    doc: 'see relevo doctor',
    fields: [],
  });
  const client = await Relevo.connect({ bootstrap: grpc });
  onTestFinished(() => client.close());
  await client.admin.schemas.register({ subject: 'orders-value', type: 'AVRO', text: schema });
  for (const line of [
    'schema show orders-value',
    'schema show orders-value --json',
    'schema types --json',
  ])
    expect((await run(line)).stdout).toMatch(/see relevo doctor(?! --)/);
  await run('group import - --execute', 'my relevo audit,orders,0,1\n');
  for (const line of ['group list', 'group list --json', 'group lag', 'group lag --json'])
    expect((await run(line)).stdout).toMatch(/my relevo audit(?! --)/);
  const missing = await relevo(['group', 'describe', 'relevo doctor', '-b', grpc]);
  expect(missing.stderr).toContain('group "relevo doctor" does not exist');
  expect(JSON.parse((await run('topic delete orders --json')).stdout)).toEqual({
    topic: 'orders',
    deleted: true,
    changedCluster: { id: expect.any(String), bootstrap: [grpc], from: 'RELEVO_BOOTSTRAP' },
  });
});

test('the advice of a secure cluster repeats the login, but not the password', async () => {
  const cluster = await startCluster({ brokers: 1, secure: true });
  onTestFinished(() => cluster.stop());
  const env = { RELEVO_PASSWORD: String(cluster.credentials.sasl?.password) };
  const login = [
    '-b',
    String(cluster.bootstrap),
    '--ca',
    String(cluster.caFile),
    '--user',
    'admin',
  ];
  const { stderr } = await relevo(['consume', 'orders', ...login], { env });
  expect(stderr).not.toContain(env.RELEVO_PASSWORD);
  const create = argumentsOf(String(commandsIn(stderr).at(-1)));
  expect(create).toContain(String(cluster.bootstrap));
  expect((await relevo(create, { env })).stdout).toContain('created topic orders');
});
