/** `relevo topic`: create, list, describe, offsets, alter, delete-records, delete, restore, purge. */
import { Command } from 'commander';
import { RelevoError, type Admin, type DescribedTopic } from '@relevo/client';
import { topicArchiveText } from '../backup/backup-view.ts';
import {
  commandAction,
  integerOptionParser,
  withClusterConnectionOptions,
  type CommandContext,
  type ProcessHost,
} from '../context.ts';
import { usageError } from '../exit-codes.ts';
import {
  waitForMoves,
  moveThrottleOptionOf,
  withReplicaMoveOptions,
  type ReplicaMoveFlags,
} from '../moves/following.ts';
import { movePlanText } from '../moves/moves-view.ts';
import { formatTable } from '../cli-output.ts';
import { changeRetention, printParsedRetention } from '../retention-changes.ts';
import {
  collectOptionValues,
  keyValueOptionParser,
  type CliKeyValueSettings,
} from '../setting-options.ts';
import { precheckAndRunCommandSteps, type PrecheckedCommandStep } from '../steps.ts';
import {
  recordsKeptForLaggingGroupsText,
  topicOffsetsText,
  topicText,
  type RecordsKeptForLaggingGroup,
  type TopicOffsets,
} from '../topic-view.ts';
import { formatCountWithNoun } from '../units.ts';
import {
  deleteTopics,
  printSoftDeletedTopics,
  purgeSoftDeletedTopic,
  undeleteTopic,
} from './topic-deletion.ts';
import { runDeleteRecordsCommand } from './topic-records.ts';

const PARTITIONS_MAX = 10_000;
const REPLICATION_FACTOR_MAX = 32_767;
/** Timeout for looking up a topic's offsets, which cannot succeed while a partition has no leader. */
const OFFSETS_TIMEOUT_MS = 10_000;
const DETAILS_TIMEOUT_MS = 3000;

const setting = keyValueOptionParser('retention.ms=7d');

export function topicCommand(host: ProcessHost): Command {
  const topic = new Command('topic').description(
    'Create, list, describe, alter, delete and restore topics.',
  );
  withClusterConnectionOptions(
    topic
      .command('create <topic>')
      .description('create a topic')
      .option(
        '-p, --partitions <n>',
        'number of partitions',
        integerOptionParser(1, PARTITIONS_MAX),
      )
      .option(
        '-r, --replication-factor <n>',
        'replicas of each partition',
        integerOptionParser(1, REPLICATION_FACTOR_MAX),
      )
      .option('-c, --config <key=value>', 'topic setting; may be repeated', setting, {})
      .option(
        '--if-not-exists',
        'do nothing if the topic exists, unless it deletes records that --config would keep',
      )
      .action(commandAction(host, createTopic)),
  );
  withClusterConnectionOptions(
    topic
      .command('list')
      .description('list the topics')
      .option('--deleted', 'list the deleted topics that can be restored')
      .action(commandAction(host, listTopics)),
  );
  withClusterConnectionOptions(
    topic
      .command('describe <topic...>')
      .description('show settings with their sources, leaders and replicas')
      .action(commandAction(host, describeTopics)),
  );
  withClusterConnectionOptions(
    topic
      .command('offsets <topic...>')
      .description('show the earliest and latest offset and the number of records per partition')
      .action(commandAction(host, topicOffsets)),
  );
  withClusterConnectionOptions(
    withReplicaMoveOptions(
      topic
        .command('alter <topic>')
        .description('add partitions, change settings or the number of replicas')
        .option(
          '-p, --partitions <n>',
          'the new number of partitions',
          integerOptionParser(1, PARTITIONS_MAX),
        )
        .option('-c, --config <key=value>', 'topic setting; may be repeated', setting, {})
        .option(
          '--unset <key>',
          'reset a setting to its default; may be repeated',
          collectOptionValues,
          [],
        )
        .option(
          '-r, --replication-factor <n>',
          'the new number of replicas of each partition',
          integerOptionParser(1, REPLICATION_FACTOR_MAX),
        )
        .option('--execute', 'change the settings even if that deletes records')
        .option('--force', 'allow fewer replicas than min.insync.replicas'),
    ).action(commandAction(host, alterTopic)),
  );
  withClusterConnectionOptions(
    topic
      .command('delete-records <topic>')
      .description('delete the oldest records of a topic')
      .requiredOption('--before <offset>', 'the first offset to keep; latest: delete all', before)
      .option('--partition <n>', 'only this partition; may be repeated', partition, [])
      .action(commandAction(host, runDeleteRecordsCommand)),
  );
  withClusterConnectionOptions(
    topic
      .command('delete <topic...>')
      .description('delete topics and all their records')
      .option('--purge', 'erase them now, so that they cannot be restored')
      .option('--erase-backups', 'with --purge: also erase them from all restore points')
      .action(commandAction(host, deleteTopics)),
  );
  withClusterConnectionOptions(
    topic
      .command('restore <topic>')
      .description('bring a deleted topic back, with its records, settings, group offsets and jobs')
      .option('--as <name>', 'restore it under another name')
      .option('--id <id>', 'which one, if several deleted topics had the name')
      .action(commandAction(host, undeleteTopic)),
  );
  withClusterConnectionOptions(
    topic
      .command('purge <topic>')
      .description('erase the deleted topics of this name for good')
      .option('--id <id>', 'only this one')
      .option(
        '--erase-backups',
        'also erase all purged topics of this name from the restore points',
      )
      .action(commandAction(host, purgeSoftDeletedTopic)),
  );
  return topic;
}

