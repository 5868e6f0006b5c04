import {
  cpSync,
  existsSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { KAFKA_PROTOCOL } from '@relevo/node/config/client-protocols';
import { readNodeConfig } from '@relevo/node/config/config-file';
import { resolveConfig } from '@relevo/node/config/node-config';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { webConsoleUrlLines } from '#compiled/local-cluster/http-port';
import {
  writeDecommissionMarkerFile,
  planLocalCluster,
  refuseDataDirOutsideCluster,
  removePidFile,
  writeLocalClusterFiles,
  type LocalClusterLayoutOptions,
  type LocalCluster,
} from '#compiled/local-cluster/layout';
import { lastLoggedErrors } from '#compiled/local-cluster/processes';

let directory = '';
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'relevo-layout-'));
});
afterEach(() => rmSync(directory, { recursive: true }));

const data = (): string => join(directory, 'data');
function prepareLayout(options: LocalClusterLayoutOptions): LocalCluster {
  const { isNew, ...cluster } = planLocalCluster(options);
  writeLocalClusterFiles({ isNew, ...cluster });
  return cluster;
}
const prepare = (options: Partial<LocalClusterLayoutOptions> = {}) =>
  prepareLayout({ directory: data(), fresh: false, ...options });

/** The generated files are simple YAML: comments and `key: <JSON>` lines. */
function settings(path: string): Record<string, unknown> {
  const lines = readFileSync(path, 'utf8').matchAll(/^([a-z.]+): (.+)$/gm);
  return Object.fromEntries([...lines].map(([, key, value]) => [key, JSON.parse(value ?? '')]));
}

