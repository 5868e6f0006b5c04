/** `relevo role`: manages roles, which are named sets of users to which ACLs can be granted. */
import { Command } from 'commander';
import { ApiError } from '@relevo/base/errors';
import {
  commandAction,
  withClusterConnectionOptions,
  type CommandContext,
  type ProcessHost,
} from '../context.ts';
import { formatTable } from '../cli-output.ts';
import { trackDeadLetterAclChanges, withDeadLetterAclLines } from '../security/affected-queues.ts';
import { formatCountWithNoun } from '../units.ts';

export function roleCommand(host: ProcessHost): Command {
  const role = new Command('role').description(
    'Manage roles. A role needs no creation: add members, and give it rights with "relevo acl allow role:NAME".',
  );
  const withRole = (name: string): Command =>
    role.command(name).argument('<role>', 'its name', (text) => text.replace(/^role:/i, ''));
  withRole('add')
    .argument('<user...>')
    .description('add users to a role')
    .action(commandAction(host, add));
  withRole('remove')
    .argument('<user...>')
    .description('remove users from a role')
    .action(commandAction(host, remove));
  withRole('delete')
    .description('remove all members and rules of a role')
    .action(commandAction(host, deleteRole));
  role
    .command('list')
    .description('list the roles; members through a token are not known')
    .action(commandAction(host, list));
  role.commands.forEach(withClusterConnectionOptions);
  return role;
}

const notFound = (what: string): ApiError =>
  new ApiError('RESOURCE_NOT_FOUND', `${what}: see "relevo role list"`);

async function add(
  { out, connect }: CommandContext,
  role: string,
  added: readonly string[],
): Promise<void> {
  const { security } = (await connect()).admin;
  await security.alterRole({ role, add: added });
  out.result({ role, added }, (shown) => `added ${shown.added.join(', ')} to role ${shown.role}`);
}

async function remove(
  { out, connect }: CommandContext,
  role: string,
  removed: readonly string[],
): Promise<void> {
  const { security } = (await connect()).admin;
  const members = await security.members();
  const stranger = removed.find(
    (user) => !members.some((one) => one.role === role && one.user === user),
  );
  if (stranger !== undefined)
    throw notFound(`"${stranger}" is not in role "${role}", so nobody was removed`);
  const affected = await trackDeadLetterAclChanges(security);
  await security.alterRole({ role, remove: removed });
  out.result({ role, removed, queues: await affected() }, (shown) =>
    withDeadLetterAclLines(
      `removed ${shown.removed.join(', ')} from role ${shown.role}`,
      shown.queues,
    ),
  );
}

async function deleteRole({ out, connect }: CommandContext, role: string): Promise<void> {
  const { security } = (await connect()).admin;
  const affected = await trackDeadLetterAclChanges(security);
  const { members, rules } = await security.deleteRole({ role });
  if (members.length + rules.length === 0) throw notFound(`there is no role "${role}"`);
  out.result({ role, deleted: true, queues: await affected() }, (shown) =>
    withDeadLetterAclLines(
      `deleted role ${shown.role}: ${formatCountWithNoun(members.length, 'member')}, ${formatCountWithNoun(rules.length, 'rule')}`,
      shown.queues,
    ),
  );
}

async function list({ out, connect }: CommandContext): Promise<void> {
  const { security } = (await connect()).admin;
  const all = await security.members();
  const inRules = (await security.acls()).flatMap(
    ({ principal }) => /^Role:(.*)/s.exec(principal)?.[1] ?? [],
  );
  const roles = [...new Set([...all.map(({ role }) => role), ...inRules])].sort().map((role) => ({
    role,
    members: all
      .filter((one) => one.role === role)
      .map(({ user }) => user)
      .sort(),
    rules: inRules.filter((one) => one === role).length,
  }));
  out.result({ roles }, () =>
    roles.length === 0
      ? 'no roles yet; create one with: relevo role add ROLE USER'
      : formatTable(
          ['role', 'rules', 'members'],
          roles.map(({ role, rules, members }) => [role, rules, members.join(', ') || null]),
          out.style,
        ),
  );
}
