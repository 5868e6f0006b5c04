/** Maps MQTT topic names to the Relevo topics and partitions that store their messages. */
import { utf8Encode, utf8Length } from '@relevo/base/bytes';
import { mqttFilterCovers, isMqttName, mqttFiltersOverlap } from '@relevo/domain/mqtt-names';
import type { MqttTopicRule } from '@relevo/node/config/mqtt-config';
import type { ConsumedRecord } from '@relevo/node/peers/calls/records';
import { partitionForKey } from '@relevo/record/murmur2';
import { recordKeyText } from './messages.ts';

const DEFAULT_TOPIC = 'mqtt';
const NAME_BYTES_MAX = 65_535;

export class MqttTopicMapping {
  readonly #rules: readonly MqttTopicRule[];
  readonly #hasLevels: boolean;

  constructor(rules: readonly MqttTopicRule[]) {
    this.#rules = rules;
    this.#hasLevels = rules.some(({ levels }) => levels !== undefined);
  }

  /** Returns the topic that stores the messages with this MQTT name. */
  topicOf(name: string): string {
    return this.#ruleOf(name)?.topic ?? DEFAULT_TOPIC;
  }

  /**
   * Picks a message's partition by hashing its MQTT topic name (`key` is that name in UTF-8). A
   * mapping rule can restrict the hash to some levels: with level 2, `cars/42/speed` hashes as
   * `42`.
   */
  partitionOf(name: string, partitions: number, key: Uint8Array = utf8Encode(name)): number {
    const levels = this.#hasLevels ? this.#ruleOf(name)?.levels : undefined;
    if (levels === undefined) return partitionForKey(key, partitions);
    const chosen = name.split('/').filter((_, at) => levels.includes(at + 1));
    return partitionForKey(utf8Encode(chosen.join('/')), partitions);
  }

  /** Returns the topics to which messages that match the filter are written. */
  targetsOf(filter: string): string[] {
    const topics = new Set<string>();
    for (const rule of this.#rules) {
      if (mqttFiltersOverlap(rule.filter, filter)) topics.add(rule.topic);
      if (mqttFilterCovers(rule.filter, filter)) return [...topics];
    }
    return [...topics.add(DEFAULT_TOPIC)];
  }

  /**
   * Returns the topics that a subscription to `filter` must read. `targetsOf` gives only the topics
   * that new messages go to. This also includes topics in which matching messages may have been
   * stored before a mapping rule was added.
   */
  topicsOf(filter: string): string[] {
    const rules = this.#rules.filter((rule) => mqttFiltersOverlap(rule.filter, filter));
    return [...new Set([...rules.map(({ topic }) => topic), DEFAULT_TOPIC])];
  }

  get topics(): string[] {
    return [DEFAULT_TOPIC, ...this.#rules.map(({ topic }) => topic)];
  }

  isMapped(topic: string): boolean {
    return topic === DEFAULT_TOPIC || this.#rules.some((rule) => rule.topic === topic);
  }

  /**
   * Returns the MQTT topic name under which a record is delivered, if any. For the key `k` in the
   * Relevo topic `cars`, it is the first of `k`, `cars/k` and `cars` that a mapping rule assigns to
   * `cars`. So a producer cannot choose a key that reaches the subscribers of another Relevo topic.
   * The default topic allows any name, because its messages may be older than the mapping rules.
   */
  nameOf(topic: string, record: ConsumedRecord): string | undefined {
    const key = recordKeyText(record) ?? '';
    if (this.mayDeliverAs(topic, key)) return key;
    const below = `${topic}/${key}`;
    if (key !== '' && this.mayDeliverAs(topic, below) && utf8Length(below) <= NAME_BYTES_MAX)
      return below;
    return this.mayDeliverAs(topic, topic) ? topic : undefined;
  }

  #ruleOf(name: string): MqttTopicRule | undefined {
    return this.#rules.find(({ filter }) => mqttFilterCovers(filter, name));
  }

  /** Whether a record of `topic` may be delivered under this MQTT name. */
  mayDeliverAs(topic: string, name: string): boolean {
    return (
      isMqttName(name) &&
      (topic === DEFAULT_TOPIC ||
        this.#rules.some((rule) => rule.topic === topic && mqttFilterCovers(rule.filter, name)))
    );
  }
}
