/** `relevo mqtt`: where a device is connected, why it last left, and how far behind it is. */
import { shellOption } from '@relevo/base/shell-words';
import type { MqttClient, MqttClientDetails } from '@relevo/client';
import {
  MQTT_CLIENTS_PER_PAGE_DEFAULT,
  MQTT_CLIENTS_PER_PAGE_MAX,
  clientOriginText,
  totalMqttClientLag,
} from '@relevo/domain/mqtt-clients';
import { Command } from 'commander';
import {
  commandAction,
  integerOptionParser,
  withClusterConnectionOptions,
  type CommandContext,
  type ProcessHost,
} from '../context.ts';
import { formatTable } from '../cli-output.ts';
import { checkNoAnswerMissing, missingQueueAndMqttLagAnswers } from '../partial-answers.ts';
import type { TerminalStyle } from '../style.ts';
import { formatCount, durationText, formatCountWithNoun } from '../units.ts';

export function mqttCommand(host: ProcessHost): Command {
  const mqtt = new Command('mqtt').description(
    'Show the MQTT clients of all brokers, and delete their sessions.',
  );
  mqtt
    .command('clients')
    .description('list the clients that are connected, have a session, or have recently left')
    .argument('[search]', 'a part of the client id or user')
    .option(
      '--limit <n>',
      'show at most this many',
      integerOptionParser(1, MQTT_CLIENTS_PER_PAGE_MAX),
      MQTT_CLIENTS_PER_PAGE_DEFAULT,
    )
    .option('--after <client-id>', 'continue a list after this client')
    .action(commandAction(host, list));
  mqtt
    .command('describe <client-id>')
    .description('show where a client is connected, why it last left, and how far behind it is')
    .action(commandAction(host, describe));
  mqtt
    .command('delete <client-id>')
    .description(
      "end a client's session and connection, drop its waiting messages, and free its id",
    )
    .action(commandAction(host, remove));
  mqtt.commands.forEach(withClusterConnectionOptions);
  return mqtt;
}

async function list(
  { connect, out }: CommandContext,
  search: string | undefined,
  { limit, after }: { readonly limit: number; readonly after?: string },
): Promise<void> {
  const found = await (await connect()).admin.mqtt.clients({ search, limit, after });
  const { clients, total, connected } = found;
  out.result(found, () => {
    if (clients.length > 0) return clientsTable(clients, out.style);
    return (search ?? after) === undefined
      ? 'no MQTT clients; brokers serve them with listener.mqtt, or after: relevo start --mqtt'
      : 'no MQTT clients match';
  });
  const last = clients.at(-1);
  if (out.json || last === undefined) return;
  const more =
    clients.length === limit && total > limit
      ? `; continue with ${shellOption('after', last.clientId)}`
      : '';
  out.note(`${formatCountWithNoun(total, 'client')}, ${formatCount(connected)} connected${more}`);
}

async function describe({ connect, out }: CommandContext, clientId: string): Promise<void> {
  const client = await (await connect()).admin.mqtt.describe(clientId);
  out.result(client, (shown) => clientText(shown, out.style));
  checkNoAnswerMissing(missingQueueAndMqttLagAnswers(client.positions));
}

async function remove({ connect, out }: CommandContext, clientId: string): Promise<void> {
  await (await connect()).admin.mqtt.delete(clientId);
  out.result({ clientId, deleted: true }, (shown) => `deleted the session of ${shown.clientId}`);
}

const clientsTable = (clients: readonly MqttClient[], style: TerminalStyle): string =>
  formatTable(
    ['client id', 'state', 'user', 'broker', 'address', 'last left'],
    clients.map((client) => [
      // One long id would widen every row; --json has it whole.
      client.clientId.replace(/^(.{100}).+/su, '$1…'),
      client.state,
      client.user || '-',
      client.broker,
      client.address || '-',
      lastLeftText(client),
    ]),
    style,
  );

function clientText(client: MqttClientDetails, style: TerminalStyle): string {
  const { expirySeconds, subscriptions, positions, missedRecords } = client;
  const lag = totalMqttClientLag(client);
  const lines = [
    client.clientId,
    `  state      ${client.state}`,
    `  user       ${client.user || '-'}`,
    `  connected  ${ago(client.connectedMs)}: to broker ${client.broker}, ${clientOriginText(client)}`,
    `  last left  ${lastLeftText(client)}`,
    `  session    ends ${expirySeconds === 0 ? 'with' : `${durationText(expirySeconds * 1000)} after`} the connection`,
    `  will       ${client.will ?? '-'}`,
    `  in flight  ${formatCount(client.inFlight)}`,
    `  lag        ${lag === undefined ? 'unknown: a leader did not answer' : `${formatCountWithNoun(lag, 'record')}, matching its filters or not`}`,
  ];
  if (missedRecords > 0)
    lines.push(
      `  missed     up to ${formatCountWithNoun(missedRecords, 'message')}, deleted before it had read them; raise the topic's retention`,
    );
  if (subscriptions.length > 0)
    lines.push(
      '',
      formatTable(
        ['subscription', 'QoS'],
        subscriptions.map(({ filter, qos }) => [filter, qos]),
        style,
      ),
    );
  if (positions.length > 0)
    lines.push(
      '',
      formatTable(
        ['topic', 'partition', 'offset', 'lag'],
        positions.map((at) => [at.topic, at.partition, at.offset, at.lag]),
        style,
      ),
    );
  return lines.join('\n');
}

const lastLeftText = ({ lastLeft }: MqttClient): string =>
  lastLeft ? `${ago(lastLeft.atMs)}: ${lastLeft.reason}` : '-';

/** Formats how long ago a time was. It is at least 0, because a broker's clock may be ahead. */
const ago = (atMs: number): string => `${durationText(Math.max(0, Date.now() - atMs))} ago`;
