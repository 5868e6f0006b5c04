/**
 * Every command that changes a cluster is run with `-b`, while RELEVO_BOOTSTRAP names another cluster with the
 * same topics, groups and users. The rows of `CHANGES` build on each other.
 */
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import { startCluster } from '@relevo/testing';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { relevo, type Outcome } from './host.ts';
import { allCommands, argumentsOf, commandsIn } from './pasting.ts';

const WAIT = { timeout: 30_000, interval: 100 };
const directory = mkdtempSync(join(tmpdir(), 'relevo-two-'));
afterAll(() => rmSync(directory, { recursive: true }));

function file(name: string, text: string): string {
  writeFileSync(join(directory, name), text);
  return join(directory, name);
}

async function start(store: string, brokers: number) {
  const cluster = await startCluster({
    brokers,
    mqtt: true,
    settings: {
      'archive.store': join(directory, store),
      'backup.interval.ms': 0,
      'balancer.mode': 'off',
      'offsets.topic.num.partitions': 1,
      'share.coordinator.state.topic.num.partitions': 1,
      'transaction.state.log.num.partitions': 1,
      'deleted.topic.retention.ms': 3_600_000,
    },
  });
  const client = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
  afterAll(() => client.close().then(() => cluster.stop()));
  return { cluster, client, address: String(cluster.bootstrap[0]) };
}
type Site = Awaited<ReturnType<typeof start>>;

const named = await start('named', 3);
const other = await start('other', 1);
/** The source of mirrors. It shares the store, so that there is a folder to release. */
const source = await start('named', 1);
await source.client.admin.backups.create();
const { generation } = await source.client.admin.backups.status();
const from = `--from ${String(source.cluster.kafkaBootstrap)}`;

const paste = (argv: readonly string[]): Promise<Outcome> =>
  relevo(argv, {
    env: { RELEVO_BOOTSTRAP: other.address },
    stdin: 'a\nb\nc\n',
    signal: AbortSignal.timeout(WAIT.timeout),
  });
const run = (line: string, { address } = named): Promise<Outcome> =>
  paste([...line.split(' '), '-b', address]);

async function ok(line: string, site = named): Promise<string> {
  const { exitCode, stdout, stderr } = await run(line, site);
  expect(exitCode, `${line}\n${stdout}${stderr}`).toBe(0);
  return stdout;
}

const avro = (name: string, type: string): string =>
  file(name, JSON.stringify({ type: 'record', name: 'R', fields: [{ name: 'n', type }] }));
const pipeline = file(
  'pipeline.yaml',
  `name: copy\ntopics: [orders]\nsink: { kind: files, path: out }\n`,
);

beforeAll(async () => {
  for (const site of [named, other]) {
    for (const line of [
      ...['orders', 'jobs', 'old', 'app.streams-topology'].map((t) => `topic create ${t} -p 1`),
      ...['produce orders', 'produce jobs', 'consume jobs --share mailer --max 1'],
      ...['group reset-offsets billing --topic orders --to 0 --execute', 'user create ben'],
      ...['role add staff ben', 'acl allow ben --consume orders', 'quota set ben --bytes-in 1MB'],
    ])
      await ok(line, site);
    const options = { name: 'daily', everyMs: 86_400_000 };
    await site.client.producer().schedule({ topic: 'old', value: 'tick' }, options);
  }
  await named.cluster.addBroker();
  for (const topic of ['m1', 'm2', 'm3']) await ok(`topic create ${topic} -p 1`, source);
  await ok(`schema register ${avro('s.avsc', 'int')} --subject imported`, source);
}, 120_000);

