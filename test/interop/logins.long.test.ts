/** Each client logs in with each mechanism that it has, as a user with few rights. */
import { execFile } from 'node:child_process';
import type { IncomingMessage } from 'node:http';
import { promisify } from 'node:util';
import { Relevo } from '@relevo/client';
import { createCertificate } from '@relevo/runtime/certificate-authority';
import { OAuth2Server } from 'oauth2-mock-server';
import type { MutableToken } from 'oauth2-mock-server';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../lib/cluster.ts';
import { ROOT } from '../lib/paths.ts';
import { ADMIN, secureFiles } from '../lib/secure-files.ts';
import { until } from '../lib/wait.ts';
import {
  CONFLUENT_KAFKA,
  FRANZ_GO,
  GRPCIO,
  GRPCURL,
  JAVA,
  KAFKAJS,
  KCAT,
  SARAMA,
} from './clients.ts';
import type { Client } from './clients.ts';
import { installed } from './install.ts';
import type { Command } from './install.ts';
import { MECHANISMS, headerOf, sdkSasl, withLogin } from './logins.ts';
import type { Login } from './logins.ts';
import { Program } from './program.ts';

const topic = 'orders';
const USER = { username: 'billing', password: 'pass, wörd=1' };
/** The identity provider gives this user tokens that expire soon. */
const BRIEF = { username: 'brief', seconds: 6 };
const LONG_WAIT = { deadlineMs: 60_000 };
/** More clients that start at the same time would starve the brokers of a small machine. */
const AT_ONCE = 6;

const commands = new Map<Client, Command>();
for (const client of [JAVA, CONFLUENT_KAFKA, KCAT, KAFKAJS, FRANZ_GO, SARAMA, GRPCURL, GRPCIO]) {
  const found = installed(client.name, client.installation);
  if ('command' in found) commands.set(client, found.command);
  else test.skip(`${client.name} is missing: ${found.missing}`, () => undefined);
}

const files = await secureFiles();
const certificate = await createCertificate({ subject: `CN=${USER.username}` }, files.authority);
const provider = new OAuth2Server();
/** By broker: the listener for SASL, and that for certificates. */
const addresses = new Map<number, Record<'grpc' | 'kafka', readonly [string, string]>>();
let cluster: TestCluster;
let relevo: Relevo;
let token = '';

beforeAll(async () => {
  await provider.issuer.keys.generate('RS256');
  await provider.start(0, '127.0.0.1');
  provider.issuer.url = `http://127.0.0.1:${provider.address().port}`;
  provider.service.on(
    'beforeTokenSigning',
    ({ payload }: MutableToken, { headers }: IncomingMessage) => {
      const [sub] = atob(headers.authorization?.split(' ')[1] ?? '').split(':');
      Object.assign(
        payload,
        { sub, aud: 'relevo' },
        sub === BRIEF.username && { exp: payload.iat + BRIEF.seconds },
      );
    },
  );
  token = await provider.issuer.buildToken({
    scopesOrTransform: (_, payload) =>
      void Object.assign(payload, { sub: USER.username, aud: 'relevo' }),
  });
  cluster = await TestCluster.start({
    listeners: ['mutual', 'kafka', 'mutual kafka'],
    settings: {
      ...LONG_TIMEOUTS,
      ...files.settings,
      'group.initial.rebalance.delay.ms': 0,
      'listener.security.protocol.map': 'default:SASL_SSL,mutual:SSL',
      'ssl.client.auth': 'required',
      'ssl.principal.mapping.rules': 'RULE:^CN=(.*)$/$1/',
      'sasl.oauthbearer.jwks.endpoint.url': `${provider.issuer.url}/jwks`,
      'sasl.oauthbearer.expected.issuer': provider.issuer.url,
      'sasl.oauthbearer.expected.audience': 'relevo',
    },
    settingsOf: (id, at) => {
      addresses.set(id, {
        grpc: [at(id), at(id, 'mutual')],
        kafka: [at(id, 'kafka'), at(id, 'mutual kafka')],
      });
      return {
        'listener.grpc': `default://${at(id)},mutual://${at(id, 'mutual')}`,
        'listener.kafka': `default://${at(id, 'kafka')},mutual://${at(id, 'mutual kafka')}`,
      };
    },
  });
  relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, ...files.admin });
  const { admin } = relevo;
  for (const name of [topic, 'renewals'])
    await admin.createTopic({ topic: name, partitions: 1, replicationFactor: 3 });
  await admin.security.setPassword({ user: USER.username, password: USER.password });
  await admin.security.allow({ user: USER.username, produce: topic, consume: topic, group: '*' });
  await admin.security.allow({ user: BRIEF.username, produce: 'renewals' });
});

