import { CONFIG_KEYS, ConfigError, resolveConfig } from '#compiled/config/node-config';
import { kubernetesServiceVariables } from '#compiled/config/service-links';
import { REDACTED_VALUE, SECRET_SETTINGS } from '#compiled/config/security-config';
import { expect, test } from 'vitest';

const minimal = {
  'cluster.id': 'test',
  'node.id': 1,
  log: { dir: 'data' },
  'controller.quorum.voters': ['1@127.0.0.1:9093'],
};

const mistakesOf = (file: unknown, environment: Record<string, string> = {}): string => {
  try {
    resolveConfig({ file, environment, fileName: 'node.yaml' });
  } catch (error) {
    if (error instanceof ConfigError) return error.message;
    throw error;
  }
  return '';
};

test('defaults fill in what is not set, and the advertised address follows the listener', () => {
  const config = resolveConfig({ file: { ...minimal, 'listener.grpc': '127.0.0.1:7000' } });
  expect(config['advertised.grpc']).toEqual([{ listener: 'default', address: '127.0.0.1:7000' }]);
  expect(config['inter.broker.listener.name']).toBe('default');
  expect(config['broker.session.timeout.ms']).toBe(1500);
  expect(config['process.roles']).toEqual(['broker', 'controller']);
  expect(config['controller.quorum.voters']).toEqual([{ id: 1, address: '127.0.0.1:9093' }]);
});

test('the round trip lengthens the timeouts that are not set', () => {
  const file = { ...minimal, 'replica.lag.time.max.ms': 5000 };
  const environment = { RELEVO_CLUSTER_ROUND_TRIP_MS: '100ms' };
  expect(resolveConfig({ file, environment })).toMatchObject({
    'controller.quorum.election.timeout.ms': 1200,
    'broker.session.timeout.ms': 3600,
    'controlled.shutdown.timeout.ms': 12_100,
    'replica.lag.time.max.ms': 5000,
  });
  expect(
    mistakesOf({ ...minimal, 'cluster.round.trip.ms': 'far' })
      .split('\n')
      .slice(1),
  ).toEqual([expect.stringContaining('cluster.round.trip.ms ("far")')]);
});

test('each listener has its own advertised address, or advertises its listen address', () => {
  const config = resolveConfig({
    file: {
      ...minimal,
      'listener.grpc': ['inside://0.0.0.0:9093', 'outside://0.0.0.0:19093', 'third://10.0.0.1:1'],
      'inter.broker.listener.name': 'outside',
      'cluster.secret.file': 'secret',
    },
    environment: {
      RELEVO_ADVERTISED_GRPC: 'outside://localhost:19093, inside://broker-1:9093',
    },
  });
  expect(config['advertised.grpc']).toEqual([
    { listener: 'inside', address: 'broker-1:9093' },
    { listener: 'outside', address: 'localhost:19093' },
    { listener: 'third', address: '10.0.0.1:1' },
  ]);
  expect(config['inter.broker.listener.name']).toBe('outside');
});

test('num.partitions may be above the limit of a topic', () => {
  const config = resolveConfig({ file: { ...minimal, 'num.partitions': 100_000 } });
  expect(config['num.partitions']).toBe(100_000);
});

test('flags override the environment, the environment overrides the file', () => {
  const sources = {
    file: { ...minimal, 'num.partitions': 2, 'log.level': 'warn', 'broker.rack': 'a' },
    environment: { RELEVO_NUM_PARTITIONS: '3', RELEVO_LOG_LEVEL: 'error', PATH: '/bin' },
    flags: { 'num.partitions': '4' },
  };
  const config = resolveConfig(sources);
  expect([config['num.partitions'], config['log.level'], config['broker.rack']]).toEqual([
    4,
    'error',
    'a',
  ]);
});

