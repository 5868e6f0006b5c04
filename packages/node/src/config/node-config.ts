/**
 * A node's configuration. Sources, lowest priority first: defaults, the YAML file, `RELEVO_…`
 * environment variables (`.` becomes `_`), flags. Keys have Kafka's names if the meaning is
 * Kafka's. Nested YAML is flattened with dots, so `log: { dir: x }` and `log.dir: x` are the same.
 */
import { overDistance } from '@relevo/base/distance';
import { parseHostPort } from '@relevo/base/host-port';
import {
  METADATA_VERSION,
  SUPPORTED_FEATURES,
  highestLevels,
  levelOf,
} from '@relevo/controller/features';
import { nearest } from '@relevo/base/nearest';
import type { ListenerAddress } from '@relevo/controller/parts/brokers';
import { JOURNAL_BYTES } from '@relevo/log/journal/journal';
import { z } from 'zod';
import { CLIENT_PROTOCOLS, protocolFields } from './client-protocols.ts';
import type { ProtocolsConfig } from './client-protocols.ts';
import { erasureMistakes } from './erasure-limits.ts';
import { groupFields, groupMistakes } from './group-config.ts';
import type { GroupConfig } from './group-config.ts';
import { httpFields } from './http-config.ts';
import type { HttpConfig } from './http-config.ts';
import { securityMistakes } from './listener-security.ts';
import { HIDDEN, SECRET_SETTINGS, securityFields } from './security-config.ts';
import type { SecurityConfig } from './security-config.ts';
import { shareCoordinatorFields } from './share-coordinator-config.ts';
import type { ShareCoordinatorConfig } from './share-coordinator-config.ts';
import { DEFAULT_LISTENER, namedAddresses } from './listener-addresses.ts';
import {
  advertised,
  clusterListeners,
  interBrokerListener,
  listenerMistakes,
} from './listener-rules.ts';
import { isServiceLink } from './service-links.ts';
import {
  GIB,
  KIB,
  MIB,
  boolean,
  integer,
  list,
  milliseconds,
  oneOf,
  text,
  withUnits,
} from './setting-types.ts';
import { transactionFields } from './transaction-config.ts';
import { archiveFields } from './archive-config.ts';
import type { ArchiveConfig } from './archive-config.ts';
import type { TransactionConfig } from './transaction-config.ts';

/**
 * The configuration cannot be used. The message lists one mistake per line, each with the key and
 * what to set it to.
 */
export class ConfigError extends Error {
  override readonly name = 'ConfigError';
}

const HTTP_ERROR = 'must be host:port, for example 127.0.0.1:9094, or none';
const httpAddress = z
  .string({ error: HTTP_ERROR })
  .refine((address) => address === 'none' || parseHostPort(address) !== undefined, {
    error: HTTP_ERROR,
  });

export type Role = 'broker' | 'controller';
const ROLES: readonly Role[] = ['broker', 'controller'];
const ROLES_ERROR = 'must be broker, controller, or both with a comma between them';
const roles = list(z.enum(ROLES, { error: ROLES_ERROR }), ROLES_ERROR);

const NAMES_ERROR = 'must be names of listeners in listener.grpc, separated by commas';
const names = list(z.string().min(1, { error: NAMES_ERROR }), NAMES_ERROR);

const VOTER = /^(\d+)@(.+)$/;
const VOTER_ERROR = 'each voter must be ID@host:port, for example 1@127.0.0.1:9093';
const voters = list(
  z.string().refine((voter) => parseHostPort(VOTER.exec(voter)?.[2] ?? '') !== undefined, {
    error: VOTER_ERROR,
  }),
  VOTER_ERROR,
).transform((all) =>
  all.map((voter) => {
    const [, id, address] = VOTER.exec(voter) ?? [];
    return { id: Number(id), address: String(address) };
  }),
);

const throttle = integer(0, Number.MAX_SAFE_INTEGER).optional();
const SERVER_ERROR = 'each server must be host:port, for example 127.0.0.1:9093';
const servers = list(
  z.string().refine((server) => !server.includes('@') && parseHostPort(server) !== undefined, {
    error: SERVER_ERROR,
  }),
  SERVER_ERROR,
);

const KAFKA_RACK_SELECTOR = 'org.apache.kafka.common.replica.RackAwareReplicaSelector';
const METADATA_VERSION_MAX = levelOf(highestLevels(SUPPORTED_FEATURES), METADATA_VERSION);

