/** `relevo connect`: runs the pipelines of `@relevo/connect`. */
import { Command } from 'commander';
import { run } from '../connect/run.ts';
import { action, withClusterOptions, type Host } from '../context.ts';

export function connectCommand(host: Host): Command {
  const connect = new Command('connect').description(
    'Copy data between topics and files, databases or HTTP, as a YAML file describes it.',
  );
  const withFile = (name: string, description: string): Command =>
    withClusterOptions(
      connect
        .command(`${name} <file>`)
        .description(description)
        .option('--pipeline <name>', 'only this pipeline of the file'),
    );
  withFile('run', 'run the pipelines until Ctrl-C. Several workers share the work')
    .option('--host <name>', 'the name of this machine, for file sources (default: its host name)')
    .action(action(host, run));
  return connect;
}
