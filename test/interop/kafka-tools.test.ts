/**
 * Kafka's command-line tools against a cluster. docs/reference/kafka-tools.md says where they differ.
 * Without Maven, the tests are skipped.
 */
import { mkdirSync, readFileSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../lib/cluster.ts';
import { untilMetadataIsCurrent } from '../lib/current-metadata.ts';
import type { LineProcess } from '../lib/line-process.ts';
import { until } from '../lib/wait.ts';
import { runTool, startTools } from './kafka-tools.ts';

let cluster: TestCluster;
let java: LineProcess | undefined;
let whyNot = '';

beforeAll(async () => {
  const started = await startTools();
  if (typeof started === 'string') {
    whyNot = started;
    return;
  }
  java = started;
  cluster = await TestCluster.start({
    settings: { ...LONG_TIMEOUTS, 'log.young.bytes.max': 0, 'group.initial.rebalance.delay.ms': 0 },
  });
});

afterAll(async () => {
  java?.signal('SIGKILL');
  await cluster?.destroy();
});

/**
 * `BOOTSTRAP` stands for the addresses of the brokers, `DATA` for a log of broker 1, and `DELETED` for a file that says
 * which records to delete.
 */
interface Tool {
  readonly tool: string;
  readonly args: string;
  readonly input?: string;
  readonly prints: readonly (string | RegExp)[];
  /** Default: 0. */
  readonly code?: number;
}

const server = '--bootstrap-server BOOTSTRAP';

const TOOLS: readonly Tool[] = [
  {
    tool: 'TopicCommand',
    args: `${server} --create --topic orders --partitions 3 --replication-factor 3 --config retention.ms=86400000 --config flush.ms=1000`,
    prints: ['Created topic orders.'],
  },
  {
    tool: 'TopicCommand',
    args: `${server} --create --topic by.default`,
    prints: ['Created topic by.default.'],
  },
  { tool: 'TopicCommand', args: `${server} --list`, prints: [/^by\.default$/m, /^orders$/m] },
  {
    tool: 'TopicCommand',
    args: `${server} --describe --topic orders`,
    prints: [
      /PartitionCount: 3\s+ReplicationFactor: 3/,
      'retention.ms=86400000',
      /Partition: 2\s+Leader: [123]/,
    ],
  },
  {
    tool: 'TopicCommand',
    args: `${server} --alter --topic orders --partitions 4`,
    prints: [],
  },
  {
    tool: 'TopicCommand',
    args: `${server} --describe --unavailable-partitions`,
    prints: [/^\s*$/],
  },
  {
    tool: 'ConsoleProducer',
    args: `${server} --topic orders --reader-property parse.key=true --reader-property key.separator=:`,
    input: 'a:1\nb:2\nc:3\nd:4\n',
    prints: [],
  },
  {
    tool: 'consumer.ConsoleConsumer',
    args: `${server} --topic orders --from-beginning --max-messages 4 --timeout-ms 20000 --formatter-property print.key=true --formatter-property key.separator=:`,
    prints: [/^a:1$/m, /^b:2$/m, /^c:3$/m, /^d:4$/m, 'Processed a total of 4 messages'],
  },
  {
    tool: 'consumer.ConsoleConsumer',
    args: `${server} --topic orders --from-beginning --group billing --max-messages 4 --timeout-ms 20000`,
    prints: ['Processed a total of 4 messages'],
  },
  {
    tool: 'consumer.ConsoleConsumer',
    args: `${server} --topic orders --from-beginning --group newer --command-property group.protocol=consumer --max-messages 4 --timeout-ms 20000`,
    prints: ['Processed a total of 4 messages'],
  },
  {
    tool: 'consumer.group.ConsumerGroupCommand',
    args: `${server} --list`,
    prints: [/^billing$/m],
  },
  {
    tool: 'consumer.group.ConsumerGroupCommand',
    args: `${server} --describe --group billing`,
    prints: [/billing\s+orders\s+\d/, /CURRENT-OFFSET\s+LOG-END-OFFSET\s+LAG/],
  },
  {
    tool: 'consumer.group.ConsumerGroupCommand',
    args: `${server} --describe --group billing --state`,
    prints: [/billing\s+.*Empty/],
  },
  {
    tool: 'consumer.group.ConsumerGroupCommand',
    args: `${server} --group billing --topic orders --reset-offsets --to-earliest --execute`,
    prints: [/billing\s+orders\s+\d\s+0/],
  },
  {
    tool: 'consumer.group.ConsumerGroupCommand',
    args: `${server} --group billing --topic orders --delete-offsets`,
    prints: [/orders\s+3\s+Successful/],
  },
  {
    tool: 'consumer.group.ConsumerGroupCommand',
    args: `${server} --group billing --delete`,
    prints: ["Deletion of requested consumer groups ('billing') was successful."],
  },
  { tool: 'GroupsCommand', args: `${server} --list`, prints: [] },
  {
    tool: 'ConfigCommand',
    args: `${server} --alter --entity-type topics --entity-name orders --add-config cleanup.policy=[compact,delete],segment.ms=100`,
    prints: ['Completed updating config for topic orders.'],
  },
  {
    tool: 'ConfigCommand',
    args: `${server} --describe --entity-type topics --entity-name orders`,
    prints: ['cleanup.policy=compact,delete', 'DYNAMIC_TOPIC_CONFIG:segment.ms=100'],
  },
  {
    tool: 'ConfigCommand',
    args: `${server} --alter --entity-type topics --entity-name orders --delete-config cleanup.policy,segment.ms`,
    prints: ['Completed updating config for topic orders.'],
  },
  {
    tool: 'ConfigCommand',
    args: `${server} --describe --all --entity-type brokers --entity-name 1`,
    prints: ['num.partitions=1', 'STATIC_BROKER_CONFIG:log.dirs='],
  },
  {
    tool: 'ConfigCommand',
    args: `${server} --alter --entity-type brokers --entity-name 1 --add-config broker.rack=a`,
    prints: ['change the configuration of the broker, and restart it'],
    code: 1,
  },
  ...[
    ['--alter --broker-defaults --add-config log.roll.ms=7200000', 'Completed updating default'],
    ['--alter --broker 1 --add-config log.roll.ms=3600000', 'Completed updating config for broker'],
    [
      '--describe --entity-type brokers',
      'log.roll.ms=3600000 sensitive=false synonyms={DYNAMIC_BROKER_CONFIG:log.roll.ms=3600000, ' +
        'DYNAMIC_DEFAULT_BROKER_CONFIG:log.roll.ms=7200000, DEFAULT_CONFIG:log.roll.ms=604800000}',
    ],
    ['--alter --broker 1 --delete-config log.roll.ms', 'Completed updating config for broker'],
    ['--describe --broker-defaults', 'log.roll.ms=7200000'],
    ['--alter --broker-logger 2 --add-config root=WARN', 'Completed updating config for'],
    ['--describe --broker-logger 2', 'root=WARN'],
  ].map(([args, printed = '']) => ({
    tool: 'ConfigCommand',
    args: `${server} ${args}`,
    prints: [printed],
  })),
  {
    tool: 'VerifiableProducer',
    args: `${server} --topic orders --max-messages 100 --acks -1`,
    // It prints the rest when its process ends.
    prints: ['startup_complete'],
  },
  {
    tool: 'VerifiableConsumer',
    args: `${server} --topic orders --group-id verify --max-messages 100 --reset-policy earliest`,
    prints: [/"name":"records_consumed"/, /"name":"shutdown_complete"/],
  },
  {
    tool: 'ProducerPerformance',
    args: '--topic by.default --num-records 5000 --record-size 100 --throughput -1 --producer-props bootstrap.servers=BOOTSTRAP acks=all',
    prints: [/5000 records sent/],
  },
  {
    tool: 'ConsumerPerformance',
    args: `${server} --topic by.default --messages 5000 --timeout 20000`,
    prints: [/, 5000, /],
  },
  {
    tool: 'EndToEndLatency',
    args: `${server} --topic by.default --num-records 100 --record-size 100 --producer-acks all`,
    prints: [/Percentiles: 50th = \d+/],
  },
  { tool: 'GetOffsetShell', args: `${server} --topic by.default`, prints: ['by.default:0:5100'] },
  {
    tool: 'GetOffsetShell',
    args: `${server} --topic-partitions by.default:0 --time earliest`,
    prints: ['by.default:0:0'],
  },
  {
    tool: 'TransactionsCommand',
    args: `${server} describe-producers --topic by.default --partition 0`,
    prints: [/ProducerId\s+ProducerEpoch/, /\b4999\b/],
  },
  {
    tool: 'DeleteRecordsCommand',
    args: `${server} --offset-json-file DELETED`,
    prints: [/partition: by.default-0\s+low_watermark: 50/],
  },
  {
    tool: 'LogDirsCommand',
    args: `${server} --describe --topic-list orders`,
    prints: ['"partition":"orders-0"', '"offsetLag":0'],
  },
  {
    tool: 'LeaderElectionCommand',
    args: `${server} --election-type PREFERRED --all-topic-partitions`,
    prints: [],
  },
  {
    tool: 'LeaderElectionCommand',
    args: `${server} --election-type UNCLEAN --topic orders --partition 0`,
    prints: ['set unclean.leader.election.enable=true'],
    code: 1,
  },
  {
    tool: 'MetadataQuorumCommand',
    args: `${server} describe --status`,
    prints: [/LeaderId:\s+[123]/, /CurrentVoters:.*"id": 3/],
  },
  {
    tool: 'MetadataQuorumCommand',
    args: `${server} describe --replication`,
    prints: [/Leader/, /Follower/],
  },
  {
    tool: 'FeatureCommand',
    args: `${server} describe`,
    prints: [
      /group.version\s.*FinalizedVersionLevel: 1/,
      /metadata.version\s.*FinalizedVersionLevel: 4\.2-IV0/,
    ],
  },
  { tool: 'ClusterTool', args: `cluster-id ${server}`, prints: ['Cluster ID: '] },
  { tool: 'ClusterTool', args: `list-endpoints ${server}`, prints: [/127\.0\.0\.1/] },
  {
    tool: 'BrokerApiVersionsCommand',
    args: server,
    prints: [/Produce\(0\): 0 to 13/, /CreateTopics\(19\): 2 to 7/],
  },
  {
    tool: 'reassign.ReassignPartitionsCommand',
    args: `${server} --list`,
    prints: ['No partition reassignments found.'],
  },
  { tool: 'ClientMetricsCommand', args: `${server} --list`, prints: [/^\s*$/] },
  {
    tool: 'AclCommand',
    args: `${server} --list`,
    prints: ['SecurityDisabledException'],
    code: 1,
  },
  { tool: 'DumpLogSegments', args: '--files DATA --deep-iteration', prints: ['isvalid: true'] },
  {
    tool: 'TopicCommand',
    args: `${server} --create --topic wrong --replication-factor 9`,
    prints: ['start more, or use a replication factor up to 3'],
    code: 1,
  },
  { tool: 'TopicCommand', args: `${server} --delete --topic orders`, prints: [] },
  {
    tool: 'TopicCommand',
    args: `${server} --describe --topic orders`,
    prints: ["Topic 'orders' does not exist as expected"],
    code: 1,
  },
];

const shareGroups = (args: string, ...prints: Tool['prints']): Tool => ({
  tool: 'consumer.group.ShareGroupCommand',
  args: `${server} ${args}`,
  prints,
});

const QUEUE_TOOLS: readonly Tool[] = [
  { tool: 'TopicCommand', args: `${server} --create --topic mail.jobs --partitions 1`, prints: [] },
  { tool: 'ConsoleProducer', args: `${server} --topic mail.jobs`, input: 'a\nb\nc\n', prints: [] },
  {
    tool: 'ConfigCommand',
    args: `${server} --alter --group mail --add-config share.auto.offset.reset=earliest`,
    prints: ['Completed updating config for group mail'],
  },
  {
    tool: 'ConfigCommand',
    args: `${server} --describe --group mail`,
    prints: ['share.auto.offset.reset=earliest'],
  },
  {
    tool: 'consumer.ConsoleShareConsumer',
    args: `${server} --topic mail.jobs --group mail --max-messages 3`,
    prints: [/^a\nb\nc$/m],
  },
  shareGroups('--describe --group mail --state', /mail\s.*Empty\s+0/),
  shareGroups('--describe --group mail', /mail\s+mail.jobs\s+0\s+3\s+0/),
  shareGroups('--list', /^mail$/m),
  shareGroups(
    '--reset-offsets --group mail --topic mail.jobs --to-earliest --execute',
    /mail.jobs\s+0\s+0/,
  ),
  shareGroups('--describe --group mail', /mail\s+mail.jobs\s+0\s+0\s+3/),
  shareGroups('--delete-offsets --group mail --topic mail.jobs', /mail.jobs\s+Successful/),
  shareGroups('--delete --group mail', 'was successful'),
];

test.for([...TOOLS, ...QUEUE_TOOLS])('$tool $args', async (one, context) => {
  if (java === undefined) {
    console.warn(`SKIPPED: Kafka's tools cannot be started: ${whyNot}`);
    context.skip();
    return;
  }
  await untilMetadataIsCurrent(cluster);
  const { code, printed } = await run(java, one);
  if (process.env['RELEVO_SHOW'] === '1') console.log(`${one.tool} ${one.args}\n${printed}`);
  expect([code, printed]).toEqual([one.code ?? 0, expect.any(String)]);
  for (const part of one.prints) expect(printed).toMatch(part);
});

test('kafka-reassign-partitions plans, throttles, lists, cancels, verifies and rolls back', async (context) => {
  const tools = java ?? context.skip();
  const call = async (tool: string, args: string): Promise<string> => {
    await untilMetadataIsCurrent(cluster);
    const { code, printed } = await run(tools, { tool, args, prints: [] });
    expect([code, printed]).toEqual([0, expect.any(String)]);
    return printed;
  };
  const reassign = (args: string): Promise<string> =>
    call('reassign.ReassignPartitionsCommand', `${server} ${args}`);
  const fileOf = (name: string, text = ''): string => {
    writeFileSync(join(cluster.directory, name), text);
    return join(cluster.directory, name);
  };
  const throttles = async (): Promise<string> =>
    (await call('ConfigCommand', `${server} --describe --topic moved`)) +
    (await call('ConfigCommand', `${server} --describe --broker 3`));
  const verified = (plan: string): Promise<string> =>
    until('the move to end', async () => {
      const printed = await reassign(`--verify ${plan}`);
      return printed.includes('Clearing broker-level throttles') && printed;
    });
  await call('TopicCommand', `${server} --create --topic moved --replica-assignment 1`);
  await call(
    'ProducerPerformance',
    '--topic moved --num-records 40 --record-size 100000 --throughput -1 --producer-props bootstrap.servers=BOOTSTRAP',
  );
  const topics = fileOf('topics.json', '{"version":1,"topics":[{"topic":"moved"}]}');
  const generated = await reassign(
    `--generate --topics-to-move-json-file ${topics} --broker-list 3`,
  );
  // So the rollback also needs AlterReplicaLogDirs.
  expect(generated).toContain(cluster.broker(1).directory);
  const [back = '', plan = ''] = (generated.match(/^\{.*/gm) ?? []).map(
    (text, at) => `--reassignment-json-file ${fileOf(`plan-${at}.json`, text)}`,
  );

  expect(await reassign(`--execute ${plan} --throttle 1000`)).toMatch('Successfully started');
  expect(await throttles()).toMatch(/throttled.replicas=0:3[^]*throttled.rate=1000/);
  expect(await reassign('--list')).toMatch('moved-0: replicas: 3,1. adding: 3. removing: 1.');
  expect(await reassign(`--verify ${plan}`)).toMatch('moved-0 is still in progress');
  expect(await reassign(`--cancel ${plan}`)).toMatch('Successfully cancelled');
  expect(await reassign('--list')).toMatch('No partition reassignments found.');

  await reassign(`--execute ${plan} --throttle 1000`);
  await reassign(`--execute ${plan} --additional --throttle 1000000000`);
  expect(await verified(plan)).toMatch('moved-0 is completed');
  expect(await throttles()).not.toMatch('throttled');
  await reassign(`--execute ${back}`);
  expect(await verified(back)).toMatch('moved-0 is completed');
  expect(await call('GetOffsetShell', `${server} --topic moved`)).toMatch('moved:0:40');
});

test('kafka-metadata-quorum removes a running controller, and adds it again', async (context) => {
  const tools = java;
  if (tools === undefined) return context.skip();
  const copy = join(cluster.directory, 'controller-3');
  const meta = readFileSync(join(cluster.broker(3).directory, 'meta.properties'), 'utf8');
  const directoryId = /directory\.id=(\S+)/.exec(meta)?.[1];
  const settings = [
    ...['node.id=3', 'process.roles=broker,controller', `log.dirs=${copy}`],
    ...[
      `listeners=CONTROLLER://${cluster.broker(3).address}`,
      'controller.listener.names=CONTROLLER',
    ],
  ];
  mkdirSync(copy);
  writeFileSync(join(copy, 'meta.properties'), meta.replace(/version=\d/, 'version=1'));
  writeFileSync(`${copy}.properties`, settings.join('\n'));
  const quorum = async (args: string): Promise<string> =>
    (await run(tools, { tool: 'MetadataQuorumCommand', args: `${server} ${args}`, prints: [] }))
      .printed;
  const add = `--command-config ${copy}.properties add-controller`;
  const remove = `remove-controller -i 3 --controller-directory-id=${directoryId}`;

  expect(await quorum(add)).toContain('DuplicateVoterException');
  expect(await quorum(remove)).toContain('Removed');
  expect(await quorum(remove)).toContain('VoterNotFoundException');
  expect(await quorum('describe --status')).toMatch(/CurrentObservers:.*"id": 3, "directoryId": "/);
  expect(await quorum(add)).toContain('Added controller 3');
  expect(await quorum('describe --status')).toMatch(/CurrentVoters:.*"id": 3/);
});

function run(
  process_: LineProcess,
  { tool, args, input = '' }: Tool,
): Promise<{ readonly code: number; readonly printed: string }> {
  const given = args.split(' ').map((word) => {
    if (word === 'DATA') return dataOf('by.default-0');
    return word === 'DELETED' ? deletedFile() : word.replace('BOOTSTRAP', cluster.kafka);
  });
  return runTool(process_, tool, given, input);
}

/** The segments of a partition on broker 1. */
function dataOf(partition: string): string {
  const directory = join(cluster.broker(1).directory, partition);
  return readdirSync(directory)
    .filter((name) => name.endsWith('.log') && statSync(join(directory, name)).size > 0)
    .map((name) => join(directory, name))
    .join(',');
}

function deletedFile(): string {
  const file = join(cluster.broker(1).directory, '..', 'deleted.json');
  const partitions = [{ topic: 'by.default', partition: 0, offset: 50 }];
  writeFileSync(file, JSON.stringify({ version: 1, partitions }));
  return file;
}
