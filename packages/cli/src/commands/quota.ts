/** `relevo quota`: limits for users, client ids and addresses. */
import { Command, InvalidArgumentError, Option } from 'commander';
import { parseNumber, parseQuantity } from '@relevo/base/quantities';
import type { Quota } from '@relevo/client';
import {
  commandAction,
  withClusterConnectionOptions,
  type CommandContext,
  type ProcessHost,
} from '../context.ts';
import { CommandError, usageError } from '../exit-codes.ts';
import { formatTable } from '../cli-output.ts';
import { parseUserName } from '../security/rule-options.ts';
import { bytesText } from '../units.ts';

const LIMITS = [
  { flag: 'bytes-in', key: 'bytesIn', name: 'producer_byte_rate', what: 'bytes written' },
  { flag: 'bytes-out', key: 'bytesOut', name: 'consumer_byte_rate', what: 'bytes read' },
  {
    flag: 'mutations',
    key: 'mutations',
    name: 'controller_mutation_rate',
    what: 'partitions created or deleted',
  },
  {
    flag: 'connections',
    key: 'connections',
    name: 'connection_creation_rate',
    what: 'new connections',
  },
] as const;

type Entity = Pick<Quota, 'user' | 'clientId' | 'ip'>;
type QuotaOptions<Value> = Omit<Entity, 'user'> & {
  readonly [Key in (typeof LIMITS)[number]['key']]?: Value;
};

export function quotaCommand(host: ProcessHost): Command {
  const quota = new Command('quota').description(
    'Limit clients, per second and on each broker: relevo quota set billing --bytes-in 10MB. ' +
      "The name '*' sets the default, which each user, client id or address has for itself.",
  );
  const withEntity = (name: string): Command =>
    quota
      .command(`${name} [user]`)
      .option('--client-id <id>', 'for this client id')
      .addOption(
        new Option('--ip <address>', 'for this IP address; only --connections').conflicts(
          'clientId',
        ),
      );
  const setting = withEntity('set').description('set limits').action(commandAction(host, set));
  const unsetting = withEntity('unset')
    .description('remove the named limits, or all')
    .action(commandAction(host, unset));
  for (const { flag, name, what } of LIMITS) {
    setting.option(`--${flag} <rate>`, `${what} per second (${name})`, (text) =>
      rateOf(name, text),
    );
    unsetting.option(`--${flag}`, `the limit of ${what}`);
  }
  quota.command('list').description('list the limits').action(commandAction(host, list));
  quota.commands.forEach(withClusterConnectionOptions);
  return quota;
}

const isInBytes = (name: Quota['name']): boolean => name.endsWith('byte_rate');

function rateOf(name: Quota['name'], given: string): number {
  const text = given.replace(/\/s$/, '');
  const rate = (isInBytes(name) ? parseQuantity(text, 'bytes') : parseNumber(text)) ?? 0;
  if (rate > 0) return rate;
  throw new InvalidArgumentError(`Use a rate above 0, such as ${isInBytes(name) ? '10MB' : '5'}.`);
}

function entityOf(name: string | undefined, options: Omit<Entity, 'user'>): Entity {
  const names = [name, options.clientId, options.ip];
  if (names.every((one) => one === undefined))
    throw usageError(
      "say whom the limit is for: a user, --client-id or --ip; the name '*' is the default",
    );
  const [user, clientId, ip] = names.map((one) => (one === '*' ? '' : one));
  return { user: user && parseUserName(user), clientId, ip };
}

async function set(
  context: CommandContext,
  user: string | undefined,
  options: QuotaOptions<number>,
): Promise<void> {
  const entity = entityOf(user, options);
  const quotas = LIMITS.flatMap(({ key, name }) => {
    const rate = options[key];
    return rate === undefined ? [] : { ...entity, name, rate };
  });
  if (quotas.length === 0)
    throw usageError(`give a limit: ${LIMITS.map(({ flag }) => `--${flag}`).join(', ')}`);
  const { security } = (await context.connect()).admin;
  await security.setQuotas({ quotas });
  context.out.result({ quotas }, () => quotasTable(context, quotas));
}

async function unset(
  context: CommandContext,
  name: string | undefined,
  options: QuotaOptions<boolean>,
): Promise<void> {
  const { user, clientId, ip } = entityOf(name, options);
  const named = LIMITS.filter(({ key }) => options[key]);
  const { security } = (await context.connect()).admin;
  const removed = (await security.quotas())
    .filter((one) => one.user === user && one.clientId === clientId && one.ip === ip)
    .filter((one) => named.length === 0 || named.some((limit) => limit.name === one.name));
  if (removed.length === 0)
    throw new CommandError('there is no such limit: see "relevo quota list"');
  await security.setQuotas({ quotas: removed.map((one) => ({ ...one, rate: null })) });
  context.out.result({ removed }, () => `removed:\n${quotasTable(context, removed)}`);
}

async function list(context: CommandContext): Promise<void> {
  const { security } = (await context.connect()).admin;
  const order = ({ user, clientId, ip, name }: Quota): string => [ip, user, clientId, name].join();
  const quotas = (await security.quotas()).sort((a, b) => order(a).localeCompare(order(b)));
  context.out.result({ quotas }, () =>
    quotas.length === 0
      ? 'no quotas; set one with: relevo quota set USER --bytes-in 10MB'
      : quotasTable(context, quotas),
  );
}

const quotasTable = ({ out }: CommandContext, quotas: readonly Quota[]): string =>
  formatTable(
    ['user', 'client id', 'ip', 'limit', 'per second'],
    quotas.map(({ user, clientId, ip, name, rate }) => [
      ...[user, clientId, ip].map((one) => (one === '' ? '*' : (one ?? null))),
      LIMITS.find((limit) => limit.name === name)?.flag ?? name,
      isInBytes(name) ? bytesText(rate ?? 0) : String(rate),
    ]),
    out.style,
  );
