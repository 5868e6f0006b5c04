/** `relevo streams`: shows the applications of `@relevo/streams`, and deletes their state. */
import { readTopology } from '@relevo/client/internal';
import { TOPOLOGY_SUFFIX, applicationIds, mermaidOf } from '@relevo/domain/stream-topology';
import { Command, Option } from 'commander';
import { action, withClusterOptions, type CommandContext, type Host } from '../context.ts';
import { CommandError } from '../exit-codes.ts';
import { describeEach } from '../group/overview.ts';
import { checkComplete, groupLagGaps } from '../partial-answers.ts';
import { runSteps, type Step } from '../steps.ts';
import {
  checkExists,
  groupOf,
  ignoring,
  internalTopicsOf,
  topicNames,
} from '../streams/application.ts';
import {
  descriptionOf,
  descriptionText,
  summariesTable,
  summaryOf,
} from '../streams/application-view.ts';
import { plural } from '../units.ts';

export function streamsCommand(host: Host): Command {
  const streams = new Command('streams').description(
    'Show stream applications: topology, instances and lag. Delete their state.',
  );
  withClusterOptions(
    streams.command('list').description('list the applications').action(action(host, list)),
  );
  withClusterOptions(
    streams
      .command('describe <application>')
      .description('show instances, lag, steps and stores')
      .addOption(
        new Option('--mermaid', 'print only the topology, as a Mermaid graph').conflicts('json'),
      )
      .action(action(host, describe)),
  );
  withClusterOptions(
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
      .action(action(host, reset)),
  );
  return streams;
}

async function list({ connect, out }: CommandContext): Promise<void> {
  const { admin } = await connect();
  const ids = applicationIds(await topicNames(admin));
  const groups = await describeEach(ids, (id) => groupOf(admin, id));
  const summaries = ids.map((id, at) => summaryOf(id, groups[at]));
  out.result(summaries, (shown) =>
    shown.length === 0
      ? 'no stream applications yet; one appears when it first runs'
      : summariesTable(shown, out.style),
  );
  checkComplete(groupLagGaps(groups));
}

async function describe(
  { connect, out }: CommandContext,
  id: string,
  { mermaid }: { mermaid?: boolean },
): Promise<void> {
  const relevo = await connect();
  checkExists(id, await topicNames(relevo.admin));
  const topology = await readTopology(relevo, id);
  if (topology === undefined)
    throw new CommandError(
      `"${id}" has not stored its topology yet; if it does not start, see its log`,
    );
  const group = await groupOf(relevo.admin, id);
  out.result(descriptionOf(id, topology, group), (shown) =>
    mermaid === true ? mermaidOf(topology.steps) : descriptionText(shown, out.style),
  );
  if (mermaid !== true) checkComplete(groupLagGaps([group]));
}

async function reset(
  { connect, out }: CommandContext,
  id: string,
  { execute = false }: { execute?: boolean },
): Promise<void> {
  const relevo = await connect();
  const { admin } = relevo;
  const existing = await topicNames(admin);
  checkExists(id, existing);
  const topology = await readTopology(relevo, id).catch(ignoring('SERIALIZATION_FAILED'));
  const { own, lookalikes } = internalTopicsOf(id, topology, existing);
  const group = await groupOf(admin, id);
  if (group !== undefined && group.members.length > 0) {
    throw new CommandError(
      `"${id}" has ${plural(group.members.length, 'running instance')}; stop the application first. "relevo group describe ${id}" shows where it runs`,
    );
  }
  if (execute) {
    const deletion = (topic: string): Step => ({
      target: `topic ${topic}`,
      run: () => admin.deleteTopic(topic).catch(ignoring('UNKNOWN_TOPIC_OR_PARTITION')),
    });
    // Take the topics to delete from the application's stored topology, if there is one. The
    // cluster's topic list omits topics that the user may not describe.
    const all = internalTopicsOf(id, topology, topology?.internalTopics ?? existing).own;
    // Delete the stored topology last. While it names a deleted topic, the application refuses to
    // start, so it cannot run on partly deleted state.
    await runSteps([
      ...all.map(deletion),
      {
        target: `group ${id}`,
        run: () => admin.deleteGroup(id).catch(ignoring('GROUP_ID_NOT_FOUND')),
      },
      deletion(id + TOPOLOGY_SUFFIX),
    ]);
  }
  const topics = [...own, id + TOPOLOGY_SUFFIX];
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