/** The schemas of all node settings, with their ranges and defaults. */
const fields = {
  'cluster.id': text().regex(
    /^[A-Za-z0-9_-]{1,64}$/,
    'must be 1 to 64 characters of A-Z a-z 0-9 _ -',
  ),
  'node.id': integer(0, 2 ** 31 - 1),
  'process.roles': roles.default(['broker', 'controller']),
  'broker.rack': text().default(''),
  'replica.selector.class': oneOf('none', 'rack-aware', KAFKA_RACK_SELECTOR).default('none'),
  'log.dir': z.string({ error: 'must be the path of a directory' }).min(1, 'must not be empty'),
  'listener.grpc': namedAddresses.default([
    { listener: DEFAULT_LISTENER, address: '127.0.0.1:9093' },
  ]),
  'listener.http': httpAddress.default('127.0.0.1:9094'),
  'listener.any': httpAddress.default('none'),
  'advertised.grpc': namedAddresses.optional(),
  'inter.broker.listener.name': text().optional(),
  'cluster.listener.names': names.optional(),
  'cluster.secret.file': z.string({ error: 'must be the path of a file' }).default(''),
  'cluster.auth.required': z
    .union([boolean, z.literal('auto')], { error: 'must be true, false or auto' })
    .optional(),
  'cluster.round.trip.ms': integer(0, 400).default(0),
  'controller.quorum.voters': voters,
  'controller.quorum.bootstrap.servers': servers.default([]),
  'controller.quorum.election.timeout.ms': milliseconds(50).default(500),
  'controller.quorum.heartbeat.interval.ms': milliseconds(10).default(100),
  'controller.quorum.resolve.timeout.ms': milliseconds(1000).default(60_000),
  'metadata.version.max': integer(0, METADATA_VERSION_MAX).optional(),
  'broker.heartbeat.interval.ms': milliseconds(10).default(250),
  'broker.session.timeout.ms': milliseconds(100).default(1500),
  'replica.lag.time.max.ms': milliseconds(100).default(5000),
  'leader.handback.delay.ms': milliseconds(0).default(2000),
  'broker.auto.degrade.enable': boolean.default(true),
  'dns.cache.ms': milliseconds(0).optional(),
  'controlled.shutdown.timeout.ms': milliseconds(0).default(10_000),
  'balancer.mode': oneOf('auto', 'suggest', 'off').optional(),
  'balancer.lost.broker.delay.ms': milliseconds(1000).default(900_000),
  'balancer.moves.per.broker': integer(1, 1000).default(10),
  'leader.replication.throttled.rate': throttle,
  'follower.replication.throttled.rate': throttle,
  'replica.alter.log.dirs.io.max.bytes.per.second': throttle,
  'num.partitions': integer(1, 100_000).default(1),
  'max.broker.partitions': integer(1, 2 ** 31 - 1).optional(),
  'default.replication.factor': integer(1, 32_767).default(3),
  'min.insync.replicas': integer(1, 32_767).default(2),
  'min.insync.racks': integer(1, 32_767).default(1),
  'leader.preferred.racks': text().default(''),
  'unclean.leader.election.enable': boolean.default(false),
  'flush.mode': oneOf('sync', 'os').default('sync'),
  'fetch.memory.max.bytes': integer(12 * 1024 * 1024, 2 ** 40).default(384 * 1024 * 1024),
  'max.connections': integer(1, 1_000_000).default(10_000),
  'max.calls': integer(1, 1_000_000).default(10_000),
  'max.calls.per.connection': integer(1, 1000).default(500),
  'message.max.bytes': integer(0, 2 * GIB - 1).default(MIB + 12),
  'log.segment.bytes': integer(64 * KIB, 2 * GIB - 1).default(GIB),
  'log.roll.ms': integer(1000, Number.MAX_SAFE_INTEGER).default(7 * 24 * 3600 * 1000),
  'log.index.interval.bytes': integer(0, 2 ** 31 - 1).default(4 * KIB),
  'log.retention.ms': integer(-1, Number.MAX_SAFE_INTEGER).default(7 * 24 * 3600 * 1000),
  'log.retention.bytes': integer(-1, Number.MAX_SAFE_INTEGER).default(-1),
  'log.retention.check.interval.ms': milliseconds(100).default(30_000),
  'replica.quiet.ms': milliseconds(500).default(10_000),
  'log.scrub.interval.ms': integer(0, Number.MAX_SAFE_INTEGER).default(24 * 3600 * 1000),
  'log.scrub.io.max.bytes.per.second': integer(64 * KIB, Number.MAX_SAFE_INTEGER).default(8 * MIB),
  'log.cleaner.backoff.ms': milliseconds(10).default(15_000),
  'log.cleaner.dedupe.buffer.size': integer(64 * KIB, 2 * GIB - 1).default(32 * MIB),
  'log.cleaner.io.max.bytes.per.second': integer(64 * KIB, Number.MAX_SAFE_INTEGER).default(
    64 * MIB,
  ),
  'delete.topic.enable': boolean.default(true),
  'deleted.topic.retention.ms': integer(0, 3650 * 24 * 3600 * 1000).optional(),
  'deleted.topic.partitions.max': integer(1, 1_000_000).default(5000),
  'deleted.topic.directory.retention.ms': milliseconds(0).default(3_600_000),
  'log.message.timestamp.type': oneOf('CreateTime', 'LogAppendTime').default('CreateTime'),
  'log.disk.reserve.bytes': integer(0, Number.MAX_SAFE_INTEGER).default(64 * MIB),
  'log.young.bytes.max': integer(0, 1024 * MIB).default(JOURNAL_BYTES),
  ...archiveFields,
  ...groupFields,
  ...shareCoordinatorFields,
  ...transactionFields,
  ...protocolFields,
  ...securityFields,
  ...httpFields,
  'metrics.topics.max': integer(0, 100_000).default(200),
  'log.level': oneOf('debug', 'info', 'warn', 'error', 'silent').default('info'),
  'log.pretty': boolean.default(false),
} satisfies Record<keyof NodeConfig, z.ZodType>;
const shape = withUnits(fields);
const schema: z.ZodType<Settings> = z.object(shape);
const joinerSchema: z.ZodType<Settings> = z.object(
  withUnits({ ...fields, 'controller.quorum.voters': voters.default([]) }),
);

