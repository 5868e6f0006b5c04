/** Which topics store which MQTT names. */
import { utf8Length } from '@relevo/base/bytes';
import { covers, isMqttName, overlap } from '@relevo/base/mqtt-names';
import type { MqttRule } from '../../config/mqtt-config.ts';
import type { ConsumedRecord } from '../relay/records.ts';
import { keyOf } from './messages.ts';

const DEFAULT_TOPIC = 'mqtt';
const NAME_BYTES_MAX = 65_535;

export class Mapping {
  readonly #rules: readonly MqttRule[];

  constructor(rules: readonly MqttRule[]) {
    this.#rules = rules;
  }

  /** Where a message is written. */
  topicOf(name: string): string {
    return this.#rules.find(({ filter }) => covers(filter, name))?.topic ?? DEFAULT_TOPIC;
  }

  /** Where the messages that match a filter are written. */
  targetsOf(filter: string): string[] {
    const topics = new Set<string>();
    for (const rule of this.#rules) {
      if (overlap(rule.filter, filter)) topics.add(rule.topic);
      if (covers(rule.filter, filter)) return [...topics];
    }
    return [...topics.add(DEFAULT_TOPIC)];
  }

  /** Where a subscription reads. That is more than where messages are written today, so a new rule hides no older ones. */
  topicsOf(filter: string): string[] {
    const rules = this.#rules.filter((rule) => overlap(rule.filter, filter));
    return [...new Set([...rules.map(({ topic }) => topic), DEFAULT_TOPIC])];
  }

  isMapped(topic: string): boolean {
    return topic === DEFAULT_TOPIC || this.#rules.some((rule) => rule.topic === topic);
  }

  /**
   * The first of `KEY`, `TOPIC/KEY` and `TOPIC` that a rule of the topic matches. So the right to write one topic
   * does not reach the subscribers of another, except for the default topic: it carries every name, because it may
   * hold messages from before a rule. Undefined: the record is not for MQTT.
   */
  nameOf(topic: string, record: ConsumedRecord): string | undefined {
    const key = keyOf(record) ?? '';
    if (this.#carries(topic, key)) return key;
    const below = `${topic}/${key}`;
    if (key !== '' && this.#carries(topic, below) && utf8Length(below) <= NAME_BYTES_MAX)
      return below;
    return this.#carries(topic, topic) ? topic : undefined;
  }

  #carries(topic: string, name: string): boolean {
    return (
      isMqttName(name) &&
      (topic === DEFAULT_TOPIC ||
        this.#rules.some((rule) => rule.topic === topic && covers(rule.filter, name)))
    );
  }
}