afterAll(async () => {
  await relevo?.close();
  await cluster?.destroy();
  await provider.stop();
});

const loginWith = (mechanism: Login['mechanism']): Login => ({
  mechanism,
  ...USER,
  ...files.tls,
  token,
  tokenUrl: `${provider.issuer.url}/token`,
  ...(mechanism === 'certificate' && certificate),
});

const liveAddresses = (protocol: 'grpc' | 'kafka', { mechanism }: Login): string[] =>
  cluster.brokers
    .filter(({ running }) => running)
    .flatMap(({ id }) => addresses.get(id)?.[protocol][mechanism === 'certificate' ? 1 : 0] ?? []);

function started(
  client: Client,
  command: Command,
  login: Login,
  servers = liveAddresses('kafka', login).join(),
): Program {
  const program = new Program(withLogin(client, command, login), servers);
  onTestFinished(() => program.kill());
  return program;
}

/** A client with one login. */
interface Party {
  readonly name: string;
  readonly write: (value: string) => Promise<unknown>;
  /** At least the values that are new. */
  readonly read: () => Promise<readonly (string | null)[]>;
}

function kafkaParty(client: Client, command: Command, login: Login): Party {
  const name = `${client.name} with ${login.mechanism}${login.hasOldHandshake === true ? ' after SaslHandshake 0' : ''}`;
  let running: Program | undefined;
  const program = (): Program => (running ??= started(client, command, login));
  let joined: Promise<null> | undefined;
  return {
    name,
    write: (value) =>
      program().ask('produce', {
        topic,
        records: [{ partition: 0, key: 'k', value }],
        idempotent: true,
      }),
    async read() {
      await (joined ??= program().ask('join', { topic, group: name, protocol: 'eager' }));
      return (await program().ask('poll', { ms: 500 })).records.map(({ value }) => value);
    },
  };
}

function grpcParty(client: Client, command: Command, login: Login): Party {
  const header = headerOf(login);
  const flags = [
    ...['-connect-timeout', '60'],
    ...['-cacert', files.settings['ssl.ca.location']],
    ...(header === ''
      ? [
          '-cert',
          files.write('user.pem', certificate.cert),
          '-key',
          files.write('user.key', certificate.key),
        ]
      : ['-H', `authorization: ${header}`]),
  ];
  const call = async (method: string, request: object): Promise<string> => {
    const [address = ''] = liveAddresses('grpc', login);
    const json = JSON.stringify({ topic, ...request });
    const [program, ...args] = withLogin(client, command, login);
    args.push(
      ...(client === GRPCURL
        ? [...flags, '-d', json, address, `relevo.client.v1.${method}`]
        : [address, method, json, header]),
    );
    return (await promisify(execFile)(program, args, { cwd: ROOT })).stdout;
  };
  return {
    name: `${client.name} with ${login.mechanism}`,
    write: (value) => call('Produce/Send', { records: [{ value: btoa(value) }] }),
    async read() {
      const printed = await call('Fetch/Consume', { earliest: true, stop_at_end: true });
      return [...printed.matchAll(/"value": "(.*)"/g)].map(([, value = '']) => atob(value));
    },
  };
}

async function sdkParty(login: Login): Promise<Party> {
  const name = `the SDK with ${login.mechanism}`;
  const tls = { ...files.tls, ...(login.mechanism === 'certificate' && certificate) };
  const own = await Relevo.connect({
    bootstrap: liveAddresses('grpc', login),
    tls,
    sasl: sdkSasl(login),
    logLevel: 'silent',
  });
  onTestFinished(() => own.close());
  const producer = own.producer();
  const records = own
    .consumer({ topics: [topic], group: name, from: 'earliest' })
    [Symbol.asyncIterator]();
  return {
    name,
    write: (value) => producer.send({ topic, value }),
    async read() {
      const next = await records.next();
      return next.done === true ? [] : [Buffer.from(next.value.value ?? []).toString()];
    },
  };
}

