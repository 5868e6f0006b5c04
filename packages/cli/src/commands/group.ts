/** `relevo group`: shows consumer groups with their members and lag, and resets their offsets. */
import { readFileSync } from 'node:fs';
import { buffer } from 'node:stream/consumers';
import { Command } from 'commander';
import { escapeControlCharacters, escapeControlCharactersDeep } from '@relevo/base/printable';
import { decodeTextFile } from '@relevo/base/text-files';
import {
  RelevoError,
  type Admin,
  type DescribedGroup,
  type ResetOffset,
  type TopicPartitions,
} from '@relevo/client';
import {
  commandAction,
  withClusterConnectionOptions,
  type CommandContext,
  type ProcessHost,
} from '../context.ts';
import { CommandError, EXIT_CODES, usageError, type ExitCode } from '../exit-codes.ts';
import {
  groupText,
  groupLagOf,
  groupLagTable,
  memberDisplayName,
  groupStateText,
  assignmentReasonsText,
} from '../group/group-view.ts';
import { csvLine, parseOffsetsCsv, type GroupOffset } from '../group/offsets-csv.ts';
import {
  describeEachGroupOrQueue,
  printOverviewOnceOrWatch,
  withWatchOptions,
  type WatchableOverview,
  type WatchOptions,
} from '../group/overview.ts';
import { recordKeyJson } from '../group/problem-view.ts';
import {
  resetOffsetsAfterDryRun,
  printParsedOffsetResetTime,
  plannedResetOffsets,
  firstOffsetResetError,
  printOffsetResets,
  topicOption,
  withOffsetResetOptions,
} from '../group/reset-command.ts';
import type { GroupOffsetResetResult, OffsetResetFlags } from '../group/reset-command.ts';
import { parseOffsetResetPosition } from '../group/reset-options.ts';
import { formatTable } from '../cli-output.ts';
import {
  missingBrokerAnswers,
  checkNoAnswerMissing,
  emptyOrIncompleteListText,
  missingGroupLagAnswers,
} from '../partial-answers.ts';
import { expandHomeInPathOption } from '../path-option.ts';
import { refuseTimeAsOffset } from '../position.ts';
import { precheckAndRunCommandSteps } from '../steps.ts';
import { ignoreErrorCode } from '../streams/application.ts';
import { formatCountWithNoun } from '../units.ts';

export function groupCommand(host: ProcessHost): Command {
  const group = new Command('group').description(
    'Show consumer groups: members, assignments, committed offsets and lag. Move their offsets.',
  );
  withClusterConnectionOptions(
    group
      .command('list')
      .description('list the groups')
      .option('--state <state>', 'only groups in this state, for example Stable or Empty')
      .action(commandAction(host, listGroups)),
  );
  withClusterConnectionOptions(
    group
      .command('describe <group...>')
      .description('show members, committed offsets and lag')
      .option('--why', 'who has each partition, since when and why; the last rebalances')
      .action(commandAction(host, describeGroups)),
  );
  withClusterConnectionOptions(
    withWatchOptions(
      group
        .command('lag [group...]')
        .description(
          'show how far groups are behind, in records and in time; without names: all groups',
        )
        .option('--topic <topic>', 'only the groups that read this topic, with their lag in it'),
    ).action(commandAction(host, showLag)),
  );
  withClusterConnectionOptions(
    withOffsetResetOptions(
      group
        .command('reset-offsets <group>')
        .description(
          'move the committed offsets of a group. Only shows what would change, unless --execute is given, which needs its members stopped',
        ),
    ).action(commandAction(host, resetOffsets)),
  );
  withClusterConnectionOptions(
    group
      .command('skip-gaps <group>')
      .description(
        'move a group past the records that were deleted before it had read them, and leave its other offsets. Only shows what would change, unless --execute is given, which needs its members stopped',
      )
      .option('--execute', 'move the offsets')
      .action(commandAction(host, skipGaps)),
  );
  withClusterConnectionOptions(
    group
      .command('export <group...>')
      .description('print the committed offsets as CSV: TOPIC,PARTITION,OFFSET')
      .action(commandAction(host, exportOffsets)),
  );
  withClusterConnectionOptions(
    group
      .command('import <file>')
      .description(
        'move the offsets of groups without members to those in a CSV file (- for stdin). Only shows what would change, unless --execute is given',
      )
      .option(
        '--group <group>',
        'apply the offsets to this group; needed if the file does not name one',
      )
      .option('--execute', 'move the offsets')
      .action(commandAction(host, importOffsets)),
  );
  withClusterConnectionOptions(
    group
      .command('remove-member <group> <member>')
      .description(
        'remove a member, so that others get its partitions; "group describe" shows the members',
      )
      .addHelpText(
        'after',
        '\nStop the member first. Its partitions move at once: if it still runs, two\nmembers can process them until it notices. Then it joins again.',
      )
      .action(commandAction(host, removeMember)),
  );
  withClusterConnectionOptions(
    group
      .command('delete <group...>')
      .description('delete groups without members, with their offsets')
      .addOption(topicOption())
      .action(commandAction(host, deleteGroups)),
  );
  return group;
}

