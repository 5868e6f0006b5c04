/** `relevo streams`: shows the applications of `@relevo/streams`, and deletes their state. */
import { readTopology } from '@relevo/client/internal';
import {
  STREAM_TOPOLOGY_TOPIC_SUFFIX,
  streamApplicationIds,
  mermaidFlowchartOf,
} from '@relevo/domain/stream-topology';
import { Command, Option } from 'commander';
import {
  commandAction,
  withClusterConnectionOptions,
  type CommandContext,
  type ProcessHost,
} from '../context.ts';
import { CommandError } from '../exit-codes.ts';
import { describeEachGroupOrQueue } from '../group/overview.ts';
import { checkNoAnswerMissing, missingGroupLagAnswers } from '../partial-answers.ts';
import { precheckAndRunCommandSteps, type PrecheckedCommandStep } from '../steps.ts';
import {
  checkStreamsAppExists,
  describeStreamsAppGroup,
  ignoreErrorCode,
  internalTopicsOf,
  topicNames,
} from '../streams/application.ts';
import {
  streamsAppDescriptionOf,
  streamsAppText,
  streamsAppsTable,
  streamsAppSummaryOf,
} from '../streams/application-view.ts';
import { formatCountWithNoun } from '../units.ts';

export function streamsCommand(host: ProcessHost): Command {
  const streams = new Command('streams').description(
    'Show stream applications: topology, instances and lag. Delete their state.',
  );
  withClusterConnectionOptions(
    streams.command('list').description('list the applications').action(commandAction(host, list)),
  );
  withClusterConnectionOptions(
    streams
      .command('describe <application>')
      .description('show instances, lag, steps and stores')
      .addOption(
        new Option('--mermaid', 'print only the topology, as a Mermaid graph').conflicts('json'),
      )
      .action(commandAction(host, describe)),
  );
  withClusterConnectionOptions(
    streams
      .command('reset <application>')
      .description(
        'delete the state and offsets of a stopped application. Only shows what would be deleted, unless --execute is given',
      )
      .option('--execute', 'delete them')
      .addHelpText(
        'after',
        '\nInput and output topics stay, so the next start writes its results again.\nIf a reset is interrupted, repeat it.',
      )
      .action(commandAction(host, reset)),
  );
  return streams;
}

async function list({ connect, out }: CommandContext): Promise<void> {
  const { admin } = await connect();
  const ids = streamApplicationIds(await topicNames(admin));
  const groups = await describeEachGroupOrQueue(ids, (id) => describeStreamsAppGroup(admin, id));
  const summaries = ids.map((id, at) => streamsAppSummaryOf(id, groups[at]));
  out.result(summaries, (shown) =>
    shown.length === 0
      ? 'no stream applications yet; one appears when it first runs'
      : streamsAppsTable(shown, out.style),
  );
  checkNoAnswerMissing(missingGroupLagAnswers(groups));
}

async function describe(
  { connect, out }: CommandContext,
  id: string,
  { mermaid }: { mermaid?: boolean },
): Promise<void> {
  const relevo = await connect();
  checkStreamsAppExists(id, await topicNames(relevo.admin));
  const topology = await readTopology(relevo, id);
  if (topology === undefined)
    throw new CommandError(
      `"${id}" has not stored its topology yet; if it does not start, see its log`,
    );
  const group = await describeStreamsAppGroup(relevo.admin, id);
  out.result(streamsAppDescriptionOf(id, topology, group), (shown) =>
    mermaid === true ? mermaidFlowchartOf(topology.steps) : streamsAppText(shown, out.style),
  );
  if (mermaid !== true) checkNoAnswerMissing(missingGroupLagAnswers([group]));
}

async function reset(
  { connect, out }: CommandContext,
  id: string,
  { execute = false }: { execute?: boolean },
): Promise<void> {
  const relevo = await connect();
  const { admin } = relevo;
  const existing = await topicNames(admin);
  checkStreamsAppExists(id, existing);
  const topology = await readTopology(relevo, id).catch(ignoreErrorCode('SERIALIZATION_FAILED'));
  const { own, lookalikes } = internalTopicsOf(id, topology, existing);
  const group = await describeStreamsAppGroup(admin, id);
  if (group !== undefined && group.members.length > 0) {
    throw new CommandError(
      `"${id}" has ${formatCountWithNoun(group.members.length, 'running instance')}; stop the application first. "relevo group describe ${id}" shows where it runs`,
    );
  }
  if (execute) {
    const deletion = (topic: string): PrecheckedCommandStep => ({
      target: `topic ${topic}`,
      run: () => admin.deleteTopic(topic).catch(ignoreErrorCode('UNKNOWN_TOPIC_OR_PARTITION')),
    });
    // Take the topics to delete from the application's stored topology, if there is one. The
    // cluster's topic list omits topics that the user may not describe.
    const all = internalTopicsOf(id, topology, topology?.internalTopics ?? existing).own;
    // Delete the stored topology last. While it names a deleted topic, the application refuses to
    // start, so it cannot run on partly deleted state.
    await precheckAndRunCommandSteps([
      ...all.map(deletion),
      {
        target: `group ${id}`,
        run: () => admin.deleteGroup(id).catch(ignoreErrorCode('GROUP_ID_NOT_FOUND')),
      },
      deletion(id + STREAM_TOPOLOGY_TOPIC_SUFFIX),
    ]);
  }
  const topics = [...own, id + STREAM_TOPOLOGY_TOPIC_SUFFIX];
  const verb = execute ? 'deleted' : 'would delete';
  out.result(
    { id, executed: execute, group: group?.group ?? null, topics, keptTopics: lookalikes },
    () =>
      [
        ...topics.map((topic) => `${verb} topic ${topic}`),
        ...(group === undefined ? [] : [`${verb} group ${id}, with its offsets`]),
        ...lookalikes.map(
          (topic) => `topic ${topic} stays: the stored topology does not list it as internal`,
        ),
      ].join('\n'),
  );
  if (execute || out.json) return;
  if (topology === undefined)
    out.note('there is no readable topology, so the topics were chosen by their names');
  out.note('nothing was changed; add --execute to delete them');
}
