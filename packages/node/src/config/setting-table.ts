/** The table of node settings: the general rows, and those of each feature from its own file. */
import { parseHostPort } from '@relevo/base/host-port';
import {
  METADATA_VERSION,
  OLDEST_RUNNING_LEVEL,
  SUPPORTED_FEATURES,
  highestFeatureLevels,
  finalizedFeatureLevel,
} from '@relevo/controller/cluster/features';
import { JOURNAL_BYTES } from '@relevo/log/journal/shared-write-ahead-journal';
import { z } from 'zod';
import { protocolSettingDefinitions } from './client-protocols.ts';
import { groupSettingDefinitions } from './group-config.ts';
import { httpSettingDefinitions } from './http-config.ts';
import { securitySettingDefinitions } from './security-config.ts';
import { shareCoordinatorSettingDefinitions } from './share-coordinator-config.ts';
import { DEFAULT_LISTENER, namedAddressesSchema } from './listener-addresses.ts';
import {
  GIB,
  KIB,
  MIB,
  booleanSettingSchema,
  integerRangeSettingSchema,
  listSettingSchema,
  millisecondsSettingSchema,
  oneOfSettingSchema,
  textSettingSchema,
} from './setting-types.ts';
import type { SettingDefinitions } from './setting-types.ts';
import { transactionSettingDefinitions } from './transaction-config.ts';
import { archiveSettingDefinitions } from './archive-config.ts';

const HTTP_ERROR = 'must be host:port, for example 127.0.0.1:9094, or none';
const httpAddress = z
  .string({ error: HTTP_ERROR })
  .refine((address) => address === 'none' || parseHostPort(address) !== undefined, {
    error: HTTP_ERROR,
  });

const ROLES = ['broker', 'controller'] as const;
const ROLES_ERROR = 'must be broker, controller, or both with a comma between them';
const roles = listSettingSchema(z.enum(ROLES, { error: ROLES_ERROR }), ROLES_ERROR);

const NAMES_ERROR = 'must be names of listeners in listener.grpc, separated by commas';
const names = listSettingSchema(z.string().min(1, { error: NAMES_ERROR }), NAMES_ERROR);