/** What commands can change, without what a cluster changes by itself. */
async function stateOf(site: Site): Promise<unknown> {
  const { admin } = site.client;
  const topics = (await admin.listTopics()).filter(({ topic }) => !topic.startsWith('__'));
  const { groups } = await admin.listGroups();
  const { brokers, voters } = await admin.describeCluster();
  const { security, schemas } = admin;
  const stored = await Promise.all([
    ...[security.users(), security.members(), security.acls(), security.quotas()],
    ...[schemas.list({ deleted: true }), admin.listDeletedTopics()],
    // Each broker answers with its own addresses, so only the setting that the rows change is compared.
    admin.describeBrokerSettings({ names: ['log.retention.ms'] }),
    ...topics.map(async ({ topic }) => {
      const { config, partitions } = await admin.describeTopic(topic);
      const ends = await admin.listOffsets({ topic });
      const starts = await admin.listOffsets({ topic, at: 'earliest' });
      const offsets = [...starts, ...ends].map(({ offset }) => offset);
      // The mirror of `mirror rejoin` copies the settings of this topic a while after the command.
      const settings = topic === 'back' ? [] : config;
      return [topic, settings, partitions.map(({ replicas }) => replicas), offsets];
    }),
    ...groups.map(async ({ group, type }) => {
      if (type !== 'share')
        return [group, (await admin.describeGroup(group)).partitions.map(({ offset }) => offset)];
      const { settings, isPaused, partitions } = await admin.queues.describe(group);
      return [group, settings, isPaused, partitions.map(({ startOffset }) => startOffset)];
    }),
    admin.schedules.list().then((all) => all.map(({ name }) => name)),
    admin.mirrors
      .list()
      .then((all) => all.map(({ definition, state }) => [definition, state === 'paused'])),
    admin.backups.status().then(({ generation, points }) => [generation, points]),
  ]);
  const nodes = brokers.map(({ id, degradation }) => [id, degradation]);
  return [nodes, voters.map(({ id }) => id), ...stored];
}

/** Waits until the commands of a mirror no longer find work in progress. */
const mirrored = (then: string) => async (): Promise<string> => {
  await expect.poll(async () => (await run('mirror verify m')).exitCode, WAIT).toBe(0);
  return then;
};

/** Lets the source take over a topic of the named cluster. */
async function failedOver(): Promise<string> {
  await ok('topic create back -p 1');
  await ok(`mirror create b --from ${named.cluster.kafkaBootstrap[0]} --topics back`, source);
  await expect.poll(async () => (await run('mirror verify b', source)).exitCode, WAIT).toBe(0);
  await ok('mirror failover b --force --as-copied', source);
  return `r ${from} --topics back --execute`;
}

async function groupMember(): Promise<string> {
  const consumer = named.client.consumer({ group: 'busy', topics: ['old'], from: 'earliest' });
  onTestFinished(() => consumer.close());
  await ok('produce old');
  await consumer[Symbol.asyncIterator]().next();
  const member = async () => (await named.client.admin.describeGroup('busy')).members[0]?.memberId;
  await expect.poll(member, WAIT).toBeDefined();
  return `busy ${await member()}`;
}

async function openTransaction(): Promise<string> {
  const [sent, ended] = [new AbortController(), new AbortController()];
  const open = named.client.producer({ transactionalId: 'shop' }).transaction(async (tx) => {
    await tx.send({ topic: 'old', value: 'open' });
    sent.abort();
    await once(ended.signal, 'abort');
  });
  onTestFinished(async () => {
    ended.abort();
    await expect(open).rejects.toThrow();
  });
  await Promise.race([open, once(sent.signal, 'abort')]);
  return 'shop';
}

async function mqttSession(): Promise<string> {
  const { hostname, port } = new URL(String(named.cluster.mqttUrls[0]));
  const socket = connect(Number(port), hostname);
  // CONNECT of MQTT 3.1.1, for a session that is kept.
  socket.write('\x10\x10\x00\x04MQTT\x04\x00\x00\x00\x00\x04pump');
  await once(socket, 'data');
  socket.destroy();
  return 'pump';
}

async function deadBroker(): Promise<string> {
  const id = await named.cluster.addBroker();
  await named.cluster.kill(id);
  const isFenced = async () =>
    (await named.client.admin.describeCluster()).brokers.find((one) => one.id === id)?.fenced;
  await expect.poll(isFenced, WAIT).toBe(true);
  return String(id);
}

interface Change {
  /** Arguments with which the command succeeds, or a function that prepares and returns them. */
  readonly done: string | (() => Promise<string>) | undefined;
  /** Arguments that it refuses. */
  readonly refused: string;
  readonly isDestructive: boolean;
}
const adds = (done: Change['done'], refused: string): Change => ({
  done,
  refused,
  isDestructive: false,
});
const destroys = (done: Change['done'], refused: string): Change => ({
  done,
  refused,
  isDestructive: true,
});
/** Runs these commands first. */
const after = (lines: readonly string[], then: string) => async (): Promise<string> => {
  for (const line of lines) await ok(line);
  return then;
};