export interface Voter {
  readonly id: number;
  readonly address: string;
}

/**
 * A node's settings, under their keys in the configuration file. Durations are in ms, sizes in
 * bytes.
 */
export interface NodeConfig
  extends
    GroupConfig,
    ShareCoordinatorConfig,
    TransactionConfig,
    ArchiveConfig,
    ProtocolsConfig,
    SecurityConfig,
    HttpConfig {
  /** The name of the cluster; nodes of different clusters refuse each other. No default. */
  readonly 'cluster.id': string;
  /** The id of the node, unique in the cluster. No default. */
  readonly 'node.id': number;
  /** What the node does: store records, vote on the cluster metadata, or both. Default: both. */
  readonly 'process.roles': readonly Role[];
  /** The rack of this node. The replicas of a partition are spread over racks. Default: no rack. */
  readonly 'broker.rack': string;
  /** With `rack-aware`, or Kafka's class name for it, consumers read from a replica in their rack. Default: none. */
  readonly 'replica.selector.class': 'none' | 'rack-aware' | typeof KAFKA_RACK_SELECTOR;
  /**
   * The data directory, used by this node only. In a file it is relative to the file, elsewhere to
   * the working directory. No default.
   */
  readonly 'log.dir': string;
  /**
   * Where gRPC listens, for clients and other nodes: one address, or a named one for each network
   * that callers come from. Default: 127.0.0.1:9093.
   */
  readonly 'listener.grpc': readonly ListenerAddress[];
  /** Where HTTP listens, for /metrics, /healthz, /readyz and `http.api`, or `none`. Default: 127.0.0.1:9094. */
  readonly 'listener.http': string;
  /**
   * One port for everything: the first bytes of a connection tell whether it is gRPC, HTTP, Kafka or MQTT. Then
   * `listener.grpc`, `listener.http` and `listener.kafka` are not used, and `listener.mqtt` only turns MQTT on. Default: none.
   */
  readonly 'listener.any': string;
  /**
   * The address that callers of each listener are told to connect to. Default: the listen address.
   */
  readonly 'advertised.grpc': readonly ListenerAddress[];
  /** The listener that other nodes connect to. Default: the first. */
  readonly 'inter.broker.listener.name': string;
  /**
   * The listeners that serve the internal services (controllers and replication); all others serve
   * clients only. Default: `inter.broker.listener.name`, and the listener of this
   * node's address in `controller.quorum.voters`.
   */
  readonly 'cluster.listener.names': readonly string[];
  /**
   * A file with the secret that the nodes of the cluster use to authenticate each other: one or two
   * secrets, one per line. The node authenticates itself with the first, and accepts both from
   * others. Only its owner may write it, and only its group may also read it. Default: none.
   */
  readonly 'cluster.secret.file': string;
  /**
   * Whether callers of the internal services must authenticate. `auto` is for the rolling
   * restart that introduces a secret: authentication becomes mandatory as soon as all nodes support
   * it. Default: true with a secret, false without.
   */
  readonly 'cluster.auth.required': boolean | 'auto';
  /**
   * The round trip between the two nodes that are farthest apart, the same on every node. The timeouts between nodes grow
   * with it, except those that are set explicitly. Default: 0.
   */
  readonly 'cluster.round.trip.ms': number;
  /**
   * `ID@host:port` of the controllers that found the cluster, the same on each of them. Other nodes use it to find the
   * cluster. It need not change when the voters do. A node needs this or `controller.quorum.bootstrap.servers`. Default: none.
   */
  readonly 'controller.quorum.voters': readonly Voter[];
  /**
   * The gRPC `host:port` of some nodes of an existing cluster, for a node that joins it. A node with this setting never
   * founds a cluster. Default: none.
   */
  readonly 'controller.quorum.bootstrap.servers': readonly string[];
  /**
   * A follower waits between this and twice this for its leader before it starts an election.
   * Default: 500.
   */
  readonly 'controller.quorum.election.timeout.ms': number;
  /** How often the leader of the controllers sends a heartbeat to the others. Default: 100. */
  readonly 'controller.quorum.heartbeat.interval.ms': number;
  /**
   * How long a starting node waits until it can resolve the host names of a majority of the voters.
   * After that it exits. Default: 60,000.
   */
  readonly 'controller.quorum.resolve.timeout.ms': number;
  /**
   * The cluster does not use a higher metadata.version while a node has this setting. Without it, the cluster uses new
   * features as soon as all nodes support them, and then there is no way back to the earlier version of Relevo. So set it
   * on one node before an upgrade, to the level that `relevo cluster status --json` shows, and remove it later. Default:
   * no limit.
   */
  readonly 'metadata.version.max'?: number | undefined;
  /** How often a broker sends a heartbeat to the active controller. Default: 250. */
  readonly 'broker.heartbeat.interval.ms': number;
  /** A broker that sends no heartbeat for this long is fenced. Default: 1,500. */
  readonly 'broker.session.timeout.ms': number;
  /** A follower that lags for this long leaves the in-sync set. Default: 5,000. */
  readonly 'replica.lag.time.max.ms': number;
  /**
   * How long the preferred leader must be in sync before it becomes leader again. Default: 2,000.
   */
  readonly 'leader.handback.delay.ms': number;
  /** Whether the controller degrades a broker that is slow, or is fenced repeatedly. Default: true. */
  readonly 'broker.auto.degrade.enable': boolean;
  /**
   * How long DNS may give a node's old IP address. Default: 30,000 for a pod's name in Kubernetes,
   * otherwise 0.
   */
  readonly 'dns.cache.ms'?: number | undefined;
  /** How long a shutdown waits for leadership to move to other brokers. Default: 10,000. */
  readonly 'controlled.shutdown.timeout.ms': number;
  /**
   * With `auto`, the controller evens out the brokers and replaces lost ones. With `suggest`, it logs that it would. Default:
   * `auto`; `suggest` in a cluster that was created below metadata.version 8.
   */
  readonly 'balancer.mode'?: 'auto' | 'suggest' | 'off' | undefined;
  /** A broker that is away for this long is lost: the balancer rebuilds its replicas on others. Default: 900,000. */
  readonly 'balancer.lost.broker.delay.ms': number;
  /** How many of the balancer's moves a broker sends or receives at a time. Default: 10. */
  readonly 'balancer.moves.per.broker': number;
  /**
   * The bytes per second that this broker sends to replicas that are being moved, in topics with
   * `leader.replication.throttled.replicas`. Default: no limit.
   */
  readonly 'leader.replication.throttled.rate'?: number | undefined;
  /**
   * The bytes per second that this broker receives for replicas that are being moved, in topics with
   * `follower.replication.throttled.replicas`. Default: no limit.
   */
  readonly 'follower.replication.throttled.rate'?: number | undefined;
  /** Kafka's tools set it. It has no effect, because a broker has only one data directory. Default: no limit. */
  readonly 'replica.alter.log.dirs.io.max.bytes.per.second'?: number | undefined;
  /**
   * Partitions of a topic that is created without a partition count. A topic can have at most 10,000: with a higher
   * value, each new topic needs a count of its own. Default: 1.
   */
  readonly 'num.partitions': number;
  /**
   * The most replicas on one broker. New topics, partitions and reassignments that would exceed it
   * are refused. Default: no limit.
   */
  readonly 'max.broker.partitions'?: number | undefined;
  /** Replicas of a topic that is created without a replication factor. Default: 3. */
  readonly 'default.replication.factor': number;
  /** acks=all needs this many replicas in sync; a topic may set its own value. Default: 2. */
  readonly 'min.insync.replicas': number;
  /** acks=all needs in-sync replicas in this many racks; a topic may set its own value. Default: 1. */
  readonly 'min.insync.racks': number;
  /** The racks that should lead, the best first, with commas between them; a topic may set its own. Default: none. */
  readonly 'leader.preferred.racks': string;
  /** Elect a replica that is not in sync if no other is left; loses records. Default: false. */
  readonly 'unclean.leader.election.enable': boolean;
  /**
   * `sync`: fsync before every acknowledgement; `os`: leave flushing to the operating system, as
   * Kafka does. Default: sync.
   */
  readonly 'flush.mode': 'sync' | 'os';
  /**
   * The maximum number of open connections. Above it, the connection that has been idle the longest
   * is closed. Default: 10,000.
   */
  readonly 'max.connections': number;
  /** The maximum number of open calls and streams of clients. Default: 10,000. */
  readonly 'max.calls': number;
  /** The maximum number of open calls and streams per connection. Default: 500. */
  readonly 'max.calls.per.connection': number;
  /**
   * The memory for records on their way to consumers, of all protocols. As it fills, responses shrink. When it is full,
   * reads wait, and consumers that leave a response unread for 3 s may be disconnected. Default: 384 MiB.
   */
  readonly 'fetch.memory.max.bytes': number;
  /** The largest batch of records, after compression. More than 32 MiB means 32 MiB. Default: 1,048,588. */
  readonly 'message.max.bytes': number;
  /** A new segment file starts when the current one has this size. Default: 1 GiB. */
  readonly 'log.segment.bytes': number;
  /** A new segment file starts when the current one has this age. Default: 7 days. */
  readonly 'log.roll.ms': number;
  /** Log bytes between two entries of the offset index. Default: 4 KiB. */
  readonly 'log.index.interval.bytes': number;
  /** Records older than this are deleted. -1: keep them forever. Default: 7 days. */
  readonly 'log.retention.ms': number;
  /** The oldest records of a partition are deleted above this size. -1: no limit. Default: -1. */
  readonly 'log.retention.bytes': number;
  /** How often the broker looks for segments to delete. Default: 30,000. */
  readonly 'log.retention.check.interval.ms': number;
  /** How long a replica must be without work before it falls quiet. It then costs no CPU, and soon no open file. Default: 10,000. */
  readonly 'replica.quiet.ms': number;
  /**
   * How often each log is read from start to end, to find damage while other replicas still have
   * intact copies. 0: never. Default: 24 h.
   */
  readonly 'log.scrub.interval.ms': number;
  /**
   * The read rate of the checks of `log.scrub.interval.ms`, for all logs of the node together. If
   * the logs are too large for the interval, a check takes longer. Default: 8 MiB.
   */
  readonly 'log.scrub.io.max.bytes.per.second': number;
  /** How often the broker looks for logs of compacted topics to compact. Default: 15,000. */
  readonly 'log.cleaner.backoff.ms': number;
  /**
   * The most memory that compaction uses to find the latest record of each key: 30 bytes per key. A
   * log with more new keys needs several passes. Default: 32 MiB.
   */
  readonly 'log.cleaner.dedupe.buffer.size': number;
  /** How much compaction reads and writes, for all logs of the node together. Default: 64 MiB. */
  readonly 'log.cleaner.io.max.bytes.per.second': number;
  /** Whether clients may delete and purge topics. Default: true. */
  readonly 'delete.topic.enable': boolean;
  /**
   * How long a deleted topic can be restored. 0: it is erased at once. Default: 24 h; 0 in a cluster that was created below
   * metadata.version 13.
   */
  readonly 'deleted.topic.retention.ms'?: number | undefined;
  /** If the deleted topics have more partitions together, the oldest are purged, but never the latest. Default: 5,000. */
  readonly 'deleted.topic.partitions.max': number;
  /**
   * How long the leftover directory of a deleted topic is kept. A directory is left over if the
   * broker was down when the topic was deleted, or if its log was set aside. The time starts when
   * the restarted broker learns of the deletion. Default: 1 h.
   */
  readonly 'deleted.topic.directory.retention.ms': number;
  /**
   * `CreateTime`: records keep the timestamps of their producers. `LogAppendTime`: they get the time
   * of the broker. Default: CreateTime.
   */
  readonly 'log.message.timestamp.type': 'CreateTime' | 'LogAppendTime';
  /** Appends are refused if less than this is free on the disk. Default: 64 MiB. */
  readonly 'log.disk.reserve.bytes': number;
  /**
   * How much new partitions together may keep in the journal before they get files of their own.
   * Also the size of a journal file, up to 32 MiB, and the memory for appends that are not written
   * to their segments yet, up to 24 MiB. 0: no journal; each partition syncs its own files.
   * Default: 32 MiB.
   */
  readonly 'log.young.bytes.max': number;
  /**
   * The maximum number of topics with metrics of their own. If the cluster has more, the first ones
   * by name have them, and the others are counted together as topic "(other)". Default: 200.
   */
  readonly 'metrics.topics.max': number;
  /** The least severe log lines that are written. Default: info. */
  readonly 'log.level': 'debug' | 'info' | 'warn' | 'error' | 'silent';
  /** Human-readable log lines instead of JSON. Default: false. */
  readonly 'log.pretty': boolean;
}

