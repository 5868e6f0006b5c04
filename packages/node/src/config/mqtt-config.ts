/** The settings of MQTT. */
import { isTopicName } from '@relevo/base/topic-name';
import type { AdvertisedListener } from '@relevo/controller/parts/brokers';
import { MQTT_LEVELS_MAX, mqttFilterCovers, isMqttFilter } from '@relevo/domain/mqtt-names';
import { z } from 'zod';
import { namedAddressesSchema } from './listener-addresses.ts';
import { GIB, KIB, MIB, integerRangeSettingSchema, listSettingSchema } from './setting-types.ts';
import type { SettingDefinitions, SettingValues } from './setting-types.ts';

const DAY_MS = 86_400_000;
/**
 * The highest configurable number of unacknowledged messages per MQTT session. It is limited
 * because all their packet ids are stored together in the session's state.
 */
export const MQTT_IN_FLIGHT_MAX = 1_000;

export const mqttSettingDefinitions = {
  'listener.mqtt': {
    schema: z
      .union([z.literal('none').transform((): AdvertisedListener[] => []), namedAddressesSchema], {
        error: 'must be host:port, for example 127.0.0.1:1883, a list of name://host:port, or none',
      })
      .default([]),
    text:
      'Where MQTT clients connect, with or without WebSocket: one address, several named ones, or ' +
      '`none`. With `listener.any`, an address here turns MQTT on at that port instead.',
  },
  'mqtt.topics': {
    schema: listSettingSchema(z.string(), 'must be FILTER=TOPIC, separated by commas').default([]),
    text:
      'The topics that store MQTT messages: `FILTER=TOPIC`, separated by commas. The first ' +
      'matching filter wins, and the rest goes to the topic `mqtt`. With `FILTER=TOPIC:2+4`, only ' +
      'these levels of a name choose its partition. It must be the same on all brokers.',
  },
  'mqtt.retained.max.bytes': {
    schema: integerRangeSettingSchema(0, 2 * GIB).default(256 * MIB),
    text: 'The maximum size of all retained MQTT messages together.',
  },
  'mqtt.session.expiry.max.ms': {
    schema: integerRangeSettingSchema(1000, 3650 * DAY_MS).default(30 * DAY_MS),
    text:
      'The longest time that an MQTT session outlives its connection. Persistent sessions of MQTT ' +
      '3.1.1 get this time.',
  },
  'mqtt.packet.max.bytes': {
    schema: integerRangeSettingSchema(KIB, 16 * MIB).default(MIB),
    text: 'The largest packet that an MQTT client may send.',
  },
  'mqtt.inflight.max': {
    schema: integerRangeSettingSchema(1, MQTT_IN_FLIGHT_MAX).default(100),
    text:
      'The maximum number of unacknowledged deliveries to a client of MQTT 3.1 or 3.1.1, and to ' +
      'each member of a shared subscription. Clients of MQTT 5 set their own Receive Maximum.',
  },
} satisfies SettingDefinitions;

export type MqttConfig = SettingValues<typeof mqttSettingDefinitions>;

export interface MqttTopicRule {
  readonly filter: string;
  readonly topic: string;
  /**
   * The levels of an MQTT topic name that choose its partition, counted from 1. Undefined means all
   * levels.
   */
  readonly levels: readonly number[] | undefined;
}

/**
 * Parses the rules of `mqtt.topics`, in their order. The default rule for messages that match no
 * filter is not included.
 */
export const parseMqttTopicRules = (
  config: Pick<MqttConfig, 'mqtt.topics'>,
): readonly MqttTopicRule[] =>
  config['mqtt.topics'].map((rule) => {
    const [, filter = rule, topic = '', levels] = /^(.*)=([^=:]*)(?::([^=]*))?$/s.exec(rule) ?? [];
    return { filter: filter.trim(), topic: topic.trim(), levels: levels?.split('+').map(Number) };
  });

export function mqttConfigErrors(config: MqttConfig): string[] {
  const found = parseMqttTopicRules(config).flatMap((rule, at, rules) => {
    const problem = problemOf(rule, rules.slice(0, at));
    return problem === undefined ? [] : `mqtt.topics ("${config['mqtt.topics'][at]}"): ${problem}`;
  });
  const names = config['listener.mqtt'].map(({ listener }) => listener);
  if (new Set(names).size !== names.length) {
    found.push('listener.mqtt: duplicate listener name: write name://host:port for each listener');
  }
  return found;
}

function problemOf(
  { filter, topic, levels = [] }: MqttTopicRule,
  earlier: readonly MqttTopicRule[],
): string | undefined {
  if (topic === '')
    return 'must be FILTER=TOPIC, for example sensors/#=readings, or with levels spBv1.0/#=plant:2+4';
  if (/=[\w.:+-]+[;\s]/.test(filter)) return 'separate the rules with commas';
  if (!isMqttFilter(filter) || filter.startsWith('$share/'))
    return 'the filter is invalid: + must be a whole level, # the last one, and $share is only for subscriptions';
  if (!isTopicName(topic)) return 'the topic name is invalid: use A-Z a-z 0-9 . _ -';
  if (topic.startsWith('__')) return 'topic names that start with __ are reserved: choose another';
  const depth = filter.endsWith('#') ? MQTT_LEVELS_MAX : filter.split('/').length;
  if (!levels.every((level) => Number.isInteger(level) && level >= 1 && level <= depth))
    return `the levels after the colon must be numbers from 1 to ${depth}, joined by +`;
  const wider = earlier.find((other) => mqttFilterCovers(other.filter, filter));
  return wider && `it would never be used: put it before the rule for ${wider.filter}`;
}
