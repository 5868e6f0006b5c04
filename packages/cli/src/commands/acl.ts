/** `relevo acl`: who may do what. */
import { isIP } from 'node:net';
import { ANONYMOUS_USER_NAME, aclKey } from '@relevo/base/rights';
import type { Suggestions } from '@relevo/client';
import { CLIENT_ID_PLACEHOLDER } from '@relevo/domain/mqtt-rules';
import { Command } from 'commander';
import {
  commandAction,
  withClusterConnectionOptions,
  type CommandContext,
  type ProcessHost,
} from '../context.ts';
import { CommandError, EXIT_CODES, usageError, type ExitCode } from '../exit-codes.ts';
import { formatTable } from '../cli-output.ts';
import { parseAndPrintTimestampOption } from '../position.ts';
import { trackDeadLetterAclChanges, withDeadLetterAclLines } from '../security/affected-queues.ts';
import {
  aclCommandLine,
  aclPrincipalStringOf,
  collectRepeatedNameOption,
  aclResourceText,
  aclPermissionsFromFlags,
  parseUserName,
  parsePrincipal,
  withAclRuleOptions,
  type AclRuleFlags,
} from '../security/rule-options.ts';
import { aclRulesTable } from '../security/rules-table.ts';
import { formatCountWithNoun } from '../units.ts';

const WHO = "a user, role:NAME, or '*' for everybody";
/** The most permissions in one suggested `relevo acl` command, so that it is not too long for a shell. */
const RIGHTS_PER_COMMAND = 50;

export function aclCommand(host: ProcessHost): Command {
  const acl = new Command('acl').description(
    'Say who may do what, for example: relevo acl allow billing --consume orders --group billing',
  );
  const change = (name: string): Command =>
    withAclRuleOptions(acl.command(name).argument('<who>', WHO));
  change('allow')
    .description('allow tasks')
    .action(commandAction(host, adding('allow')));
  change('deny')
    .description('forbid tasks, whatever other rules allow')
    .action(commandAction(host, adding('deny')));
  change('revoke')
    .description('undo "allow"')
    .option('--denial', 'undo "deny" instead')
    .action(commandAction(host, revoke));
  acl
    .command('list')
    .description('list the rules; for a user, also those of its roles and of everybody')
    .argument('[who]', WHO)
    .action(commandAction(host, list));
  withAclRuleOptions(acl.command('why'))
    .description(
      'show which rights a user lacks for tasks, and the commands that grant them; exit code 1 if it lacks one',
    )
    .argument('[user]', 'default: you')
    .option(
      '--token-role <name>',
      "a role in the user's token; may be repeated",
      collectRepeatedNameOption,
    )
    .action(commandAction(host, why));
  acl
    .command('suggest')
    .description(
      'print the commands that grant what was used while acl.mode was learn, and is still missing',
    )
    .argument('[user]', 'default: all')
    .option('--from <time>', 'only what was recorded from this time or age (7d) on')
    .action(commandAction(host, suggest));
  acl.commands.forEach(withClusterConnectionOptions);
  return acl;
}

function noteMode({ out }: CommandContext, mode: string): void {
  if (mode !== 'enforce' && !out.json)
    out.note(`acl.mode is ${mode}: everything is allowed until it is enforce`);
}

const adding =
  (verb: 'allow' | 'deny') =>
  async (context: CommandContext, who: string, options: AclRuleFlags): Promise<void> => {
    const grant = { ...parsePrincipal(who), ...aclPermissionsFromFlags(options) };
    const { security } = (await context.connect()).admin;
    const { mode } = await security.check({ rights: [] });
    const affected = verb === 'deny' ? await trackDeadLetterAclChanges(security) : undefined;
    const rules = await security[verb](grant);
    const queues = (await affected?.(rules)) ?? [];
    context.out.result({ rules, queues }, (shown) =>
      withDeadLetterAclLines(aclRulesTable(rules, context.out.style), shown.queues),
    );
    noteMode(context, mode);
  };

async function revoke(
  context: CommandContext,
  who: string,
  options: AclRuleFlags & { readonly denial?: boolean },
): Promise<void> {
  const grant = {
    ...parsePrincipal(who),
    ...aclPermissionsFromFlags(options),
    denial: options.denial === true,
  };
  const { security } = (await context.connect()).admin;
  const affected = await trackDeadLetterAclChanges(security);
  const removed = await security.revoke(grant);
  if (removed.length === 0) {
    throw new CommandError(
      'no rule has exactly these names and this host, so nothing was revoked; "relevo acl why" shows the rule that decides',
    );
  }
  const queues = await affected(grant.denial ? [] : removed);
  context.out.result({ removed, queues }, (shown) =>
    withDeadLetterAclLines(`removed:\n${aclRulesTable(removed, context.out.style)}`, shown.queues),
  );
  if (grant.denial || !('user' in grant) || context.out.json) return;
  // Check whether the user still has access. Ignore errors: the caller may have revoked its own
  // right to read ACLs.
  const [asked] = await Promise.allSettled([
    security.why({ user: grant.user, ...aclPermissionsFromFlags(options) }),
  ]);
  if (asked.status === 'fulfilled' && asked.value.rights.some(({ allowed }) => allowed))
    context.out.note('another rule still allows some of this; "relevo acl why" shows which');
}