describe('the data directory of relevo start', () => {
  test('has three brokers on the default ports', () => {
    const { brokers } = prepare();
    expect(
      brokers.map(({ id, protocols, grpc, http }) => [
        id,
        protocols.get(KAFKA_PROTOCOL),
        grpc,
        http,
      ]),
    ).toEqual([
      [1, '127.0.0.1:9092', '127.0.0.1:9093', '127.0.0.1:9094'],
      [2, '127.0.0.1:9102', '127.0.0.1:9103', '127.0.0.1:9104'],
      [3, '127.0.0.1:9112', '127.0.0.1:9113', '127.0.0.1:9114'],
    ]);
    const { configFile } = brokers[2] ?? { configFile: '' };
    expect(resolveConfig({ file: settings(configFile) })['listener.kafka']).toEqual([
      { listener: 'default', address: '127.0.0.1:9112' },
    ]);
  });

  test('keeps its zones, also for added brokers', () => {
    expect(() => prepare({ zones: 3, brokers: 2 })).toThrow('needs at least 3 brokers');
    prepare({ zones: 3 });
    prepare({ brokers: 4 });
    const files = prepare({ brokers: 5 }).brokers.map(({ configFile }) => settings(configFile));
    expect(files.map((file) => resolveConfig({ file })['broker.rack']).join('')).toBe('abcab');
    expect(() => prepare({ zones: 2 })).toThrow('was created with --zones 3');
  });

  test('has the console, also on added brokers', () => {
    prepare({ brokers: 1 });
    const cluster = prepare({ brokers: 2 });
    expect(cluster.brokers.map(({ configFile }) => settings(configFile)['http.api'])).toEqual([
      true,
      true,
    ]);
    expect(webConsoleUrlLines(cluster, {})).toEqual([
      'Console and HTTP API: http://localhost:9094/',
    ]);
  });

  test('without the HTTP API does not get it by a start or by growth', () => {
    for (const { configFile } of prepare({ brokers: 1 }).brokers)
      writeFileSync(configFile, readFileSync(configFile, 'utf8').replace('http.api: true\n', ''));
    expect(webConsoleUrlLines(prepare({ brokers: 2 }), {})[0]).toContain('add "http.api: true"');
  });

  test('has no HTTP API if a variable moves the port', () => {
    const environment = { RELEVO_LISTENER_HTTP: '0.0.0.0:9094' };
    const cluster = planLocalCluster({ directory: data(), fresh: false, brokers: 1 });
    writeLocalClusterFiles(cluster, environment);
    expect(webConsoleUrlLines(cluster, environment)[0]).toContain('are off');
  });

  test('from before there was a listener for Kafka clients stays as it is', () => {
    for (const { configFile } of prepare({ brokers: 2 }).brokers) {
      const text = readFileSync(configFile, 'utf8');
      writeFileSync(configFile, text.replace(/^listener\.kafka.*\n/m, ''));
    }
    const { brokers } = prepare();
    expect(brokers.map(({ protocols }) => protocols.get(KAFKA_PROTOCOL))).toEqual([
      undefined,
      undefined,
    ]);
    const { configFile } = brokers[0] ?? { configFile: '' };
    writeFileSync(configFile, `${readFileSync(configFile, 'utf8')}listener.kafka: 0.0.0.0:7000\n`);
    expect(prepare().brokers.map(({ protocols }) => protocols.get(KAFKA_PROTOCOL))).toEqual([
      '0.0.0.0:7000',
      undefined,
    ]);
  });

  test.each([
    [1, 1, 1, 1],
    [2, 1, 2, 1],
    [3, 3, 3, 2],
    [5, 3, 3, 2],
  ])('%i brokers: %i vote, RF %i, min ISR %i', (size, voters, replication, minIsr) => {
    const { brokers, clusterId } = prepare({ brokers: size });
    for (const broker of brokers) {
      const config = resolveConfig({ file: settings(broker.configFile) });
      expect(config['cluster.id']).toBe(clusterId);
      expect(config['node.id']).toBe(broker.id);
      expect(config['controller.quorum.voters']).toHaveLength(voters);
      expect(config['process.roles']).toContain('controller');
      expect(config['default.replication.factor']).toBe(replication);
      expect(config['min.insync.replicas']).toBe(minIsr);
    }
  });

  test("a second start keeps the first one's files and the user's changes", () => {
    const first = prepare({ brokers: 2, port: 7000 });
    const file = first.brokers[0]?.configFile ?? '';
    writeFileSync(file, `${readFileSync(file, 'utf8')}broker.rack: "a"\n`);
    const second = prepare();
    expect(second).toEqual(first);
    expect(readFileSync(file, 'utf8')).toContain('broker.rack');
  });

  test('fewer brokers or another port than it has are refused', () => {
    prepare({ brokers: 3 });
    expect(() => prepare({ brokers: 2 })).toThrow(
      /has 3 brokers.*npx relevo cluster decommission 3/,
    );
    expect(() => prepare({ port: 7000 })).toThrow(/was created with --port 9093, not 7000; omit/);
    expect(prepare({ brokers: 2, fresh: true }).brokers).toHaveLength(2);
  });

  test('added brokers get new ids, the defaults of the others, and the addresses of those that are left', () => {
    writeDecommissionMarkerFile(prepare({ brokers: 2 }), 1);
    expect(prepare({ brokers: 3 }).brokers.map(({ id }) => id)).toEqual([2, 3, 4]);
    expect(prepare().brokers.map(({ id }) => id)).toEqual([2, 3, 4]);
    expect(settings(join(data(), 'broker-3.yaml'))).toMatchObject({
      'controller.quorum.bootstrap.servers': '127.0.0.1:9103',
      'default.replication.factor': 2,
    });
    expect(() => prepare({ brokers: 32 })).toThrow(/has used 4 of its 32 ids/);
  });

  test('an added broker gets the topic defaults that the user has written into the first file', () => {
    const file = prepare({ brokers: 1 }).brokers[0]?.configFile ?? '';
    writeFileSync(file, readFileSync(file, 'utf8').replace('factor: 1', 'factor: 2'));
    prepare({ brokers: 3 });
    expect(settings(join(data(), 'broker-3.yaml'))).toMatchObject({
      'default.replication.factor': 2,
    });
  });

  test('--fresh deletes an existing cluster', () => {
    const first = prepare();
    writeFileSync(join(data(), 'broker-1.log'), 'old');
    const second = prepare({ fresh: true });
    expect(second.clusterId).not.toBe(first.clusterId);
    expect(existsSync(join(data(), 'broker-1.log'))).toBe(false);
  });

  test('other directories are neither used nor deleted', () => {
    const notes = join(directory, 'notes.txt');
    writeFileSync(notes, 'mine');
    for (const fresh of [false, true]) {
      expect(() => prepareLayout({ directory, fresh })).toThrow(/has no cluster.json/);
    }
    expect(() => prepareLayout({ directory: notes, fresh: true })).toThrow(/is a file/);
    expect(readFileSync(notes, 'utf8')).toBe('mine');
  });

  test('a running cluster is not changed', () => {
    const cluster = prepare();
    writeFileSync(join(data(), 'running.pid'), `${process.ppid}\n`);
    expect(() => prepare({ fresh: true })).toThrow(`is already run by process ${process.ppid}`);
    expect(existsSync(join(data(), 'cluster.json'))).toBe(true);
    removePidFile(cluster);
    expect(prepare()).toEqual(cluster);
  });

  test('planning changes nothing', () => {
    const first = prepare({ brokers: 1 });
    const plan = planLocalCluster({ directory: data(), fresh: true });
    expect(plan).toMatchObject({ isNew: true, port: 9093 });
    expect(plan.brokers).toHaveLength(3);
    expect(prepare()).toEqual(first);
  });

  test('an invalid cluster.json gives a clear error', () => {
    prepare();
    writeFileSync(join(data(), 'cluster.json'), '{"clusterId": 3');
    expect(() => prepare()).toThrow(/cluster.json does not describe a cluster; restore/);
    expect(prepare({ fresh: true }).brokers).toHaveLength(3);
  });
});