const CHANGES: Readonly<Record<string, Change>> = {
  'topic create': adds('new -p 2', 'orders'),
  produce: adds('orders', 'absent-1'),
  consume: adds('orders --group billing --max 1', 'orders --group billing --from nowhere'),
  'topic alter': destroys('orders --config retention.ms=30d', 'absent --partitions 2'),
  'topic delete-records': destroys('orders --before 1', 'orders --before 1000'),
  'topic delete': destroys('old', 'absent'),
  'topic restore': adds(after(['topic delete new'], 'new'), 'absent'),
  'topic purge': destroys(after(['topic delete new'], 'new'), 'absent'),
  'schema import': adds(source.cluster.httpUrl, `${source.cluster.httpUrl}/absent`),
  'schema register': adds(
    `${avro('a.avsc', 'int')} --subject s`,
    `${avro('b.avsc', 'no')} --subject s`,
  ),
  'schema settings': adds('s --compatibility FULL', 's --compatibility some'),
  'schema delete': destroys(after(['schema delete s'], 's --permanent'), 'absent'),
  'group reset-offsets': destroys(
    'billing --to latest --execute',
    'billing --topic absent-3 --to 0 --execute',
  ),
  'group skip-gaps': destroys('billing --execute', 'absent --execute'),
  'group import': destroys(
    `${file('a.csv', 'billing,orders,0,2')} --execute`,
    `${file('b.csv', 'billing,absent-4,0,2')} --execute`,
  ),
  'group remove-member': destroys(groupMember, 'billing absent'),
  'group delete': destroys('billing', 'absent'),
  'transaction abort': destroys(openTransaction, 'absent'),
  'schedule remove': destroys(async () => {
    await named.client
      .producer()
      .schedule({ topic: 'old', value: 'tick' }, { name: 'daily', everyMs: 86_400_000 });
    return 'old daily';
  }, 'old absent'),
  'mqtt delete': destroys(mqttSession, 'absent'),
  'queue create': adds('planned --topic jobs', 'planned --topic absent-12'),
  'queue pause': adds('mailer', 'billing-2 --profile absent'),
  'queue resume': adds('mailer', 'mailer --profile absent'),
  'queue alter': adds('mailer --config share.delivery.count.limit=3', 'mailer --config absent=1'),
  'queue cancel': destroys('mailer jobs 0 2', 'mailer absent-5 0 0'),
  'queue retry': adds(async () => {
    for await (const job of named.client.queue({ group: 'mailer', topics: ['jobs'] })) {
      await job.reject();
      return `mailer jobs 0 ${job.offset}`;
    }
    return expect.unreachable();
  }, 'mailer absent-11 0 0'),
  'queue redrive': adds(
    after(
      [
        'topic create dead -p 1',
        'queue alter mailer --config errors.deadletterqueue.topic.name=dead',
      ],
      'mailer',
    ),
    'mailer',
  ),
  'queue reset': destroys(
    'mailer --to latest --execute',
    'mailer --topic absent-6 --to 0 --execute',
  ),
  'queue delete': destroys('mailer', 'absent'),
  'streams reset': destroys('app --execute', 'absent --execute'),
  'connect run': adds(pipeline, `${pipeline} --pipeline absent`),
  'connect reset': destroys(`${pipeline} --execute`, `${pipeline} --pipeline absent --execute`),
  'config set': destroys('log.retention.ms=30d', 'no.such.setting=1'),
  'config unset': destroys('log.retention.ms', 'no.such.setting'),
  'user create': adds('anna', 'ben'),
  'user password': destroys('ben', 'absent'),
  'acl allow': adds('ben --produce orders', 'ben'),
  'acl deny': destroys('ben --produce jobs', 'ben'),
  'acl revoke': destroys('ben --consume orders', 'ben --consume absent'),
  'role add': adds('staff anna', 'staff anna --profile absent'),
  'role remove': destroys('staff ben', 'staff absent'),
  'role delete': destroys('staff', 'absent'),
  'quota set': adds('ben --bytes-out 1MB', 'ben'),
  'quota unset': destroys('ben --bytes-in', 'absent --bytes-in'),
  'user delete': destroys('ben', 'absent'),
  'bench produce': adds('--topic orders --records 5', '--topic absent-7'),
  'bench consume': adds('--records 5 -p 1', '--topic absent-8'),
  'bench end-to-end': adds('--topic orders --one-at-a-time 1 --warm-up 0', '--topic absent-9'),
  'backup create': adds('', '--profile absent'),
  'backup restore': adds('latest --topic orders --as copy', 'latest --topic orders'),
  // A folder can be released only after 15 minutes of silence.
  'backup release': destroys(undefined, `${generation} --execute`),
  'backup keep-folder': destroys('--execute', '--execute --profile absent'),
  'backup reset': destroys('--execute', '--execute --profile absent'),
  'mirror create': adds(`m ${from} --topics m1,m2,m3`, `m ${from}`),
  'mirror pause': adds(mirrored('m'), 'absent'),
  'mirror resume': adds('m', 'absent'),
  'mirror alter': adds('m --rate 1MB/s', 'absent --rate 1MB/s'),
  'mirror resync': destroys('m --topics m1', 'absent'),
  'mirror promote': destroys(
    mirrored('m --topics m1 --execute --quiet-time 1ms'),
    'absent --execute',
  ),
  'mirror switch': destroys('m --topics m2 --execute', 'absent --execute'),
  'mirror failover': destroys('m --topics m3 --force --as-copied', 'absent'),
  'mirror delete': destroys('m', 'absent'),
  'mirror rejoin': destroys(failedOver, 'absent --execute'),
  'cluster move': adds('orders 0 --replicas 2,3,1 --wait', 'orders 0 --replicas 1,2,99'),
  'cluster elect-preferred': adds('orders', 'absent-10'),
  'cluster degrade': adds('3', '99'),
  'cluster remove-voter': destroys('3', '99'),
  'cluster add-voter': adds('3', '99'),
  'cluster decommission': destroys('4', '99'),
  'cluster rebalance': adds('--execute --wait', '--execute --throttle fast'),
  'cluster remove-broker': destroys(deadBroker, '1'),
};