async function list(context: CommandContext, name: string | undefined): Promise<void> {
  const who = name === undefined ? undefined : parsePrincipal(name);
  const { security } = (await context.connect()).admin;
  const principals = who && new Set([aclPrincipalStringOf(who)]);
  if (who !== undefined && 'user' in who) {
    principals?.add('User:*');
    for (const { user, role } of await security.members())
      if (user === who.user) principals?.add(aclPrincipalStringOf({ role }));
  }
  const rules = (await security.acls())
    .filter(({ principal }) => principals?.has(principal) ?? true)
    .toSorted(
      (a, b) => a.principal.localeCompare(b.principal) || aclKey(a).localeCompare(aclKey(b)),
    );
  context.out.result({ rules }, () =>
    rules.length === 0
      ? 'no rules; add some with: relevo acl allow USER --produce TOPIC'
      : aclRulesTable(rules, context.out.style),
  );
}

const onlyUser = (name: string | undefined): { readonly user?: string } =>
  name === undefined ? {} : { user: parseUserName(name) };

async function why(
  context: CommandContext,
  name: string | undefined,
  options: AclRuleFlags & { readonly tokenRole?: readonly string[] },
): Promise<ExitCode> {
  if (options.host !== undefined && options.host !== '*' && isIP(options.host) === 0)
    throw usageError('--host: ask about one IP address');
  const question = {
    ...onlyUser(name),
    ...aclPermissionsFromFlags(options),
    roles: options.tokenRole ?? [],
  };
  const { security } = (await context.connect()).admin;
  const { user, mode, rights } = await security.why(question);
  const missing = rights.filter(({ allowed }) => !allowed);
  const allowed = missing.length === 0;
  // Suggest commands that remove each deny ACL and then grant each missing permission. Removing a
  // deny ACL alone may not be enough, because the user also needs an allow ACL.
  const commands = [
    ...new Set(
      missing.flatMap(({ rule }) =>
        rule ? aclCommandLine(context, 'revoke --denial', rule, [rule]) : [],
      ),
    ),
    ...(allowed
      ? []
      : [
          aclCommandLine(
            context,
            'allow',
            { principal: aclPrincipalStringOf({ user }), host: options.host },
            missing,
          ),
        ]),
  ];
  context.out.result({ user, mode, allowed, rights, commands }, (shown) =>
    [
      formatTable(
        ['action', 'resource', 'verdict', 'rule'],
        rights.map(({ rule, ...right }) => [
          right.action,
          aclResourceText(right),
          right.allowed ? 'allowed' : rule ? 'denied' : 'missing',
          rule &&
            `${rule.deny ? 'deny' : 'allow'} ${rule.principal} ${rule.action} ${aclResourceText(rule)}`,
        ]),
        context.out.style,
      ),
      '',
      allowed
        ? `${shown.user} has all these rights`
        : `${shown.user} lacks ${formatCountWithNoun(missing.length, 'right')}; an operator can change that:`,
      ...commands.map((command) => `  ${command}`),
    ].join('\n'),
  );
  noteMode(context, mode);
  return allowed ? EXIT_CODES.ok : EXIT_CODES.failed;
}

const SKIPPED: Readonly<Record<Suggestions['skipped'][number]['reason'], string>> = {
  anonymous: `give that client a login; "relevo audit ${ANONYMOUS_USER_NAME}" shows its address`,
  denied: 'a rule forbids it; see "relevo acl why"',
  name: 'no command can name exactly this',
};

/** The default prefixes of the SDK's transactional ids, each with the SDK option that changes it. */
const SHARED_PREFIXES = [
  ['processor:', 'transactionalIdPrefix'],
  ['relevo-', 'clientId'],
] as const;

/** Prints commands that grant the missing rights. Nothing else goes to stdout, so a shell can run it. */
async function suggest(
  context: CommandContext,
  name: string | undefined,
  options: { readonly from?: string },
): Promise<void> {
  const { out } = context;
  const query = {
    ...onlyUser(name),
    fromMs: parseAndPrintTimestampOption(out, '--from', options.from) ?? 0,
  };
  const { security } = (await context.connect()).admin;
  const { grants, skipped, unknownEvents } = await security.suggest(query);
  // A saved script may be meant for another cluster, which RELEVO_BOOTSTRAP then names.
  const connection = out.terminal ? context.connection : context.connectionOptions;
  const commands: string[] = [];
  for (const { user, rights } of grants) {
    for (let at = 0; at < rights.length; at += RIGHTS_PER_COMMAND)
      commands.push(
        aclCommandLine(
          { connection },
          'allow',
          { principal: aclPrincipalStringOf({ user }) },
          rights.slice(at, at + RIGHTS_PER_COMMAND),
        ),
      );
  }
  out.verbatimResult({ grants, skipped, unknownEvents, commands }, () => commands.join('\n'));
  if (out.json) return;
  for (const one of skipped)
    out.note(
      `not suggested: ${one.user} used ${one.action} on ${aclResourceText(one)}: ${SKIPPED[one.reason]}`,
    );
  for (const [prefix, option] of SHARED_PREFIXES) {
    if (
      grants.some(({ rights }) =>
        rights.some((right) => right.prefixed === true && right.name === prefix),
      )
    )
      out.note(
        `${prefix}* also covers the transactions of other services; for a narrower rule, set ${option}`,
      );
  }
  if (commands.some((command) => command.includes(CLIENT_ID_PLACEHOLDER)))
    out.note(
      'a device chooses its own client id; to keep devices apart, give each a user and write {user}',
    );
  if (unknownEvents > 0)
    out.note(
      `rights may be missing: the audit log has no details of ${formatCountWithNoun(unknownEvents, 'event')}`,
    );
  if (commands.length === 0)
    out.note('nothing to grant; what clients use is recorded while acl.mode is learn');
}
