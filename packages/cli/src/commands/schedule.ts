/** `relevo schedule`: when schedules tick next, and why one cannot write. */
import { RelevoError } from '@relevo/client';
import { scheduleTimingText } from '@relevo/domain/schedules';
import { Command } from 'commander';
import {
  commandAction,
  withClusterConnectionOptions,
  type CommandContext,
  type ProcessHost,
} from '../context.ts';
import { formatTable } from '../cli-output.ts';
import { isoTime } from '../time.ts';

export function scheduleCommand(host: ProcessHost): Command {
  const schedule = new Command('schedule').description(
    'List and remove schedules, by which the cluster writes records at planned times.',
  );
  schedule
    .command('list [topic]')
    .description('list the schedules with their next time, and show why one cannot write')
    .action(commandAction(host, list));
  schedule
    .command('remove <topic> <name>')
    .description('remove a schedule; the records that it has written stay')
    .action(commandAction(host, remove));
  schedule.commands.forEach(withClusterConnectionOptions);
  return schedule;
}

async function list({ connect, out }: CommandContext, topic: string | undefined): Promise<void> {
  const schedules = await (await connect()).admin.schedules.list({ topic });
  out.result(schedules, () => {
    if (schedules.length === 0)
      return 'no schedules; applications declare them with producer.schedule';
    const rows = schedules.map((one) => [
      one.topic,
      one.name,
      scheduleTimingText(one),
      isoTime(one.nextMs),
      one.catchUp,
      one.owner,
    ]);
    return [
      formatTable(['topic', 'name', 'when', 'next', 'catch up', 'owner'], rows, out.style),
      ...schedules.flatMap((one) =>
        one.problem ? `${one.topic}/${one.name} cannot write: ${one.problem}` : [],
      ),
      ...schedules.flatMap((one) =>
        one.warning ? `warning: ${one.topic}/${one.name}: ${one.warning}` : [],
      ),
    ].join('\n');
  });
}

async function remove(
  { connect, out }: CommandContext,
  topic: string,
  name: string,
): Promise<void> {
  if (!(await (await connect()).admin.schedules.remove({ topic, name }))) {
    const message = `topic "${topic}" has no schedule "${name}" that you may remove: see relevo schedule list`;
    throw new RelevoError('RESOURCE_NOT_FOUND', message);
  }
  out.result({ topic, name, removed: true }, () => `removed schedule ${name} of topic ${topic}`);
}