test.each([
  [
    { ...minimal, 'brokr.rack': 'x' },
    'brokr.rack: no such setting in node.yaml (did you mean broker.rack?)',
  ],
  [{ ...minimal, 'node.id': -1 }, 'node.id (-1)'],
  [{ ...minimal, 'flush.mode': 'never' }, 'flush.mode ("never")'],
  [{ ...minimal, 'node.id': 'x' }, 'node.id ("x"): must be a whole number from 0 to 2147483647'],
  [{ ...minimal, 'cluster.id': 7 }, 'cluster.id (7): must be text: put it in quotes'],
  [{ ...minimal, 'controller.quorum.voters': 1 }, 'voters (1): each voter must be ID@host:port'],
  [
    { ...minimal, 'cluster.id': undefined },
    'cluster.id is not set: set it to the name of the cluster, the same on every node, for example',
  ],
  [{ ...minimal, 'listener.grpc': 'nowhere' }, 'must be host:port'],
  [{ ...minimal, 'listener.grpc': '0.0.0.0:9093' }, 'set advertised.grpc'],
  [
    { ...minimal, 'listener.grpc': 'a://0.0.0.0:1,b://h:2', 'advertised.grpc': 'b://x:2' },
    'set advertised.grpc to a://HOST:PORT',
  ],
  [{ ...minimal, 'listener.grpc': 'h:1,h:2' }, 'duplicate listener name (default, default)'],
  [
    { ...minimal, 'listener.grpc': 'a://h:1', 'advertised.grpc': 'b://h:1' },
    'advertised.grpc: listener.grpc has no "b", only a',
  ],
  [
    { ...minimal, 'listener.grpc': 'a://h:1', 'inter.broker.listener.name': 'b' },
    'inter.broker.listener.name: listener.grpc has no "b", only a',
  ],
  [{ ...minimal, 'listener.grpc': 'a b://h:1' }, 'name://host:port'],
  [{ ...minimal, 'listener.grpc': 'a://h:99999' }, 'name://host:port'],
  [{ ...minimal, 'controller.quorum.bootstrap.servers': '1@a:1' }, 'must be host:port'],
  [{ ...minimal, 'controller.quorum.voters': '1@a:1,1@b:2' }, 'duplicate node id'],
  [{ ...minimal, 'controller.quorum.voters': 'a:1' }, 'ID@host:port'],
  [{ ...minimal, 'broker.session.timeout.ms': 300 }, 'at least three times'],
  ['just text', 'must be a map of settings'],
])('a mistake is reported with its key and what to set (%#)', (file, message) => {
  expect(mistakesOf(file)).toContain(message);
});

test('an unknown RELEVO_ variable is reported with the nearest known one', () => {
  expect(mistakesOf(minimal, { RELEVO_NODE_IDD: '1' })).toContain('did you mean RELEVO_NODE_ID?');
});

test.each([
  ['RELEVO_LOG_RETENTION_MS', ''],
  ['RELEVO_NODE_ID', ' '],
  ['RELEVO_ADVERTISED_GRPC', ''],
])('an empty %s is a mistake, not zero', (name, value) => {
  expect(mistakesOf(minimal, { [name]: value })).toContain(`${name} is empty: give it a value`);
});

test('a key without a value is a mistake', () => {
  expect(mistakesOf({ ...minimal, 'log.retention.ms': null })).toContain(
    'log.retention.ms is empty',
  );
});

test.each(['0x10', 'true', '1e', '10 x', '1GB'])('%s is not a number', (text) => {
  const mistakes = mistakesOf(minimal, { RELEVO_LOG_RETENTION_CHECK_INTERVAL_MS: text });
  expect(mistakes).toContain('must be a whole number');
});

test('numbers in the notation of Helm templates are accepted', () => {
  const environment = { RELEVO_LOG_RETENTION_MS: '8.64e+07' };
  expect(resolveConfig({ file: minimal, environment })['log.retention.ms']).toBe(86_400_000);
});

test('variables of other parts of Relevo are not mistakes', () => {
  const environment = { RELEVO_BROKERS: 'broker-1:9093', RELEVO_IMAGE: 'relevo:local' };
  expect(resolveConfig({ file: minimal, environment })).toEqual(resolveConfig({ file: minimal }));
});

