import type { MqttMessage } from '@relevo/node/peers/calls/mqtt';
import { MqttRefusalError } from './reasons.ts';

export const MQTT_TOPIC_ALIASES_MAX = 64;
/** Limit for the total length of the topic names behind one connection's aliases. */
const CHARACTERS_MAX = 64 * 1024;

export class TopicAliases {
  readonly #names = new Map<number, string>();
  #characters = 0;

  /**
   * Sets the alias to the message's topic name, or fills in an empty name from the alias. Throws a
   * Refusal if the alias is invalid or unknown, or the names are too long in total.
   */
  resolve(alias: number, message: MqttMessage): MqttMessage {
    if (alias === 0 || alias > MQTT_TOPIC_ALIASES_MAX)
      throw new MqttRefusalError(
        'aliasInvalid',
        `a topic alias must be 1 to ${MQTT_TOPIC_ALIASES_MAX}, not ${alias}`,
      );
    const name = this.#names.get(alias);
    if (message.name === '') {
      if (name !== undefined) return { ...message, name };
      throw new MqttRefusalError(
        'protocolError',
        `topic alias ${alias} is not set on this connection: send it with a name first`,
      );
    }
    this.#characters += message.name.length - (name?.length ?? 0);
    if (this.#characters > CHARACTERS_MAX)
      throw new MqttRefusalError(
        'quotaExceeded',
        `the names of all topic aliases may have ${CHARACTERS_MAX} characters`,
      );
    this.#names.set(alias, message.name);
    return message;
  }
}
