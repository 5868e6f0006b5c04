/** `relevo user`: the users whose passwords the cluster keeps. */
import { randomBytes } from 'node:crypto';
import { Command } from 'commander';
import { ApiError } from '@relevo/base/errors';
import {
  commandAction,
  withClusterConnectionOptions,
  type CommandContext,
  type ProcessHost,
} from '../context.ts';
import { formatTable } from '../cli-output.ts';
import { expandHomeInPathOption } from '../path-option.ts';
import { trackDeadLetterAclChanges, withDeadLetterAclLines } from '../security/affected-queues.ts';
import { readNewPassword, readSecretFile } from '../security/secret-input.ts';

const PASSWORD_BYTES = 20;

export function userCommand(host: ProcessHost): Command {
  const user = new Command('user').description(
    'Manage the users that log in with a password. Those with a certificate or a token need no entry, and ' +
      'the password of "admin" is in sasl.admin.password.file.',
  );
  const withPassword = (name: string): Command =>
    user
      .command(`${name} <user>`)
      .option(
        '--new-password-file <file>',
        'the password; -: type it, or read stdin (default: generate one, and print it)',
      );
  withPassword('create')
    .description('create a user')
    .action(commandAction(host, settingPassword(true)));
  withPassword('password')
    .description("change a user's password, and end its sessions")
    .action(commandAction(host, settingPassword(false)));
  user
    .command('delete <user>')
    .description(
      "delete a user's password, roles, rights, quotas and MQTT sessions, and end its connections",
    )
    .action(commandAction(host, remove));
  user
    .command('list')
    .description('list the users with their roles')
    .action(commandAction(host, list));
  user.commands.forEach(withClusterConnectionOptions);
  return user;
}

const unknownUser = (user: string): ApiError =>
  new ApiError(
    'RESOURCE_NOT_FOUND',
    `the cluster keeps no user "${user}": ${user === 'admin' ? 'see sasl.admin.password.file of the nodes' : 'see "relevo user list"'}`,
  );

const settingPassword =
  (isNew: boolean) =>
  async (
    { host, out, connect }: CommandContext,
    user: string,
    { newPasswordFile: file }: { readonly newPasswordFile?: string },
  ): Promise<void> => {
    const { security } = (await connect()).admin;
    const exists = (await security.users()).some((one) => one.user === user);
    if (!isNew && !exists) throw unknownUser(user);
    if (isNew && exists)
      throw new ApiError(
        'DUPLICATE_RESOURCE',
        `the user "${user}" exists already: "relevo user password" changes its password`,
      );
    const password = await newPassword(host, file);
    await (isNew
      ? security.createUser({ user, password })
      : security.setPassword({ user, password }));
    const isGenerated = file === undefined;
    if (!out.json)
      out.note(
        `${isNew ? 'created' : 'changed'} user ${user}${isGenerated ? '; its password is shown only this once' : ''}`,
      );
    out.result({ user, password: isGenerated ? password : null }, (shown) => shown.password ?? '');
  };

async function newPassword(host: ProcessHost, file: string | undefined): Promise<string> {
  if (file === undefined) return randomBytes(PASSWORD_BYTES).toString('hex');
  return file === '-'
    ? readNewPassword(host)
    : readSecretFile(expandHomeInPathOption(file, host.env), 'password');
}

async function remove({ out, connect }: CommandContext, user: string): Promise<void> {
  const { security } = (await connect()).admin;
  const [users, members, rules] = await Promise.all([
    security.users(),
    security.members(),
    security.acls(),
  ]);
  const isKnown =
    [...users, ...members].some((one) => one.user === user) ||
    rules.some(({ principal, deny }) => !deny && principal === `User:${user}`);
  if (!isKnown) throw unknownUser(user);
  const affected = await trackDeadLetterAclChanges(security);
  await security.deleteUser({ user });
  out.result({ user, deleted: true, queues: await affected() }, (shown) =>
    withDeadLetterAclLines(`deleted user ${shown.user}`, shown.queues),
  );
}

async function list({ out, connect }: CommandContext): Promise<void> {
  const { security } = (await connect()).admin;
  const members = await security.members();
  const users = (await security.users()).map((one) => ({
    ...one,
    roles: members
      .filter(({ user }) => user === one.user)
      .map(({ role }) => role)
      .sort(),
  }));
  out.result({ users }, () =>
    users.length === 0
      ? 'no users yet; create one with: relevo user create NAME'
      : formatTable(
          ['user', 'roles', 'mechanisms'],
          users.map(({ user, roles, mechanisms }) => [
            user,
            roles.join(', ') || null,
            mechanisms.join(', '),
          ]),
          out.style,
        ),
  );
}