const VOTER = /^(\d+)@(.+)$/;
const VOTER_ERROR = 'each voter must be ID@host:port, for example 1@127.0.0.1:9093';
const voters = listSettingSchema(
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

const throttle = integerRangeSettingSchema(0, Number.MAX_SAFE_INTEGER).optional();
const SERVER_ERROR = 'each server must be host:port, for example 127.0.0.1:9093';
const servers = listSettingSchema(
  z.string().refine((server) => !server.includes('@') && parseHostPort(server) !== undefined, {
    error: SERVER_ERROR,
  }),
  SERVER_ERROR,
);

const KAFKA_RACK_SELECTOR = 'org.apache.kafka.common.replica.RackAwareReplicaSelector';
const METADATA_VERSION_MAX = finalizedFeatureLevel(
  highestFeatureLevels(SUPPORTED_FEATURES),
  METADATA_VERSION,
);

/** All settings of a node, in the order of docs/reference/settings.md. */
export const NODE_SETTING_TABLE = {
  'cluster.id': {
    schema: textSettingSchema().regex(
      /^[A-Za-z0-9_-]{1,64}$/,
      'must be 1 to 64 characters of A-Z a-z 0-9 _ -',
    ),
    text: 'The name of the cluster; nodes of different clusters refuse each other.',
    ifMissing: 'the name of the cluster, the same on every node, for example my-cluster',
  },
  'node.id': {
    schema: integerRangeSettingSchema(0, 2 ** 31 - 1),
    text: 'The id of the node, unique in the cluster.',
    ifMissing: 'a number that is unique in the cluster, for example 1',
  },
  'process.roles': {
    schema: roles.default(['broker', 'controller']),
    text: 'What the node does: store records, vote on the cluster metadata, or both.',
    defaultText: 'both',
  },
  'broker.rack': {
    schema: textSettingSchema().default(''),
    text: 'The rack of this node. The replicas of a partition are spread over racks.',
    defaultText: 'no rack',
  },
  'replica.selector.class': {
    schema: oneOfSettingSchema('none', 'rack-aware', KAFKA_RACK_SELECTOR).default('none'),
    text: "With `rack-aware`, or Kafka's class name for it, consumers read from a replica in their rack.",
  },
  'log.dir': {
    schema: z.string({ error: 'must be the path of a directory' }).min(1, 'must not be empty'),
    text:
      'The data directory, used by this node only. In a file it is relative to the file, elsewhere ' +
      'to the working directory.',
    ifMissing: 'a data directory used by this node only, for example data/broker-1',
  },
  'listener.grpc': {
    schema: namedAddressesSchema.default([
      { listener: DEFAULT_LISTENER, address: '127.0.0.1:9093' },
    ]),
    text:
      'Where gRPC listens, for clients and other nodes: one address, or a named one for each ' +
      'network that callers come from.',
  },
  'listener.http': {
    schema: httpAddress.default('127.0.0.1:9094'),
    text: 'Where HTTP listens, for /metrics, /healthz, /readyz and `http.api`, or `none`.',
  },
  'listener.any': {
    schema: httpAddress.default('none'),
    text:
      'One port for everything: the first bytes of a connection tell whether it is gRPC, HTTP, ' +
      'Kafka or MQTT. Then `listener.grpc`, `listener.http` and `listener.kafka` are not used, and ' +
      '`listener.mqtt` only turns MQTT on.',
  },
  'advertised.grpc': {
    schema: namedAddressesSchema.optional(),
    text: 'The address that callers of each listener are told to connect to.',
    defaultText: 'the listen address',
  },
  'inter.broker.listener.name': {
    schema: textSettingSchema().optional(),
    text: 'The listener that other nodes connect to.',
    defaultText: 'the first',
  },
  'cluster.listener.names': {
    schema: names.optional(),
    text:
      'The listeners that serve the internal services (controllers and replication); all others ' +
      'serve clients only.',
    defaultText:
      "`inter.broker.listener.name`, and the listener of this node's address in `controller.quorum.voters`",
  },
  'cluster.secret.file': {
    schema: z.string({ error: 'must be the path of a file' }).default(''),
    text:
      'A file with the secret that the nodes of the cluster use to authenticate each other: one or ' +
      'two secrets, one per line. The node authenticates itself with the first, and accepts both ' +
      'from others. Only its owner may write it, and only its group may also read it.',
  },
  'cluster.auth.required': {
    schema: z
      .union([booleanSettingSchema, z.literal('auto')], { error: 'must be true, false or auto' })
      .optional(),
    text:
      'Whether callers of the internal services must authenticate. `auto` is for the rolling ' +
      'restart that introduces a secret: authentication becomes mandatory as soon as all nodes ' +
      'support it. A node without a secret or `cluster.node.subjects` offers these services beyond ' +
      'loopback only if this is set to `false`.',
    defaultText: 'true with a secret',
  },
  'cluster.round.trip.ms': {
    schema: integerRangeSettingSchema(0, 400).default(0),
    text:
      'The round trip between the two nodes that are farthest apart, the same on every node. The ' +
      'timeouts between nodes grow with it, except those that are set explicitly.',
  },
  'controller.quorum.voters': {
    schema: voters,
    text:
      '`ID@host:port` of the controllers that found the cluster, the same on each of them. Other ' +
      'nodes use it to find the cluster. It need not change when the voters do. A node needs this ' +
      'or `controller.quorum.bootstrap.servers`.',
    ifMissing:
      'ID@host:port of each controller (or join a cluster with ' +
      'controller.quorum.bootstrap.servers), for example 1@127.0.0.1:9093',
  },
  'controller.quorum.bootstrap.servers': {
    schema: servers.default([]),
    text:
      'The gRPC `host:port` of some nodes of an existing cluster, for a node that joins it. A node ' +
      'with this setting never founds a cluster.',
  },
  'controller.quorum.election.timeout.ms': {
    schema: millisecondsSettingSchema(50).default(500),
    text: 'A follower waits between this and twice this for its leader before it starts an election.',
  },
  'controller.quorum.heartbeat.interval.ms': {
    schema: millisecondsSettingSchema(10).default(100),
    text: 'How often the leader of the controllers sends a heartbeat to the others.',
  },
  'controller.quorum.resolve.timeout.ms': {
    schema: millisecondsSettingSchema(1000).default(60_000),
    text:
      'How long a starting node waits until it can resolve the host names of a majority of the ' +
      'voters. After that it exits.',
  },
  'metadata.version.max': {
    schema: integerRangeSettingSchema(
      OLDEST_RUNNING_LEVEL,
      METADATA_VERSION_MAX,
      '. Raise a lower one while all nodes run Relevo 0.5, or upgrade with a full stop (docs/operating/upgrading.md)',
    ).optional(),
    text:
      'The cluster does not use a higher metadata.version while a node has this setting. Without ' +
      'it, the cluster uses new features as soon as all nodes support them, and then there is no ' +
      'way back to the earlier version of Relevo. So set it on one node before an upgrade, to the ' +
      'level that `relevo cluster status --json` shows, and remove it later.',
    defaultText: 'no limit',
  },
  'broker.heartbeat.interval.ms': {
    schema: millisecondsSettingSchema(10).default(250),
    text: 'How often a broker sends a heartbeat to the active controller.',
  },
  'broker.session.timeout.ms': {
    schema: millisecondsSettingSchema(100).default(1500),
    text: 'A broker that sends no heartbeat for this long is fenced.',
  },
  'replica.lag.time.max.ms': {
    schema: millisecondsSettingSchema(100).default(5000),
    text: 'A follower that lags for this long leaves the in-sync set.',
  },
  'leader.handback.delay.ms': {
    schema: millisecondsSettingSchema(0).default(2000),
    text: 'How long the preferred leader must be in sync before it becomes leader again.',
  },
  'broker.auto.degrade.enable': {
    schema: booleanSettingSchema.default(true),
    text: 'Whether the controller degrades a broker that is slow, or is fenced repeatedly.',
    scope: 'cluster',
  },
  'dns.cache.ms': {
    schema: millisecondsSettingSchema(0).optional(),
    text: "How long DNS may give a node's old IP address.",
    defaultText: "30,000 for a pod's name in Kubernetes, otherwise 0",
  },
  'controlled.shutdown.timeout.ms': {
    schema: millisecondsSettingSchema(0).default(10_000),
    text: 'How long a shutdown waits for leadership to move to other brokers.',
  },
  'balancer.mode': {
    schema: oneOfSettingSchema('auto', 'suggest', 'off').optional(),
    text:
      'With `auto`, the controller evens out the brokers and replaces lost ones. With `suggest`, ' +
      'it logs that it would.',
    defaultText: '`auto`; `suggest` in a cluster that was created below metadata.version 8',
    scope: 'cluster',
  },
  'balancer.lost.broker.delay.ms': {
    schema: millisecondsSettingSchema(1000).default(900_000),
    text: 'A broker that is away for this long is lost: the balancer rebuilds its replicas on others.',
    scope: 'cluster',
  },
  'balancer.moves.per.broker': {
    schema: integerRangeSettingSchema(1, 1000).default(10),
    text: "How many of the balancer's moves a broker sends or receives at a time.",
    scope: 'cluster',
  },
  'leader.replication.throttled.rate': {
    schema: throttle,
    text:
      'The bytes per second that this broker sends to replicas that are being moved, in topics ' +
      'with `leader.replication.throttled.replicas`.',
    defaultText: 'no limit',
    scope: 'broker',
  },
  'follower.replication.throttled.rate': {
    schema: throttle,
    text:
      'The bytes per second that this broker receives for replicas that are being moved, in topics ' +
      'with `follower.replication.throttled.replicas`.',
    defaultText: 'no limit',
    scope: 'broker',
  },
  'replica.alter.log.dirs.io.max.bytes.per.second': {
    schema: throttle,
    text: "Kafka's tools set it. It has no effect, because a broker has only one data directory.",
    defaultText: 'no limit',
    scope: 'broker',
  },
  'num.partitions': {
    schema: integerRangeSettingSchema(1, 100_000).default(1),
    text:
      'Partitions of a topic that is created without a partition count. A topic can have at most ' +
      '10,000: with a higher value, each new topic needs a count of its own.',
    scope: 'cluster',
  },
  'max.broker.partitions': {
    schema: integerRangeSettingSchema(1, 2 ** 31 - 1).optional(),
    text:
      'The most replicas on one broker. New topics, partitions and reassignments that would exceed ' +
      'it are refused.',
    defaultText: 'no limit',
    scope: 'cluster',
  },
  'default.replication.factor': {
    schema: integerRangeSettingSchema(1, 32_767).default(3),
    text: 'Replicas of a topic that is created without a replication factor.',
    scope: 'cluster',
  },
  'min.insync.replicas': {
    schema: integerRangeSettingSchema(1, 32_767).default(2),
    text: 'acks=all needs this many replicas in sync; a topic may set its own value.',
    scope: 'cluster',
  },
  'min.insync.racks': {
    schema: integerRangeSettingSchema(1, 32_767).default(1),
    text: 'acks=all needs in-sync replicas in this many racks; a topic may set its own value.',
    scope: 'cluster',
  },
  'leader.preferred.racks': {
    schema: textSettingSchema().default(''),
    text: 'The racks that should lead, the best first, with commas between them; a topic may set its own.',
    scope: 'cluster',
  },
  'unclean.leader.election.enable': {
    schema: booleanSettingSchema.default(false),
    text: 'Elect a replica that is not in sync if no other is left; loses records.',
    scope: 'cluster',
  },
  'flush.mode': {
    schema: oneOfSettingSchema('sync', 'os').default('sync'),
    text: '`sync`: fsync before every acknowledgement; `os`: leave flushing to the operating system, as Kafka does.',
    scope: 'cluster',
  },
  'fetch.memory.max.bytes': {
    schema: integerRangeSettingSchema(12 * 1024 * 1024, 2 ** 40).default(384 * 1024 * 1024),
    defaultText: '`402653184` (384 MiB); less below 1 GiB of memory',
    text:
      'The memory for records on their way to consumers, of all protocols. As it fills, responses ' +
      'shrink. When it is full, reads wait, and consumers that leave a response unread for 3 s may ' +
      'be disconnected.',
  },
  'max.connections': {
    schema: integerRangeSettingSchema(1, 1_000_000).default(10_000),
    text:
      'The maximum number of open connections. Above it, the connection that has been idle the ' +
      'longest is closed. A low limit of open files allows fewer.',
    scope: 'broker',
  },
  'max.calls': {
    schema: integerRangeSettingSchema(1, 1_000_000).default(10_000),
    text: 'The maximum number of open calls and streams of clients.',
    scope: 'broker',
  },
  'max.calls.per.connection': {
    schema: integerRangeSettingSchema(1, 1000).default(500),
    text: 'The maximum number of open calls and streams per connection.',
    scope: 'broker',
  },
  'message.max.bytes': {
    schema: integerRangeSettingSchema(0, 2 * GIB - 1).default(MIB + 12),
    text: 'The largest batch of records, after compression. More than 32 MiB means 32 MiB.',
    scope: 'broker',
  },
  'log.segment.bytes': {
    schema: integerRangeSettingSchema(64 * KIB, 2 * GIB - 1).default(GIB),
    text: 'A new segment file starts when the current one has this size.',
    scope: 'broker',
  },
  'log.roll.ms': {
    schema: integerRangeSettingSchema(1000, Number.MAX_SAFE_INTEGER).default(7 * 24 * 3600 * 1000),
    text: 'A new segment file starts when the current one has this age.',
    scope: 'broker',
  },
  'log.index.interval.bytes': {
    schema: integerRangeSettingSchema(0, 2 ** 31 - 1).default(4 * KIB),
    text: 'Log bytes between two entries of the offset index.',
    scope: 'broker',
  },
  'log.retention.ms': {
    schema: integerRangeSettingSchema(-1, Number.MAX_SAFE_INTEGER).default(7 * 24 * 3600 * 1000),
    text: 'Records are deleted this long after the later of their timestamp and their arrival. -1: keep them forever.',
    scope: 'broker',
  },
  'log.retention.bytes': {
    schema: integerRangeSettingSchema(-1, Number.MAX_SAFE_INTEGER).default(-1),
    text: 'The oldest records of a partition are deleted above this size. -1: no limit.',
    scope: 'broker',
  },
  'log.retention.check.interval.ms': {
    schema: millisecondsSettingSchema(100).default(30_000),
    text: 'How often the broker looks for segments to delete.',
  },
  'replica.quiet.ms': {
    schema: millisecondsSettingSchema(500).default(10_000),
    text:
      'How long a replica must be without work before it falls quiet. It then costs no CPU, and ' +
      'soon no open file.',
  },
  'log.scrub.interval.ms': {
    schema: integerRangeSettingSchema(0, Number.MAX_SAFE_INTEGER).default(24 * 3600 * 1000),
    text:
      'How often each log is read from start to end, to find damage while other replicas still ' +
      'have intact copies. 0: never.',
  },
  'log.scrub.io.max.bytes.per.second': {
    schema: integerRangeSettingSchema(64 * KIB, Number.MAX_SAFE_INTEGER).default(8 * MIB),
    text:
      'The read rate of the checks of `log.scrub.interval.ms`, for all logs of the node together. ' +
      'If the logs are too large for the interval, a check takes longer.',
    scope: 'broker',
  },
  'log.cleaner.backoff.ms': {
    schema: millisecondsSettingSchema(10).default(15_000),
    text: 'How often the broker looks for logs of compacted topics to compact.',
  },
  'log.cleaner.dedupe.buffer.size': {
    schema: integerRangeSettingSchema(64 * KIB, 2 * GIB - 1).default(32 * MIB),
    defaultText: '`33554432` (32 MiB); less below 1 GiB of memory',
    text:
      'The most memory that compaction uses to find the latest record of each key: 30 bytes per ' +
      'key. A log with more new keys needs several passes.',
    scope: 'broker',
  },
  'log.cleaner.io.max.bytes.per.second': {
    schema: integerRangeSettingSchema(64 * KIB, Number.MAX_SAFE_INTEGER).default(64 * MIB),
    text: 'How much compaction reads and writes, for all logs of the node together.',
    scope: 'broker',
  },
  'delete.topic.enable': {
    schema: booleanSettingSchema.default(true),
    text: 'Whether clients may delete and purge topics.',
  },
  'deleted.topic.retention.ms': {
    schema: integerRangeSettingSchema(0, 3650 * 24 * 3600 * 1000).optional(),
    text: 'How long a deleted topic can be restored. 0: it is erased at once.',
    defaultText: '24 h; 0 in a cluster that was created below metadata.version 13',
    scope: 'cluster',
  },
  'deleted.topic.partitions.max': {
    schema: integerRangeSettingSchema(1, 1_000_000).default(5000),
    text: 'If the deleted topics have more partitions together, the oldest are purged, but never the latest.',
    scope: 'cluster',
  },
  'deleted.topic.directory.retention.ms': {
    schema: millisecondsSettingSchema(0).default(3_600_000),
    text:
      'How long the leftover directory of a deleted topic is kept. A directory is left over if the ' +
      'broker was down when the topic was deleted, or if its log was set aside. The time starts ' +
      'when the restarted broker learns of the deletion.',
  },
  'log.message.timestamp.type': {
    schema: oneOfSettingSchema('CreateTime', 'LogAppendTime').default('CreateTime'),
    text:
      '`CreateTime`: records keep the timestamps of their producers. `LogAppendTime`: they get the ' +
      'time of the broker.',
    scope: 'broker',
  },
  'log.disk.reserve.bytes': {
    schema: integerRangeSettingSchema(0, Number.MAX_SAFE_INTEGER).default(64 * MIB),
    text: 'Appends are refused if less than this is free on the disk.',
  },
  'log.young.bytes.max': {
    schema: integerRangeSettingSchema(0, 1024 * MIB).default(JOURNAL_BYTES),
    defaultText: '`33554432` (32 MiB); less below 1 GiB of memory',
    text:
      'How much new partitions together may keep in the journal before they get files of their ' +
      'own. Also the size of a journal file, up to 32 MiB, and the memory for appends that are not ' +
      'written to their segments yet, up to 24 MiB. 0: no journal; each partition syncs its own ' +
      'files.',
  },
  ...archiveSettingDefinitions,
  ...groupSettingDefinitions,
  ...shareCoordinatorSettingDefinitions,
  ...transactionSettingDefinitions,
  ...protocolSettingDefinitions,
  ...securitySettingDefinitions,
  ...httpSettingDefinitions,
  'metrics.topics.max': {
    schema: integerRangeSettingSchema(0, 100_000).default(200),
    text:
      'The maximum number of topics with metrics of their own. If the cluster has more, the first ' +
      'ones by name have them, and the others are counted together as topic "(other)".',
  },
  'log.level': {
    schema: oneOfSettingSchema('debug', 'info', 'warn', 'error', 'silent').default('info'),
    text: 'The least severe log lines that are written.',
    scope: 'broker',
  },
  'log.pretty': {
    schema: booleanSettingSchema.default(false),
    text: 'Human-readable log lines instead of JSON.',
  },
} satisfies SettingDefinitions;