async function listGroups(
  { connect, out }: CommandContext,
  { state }: { state?: string },
): Promise<void> {
  const { admin } = await connect();
  const options = state === undefined ? {} : { states: [state] };
  const { groups, missingBrokers } = await admin.listGroups(options);
  const gaps = missingBrokerAnswers(missingBrokers);
  out.result(groups, () =>
    groups.length === 0
      ? emptyOrIncompleteListText('no groups yet; consumers with a group create them', gaps)
      : formatTable(
          ['group', 'state', 'members', 'type', 'coordinator'],
          groups.map((group) => [
            ...[group.group, groupStateText(group.state, out.style), group.members],
            ...[group.type, group.coordinator],
          ]),
          out.style,
        ),
  );
  checkNoAnswerMissing(gaps);
}

async function describeGroups(
  { connect, out }: CommandContext,
  names: readonly string[],
  { why }: { why?: boolean },
): Promise<void> {
  const { admin } = await connect();
  const groups = await describeAll(admin, names);
  const show = why === true ? assignmentReasonsText : groupText;
  out.result(groups.map(groupJson), () =>
    escapeControlCharactersDeep(groups)
      .map((group) => show(group, Date.now(), out.style))
      .join('\n\n'),
  );
  checkNoAnswerMissing(missingGroupLagAnswers(groups));
}

const describeAll = (admin: Admin, names: readonly string[]): Promise<DescribedGroup[]> =>
  describeEachGroupOrQueue(names, (name) => admin.describeGroup(name));

/** Converts a group for --json. The keys of records at which it is stalled become text, or base64 if binary. */
const groupJson = (group: DescribedGroup): object => ({
  ...group,
  partitions: group.partitions.map(({ stall, ...partition }) => ({
    ...partition,
    ...(stall !== undefined && {
      stall: { sinceMs: stall.sinceMs, offset: stall.offset, ...recordKeyJson(stall.key) },
    }),
  })),
});

async function showLag(
  context: CommandContext,
  names: readonly string[],
  { topic, ...options }: WatchOptions & { topic?: string },
): Promise<void> {
  const { out } = context;
  const { admin } = await context.connect();
  if (topic !== undefined) await admin.describeTopic(topic);
  const look = async (): Promise<WatchableOverview> => {
    const listed = names.length > 0 ? undefined : await admin.listGroups();
    // Leave out share groups: their lag is shown by `relevo queue lag`.
    const wanted = listed?.groups.filter(({ type }) => type !== 'share').map(({ group }) => group);
    const groups = (await describeAll(admin, wanted ?? names)).flatMap((group) => {
      if (topic === undefined) return group;
      const partitions = group.partitions.filter((at) => at.topic === topic);
      return partitions.length === 0 ? [] : { ...group, partitions };
    });
    const gaps = [
      ...missingBrokerAnswers(listed?.missingBrokers ?? []),
      ...missingGroupLagAnswers(groups),
    ];
    const lags = groups.map(groupLagOf);
    if (out.json) return { text: JSON.stringify(lags), gaps };
    const text =
      lags.length === 0
        ? emptyOrIncompleteListText('no groups yet', gaps)
        : groupLagTable(lags, out.style);
    return { text, gaps };
  };
  await printOverviewOnceOrWatch(context, options, look);
}