type Derived =
  | 'offsets.topic.replication.factor'
  | 'transaction.state.log.replication.factor'
  | 'advertised.grpc'
  | 'inter.broker.listener.name'
  | 'cluster.listener.names'
  | 'cluster.auth.required';
type Settings = Omit<NodeConfig, Derived> & {
  readonly [Key in Derived]?: NodeConfig[Key] | undefined;
};

/** The settings without a default, each with the advice to show if it is missing. */
const REQUIRED: Readonly<Record<string, string>> = {
  'cluster.id': 'the name of the cluster, the same on every node, for example my-cluster',
  'node.id': 'a number that is unique in the cluster, for example 1',
  'log.dir': 'a data directory used by this node only, for example data/broker-1',
  'controller.quorum.voters':
    'ID@host:port of each controller (or join a cluster with controller.quorum.bootstrap.servers), for example 1@127.0.0.1:9093',
};

export const CONFIG_KEYS: readonly string[] = Object.keys(fields);

export const variableOf = (key: string): string =>
  `RELEVO_${key.toUpperCase().replaceAll('.', '_')}`;

/** Environment variables that Relevo reads, but that are not settings of a node. */
const OTHER_VARIABLES = new Set([
  'RELEVO_BOOTSTRAP',
  'RELEVO_BROKERS',
  'RELEVO_CONFIG',
  'RELEVO_IMAGE',
  'RELEVO_PROFILE',
  'RELEVO_REWRITE',
  // The login variables of the command-line tool, which also runs in a broker's container.
  ...[
    'TLS',
    'CA',
    'CERT',
    'KEY',
    'USER',
    'PASSWORD',
    'PASSWORD_FILE',
    'TOKEN',
    'TOKEN_FILE',
    'MECHANISM',
  ].map(variableOf),
]);

