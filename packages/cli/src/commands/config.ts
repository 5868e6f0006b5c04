/** `relevo config`: shows and changes the settings of running brokers. */
import { Command } from 'commander';
import type { BrokerSetting } from '@relevo/client';
import { commandAction, integerOptionParser, withClusterConnectionOptions } from '../context.ts';
import type { CommandContext, ProcessHost } from '../context.ts';
import { usageError } from '../exit-codes.ts';
import { formatTable } from '../cli-output.ts';
import { changeRetention } from '../retention-changes.ts';
import type { CliKeyValueSettings } from '../setting-options.ts';
import type { TerminalStyle } from '../style.ts';

interface Options {
  readonly broker?: number;
  readonly all?: boolean;
  readonly dryRun?: boolean;
  readonly execute?: boolean;
}

export function configCommand(host: ProcessHost): Command {
  const config = new Command('config').description(
    "Show and change the settings of running brokers. A broker's own value wins over the cluster's, which wins " +
      "over the broker's file.",
  );
  const command = (name: string, description: string): Command =>
    withClusterConnectionOptions(
      config
        .command(name)
        .description(description)
        .option(
          '--broker <id>',
          'this broker instead of the cluster',
          integerOptionParser(0, 2 ** 31 - 1),
        ),
    );
  command('get [names...]', 'values, and where they come from')
    .option('--all', 'also the settings that need a restart')
    .action(commandAction(host, get));
  command('set <name=value...>', 'change settings, for example log.retention.ms=3d')
    .option('--dry-run', 'only check the change')
    .option('--execute', 'change them even if that deletes records')
    .action(commandAction(host, set));
  command('unset <names...>', 'remove values, so that the next source counts')
    .option('--dry-run', 'only check the change')
    .option('--execute', 'remove them even if that deletes records')
    .action(commandAction(host, unset));
  return config;
}

async function get(
  context: CommandContext,
  names: readonly string[],
  { broker, all = false }: Options,
): Promise<void> {
  const { admin } = await context.connect();
  const settings = (await admin.describeBrokerSettings({ broker, names })).filter(
    ({ scope }) => all || names.length > 0 || scope !== 'restart',
  );
  context.out.result({ broker: broker ?? null, settings }, (shown) =>
    settingsTable(shown.settings, context.out.style),
  );
}

function set(context: CommandContext, pairs: readonly string[], options: Options): Promise<void> {
  const values = new Map<string, string>();
  for (const pair of pairs) {
    const at = pair.indexOf('=');
    if (at <= 0) throw usageError(`${pair}: use NAME=VALUE, for example log.level=debug`);
    const name = pair.slice(0, at).trim();
    if (values.has(name)) throw usageError(`${name} is given twice: choose one value`);
    values.set(name, pair.slice(at + 1));
  }
  return change(context, { set: Object.fromEntries(values) }, options);
}

const unset = (
  context: CommandContext,
  names: readonly string[],
  options: Options,
): Promise<void> => change(context, { unset: names }, options);

/** Changes broker settings and prints the new values. It does not ask the affected broker, which may be down. */
async function change(
  context: CommandContext,
  wanted: { readonly set?: CliKeyValueSettings; readonly unset?: readonly string[] },
  { broker, dryRun = false, execute = false }: Options,
): Promise<void> {
  const { admin } = await context.connect();
  await changeRetention(context, {
    set: wanted.set ?? {},
    unset: wanted.unset ?? [],
    execute,
    dryRun,
    owner: { broker },
    read: async () =>
      (await admin.describeBrokerSettings()).map(({ name, value, sources, brokers }) => ({
        name,
        value: brokers.find((own) => own.broker === broker)?.value ?? value,
        inherited: [
          broker === undefined
            ? (sources.find(({ source }) => source !== 'cluster')?.value ?? value)
            : value,
        ],
      })),
    apply: () => admin.alterBrokerSettings({ ...wanted, broker, validateOnly: dryRun }),
  });
  const names = wanted.unset ?? Object.keys(wanted.set ?? {});
  const settings = (await admin.describeBrokerSettings()).filter(({ name }) =>
    names.includes(name),
  );
  const whose = broker === undefined ? 'the cluster' : `broker ${broker}`;
  context.out.result({ broker: broker ?? null, dryRun, settings }, (shown) =>
    dryRun
      ? `the change for ${whose} is valid; nothing was changed`
      : `changed for ${whose}; the cluster now has:\n${settingsTable(shown.settings, context.out.style)}`,
  );
}

const settingsTable = (settings: readonly BrokerSetting[], style: TerminalStyle): string =>
  formatTable(
    ['setting', 'value', 'source', 'note'],
    settings.map(({ name, value, source, scope, brokers, note }) => [
      name,
      value === '' ? undefined : value,
      source,
      [
        ...brokers.map((own) => `broker ${own.broker} has ${own.value}`),
        ...(scope === 'restart' ? ['a change needs a restart'] : []),
        ...(note === '' ? [] : [`a stored value is ignored: ${note}`]),
      ].join('; '),
    ]),
    style,
  );
