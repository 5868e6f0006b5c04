/** One Cassandra node from Maven's packages, with the keyspace `shop`. It asks for a login, and takes TLS as well as plain TCP. */
import { mkdtempSync, readdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { driver } from '@relevo/connect/drivers';
import { createCertificate } from '@relevo/runtime/certificate-authority';
import { fromConda, installed, librariesOf } from '../../interop/install.ts';
import { freePorts } from '../ports.ts';
import { BROKER, secureFiles } from '../secure-files.ts';
import { until } from '../wait.ts';
import { startDaemon } from './daemon.ts';

/** Cassandra 5.0 installs a security manager, which Java refuses since 24. The newest Java that it supports is 17. */
const JAVA = installed('java-17', fromConda('openjdk=17', 'bin/java'));

const LIBRARIES = librariesOf('cassandra.xml');

export const CASSANDRA =
  'missing' in JAVA
    ? JAVA
    : installed('cassandra', {
        ...LIBRARIES,
        command: (folder) => [...JAVA.command, ...LIBRARIES.command(folder).slice(1)],
      });

const OPENED = Object.entries({
  'java.base':
    'java.io java.nio sun.nio.ch java.lang java.lang.reflect java.util java.util.concurrent java.util.concurrent.atomic java.net jdk.internal.misc jdk.internal.ref',
  'jdk.management': 'com.sun.management.internal',
  'java.rmi': 'sun.rmi.registry sun.rmi.server',
}).flatMap(([module, names]) =>
  names.split(' ').map((name) => `--add-opens=${module}/${name}=ALL-UNNAMED`),
);

const LOGGING = `<configuration>
  <appender name="out" class="ch.qos.logback.core.ConsoleAppender"><encoder><pattern>%m%n</pattern></encoder></appender>
  <root level="INFO"><appender-ref ref="out"/></root>
</configuration>`;

const settingsOf = (port: number, storagePort: number, keystore: string) => `
cluster_name: test
num_tokens: 1
partitioner: org.apache.cassandra.dht.Murmur3Partitioner
commitlog_sync: batch
endpoint_snitch: SimpleSnitch
seed_provider:
  - class_name: org.apache.cassandra.locator.SimpleSeedProvider
    parameters: [{ seeds: '127.0.0.1:${storagePort}' }]
listen_address: 127.0.0.1
rpc_address: 127.0.0.1
storage_port: ${storagePort}
native_transport_port: ${port}
auto_snapshot: false
write_request_timeout: 10s
column_value_size_fail_threshold: 100KiB
collection_size_fail_threshold: 200KiB
items_per_collection_fail_threshold: 100
write_consistency_levels_disallowed: [ALL]
authenticator: PasswordAuthenticator
authorizer: CassandraAuthorizer
client_encryption_options:
  enabled: true
  optional: true
  keystore: ${keystore}
  ssl_context_factory: { class_name: org.apache.cassandra.security.PEMBasedSslContextFactory }
`;

export async function startCassandra(directory: string) {
  if ('missing' in CASSANDRA) throw new Error(`Cassandra is missing: ${CASSANDRA.missing}`);
  const [port, storagePort] = await freePorts(2);
  const { authority, write, tls } = await secureFiles();
  const { cert, key } = await createCertificate(BROKER, authority);
  const libraries = dirname(CASSANDRA.command.at(-1));
  const agent = readdirSync(libraries).find((name) => name.startsWith('jamm-'));
  const settings = settingsOf(port, storagePort, write('node.pem', `${key}\n${cert}`));
  const daemon = await startDaemon(
    [
      ...CASSANDRA.command,
      ...OPENED,
      `-javaagent:${join(libraries, agent)}`,
      `-Dlogback.configurationFile=${write('logback.xml', LOGGING)}`,
      `-Dcassandra.config=file://${write('cassandra.yaml', settings)}`,
      `-Dcassandra.storagedir=${mkdtempSync(join(directory, 'cassandra-'))}`,
      '-Dcassandra-foreground=yes',
      '-Dcassandra.skip_wait_for_gossip_to_settle=0',
      '-Dcassandra.superuser_setup_delay_ms=0',
      '-Dcassandra.auth_bcrypt_gensalt_log2_rounds=4',
      'org.apache.cassandra.service.CassandraDaemon',
    ],
    'Startup complete',
  );
  const { Client, policies } = driver('cassandra-driver', {
    name: 'test',
    directory,
    logger: console,
  });
  const credentials = { username: 'cassandra', password: 'cassandra' };
  const hosts = [`127.0.0.1:${port}`];
  const client = new Client({
    contactPoints: hosts,
    localDataCenter: 'datacenter1',
    credentials,
    policies: { reconnection: new policies.reconnection.ConstantReconnectionPolicy(200) },
    socketOptions: { readTimeout: 60_000 },
  });
  const replication = "{ 'class': 'SimpleStrategy', 'replication_factor': 1 }";
  await until('a login', () =>
    client.execute(`CREATE KEYSPACE IF NOT EXISTS shop WITH replication = ${replication}`),
  );
  const sink = { kind: 'cassandra', hosts, keyspace: 'shop', ...credentials };
  return { ...daemon, port, tls, client, sink, close: () => client.shutdown().then(daemon.kill) };
}