export interface ConfigSources {
  /** The parsed YAML. */
  readonly file?: unknown;
  readonly environment?: Readonly<Record<string, string | undefined>>;
  /** Settings from the command line, with the same keys as in the configuration file. */
  readonly flags?: Readonly<Record<string, string>>;
  /** Names the file in errors. */
  readonly fileName?: string;
}

/** Merges the sources and checks all values; throws a ConfigError with all mistakes. */
export function resolveConfig(sources: ConfigSources): NodeConfig {
  const where = sources.fileName ?? 'the configuration';
  const mistakes: string[] = [];
  const merged: Record<string, unknown> = {};
  const take = (key: string, value: unknown, name: string): void => {
    if (isEmpty(value)) mistakes.push(`${name} is empty: give it a value, or leave it out`);
    else merged[key] = value;
  };
  for (const [key, value] of flatten(sources.file, where)) {
    if (CONFIG_KEYS.includes(key)) take(key, value, key);
    else mistakes.push(unknownKey(key, CONFIG_KEYS, where));
  }
  const variables = new Map(CONFIG_KEYS.map((key) => [variableOf(key), key]));
  for (const [name, value] of Object.entries(sources.environment ?? {})) {
    if (!name.startsWith('RELEVO_') || OTHER_VARIABLES.has(name) || value === undefined) continue;
    const key = variables.get(name);
    if (key === undefined && isServiceLink(name, value)) continue;
    if (key !== undefined) take(key, value, name);
    else mistakes.push(unknownKey(name, variables.keys(), 'the environment'));
  }
  for (const [key, value] of Object.entries(sources.flags ?? {})) {
    if (CONFIG_KEYS.includes(key)) take(key, value, `--set ${key}`);
    else mistakes.push(unknownKey(key, CONFIG_KEYS, 'the flags'));
  }
  const parser = 'controller.quorum.bootstrap.servers' in merged ? joinerSchema : schema;
  const parsed = parser.safeParse({
    ...distantTimeouts(merged),
    ...merged,
    ...sharedAddress(merged),
  });
  if (!parsed.success) mistakes.push(...wrongValues(parsed.error.issues, merged));
  if (mistakes.length === 0 && parsed.success) mistakes.push(...contradictions(parsed.data));
  const config =
    mistakes.length === 0 && parsed.success ? withDerived(parsed.data, merged) : undefined;
  if (config !== undefined) mistakes.push(...securityMistakes(config));
  if (mistakes.length > 0 || config === undefined) {
    const lines = mistakes.map((mistake) => `\n  - ${mistake}`).join('');
    const nothing = sources.file === undefined && Object.keys(merged).length === 0;
    throw new ConfigError(
      `${nothing ? 'nothing is configured' : `${where} cannot be used`}:${lines}` +
        (sources.file === undefined ? SOURCES_HINT : ''),
    );
  }
  return config;
}