const ONLY_READ = `
  topic list, topic describe, topic offsets, schema list, schema show, schema check, schema violations,
  schema types, group list, group describe, group lag, group export, transaction list, transaction describe,
  transaction find-hanging, transaction producers, schedule list, mqtt clients, mqtt describe, queue list,
  queue describe, queue lag, queue peek, queue job, queue failed, streams list, streams describe,
  connect check, connect status, connect verify, verify receipt, cluster status, cluster moves,
  cluster can-stop, config get, user list, acl list, acl why, acl suggest, role list, quota list, audit,
  backup status, backup list, backup verify, backup folders, mirror list, mirror status, mirror verify,
  doctor, log dirs`
  .trim()
  .split(/,\s+/);

test('each command that connects has a row, or is known to only read', async () => {
  const connecting = [...(await allCommands())].filter(([, { connects }]) => connects);
  expect([...Object.keys(CHANGES), ...ONLY_READ].toSorted()).toEqual(
    connecting.map(([name]) => name).toSorted(),
  );
});

/** Runs the commands that a command has printed, without those that go on until Ctrl-C. */
async function pasteAll({ stdout, stderr }: Outcome): Promise<void> {
  for (const command of commandsIn(stdout + stderr)) {
    if (command.startsWith('relevo profile')) continue;
    expect.soft(command).toContain(` --bootstrap ${named.address}`);
    const pasted = await paste(argumentsOf(command).filter((word) => word !== '--watch'));
    expect.soft(pasted.stderr, command).not.toMatch(/unknown (option|command)/);
  }
}

/** Runs a pipeline until it has copied something. */
async function runPipeline(line: string): Promise<Outcome> {
  const stop = new AbortController();
  const env = { RELEVO_BOOTSTRAP: other.address };
  const running = relevo([...line.split(' '), '-b', named.address], { env, signal: stop.signal });
  try {
    await expect.poll(() => ok('connect status'), WAIT).toContain('running');
  } finally {
    stop.abort();
  }
  return running;
}

test.each(Object.entries(CHANGES))(
  '%s changes only the named cluster, and nothing if it refuses',
  async (name, { done, refused, isDestructive }) => {
    const [namedBefore, otherBefore] = await Promise.all([stateOf(named), stateOf(other)]);
    const refusal = await run(`${name} ${refused}`);
    expect.soft(refusal.exitCode, refusal.stdout).not.toBe(0);
    expect.soft(await stateOf(named)).toEqual(namedBefore);
    expect.soft(await stateOf(other)).toEqual(otherBefore);
    await pasteAll(refusal);
    if (done === undefined) return;

    const line = `${name} ${typeof done === 'string' ? done : await done()}`.trim();
    const outcome = await (name === 'connect run' ? runPipeline(line) : run(line));
    expect(outcome.exitCode, outcome.stdout + outcome.stderr).toBe(0);
    const note = `in cluster ${named.client.clusterId} at ${named.address} (from --bootstrap)\n`;
    expect.soft(outcome.stderr.includes(note), outcome.stderr).toBe(isDestructive);
    await pasteAll(outcome);
    expect(await stateOf(other)).toEqual(otherBefore);
  },
  60_000,
);
