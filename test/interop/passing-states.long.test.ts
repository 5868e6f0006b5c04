/** KafkaJS, with its default retries, outlasts the passing states that Kafka does not have. */
import { Relevo } from '@relevo/client';
import { OAuth2Server } from 'oauth2-mock-server';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../lib/cluster.ts';
import { ADMIN, secureFiles } from '../lib/secure-files.ts';
import { pause, until } from '../lib/wait.ts';
import { KAFKAJS } from './clients.ts';
import { required } from './install.ts';
import { withLogin } from './logins.ts';
import type { Login } from './logins.ts';
import { Program } from './program.ts';

const USER = { username: 'billing', password: 'the password of billing' };
const FREEZE_MS = 2_000;
/** Longer than `security.stale.metadata.max.ms`. */
const HANG_MS = 45_000;
const [CONTROLLER, BROKER] = [1, 2];

const command = required(KAFKAJS.name, KAFKAJS.installation);
const files = await secureFiles();
const { issuer } = new OAuth2Server();
issuer.url = 'http://127.0.0.1';
let cluster: TestCluster;
let relevo: Relevo;

beforeAll(async () => {
  cluster = await TestCluster.start({
    brokers: 2,
    settings: {
      ...LONG_TIMEOUTS,
      ...files.settings,
      'group.initial.rebalance.delay.ms': 0,
      'default.replication.factor': 1,
      'min.insync.replicas': 1,
      'sasl.oauthbearer.jwks.endpoint.url': `file://${files.write('keys.json', '')}`,
      'sasl.oauthbearer.expected.issuer': issuer.url ?? '',
      'sasl.oauthbearer.expected.audience': 'relevo',
    },
    settingsOf: (id, at) => ({
      'process.roles': id === CONTROLLER ? 'controller' : 'broker',
      'controller.quorum.voters': `${CONTROLLER}@${at(CONTROLLER)}`,
    }),
  });
  relevo = await Relevo.connect({ bootstrap: cluster.bootstrap.slice(1), ...files.admin });
  const { security } = relevo.admin;
  await security.setPassword({ user: USER.username, password: USER.password });
  await security.allow({ user: USER.username, produce: '*', consume: '*', group: '*' });
});

afterAll(async () => {
  await relevo?.close();
  await cluster?.destroy();
});

function start(more: Partial<Login> = {}): Program {
  const login: Login = { mechanism: 'SCRAM-SHA-256', ...USER, ...files.tls, ...more };
  // With NODE_ENV=test, KafkaJS has other retries than its users get.
  const asUsed = withLogin(KAFKAJS, ['env', 'NODE_ENV=production', ...command], login);
  const program = new Program(asUsed, cluster.broker(BROKER).kafkaAddress);
  onTestFinished(() => program.kill());
  return program;
}

const write = (program: Program, topic: string, value: string) =>
  program.ask('produce', {
    topic,
    records: [{ partition: 0, key: null, value }],
    idempotent: true,
  });

async function withFirstRecord(topic: string, login?: Partial<Login>): Promise<Program> {
  await relevo.admin.createTopic({ topic, partitions: 1 });
  const program = start(login);
  await write(program, topic, 'first');
  return program;
}

async function nextValues(member: Program): Promise<(string | null)[]> {
  const poll = async () => {
    const { records } = await member.ask('poll', { ms: 200 });
    return records.length > 0 && records.map(({ value }) => value);
  };
  return until('a record', poll, { state: () => member.errors });
}

/** A member that has the first record, and commits it with the next poll. */
async function memberOf(topic: string): Promise<Program> {
  const member = await withFirstRecord(topic);
  await member.ask('join', { topic, group: topic, protocol: 'eager' });
  expect(await nextValues(member)).toEqual(['first']);
  return member;
}

const untilCommitted = (program: Program, topic: string, offset: number) =>
  until(
    `a commit of offset ${offset}`,
    async () => (await program.ask('committed', { topic, group: topic }))[0] === offset,
  );

async function duringFreeze(topic: string, work: () => Promise<unknown>): Promise<void> {
  const setFrozen = (isFrozen: boolean) =>
    relevo.admin.alterTopicConfig({ topic, set: { 'topic.frozen': isFrozen } });
  await setFrozen(true);
  await Promise.all([work(), pause(FREEZE_MS).then(() => setFrozen(false))]);
}

test('a consumer that commits during a freeze goes on, and reads nothing twice', async () => {
  const topic = 'commits';
  const member = await memberOf(topic);
  await duringFreeze(topic, () => member.ask('poll', { ms: 0 }));
  await write(member, topic, 'second');
  expect(await nextValues(member)).toEqual(['second']);
  await member.ask('poll', { ms: 0 });
  await untilCommitted(member, topic, 2);
});

test('a record that is sent during a freeze is stored once', async () => {
  const topic = 'writes';
  const program = await withFirstRecord(topic);
  await duringFreeze(topic, () => write(program, topic, 'second'));
  await write(program, topic, 'third');
  const records = await program.ask('read', { topic, partition: 0, offset: 0, count: 3 });
  expect(records.map(({ value }) => value)).toEqual(['first', 'second', 'third']);
});

test('a transaction commits the offsets that it sends during a freeze', async () => {
  const topic = 'transactions';
  const program = await withFirstRecord(topic, ADMIN);
  const consume = (commits: boolean) =>
    program.ask('consumeInTransaction', { id: topic, topic, group: topic, commits });
  // The first transaction starts the coordinators, which could outlast the freeze.
  await consume(false);
  await duringFreeze(topic, () => consume(true));
  await untilCommitted(program, topic, 1);
});

test('a login with a token succeeds once the broker can load the keys for it', async () => {
  const topic = 'tokens';
  await relevo.admin.createTopic({ topic, partitions: 1 });
  await issuer.keys.generate('RS256');
  const token = await issuer.buildToken({
    scopesOrTransform: (_, claims) =>
      void Object.assign(claims, { sub: USER.username, aud: 'relevo' }),
  });
  const program = start({ mechanism: 'OAUTHBEARER', token });
  const [offsets] = await Promise.all([
    write(program, topic, 'first'),
    until('a failed login', () => program.errors.includes('Closed connection')).then(() =>
      files.write('keys.json', JSON.stringify({ keys: issuer.keys.toJSON() })),
    ),
  ]);
  expect(offsets).toEqual([0]);
});

test('a consumer with a SCRAM login goes on after the controller has hung, and the admin logs in meanwhile', async () => {
  const topic = 'logins';
  const member = await memberOf(topic);
  await member.ask('poll', { ms: 0 });
  await untilCommitted(member, topic, 1);
  cluster.broker(CONTROLLER).signal('SIGSTOP');
  const isDisconnected = () => /Closed connection|Connection error/.test(member.errors);
  await Promise.all([pause(HANG_MS), until('the end of its logins', isDisconnected)]);
  expect(await start({ ...ADMIN, clientId: 'operator' }).ask('topics', {})).toContain(topic);
  cluster.broker(CONTROLLER).signal('SIGCONT');
  await cluster.ready();
  await write(start(), topic, 'second');
  expect(await nextValues(member)).toEqual(['second']);
}, 240_000);