const OFFSET = integerOptionParser(0, Number.MAX_SAFE_INTEGER);
const before = (text: string): 'latest' | number => (text === 'latest' ? text : OFFSET(text));

const PARTITION = integerOptionParser(0, PARTITIONS_MAX - 1);
const partition = (text: string, earlier: readonly number[]): readonly number[] => [
  ...earlier,
  PARTITION(text),
];

interface CreateOptions {
  readonly partitions?: number;
  readonly replicationFactor?: number;
  readonly config: CliKeyValueSettings;
  readonly ifNotExists?: boolean;
}

async function createTopic(
  context: CommandContext,
  topic: string,
  options: CreateOptions,
): Promise<void> {
  const { admin } = await context.connect();
  const { partitions, replicationFactor, config, ifNotExists = false } = options;
  const result = await admin.createTopic({
    topic,
    ...(partitions !== undefined && { partitions }),
    ...(replicationFactor !== undefined && { replicationFactor }),
    config,
    ifNotExists,
    onWarning: warner(context),
  });
  if (!result.created)
    return context.out.result({ topic, created: false }, () => `topic ${topic} already exists`);
  context.out.result(result, () =>
    [
      `created topic ${topic}: ${formatCountWithNoun(result.partitions, 'partition')},`,
      formatCountWithNoun(result.replicationFactor, 'replica'),
    ].join(' '),
  );
  printParsedRetention(context.out, config);
}

const warner =
  ({ out }: CommandContext) =>
  (warning: string): void =>
    out.note(`warning: ${warning}`);

async function listTopics(
  context: CommandContext,
  { deleted }: { readonly deleted?: boolean },
): Promise<void> {
  if (deleted === true) return printSoftDeletedTopics(context);
  const { admin } = await context.connect();
  const topics = await admin.listTopics();
  context.out.result(topics, () =>
    topics.length === 0
      ? 'no topics yet; create one with: relevo topic create NAME'
      : formatTable(
          ['topic', 'partitions', 'replicas'],
          topics.map(({ topic, partitions, replicationFactor }) => [
            topic,
            partitions,
            replicationFactor,
          ]),
          context.out.style,
        ),
  );
}

async function describeTopics(context: CommandContext, topics: readonly string[]): Promise<void> {
  const { admin } = await context.connect();
  const described: (DescribedTopic & {
    readonly keptForGroups?: readonly RecordsKeptForLaggingGroup[];
  })[] = [];
  for (const topic of topics) {
    const found = await admin.describeTopic(topic);
    const isKept = found.config.some(
      ({ name, value }) => name === 'group.protects.retention' && value !== 'false',
    );
    described.push(isKept ? { ...found, keptForGroups: await keptForGroups(admin, topic) } : found);
  }
  const { style } = context.out;
  // Fetch the topics' sizes in the object store. If that fails, describe the topics without them.
  const status = await admin.backups
    .status({ timeoutMs: DETAILS_TIMEOUT_MS })
    .catch((error: unknown) => {
      if (error instanceof RelevoError) return undefined;
      throw error;
    });
  const withArchive = described.map((found) => ({
    ...found,
    archive: status?.topics.find(({ topic }) => topic === found.topic),
  }));
  context.out.result(withArchive, (shown) =>
    shown
      .map(
        (topic) =>
          `${topicText(topic, style)}${topicArchiveText(topic.archive)}${recordsKeptForLaggingGroupsText(topic.keptForGroups ?? [])}`,
      )
      .join('\n\n'),
  );
}

