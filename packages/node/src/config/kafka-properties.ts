/** Turns Kafka's server.properties into YAML, for the message that tells the user what to write instead. */
import { withoutQuotes } from '@relevo/base/text-files';
import { stringify } from 'yaml';
import { CONFIG_KEYS } from './node-config.ts';
import { REDACTED_VALUE, SECRET_SETTINGS } from './security-config.ts';

type Properties = ReadonlyMap<string, string>;

const PROPERTY = /^([\w.-]+)\s*=\s*(.*)$/;

/**
 * Kafka's settings that have another name here: Kafka's name, Relevo's name, and the unit that
 * Kafka's name implies. If a file has two of them for one setting, the first in this list wins.
 */
const RENAMED: readonly (readonly [from: string, to: string, unit?: string])[] = [
  ['broker.id', 'node.id'],
  ['log.dirs', 'log.dir'],
  ['log.retention.minutes', 'log.retention.ms', 'm'],
  ['log.retention.hours', 'log.retention.ms', 'h'],
  ['log.roll.hours', 'log.roll.ms', 'h'],
];
/** Kafka's listener settings, which are not copied but translated by the function `addresses`. */
const LISTENER_KEYS = [
  'listeners',
  'advertised.listeners',
  'controller.listener.names',
  'inter.broker.listener.name',
];

/**
 * Converts Kafka's server.properties to Relevo's YAML. Returns undefined if the text is not a
 * properties file.
 */
export function kafkaPropertiesAsYaml(text: string): string | undefined {
  const properties = propertiesIn(text);
  if (properties === undefined) return undefined;
  const settings = new Map([['cluster.id', 'my-cluster'], ...addresses(properties)]);
  const unknown: string[] = [];
  for (const [key, value] of properties) {
    if (LISTENER_KEYS.includes(key) || RENAMED.some(([from]) => from === key)) continue;
    if (key === 'controller.quorum.bootstrap.servers') {
      unknown.push(`# ${key} only joins a cluster: a new one needs controller.quorum.voters`);
    } else if (key === 'remote.log.storage.system.enable') {
      unknown.push(`# ${key}: set archive.store instead`);
    } else if (SECRET_SETTINGS.has(key))
      unknown.push(`# ${key}: ${REDACTED_VALUE}; copy it yourself`);
    else if (CONFIG_KEYS.includes(key)) settings.set(key, value);
    // Unknown settings are listed without their values, which may be passwords.
    else unknown.push(`# Relevo has no ${key}`);
  }
  for (const [from, to, unit = ''] of RENAMED) {
    const value = properties.get(from);
    if (value === undefined || settings.has(to)) continue;
    settings.set(to, value === '-1' ? value : value + unit);
  }
  return [
    stringify(settings, { schema: 'failsafe', lineWidth: 0 }).trimEnd(),
    "# log.dir is one directory, and not one that Kafka uses: Relevo cannot open Kafka's data",
    ...unknown,
  ].join('\n');
}

function propertiesIn(text: string): Properties | undefined {
  const matches = text
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => /^[^#!]/.test(line))
    .join('\n')
    .replaceAll('\\\n', '')
    .split('\n')
    .map((line) => PROPERTY.exec(line));
  if (matches.includes(null)) return undefined;
  return new Map(matches.map((match) => [match?.[1] ?? '', withoutQuotes(match?.[2] ?? '')]));
}

/**
 * Translates Kafka's listeners to Relevo's settings. The controller's listener becomes the gRPC
 * listener, and the other listeners keep the Kafka protocol.
 */
function addresses(properties: Properties): (readonly [string, string])[] {
  const items = (key: string): string[] => properties.get(key)?.match(/[^,\s]+/g) ?? [];
  const controllers = ['CONTROLLER', ...items('controller.listener.names')];
  const isController = (one: string): boolean =>
    controllers.some((name) => one.startsWith(`${name}://`));
  const ofClients = (key: string, host: string): string =>
    items(key)
      .filter((one) => !isController(one))
      .map((one) => one.replace('://:', `://${host}:`))
      .join(',');
  const id = properties.get('node.id') ?? properties.get('broker.id');
  const voter = items('controller.quorum.voters').find((one) => one.startsWith(`${id}@`));
  const grpc = voter ?? items('listeners').find(isController) ?? '';
  const found: (readonly [string, string])[] = [
    ['listener.grpc', grpc.replace(/^.*(?:@|:\/\/)/, '').replace(/^:/, 'localhost:')],
    ['listener.kafka', ofClients('listeners', '0.0.0.0')],
    ['advertised.kafka', ofClients('advertised.listeners', 'localhost')],
  ];
  return found.filter(([, value]) => value !== '');
}
