/** Cassandra as a sink: its settings, and its client. */
import { z } from 'zod';
import { sinkRowChangeOf } from '../../changes.ts';
import type { ConnectorFactory } from '../../connector.ts';
import { driver } from '../../drivers.ts';
import {
  parseConnectorSettings,
  durationSetting,
  booleanSetting,
  oneOrMoreSetting,
} from '../../pipeline/settings.ts';
import { ON_TRUNCATE_SETTING } from '../../table-sink.ts';
import type { TableSink } from '../../table-sink.ts';
import { pipelineResourcesOf } from '../../targets/targets.ts';
import type { ConnectorWithResources } from '../../targets/targets.ts';
import { CONNECTOR_TLS_SETTINGS_SCHEMA } from '../tls.ts';
import { CassandraTable } from './table.ts';

export const TEMPLATE = `# Upserts rows in a Cassandra table by its primary key. Tombstones delete.
name: orders-to-cassandra
topics: [orders]
sink:
  kind: cassandra
  hosts: ['\${CASSANDRA_HOST}'] # HOST or HOST:PORT
  datacenter: datacenter1
  keyspace: shop
  table: orders # it must exist
  # username: relevo
  # password: \${CASSANDRA_PASSWORD}
  # tls: true
  # onTruncate: apply # empty the table when the source table is truncated
# For rows that Cassandra refuses. Default: stop.
# onError: { deadLetterTopic: orders-refused }
`;

const name = z.string().regex(/^\w+$/, 'use letters, digits and "_"');
const SETTINGS = z
  .strictObject({
    hosts: oneOrMoreSetting(
      z.string().regex(/^[\w.:[\]-]+$/, 'use HOST or HOST:PORT, or a list of them'),
    ),
    datacenter: z.string().default('datacenter1'),
    keyspace: name,
    table: name,
    unknownFields: z.enum(['refuse', 'ignore']).default('refuse'),
    onTruncate: ON_TRUNCATE_SETTING,
    username: z.string().optional(),
    password: z.string().optional(),
    consistency: z.enum(['localQuorum', 'quorum', 'eachQuorum', 'all']).default('localQuorum'),
    timeout: durationSetting.default(30_000),
    tls: z
      .union(
        [booleanSetting, CONNECTOR_TLS_SETTINGS_SCHEMA],
        'use true, or { ca, cert, key, servername } with PEM text',
      )
      .default(false),
  })
  .refine(({ username, password }) => !username === !password, 'set both username and password');

/** The delay between reconnections is fixed, because the driver's default backoff grows to ten minutes. */
const RECONNECT_MS = 1_000;

export const create: ConnectorFactory<TableSink & ConnectorWithResources> = (given, context) => {
  const settings = parseConnectorSettings(SETTINGS, given);
  const { username, password, consistency, timeout, tls, onTruncate } = settings;
  const { Client, policies, types } = driver('cassandra-driver', context);
  const client = new Client({
    contactPoints: settings.hosts,
    localDataCenter: settings.datacenter,
    ...(username && password && { credentials: { username, password } }),
    // By default, the driver accepts any certificate.
    ...(tls && { sslOptions: { ...(tls !== true && tls), rejectUnauthorized: true } }),
    socketOptions: { connectTimeout: timeout, readTimeout: timeout },
    policies: {
      reconnection: new policies.reconnection.ConstantReconnectionPolicy(RECONNECT_MS),
      // Turn off the driver's retries. They reuse the write timestamp, which duplicates list items.
      retry: new policies.retry.FallthroughRetryPolicy(),
    },
    queryOptions: {
      prepare: true,
      consistency: types.consistencies[consistency],
      serialConsistency:
        types.consistencies[consistency === 'localQuorum' ? 'localSerial' : 'serial'],
    },
  });
  const table = new CassandraTable(client, { ...settings, pipeline: context.name }, context.logger);
  return {
    targets: pipelineResourcesOf('writes', 'table', [settings.table]),
    database: {
      address: () => `${settings.hosts.toSorted().join()} ${settings.keyspace}`,
      inspect: () => table.inspect().catch(table.rethrowExplained),
    },
    tableOptions: { onTruncate },
    convert: (record) => sinkRowChangeOf(record, onTruncate),
    open: (partition) => table.open(partition).catch(table.rethrowExplained),
    check: () => table.check().catch(table.rethrowExplained),
    checkRow: (change) => table.checkRow(change).catch(table.rethrowExplained),
    reset: () => table.reset().catch(table.rethrowExplained),
    close: () => client.shutdown(),
  };
};