/** Finds the records that are past their retention, but are kept for a group, for a queue or as dead letters. */
async function keptForGroups(
  admin: Admin,
  topic: string,
): Promise<readonly RecordsKeptForLaggingGroup[]> {
  // A user who may describe only the topic still gets the rest.
  const dirs = await admin
    .describeLogDirs({ topics: [topic], timeoutMs: DETAILS_TIMEOUT_MS })
    .catch((error: unknown) => {
      if (error instanceof RelevoError) return [];
      throw error;
    });
  return dirs
    .flatMap(({ logs }) => logs)
    .filter(({ keptBytes }) => keptBytes > 0)
    .map(({ partition, keptBytes, keptFor, logStartOffset }) => ({
      partition,
      bytes: keptBytes,
      from: logStartOffset,
      group: keptFor,
    }))
    .toSorted((a, b) => b.bytes - a.bytes);
}

async function topicOffsets(context: CommandContext, topics: readonly string[]): Promise<void> {
  const { admin } = await context.connect();
  const found: TopicOffsets[] = [];
  for (const topic of topics) found.push(await offsetsOf(admin, topic));
  context.out.result(found, () =>
    found.map((offsets) => topicOffsetsText(offsets, context.out.style)).join('\n\n'),
  );
}

async function offsetsOf(admin: Admin, topic: string): Promise<TopicOffsets> {
  const query = { topic, timeoutMs: OFFSETS_TIMEOUT_MS };
  // Read the start offsets first. Read later, they could have advanced past the end offsets.
  const starts = await admin.listOffsets({ ...query, at: 'earliest' });
  const ends = await admin.listOffsets({ ...query, at: 'latest' });
  const partitions = ends.map(({ partition, offset: latest }) => {
    const earliest = starts.find((start) => start.partition === partition)?.offset ?? 0;
    return { partition, earliest, latest, records: latest - earliest };
  });
  const records = partitions.reduce((sum, each) => sum + each.records, 0);
  return { topic, records, partitions };
}

interface AlterOptions extends ReplicaMoveFlags {
  readonly partitions?: number;
  readonly config: CliKeyValueSettings;
  readonly unset: readonly string[];
  readonly replicationFactor?: number;
  readonly force?: boolean;
  readonly execute?: boolean;
}

async function alterTopic(
  context: CommandContext,
  topic: string,
  options: AlterOptions,
): Promise<void> {
  const { partitions, config, unset, replicationFactor, force = false } = options;
  const settings = Object.keys(config).length + unset.length > 0;
  if (replicationFactor === undefined) {
    const stray = (['force', 'throttle', 'wait'] as const).find((name) => name in options);
    if (stray !== undefined) throw usageError(`--${stray} needs --replication-factor`);
    if (partitions === undefined && !settings) {
      throw usageError(
        'nothing to change; use --partitions, --config, --unset or --replication-factor',
      );
    }
  } else if (settings || partitions !== undefined) {
    // Refuse --replication-factor together with other changes. If the cluster rejected the new
    // factor, the other changes would already have been applied.
    throw usageError(
      '--replication-factor needs a command of its own: make the other changes first',
    );
  }
  const { admin } = await context.connect();
  const { out } = context;
  await precheckAndRunCommandSteps([
    ...(settings ? [settingsStep(context, admin, topic, options)] : []),
    ...(partitions === undefined ? [] : [growthStep(context, admin, topic, partitions)]),
  ]);
  if (replicationFactor === undefined) {
    const now = await admin.describeTopic(topic);
    out.result(now, () => topicText(now, out.style));
    return;
  }
  const change = { topic, replicationFactor, force, ...moveThrottleOptionOf(options) };
  const plan = await admin.moves.setReplicationFactor(change);
  out.result({ topic, replicationFactor, ...plan }, (shown) => movePlanText(shown, out.style));
  if (plan.moves.length > 0 || options.wait === true)
    await waitForMoves(context, admin, options, [topic]);
}

const settingsStep = (
  context: CommandContext,
  admin: Admin,
  topic: string,
  { config: set, unset, execute = false }: AlterOptions,
): PrecheckedCommandStep => ({
  target: 'the settings',
  run: () =>
    changeRetention(context, {
      set,
      unset,
      execute,
      owner: { topic },
      read: async () =>
        (await admin.describeTopic(topic)).config.map(({ name, value, inherited, brokers }) => ({
          name,
          value,
          inherited: [inherited, ...brokers.map((own) => own.value)],
        })),
      apply: () => admin.alterTopicConfig({ topic, set, unset, onWarning: warner(context) }),
    }),
});

const growthStep = (
  context: CommandContext,
  admin: Admin,
  topic: string,
  total: number,
): PrecheckedCommandStep => ({
  target: 'the partitions',
  check: async () => {
    const { length } = (await admin.describeTopic(topic)).partitions;
    if (total > length) return;
    const message = `"${topic}" already has ${formatCountWithNoun(length, 'partition')}, and the number can only increase`;
    throw new RelevoError('INVALID_PARTITIONS', message);
  },
  run: () => admin.createPartitions(topic, total, { onWarning: warner(context) }),
});