test('variables that Kubernetes sets for a service named relevo are ignored', () => {
  const environment = {
    RELEVO_SERVICE_HOST: '10.96.0.7',
    RELEVO_SERVICE_PORT: '9093',
    RELEVO_SERVICE_PORT_GRPC: '9093',
    RELEVO_PORT: 'tcp://10.96.0.7:9093',
    RELEVO_PORT_9093_TCP: 'tcp://10.96.0.7:9093',
    RELEVO_PORT_9093_TCP_PROTO: 'tcp',
    RELEVO_PORT_9093_TCP_PORT: '9093',
    RELEVO_PORT_9093_TCP_ADDR: '10.96.0.7',
    RELEVO_CLIENT_SERVICE_HOST: '10.96.0.8',
    RELEVO_CLIENT_PORT: 'tcp://10.96.0.8:9093',
  };
  expect(resolveConfig({ file: minimal, environment })).toEqual(resolveConfig({ file: minimal }));
  const all = { ...environment, RELEVO_NODE_ID: '1', RELEVO_PORT_9093_TCP: undefined, PORT: '1' };
  expect(kubernetesServiceVariables(all)).toHaveLength(9);
});

test.each([
  ['RELEVO_PORT', '9093'],
  ['RELEVO_HOST', '10.0.0.1'],
  ['RELEVO_LISTENER_PORT', '9093'],
])('%s=%s is no such variable, but a mistake', (name, value) => {
  expect(mistakesOf(minimal, { [name]: value })).toContain(`${name}: no such setting`);
});

test('with no settings at all, the error lists the required keys and where settings come from', () => {
  const message = (() => {
    try {
      return resolveConfig({ environment: { PATH: '/bin' }, flags: {} });
    } catch (error) {
      return error instanceof ConfigError ? error.message : error;
    }
  })();
  expect(message).toBe(
    [
      'nothing is configured:',
      '  - cluster.id is not set: set it to the name of the cluster, the same on every node, for example my-cluster',
      '  - node.id is not set: set it to a number that is unique in the cluster, for example 1',
      '  - log.dir is not set: set it to a data directory used by this node only, for example data/broker-1',
      '  - controller.quorum.voters is not set: set it to ID@host:port of each controller (or join a cluster with controller.quorum.bootstrap.servers), for example 1@127.0.0.1:9093',
      'Settings come from --config FILE (or the file that RELEVO_CONFIG names), from RELEVO_… variables (RELEVO_CLUSTER_ID for cluster.id) and from --set KEY=VALUE; later ones override earlier ones.',
    ].join('\n'),
  );
});

test('each missing required key is reported with what to set it to', () => {
  const lines = mistakesOf({}).split('\n').slice(1);
  expect(lines).toHaveLength(4);
  for (const line of lines) expect(line).toMatch(/is not set: set it to .+, for example \S+$/);
});

test('all mistakes are reported at once', () => {
  const text = mistakesOf({ ...minimal, 'node.id': 'x', 'num.partitions': 0, nonsense: 1 });
  expect(text.split('\n')).toHaveLength(4);
});

test.each(CONFIG_KEYS)('a wrong value of %s is refused with what is valid', (key) => {
  const refusals = ['!!', 'a,b', '1.5', 1.5, -7, true, [], [7], [{}], ['']].flatMap((value) => {
    const line = `- ${key} (${SECRET_SETTINGS.has(key) ? REDACTED_VALUE : JSON.stringify(value)}): `;
    const text = mistakesOf({ ...minimal, log: {}, 'log.dir': 'data', [key]: value });
    return text.split('\n').flatMap((one) => one.split(line)[1] ?? []);
  });
  expect(refusals.length).toBeGreaterThan(1);
  for (const text of refusals) {
    expect(text).toMatch(/must be|must not be|listener\.grpc has no|clients cannot connect/);
    expect(text).not.toMatch(/invalid|expected|too (small|big)|received/i);
  }
});

test('an explicit expiration of producers is their minimum age too', () => {
  const ageWith = (given: object): number =>
    resolveConfig({ file: { ...minimal, ...given } })['producer.id.min.age.ms'];
  const short = { 'producer.id.min.age.ms': 5000 };
  const both = { ...short, 'producer.id.expiration.ms': 86_400_000 };
  expect([{}, short, both].map(ageWith)).toEqual([900_000, 5000, 86_400_000]);
});
