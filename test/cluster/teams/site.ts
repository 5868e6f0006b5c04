/** A cluster of one broker with all four protocols. `RELEVO_TEAMS_CLI` names the built command line of another version. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { Relevo } from '@relevo/client';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { API, basicLogin, httpClient, readAll } from '../../lib/http.ts';
import { connectInbox } from '../../lib/mqtt-inbox.ts';
import { mqttPorts } from '../../lib/mqtt-ports.ts';
import { ADMIN, secureFiles } from '../../lib/secure-files.ts';
import { until } from '../../lib/wait.ts';
import { ONE_BROKER } from '../security/callers.ts';

/** All users have this password. */
export const { password } = ADMIN;
export const DEAD_LETTERS = 'errors.deadletterqueue.topic.name';
export const CONTEXT = 'confluent.schema.validation.context.name';
export const BY_RECORD_NAME = {
  'value.schema.validation': 'refuse',
  'confluent.value.subject.name.strategy':
    'io.confluent.kafka.serializers.subject.RecordNameStrategy',
};

const SECURED = {
  'listener.security.protocol.map': 'default:SASL_PLAINTEXT',
  'sasl.admin.password.file': (await secureFiles()).settings['sasl.admin.password.file'],
  'sasl.plaintext.secrets.allowed': true,
};

/** All rights on the names with this prefix. */
export const teamTasks = (prefix: string) =>
  Object.fromEntries(
    ['produce', 'consume', 'manage', 'group', 'manageGroup', 'transact', 'registerSchema'].map(
      (task) => [task, `${prefix}*`],
    ),
  );

export const avro = (name: string, field: string, type = 'string') =>
  JSON.stringify({ type: 'record', name, fields: [{ name: field, type }] });

/** A value that names a schema, and ends too early for it. */
export const cutValue = (id: number) =>
  Buffer.from(`00${id.toString(16).padStart(8, '0')}08`, 'hex');

/** The headers of a dead letter, as any producer can write them. */
export const letterHeaders = (group: string, topic: string) => ({
  'dead-letter.group': group,
  'dead-letter.topic': topic,
  'dead-letter.partition': '0',
});

export type Site = Awaited<ReturnType<typeof startSite>>;