describe('a data directory that was moved or copied', () => {
  const elsewhere = (): string => join(directory, 'elsewhere');
  const dataOf = (cluster: LocalCluster): string[] =>
    cluster.brokers.map(({ configFile }) => readNodeConfig(configFile, {})['log.dir']);
  const planElsewhere = (environment = {}): LocalCluster => {
    const plan = planLocalCluster({ directory: elsewhere(), fresh: false });
    refuseDataDirOutsideCluster(plan, environment);
    return plan;
  };

  test.each([
    ['moved', renameSync],
    ['copied', (from: string, to: string) => cpSync(from, to, { recursive: true })],
  ])('%s: the brokers use the data in it', (_, carry) => {
    expect(dataOf(prepare())).toEqual([1, 2, 3].map((id) => join(data(), `broker-${id}`)));
    carry(data(), elsewhere());
    expect(dataOf(planElsewhere())).toEqual(
      [1, 2, 3].map((id) => join(elsewhere(), `broker-${id}`)),
    );
  });

  test('with paths to the old place is refused, with the fix', () => {
    const { brokers } = prepare();
    for (const { id, configFile } of brokers) {
      const old = readFileSync(configFile, 'utf8').replace(/^log\.dir: "/m, `log.dir: "${data()}/`);
      writeFileSync(configFile, old);
      expect(old).toContain(`${data()}/broker-${id}`);
    }
    refuseDataDirOutsideCluster(planLocalCluster({ directory: data(), fresh: false }), {});
    cpSync(data(), elsewhere(), { recursive: true });
    expect(() => planElsewhere()).toThrow(
      `log.dir in ${elsewhere()}/broker-1.yaml is ${data()}/broker-1, which is outside ${elsewhere()}: ` +
        'to use the data next to the file, set log.dir to broker-1, and likewise for the other brokers; to run ' +
        `the cluster at the old location, use --data ${data()}`,
    );
  });

  test('works through a symbolic link', () => {
    prepare();
    symlinkSync(data(), elsewhere());
    expect(planElsewhere().brokers).toHaveLength(3);
  });

  test('RELEVO_LOG_DIR and invalid configuration files are refused before the start', () => {
    const { brokers } = prepare();
    renameSync(data(), elsewhere());
    expect(() => planElsewhere({ RELEVO_LOG_DIR: '/tmp/x' })).toThrow(
      /RELEVO_LOG_DIR is set .*unset/,
    );
    const file = join(elsewhere(), basename(brokers[1]?.configFile ?? ''));
    writeFileSync(file, `${readFileSync(file, 'utf8')}log.dri: "a"\n`);
    expect(() => planElsewhere()).toThrow(/log\.dri: no such setting .*did you mean log\.dir/);
  });
});

describe('the reason why a broker did not start', () => {
  const logged = [
    '{"level":"info","event":"starting"}',
    '{"level":"error","event":"cannot listen","reason":"port 9093 is taken"}',
    '{"level":"error","event":"stopping"}',
  ].join('\n');

  test('is its final message', () => {
    const log = `${logged}\nrelevo: the broker cannot start: port 9093 is taken\n`;
    expect(lastLoggedErrors(log)).toBe('\n  relevo: the broker cannot start: port 9093 is taken');
  });

  test('or else the errors that it logged', () => {
    expect(lastLoggedErrors(logged)).toBe('\n  cannot listen: port 9093 is taken\n  stopping');
  });
});

test('MQTT can be turned on later, stays on, reaches added brokers, and can move', () => {
  const ports = (options: Partial<LocalClusterLayoutOptions> = {}) =>
    prepare(options).brokers.flatMap(({ configFile }) =>
      readNodeConfig(configFile, {})['listener.mqtt'].map(({ address }) =>
        Number(address.split(':')[1]),
      ),
    );
  expect(ports()).toEqual([]);
  expect(ports({ mqtt: true })).toEqual([1883, 1884, 1885]);
  expect(ports({ mqttPort: 2000 })).toEqual([2000, 2001, 2002]);
  expect(ports({ brokers: 4 })).toEqual([2000, 2001, 2002, 2003]);
  expect(() => ports({ mqttPort: 9091 })).toThrow('broker 2 cannot serve MQTT on port 9092');
  expect(ports({ fresh: true, mqtt: true })).toEqual([1883, 1884, 1885]);
});
