/** Parses the arguments of `relevo acl` into ACLs, and formats ACLs as such arguments. */
import { InvalidArgumentError, type Command } from 'commander';
import { ACL_ACTIONS, ACL_CLUSTER_RESOURCE_NAME, ACL_RESOURCE_TYPES } from '@relevo/base/rights';
import type { RightPattern, Tasks } from '@relevo/client';
import type { CommandContext } from '../context.ts';
import { usageError } from '../exit-codes.ts';
import { connectionArguments } from '../printed-commands.ts';
import { shellOption, quoteForShell } from '@relevo/base/shell-words';

export interface AclRuleFlags extends Omit<Tasks, 'rights'> {
  readonly right?: readonly RightPattern[];
  readonly rightPrefix?: readonly RightPattern[];
  readonly host?: string;
}

export const collectRepeatedNameOption = (
  name: string,
  before: readonly string[] = [],
): string[] => [...before, name];

/** Splits a list of topics at commas. Other resources are not split, because their names can have commas. */
const topics = (names: string, before: readonly string[] = []): string[] => [
  ...before,
  ...names.split(',').map((name) => name.trim()),
];

export const withAclRuleOptions = (command: Command): Command =>
  command
    .option('--produce <topics>', 'write to these topics', topics)
    .option('--consume <topics>', 'read these topics: alone, in a group or as jobs', topics)
    .option(
      '--group <name>',
      'be a member of this group, or a worker of this queue',
      collectRepeatedNameOption,
    )
    .option(
      '--transact <id>',
      "use this transactional id; a processor needs 'processor:*', after its transactionalIdPrefix",
      collectRepeatedNameOption,
    )
    .option('--manage <topics>', 'create, configure and delete these topics', topics)
    .option(
      '--manage-group <name>',
      'configure and delete this group or queue',
      collectRepeatedNameOption,
    )
    .option(
      '--read-schema <subject>',
      'read the schemas of this subject',
      collectRepeatedNameOption,
    )
    .option(
      '--register-schema <subject>',
      'add versions to this subject',
      collectRepeatedNameOption,
    )
    .option(
      '--manage-schema <subject>',
      'configure this subject, and delete its versions',
      collectRepeatedNameOption,
    )
    .option(
      '--mqtt-publish <filter>',
      "publish to these MQTT names, such as 'devices/{user}/#'",
      collectRepeatedNameOption,
    )
    .option('--mqtt-subscribe <filter>', 'receive these MQTT names', collectRepeatedNameOption)
    .option('--monitor', 'see the cluster, its metrics, all topics and groups, but no records')
    .option(
      '--mirror',
      "as another cluster's mirror, get the exact state of the groups and topics that it may see",
    )
    .option('--operate', 'change the cluster, and also users and rights')
    .option(
      '--right <action:type:name>',
      'one right on exactly this name: describe:topic:orders, describe:cluster',
      rights(false),
    )
    .option(
      '--right-prefix <action:type:prefix>',
      'one right on all names that begin like this',
      rights(true),
    )
    .option('--host <ip>', 'from this IP address; a rule may have a subnet, such as 10.0.0.0/8')
    .addHelpText(
      'after',
      "\nTasks may be repeated. In their names, '*' is all, and 'shop.*' all that begin with \"shop.\".\nA level of an MQTT filter may be {user} or {clientId}.",
    );

const rights =
  (prefixed: boolean) =>
  (text: string, before: readonly RightPattern[] = []): RightPattern[] => {
    const [actionName = '', typeName = '', ...rest] = text.split(':');
    const [action, type] = [
      parseChoice(actionName, ACL_ACTIONS),
      parseChoice(typeName, ACL_RESOURCE_TYPES),
    ];
    const name = rest.join(':') || (type === 'cluster' ? ACL_CLUSTER_RESOURCE_NAME : '');
    if (name === '') throw new InvalidArgumentError(`Use ${action}:${type}:NAME.`);
    return [...before, { action, type, name, prefixed }];
  };