function withDerived(settings: Settings, given: Readonly<Record<string, unknown>>): NodeConfig {
  return {
    ...settings,
    // Whoever sets an expiration relies on repeats being recognised for that long.
    ...(given['producer.id.expiration.ms'] !== undefined && {
      'producer.id.min.age.ms': settings['producer.id.expiration.ms'],
    }),
    'advertised.grpc': advertised(settings),
    'offsets.topic.replication.factor':
      settings['offsets.topic.replication.factor'] ??
      Math.min(3, settings['default.replication.factor']),
    'transaction.state.log.replication.factor':
      settings['transaction.state.log.replication.factor'] ??
      Math.min(3, settings['default.replication.factor']),
    'inter.broker.listener.name': interBrokerListener(settings),
    'cluster.listener.names': settings['cluster.listener.names'] ?? clusterListeners(settings),
    'cluster.auth.required':
      settings['cluster.secret.file'] !== '' && (settings['cluster.auth.required'] ?? true),
  };
}

/**
 * Parses the text `given` as a value of the setting `key`. If it is invalid, returns a message that
 * says what is valid.
 */
export function parseSetting(
  key: keyof NodeConfig,
  given: string,
): { readonly value: unknown } | { readonly mistake: string } {
  const parsed = shape[key].safeParse(given);
  if (parsed.success) return { value: parsed.data };
  return {
    mistake: [
      ...wrongValues(
        parsed.error.issues.map(({ message }) => ({ path: [key], message })),
        { [key]: given },
      ),
    ].join('; '),
  };
}