async function resetOffsets(
  { connect, out }: CommandContext,
  group: string,
  { topic: topics = [], execute = false, ...target }: OffsetResetFlags,
): Promise<ExitCode> {
  const to = parseOffsetResetPosition(target, Date.now());
  printParsedOffsetResetTime(out, target, to);
  const { admin } = await connect();
  const offsets = await resetOffsetsAfterDryRun({ group, to, topics, execute }, (request) =>
    admin.resetGroupOffsets(request),
  );
  return printOffsetResets(out, [{ group, offsets }], execute);
}

async function skipGaps(
  { connect, out }: CommandContext,
  group: string,
  { execute = false }: { execute?: boolean },
): Promise<ExitCode> {
  const { admin } = await connect();
  const described = await admin.describeGroup(group);
  // Sinks and stream applications take an offset without its metadata for a reset, so it is kept.
  const wanted = described.partitions.flatMap((at) => {
    const { topic, partition, metadata, offset = Infinity, logStartOffset = 0 } = at;
    // Where only deletions are missing, the same offset is committed again, and then is not stale.
    if (offset >= logStartOffset && at.missedDeletionsBelow === undefined) return [];
    return { topic, partition, metadata, offset: Math.max(offset, logStartOffset) };
  });
  let exitCode: ExitCode = EXIT_CODES.ok;
  if (wanted.length === 0) out.result([], () => 'found no gap; nothing was changed');
  else {
    const offsets = await admin.resetGroupOffsets({ group, to: { offsets: wanted }, execute });
    exitCode = printOffsetResets(out, [{ group, offsets }], execute);
  }
  checkNoAnswerMissing(missingGroupLagAnswers([described]));
  return exitCode;
}

async function exportOffsets(
  { connect, out }: CommandContext,
  names: readonly string[],
): Promise<void> {
  const { admin } = await connect();
  const offsets = (await describeAll(admin, names)).flatMap(({ group, partitions }) =>
    partitions.flatMap(({ topic, partition, offset }) =>
      offset === undefined ? [] : [{ group, topic, partition, offset }],
    ),
  );
  const csv = (all: typeof offsets): string =>
    all
      .map(({ group, topic, partition, offset }) =>
        csvLine([...(names.length > 1 ? [group] : []), topic, partition, offset]),
      )
      .join('\n');
  if (out.json || out.terminal || offsets.length === 0) out.verbatimResult(offsets, csv);
  else await out.bytes(Buffer.from(`${csv(offsets)}\n`));
}

async function importOffsets(
  { connect, out, host, isFromProfile }: CommandContext,
  file: string,
  { group, execute = false }: { group?: string; execute?: boolean },
): Promise<ExitCode> {
  const bytes =
    file === '-' ? await buffer(host.stdin) : readFileSync(expandHomeInPathOption(file, host.env));
  const lines = parseOffsetsCsv(decodeTextFile(bytes, { allowsNul: true }));
  const isNamed = lines.some((line) => line.group !== undefined);
  const byGroup = offsetsByGroup(lines, isNamed && isFromProfile('group') ? undefined : group);
  if (byGroup.size === 0 && !out.json) {
    out.note('the file has no offsets; nothing was changed');
    return EXIT_CODES.ok;
  }
  const { admin } = await connect();
  const plans: (GroupOffsetResetResult & { readonly wanted: readonly GroupOffset[] })[] = [];
  for (const [name, wanted] of byGroup) {
    const offsets = await admin.resetGroupOffsets({ group: name, to: { offsets: wanted } });
    await checkImportedTimes(wanted, offsets);
    plans.push({ group: name, wanted, offsets });
  }
  if (!execute) return printOffsetResets(out, plans, false);
  const resets: GroupOffsetResetResult[] = [];
  await precheckAndRunCommandSteps(
    plans.map(({ group: name, wanted, offsets }) => ({
      target: `group ${name}`,
      check: async () => {
        const refusal = firstOffsetResetError(offsets);
        if (refusal !== undefined) throw refusal;
        await checkStopped(admin, name).catch(ignoreErrorCode('GROUP_ID_NOT_FOUND'));
      },
      run: async () => {
        const request = { group: name, to: { offsets: wanted }, execute };
        resets.push({ group: name, offsets: await admin.resetGroupOffsets(request) });
      },
    })),
  );
  return printOffsetResets(out, resets, true);
}

