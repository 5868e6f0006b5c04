/** `relevo secret`: the secret that the nodes of a cluster use to authenticate each other. */
import { Command } from 'commander';
import {
  commandAction,
  withOutputOptions,
  type CommandContext,
  type ProcessHost,
} from '../context.ts';
import { CommandError, EXIT_CODES, asError } from '../exit-codes.ts';
import { createOwnerOnlyFileIfAbsent } from '../local-cluster/secret-file.ts';
import { expandHomeInPathOption } from '../path-option.ts';

export function secretCommand(host: ProcessHost): Command {
  const create = withOutputOptions(
    new Command('create')
      .description(
        'Create a file with a new random secret, readable only by its owner. Copy it to every node, and set ' +
          'cluster.secret.file to its path. An existing file is not changed.',
      )
      .argument('<file>', 'path of the file; every node of the cluster needs a copy')
      .action(commandAction(host, createSecret)),
  );
  return new Command('secret')
    .description('Manage the secret that the nodes of a cluster use to authenticate each other.')
    .addCommand(create);
}

function createSecret(context: CommandContext, given: string): Promise<void> {
  const file = expandHomeInPathOption(given, context.host.env);
  let created: boolean;
  try {
    created = createOwnerOnlyFileIfAbsent(file);
  } catch (error) {
    const why = asError(error).message;
    throw new CommandError(`cannot write the secret: ${why}`, EXIT_CODES.failed, { cause: error });
  }
  context.out.result({ file, created }, () =>
    created
      ? `created a new secret in ${file}; copy it to every node, and name it in the setting that it is for, such as cluster.secret.file or archive.secret.file`
      : `${file} already exists and was not changed`,
  );
  return Promise.resolve();
}