/**
 * Returns the defaults of the timeouts that grow with `cluster.round.trip.ms`. An invalid round
 * trip counts as 0 here; the caller reports it.
 */
function distantTimeouts(given: Readonly<Record<string, unknown>>): Partial<NodeConfig> {
  const roundTripMs = shape['cluster.round.trip.ms'].safeParse(given['cluster.round.trip.ms']).data;
  const extraMs = overDistance({ roundTripMs: roundTripMs ?? 0 }, 0);
  const longer = (key: keyof NodeConfig, byMs: number): Partial<NodeConfig> => ({
    [key]: Number(fields[key].parse(undefined)) + byMs,
  });
  return {
    ...longer('controller.quorum.election.timeout.ms', extraMs),
    // The session timeout grows by three times the extra latency, because a broker waits only a
    // third of that timeout for a controller's answer.
    ...longer('broker.session.timeout.ms', 3 * extraMs),
    ...longer('replica.lag.time.max.ms', 3 * extraMs),
    ...longer('controlled.shutdown.timeout.ms', 3 * extraMs),
  };
}

/**
 * Returns the listener settings that `listener.any` overrides. If its value is invalid it overrides
 * none, so that the mistake is reported only once.
 */
function sharedAddress(
  given: Readonly<Record<string, unknown>>,
): Readonly<Record<string, unknown>> {
  const any = given['listener.any'];
  if (typeof any !== 'string' || parseHostPort(any) === undefined) return {};
  const others = CLIENT_PROTOCOLS.flatMap(({ listenerKey, isOptIn }) =>
    isOptIn === true && !namedAddresses.safeParse(given[listenerKey]).success ? [] : listenerKey,
  );
  return Object.fromEntries(['listener.grpc', 'listener.http', ...others].map((key) => [key, any]));
}