async function checkImportedTimes(
  wanted: readonly GroupOffset[],
  plan: readonly ResetOffset[],
): Promise<void> {
  for (const { topic, partition, offset } of wanted) {
    await refuseTimeAsOffset(
      offset,
      () =>
        plannedResetOffsets(plan.filter((at) => at.topic === topic && at.partition === partition)),
      (time) => `a file takes no times: reset the offsets of ${topic} with --to ${time}`,
    );
  }
}

/** Rejects if the group does not exist or has members. With `topics`, only members that read one of them count. */
async function checkStopped(
  admin: Admin,
  group: string,
  topics?: readonly TopicPartitions[],
): Promise<void> {
  const { members } = await admin.describeGroup(group);
  const read = new Set(
    members.flatMap((member) => [...member.topics, ...member.owned.map(({ topic }) => topic)]),
  );
  const used = topics?.find(({ topic }) => read.has(topic));
  if (used !== undefined) {
    const message = `members of group "${group}" read topic "${used.topic}"; stop them first`;
    throw new RelevoError('GROUP_SUBSCRIBED_TO_TOPIC', message);
  }
  if (topics === undefined && members.length > 0) {
    const message = `group "${group}" has ${formatCountWithNoun(members.length, 'member')}; stop them first`;
    throw new RelevoError('NON_EMPTY_GROUP', message);
  }
}

function offsetsByGroup(
  offsets: readonly GroupOffset[],
  chosen: string | undefined,
): ReadonlyMap<string, GroupOffset[]> {
  const named = new Set(offsets.map(({ group }) => group));
  if (chosen !== undefined && named.size > 1) {
    throw usageError(`--group ${chosen}: the file has the offsets of ${named.size} groups`);
  }
  return Map.groupBy(offsets, (offset) => {
    const group = chosen ?? offset.group;
    if (group === undefined) throw usageError('the file does not name the group: add --group');
    return group;
  });
}

async function removeMember(
  { connect, out }: CommandContext,
  group: string,
  member: string,
): Promise<void> {
  const { admin } = await connect();
  const { members } = await admin.describeGroup(group);
  const matching = members.filter(
    ({ memberId, instanceId }) => instanceId === member || memberId.startsWith(member),
  );
  const [found] = matching;
  if (found === undefined || matching.length > 1) {
    const known = members.map(memberDisplayName).join(', ') || 'none';
    const problem = found === undefined ? 'no member' : `${matching.length} members named`;
    throw new CommandError(
      escapeControlCharacters(`group "${group}" has ${problem} "${member}"; members: ${known}`),
    );
  }
  const { memberId, instanceId } = found;
  const which = instanceId === undefined ? { memberId } : { instanceId };
  await admin.removeGroupMember({ group, ...which });
  out.result({ group, ...which, removed: true }, () =>
    escapeControlCharacters(`removed ${memberDisplayName(found)} from ${group}`),
  );
}

async function deleteGroups(
  { connect, out }: CommandContext,
  groups: readonly string[],
  { topic: topics }: { topic?: readonly TopicPartitions[] },
): Promise<void> {
  const { admin } = await connect();
  const remove = async (group: string): Promise<void> => {
    if (topics === undefined) {
      await admin.deleteGroup(group);
      out.result({ group, deleted: true }, (shown) => `deleted group ${shown.group}`);
    } else {
      // The coordinator would refuse a topic that is being read, and delete the others.
      if (topics.length > 1) await checkStopped(admin, group, topics);
      await admin.deleteGroupOffsets({ group, topics });
      const names = topics.map(({ topic }) => topic);
      out.result({ group, topics: names, deleted: true }, (shown) => {
        const what = formatCountWithNoun(names.length, 'topic');
        return `deleted the offsets of ${shown.group} for ${what}: ${names.join(', ')}`;
      });
    }
  };
  await precheckAndRunCommandSteps(
    [...new Set(groups)].map((group) => ({
      target: `group ${group}`,
      check: () => checkStopped(admin, group, topics),
      run: () => remove(group),
    })),
  );
}