function partiesOf([client, command]: readonly [Client, Command]): Party[] {
  if (client === GRPCURL || client === GRPCIO) {
    return (['PLAIN', 'OAUTHBEARER', 'certificate'] as const).map((mechanism) =>
      grpcParty(client, command, loginWith(mechanism)),
    );
  }
  // Debian builds librdkafka without the code that gets tokens from an identity provider.
  const known = MECHANISMS.filter((mechanism) => client !== KCAT || mechanism !== 'OAUTHBEARER');
  const old = client === SARAMA ? (['PLAIN', 'SCRAM-SHA-256'] as const) : [];
  return [
    ...known.map(loginWith),
    ...old.map((mechanism) => ({ ...loginWith(mechanism), hasOldHandshake: true })),
  ].map((login) => kafkaParty(client, command, login));
}

async function logsInAgain(java: Program): Promise<void> {
  const request = { topic: 'renewals', records: [{ partition: 0, key: null, value: '' }] };
  await java.ask('produce', request);
  await until(
    'two more logins',
    async () => {
      await java.ask('produce', request);
      return (await java.ask('producerMetric', { id: 'successful-reauthentication-total' })) >= 2;
    },
    LONG_WAIT,
  );
  for (const id of ['failed-reauthentication-total', 'record-retry-total'])
    expect(await java.ask('producerMetric', { id }), id).toBe(0);
}

test('Java logs in again on its connection before its token expires', async ({ skip }) => {
  const login = { ...loginWith('OAUTHBEARER'), username: BRIEF.username };
  await logsInAgain(started(JAVA, commands.get(JAVA) ?? skip(), login));
});

test('Java logs in again on its connection within connections.max.reauth.ms', async ({ skip }) => {
  const command = commands.get(JAVA) ?? skip();
  const strict = await TestCluster.start({
    brokers: 1,
    settings: {
      ...LONG_TIMEOUTS,
      ...files.settings,
      'connections.max.reauth.ms': 3000,
      'default.replication.factor': 1,
      'min.insync.replicas': 1,
    },
  });
  onTestFinished(() => strict.destroy());
  await logsInAgain(
    started(JAVA, command, { ...loginWith('SCRAM-SHA-512'), ...ADMIN }, strict.kafka),
  );
});

test('each client, with each mechanism, writes and reads before and after its leader is killed', async () => {
  const parties = [
    ...(await Promise.all(MECHANISMS.map(loginWith).map(sdkParty))),
    ...[...commands].flatMap(partiesOf),
  ];
  const all = async (work: (party: Party) => Promise<unknown>): Promise<void> => {
    const waiting = parties.values();
    let failures = '';
    const lane = async (): Promise<void> => {
      for (const party of waiting)
        await work(party).catch(
          (error: unknown) => (failures += `${party.name}: ${String(error)}\n`),
        );
    };
    await Promise.all(Array.from({ length: AT_ONCE }, lane));
    expect(failures).toBe('');
  };
  const exchange = async (when: string): Promise<void> => {
    await all(({ name, write }) => write(`${name} ${when}`));
    await all(({ read }) => {
      const missing = new Set<string | null>(parties.map(({ name }) => `${name} ${when}`));
      return until(
        `the records ${when}`,
        async () => {
          for (const value of await read()) missing.delete(value);
          return missing.size === 0;
        },
        LONG_WAIT,
      );
    });
  };
  await exchange('before the kill');
  const { partitions } = await relevo.admin.describeTopic(topic);
  await cluster.broker(partitions[0]?.leader ?? 0).kill();
  await exchange('after the kill');
  expect(await relevo.admin.listOffsets({ topic, at: 'latest' })).toMatchObject([
    { offset: 2 * parties.length },
  ]);
  console.log(`${parties.length} pairs of a client and a mechanism`);
}, 400_000);