/**
 * Whether a setting's value is blank. Unset variables in a compose file or a template end up that
 * way.
 */
const isEmpty = (value: unknown): boolean =>
  value === null || (typeof value === 'string' && value.trim() === '');

const SOURCES_HINT =
  '\nSettings come from --config FILE (or the file that RELEVO_CONFIG names), from RELEVO_… variables ' +
  '(RELEVO_CLUSTER_ID for cluster.id) and from --set KEY=VALUE; later ones override earlier ones.';

/**
 * Returns a message for each invalid or missing setting, without duplicates, in the order of the
 * keys.
 */
function wrongValues(
  issues: readonly { readonly path: readonly PropertyKey[]; readonly message: string }[],
  given: Readonly<Record<string, unknown>>,
): ReadonlySet<string> {
  const found = new Set<string>();
  for (const { path, message } of issues) {
    const key = String(path[0]);
    const value = given[key];
    const hasLogin =
      typeof value === 'string' && /^\s*(s3|azure|https?):\/\/.*@|\b(sig|AccountKey)=/i.test(value);
    found.add(
      value === undefined
        ? `${key} is not set: set it to ${REQUIRED[key]}`
        : `${key} (${SECRET_SETTINGS.has(key) || hasLogin ? HIDDEN : JSON.stringify(value)}): ${message}`,
    );
  }
  return found;
}

function unknownKey(key: string, known: Iterable<string>, where: string): string {
  const guess = nearest(key, known);
  return `${key}: no such setting in ${where}${guess === undefined ? '' : ` (did you mean ${guess}?)`}`;
}

/** The rules across settings that are broken, one message each. */
export function contradictions(settings: Settings): string[] {
  const found: string[] = [];
  const ids = settings['controller.quorum.voters'].map((voter) => voter.id);
  if (new Set(ids).size !== ids.length) {
    found.push('controller.quorum.voters: duplicate node id');
  }
  if (settings['broker.heartbeat.interval.ms'] * 3 > settings['broker.session.timeout.ms']) {
    found.push(
      'broker.session.timeout.ms must be at least three times broker.heartbeat.interval.ms',
    );
  }
  const demanded = settings['cluster.auth.required'] ?? false;
  if (demanded !== false && settings['cluster.secret.file'] === '') {
    found.push(
      `cluster.auth.required is ${demanded}, but cluster.secret.file is not set: set it to a file with the ` +
        'secret that all nodes share (`relevo secret create FILE` creates one)',
    );
  }
  return [
    ...found,
    ...erasureMistakes(settings['erasure.deadline.ms']),
    ...groupMistakes(settings),
    ...CLIENT_PROTOCOLS.flatMap(({ mistakes }) => mistakes(settings)),
    ...listenerMistakes(settings),
  ];
}

/** The leaves of nested maps, with their keys joined by dots. */
function flatten(value: unknown, where: string, prefix = ''): [string, unknown][] {
  if (value === undefined || value === null) return [];
  if (typeof value !== 'object' || Array.isArray(value)) {
    throw new ConfigError(`${where} must be a map of settings, one "key: value" per line`);
  }
  return Object.entries(value).flatMap(([name, inner]: [string, unknown]): [string, unknown][] => {
    const key = prefix === '' ? name : `${prefix}.${name}`;
    const nested = typeof inner === 'object' && inner !== null && !Array.isArray(inner);
    return nested ? flatten(inner, where, key) : [[key, inner]];
  });
}