/** Finds a name while ignoring case and separators, so that Kafka's `DESCRIBE_CONFIGS` is accepted too. */
export function parseChoice<Name extends string>(given: string, names: readonly Name[]): Name {
  const found = names.find(
    (name) => name.toLowerCase() === given.toLowerCase().replaceAll(/[-_ ]/g, ''),
  );
  if (found !== undefined) return found;
  throw new InvalidArgumentError(
    `In place of ${JSON.stringify(given)}, use one of ${names.join(', ')}.`,
  );
}

export function aclPermissionsFromFlags(options: AclRuleFlags): Tasks & Pick<AclRuleFlags, 'host'> {
  const {
    produce = [],
    consume = [],
    group = [],
    transact = [],
    manage = [],
    manageGroup = [],
    readSchema = [],
    registerSchema = [],
    manageSchema = [],
    mqttPublish = [],
    mqttSubscribe = [],
  } = options;
  const {
    monitor = false,
    mirror = false,
    operate = false,
    right = [],
    rightPrefix = [],
    host,
  } = options;
  const lists = {
    produce,
    consume,
    group,
    transact,
    manage,
    manageGroup,
    readSchema,
    registerSchema,
    manageSchema,
    mqttPublish,
    mqttSubscribe,
    rights: [...right, ...rightPrefix],
  };
  if (!monitor && !mirror && !operate && Object.values(lists).every(({ length }) => length === 0))
    throw usageError('name a task, for example --produce TOPIC, or --consume TOPIC --group GROUP');
  return { ...lists, monitor, mirror, operate, ...(host !== undefined && { host }) };
}

export type PrincipalChoice = { readonly user: string } | { readonly role: string };

/** Parses a principal that is written as `NAME`, `user:NAME` or `role:NAME`. */
export function parsePrincipal(text: string): PrincipalChoice {
  const name = text.replace(/^(user|role):/i, '');
  if (name === '') throw usageError('the name of a user or role must not be empty');
  return /^role:/i.test(text) ? { role: name } : { user: name };
}

/** Parses `NAME` or `user:NAME`, and refuses a role. */
export function parseUserName(text: string): string {
  const who = parsePrincipal(text);
  if ('role' in who) throw usageError(`${text} is a role; name one of its members`);
  return who.user;
}

export const aclPrincipalStringOf = (who: PrincipalChoice): string =>
  'role' in who ? `Role:${who.role}` : `User:${who.user}`;

/** The options of `relevo acl` that grant exactly one right, keyed by `action:type`. */
const TASKS: Readonly<Record<string, string>> = {
  'write:topic': 'produce',
  'read:topic': 'consume',
  'read:group': 'group',
  'write:transactionalId': 'transact',
  'read:subject': 'read-schema',
  'write:subject': 'register-schema',
  'write:mqttTopic': 'mqtt-publish',
  'read:mqttTopic': 'mqtt-subscribe',
};

/** Formats a `relevo acl` command for the user to copy. It includes the current connection options. */
export function aclCommandLine(
  { connection }: Pick<CommandContext, 'connection'>,
  verb: string,
  { principal, host = '*' }: { readonly principal: string; readonly host?: string | undefined },
  patterns: readonly RightPattern[],
): string {
  return [
    `relevo acl ${verb}`,
    quoteForShell(principal.replace(/^User:(?!-|user:|role:)/i, '')),
    ...new Set(patterns.map(optionOf)),
    ...(host === '*' ? [] : [shellOption('host', host)]),
    ...connectionArguments(connection),
  ].join(' ');
}

function optionOf({ action, type, name, prefixed = false }: RightPattern): string {
  const right = `${action}:${type}`;
  const task = TASKS[right];
  if (task !== undefined && !/[*,\s]/.test(name))
    return shellOption(task, prefixed ? `${name}*` : name);
  return shellOption(
    prefixed ? 'right-prefix' : 'right',
    type === 'cluster' ? right : `${right}:${name}`,
  );
}

export function aclResourceText({ type, name, prefixed = false }: RightPattern): string {
  if (type === 'cluster') return type;
  if (prefixed) return `${type} ${name}*`;
  return `${type} ${name}${name !== '*' && name.endsWith('*') ? ' (not a prefix)' : ''}`;
}