export async function startSite(name: string, { hasLogins = true, settings = {} } = {}) {
  const cli = process.env['RELEVO_TEAMS_CLI'];
  const cluster = await TestCluster.start({
    ...(cli && { cli }),
    brokers: 1,
    listeners: ['mqtt', 'kafka'],
    settingsOf: (id, at) => ({
      'listener.mqtt': at(id, 'mqtt'),
      'listener.kafka': at(id, 'kafka'),
    }),
    settings: {
      ...ONE_BROKER,
      ...LONG_TIMEOUTS,
      ...API,
      ...(hasLogins && SECURED),
      'cluster.id': name,
      'offsets.topic.num.partitions': 1,
      'transaction.state.log.num.partitions': 1,
      'share.coordinator.state.topic.num.partitions': 1,
      'mqtt.topics': 'a/#=a.mqtt,b/#=b.mqtt',
      ...settings,
    },
  });
  const [kafka, { httpAddress }] = [cluster.addressOf(1, 'kafka'), cluster.broker(1)];
  const clients: Relevo[] = [];
  const connect = async (username: string) => {
    const login = hasLogins && { sasl: { username, password } };
    const client = await Relevo.connect({
      bootstrap: cluster.bootstrap,
      logLevel: 'silent',
      ...login,
    });
    clients.push(client);
    return client;
  };
  const http = (user = 'admin') =>
    httpClient([httpAddress], { headers: hasLogins ? basicLogin(user, password) : {} });
  const root = await connect('admin');
  const [{ admin }, producer] = [root, root.producer()];
  return {
    admin,
    kafka,
    connect,
    http,
    device: (username: string, options = {}) =>
      connectInbox(mqttPorts(cluster)[0], { ...(hasLogins && { username, password }), ...options }),
    async addUser(user: string, tasks?: object) {
      await admin.security.setPassword({ user, password });
      if (tasks) await admin.security.allow({ user, ...tasks });
    },
    create: (...topics: string[]) =>
      Promise.all(topics.map((topic) => admin.createTopic({ topic, partitions: 1 }))),
    write: (topic: string, value: string, more = {}) =>
      producer.send({ topic, key: value, value, ...more }),
    values: async (topic: string, user?: string) =>
      (await readAll(http(user), topic, 'from=earliest&values=text')).map(({ value }) => value),
    register: async (subject: string, schema: string, more = {}): Promise<number> =>
      (await http().ok(`POST /subjects/${subject}/versions`, { schema, ...more })).id,
    /** Adds a job, and ends all that wait. A result or reason is the same as the job. */
    async work(
      user: string,
      queue: string,
      topic: string,
      value: string,
      verb: 'accept' | 'reject',
    ) {
      const api = http(user);
      await api.ok(`POST /v1/topics/${topic}/records`, { records: [{ key: value, value }] });
      const { jobs } = await api.ok(`POST /v1/queues/${queue}/take`, {
        topic,
        limit: 100,
        waitMs: 20_000,
      });
      for (const { token } of jobs)
        await api.ok(`POST /v1/queues/${queue}/${verb}`, {
          token,
          [verb === 'accept' ? 'result' : 'reason']: value,
        });
      return jobs;
    },
    unfinished: async (queue: string, topic: string) =>
      (await admin.queues.describe(queue)).partitions.find((one) => one.topic === topic)?.lag,
    /** The definition of a mirror of this site. */
    asSource: (options: object, { username = 'admin', registry = false } = {}) => ({
      source: {
        bootstrap: [kafka],
        ...(hasLogins && { mechanism: 'SCRAM-SHA-256', username, password }),
      },
      ...(registry && {
        registry: { url: `http://${httpAddress}`, ...basicLogin(username, password) },
      }),
      options,
    }),
    promote: (mirror: string, execute = true) =>
      admin.mirrors.promote(mirror, { execute, quietMs: 1 }),
    untilMoment: (mirror: string) =>
      until(`a moment of ${mirror}`, async () => (await admin.mirrors.status(mirror)).moment, {
        everyMs: 250,
      }),
    async run(line: string) {
      const env = {
        RELEVO_BOOTSTRAP: cluster.bootstrap.join(),
        RELEVO_USER: 'admin',
        RELEVO_PASSWORD: password,
      };
      return (
        await promisify(execFile)(process.execPath, [cluster.cli, ...line.split(' ')], { env })
      ).stdout;
    },
    async stop() {
      await Promise.allSettled(clients.map((client) => client.close()));
      await cluster.destroy();
    },
  };
}

/** Team A's old cluster without logins, the one that the teams share, and its standby. */
export const startSites = () =>
  Promise.all([startSite('old', { hasLogins: false }), startSite('east'), startSite('west')]);

export const setDeadLetters = ({ admin }, group: string, topic: string) =>
  admin.queues.alter({ group, mustExist: false, set: { [DEAD_LETTERS]: topic } });
export const rulesOf = async ({ admin }: Site, user: string) =>
  (await admin.security.acls())
    .filter(({ principal }) => principal === `User:${user}`)
    .map(({ deny, action, type, name }) => `${deny ? 'not ' : ''}${action} ${type} ${name}`)
    .sort();
export const statusOf = async (site: Site, user: string, topic: string) =>
  (await site.http(user).send(`GET /v1/topics/${topic}/records`)).status;

/** Returns the warnings of `create`, and those of the dry run of `promote`. */
export async function mirror(site: Site, name: string, definition): Promise<string[]> {
  const plans = [
    await site.admin.mirrors.create(name, definition),
    await site.promote(name, false),
  ];
  return plans.map(({ warnings }) => warnings.join('\n'));
}
