/** Finds MQTT clients by their will message, to recognize a device that reconnects under a new client id. */
import type { PendingWillOrQos2Message } from './session-calls.ts';
import { unpackMqttStateRow } from './table.ts';
import type { PackedMqttMessage } from './table.ts';

/** If more MQTT clients than this have the same will message, it is too common to identify a device by. */
const HOLDERS_MAX = 8;
const FNV_PRIME = 0x01000193;

/** Returns a key for comparing MQTT wills: the topic name, plus a hash of the payload unless the will is retained. */
export function mqttWillComparisonKey(will: PendingWillOrQos2Message): string {
  // The cast is safe, because the bytes of an outbox entry are always a packed record.
  const {
    name,
    headers,
    bytes = new Uint8Array(),
  } = unpackMqttStateRow(will.bytes) as PackedMqttMessage;
  if (headers.some(([key]) => key === 'mqtt-retain')) return name;
  return `${name}#${bytes.reduce((hash, byte) => Math.imul(hash ^ byte, FNV_PRIME), 1)}`;
}

export class WillIndex {
  readonly #wills = new Map<string, Set<PendingWillOrQos2Message>>();

  changed(
    added: PendingWillOrQos2Message | undefined,
    removed: PendingWillOrQos2Message | undefined,
  ): void {
    for (const entry of [removed, added]) {
      if (entry === undefined || !('name' in entry)) continue;
      const key = mqttWillComparisonKey(entry);
      const wills = this.#wills.get(key) ?? new Set();
      if (entry === added) this.#wills.set(key, wills.add(entry));
      else if (wills.delete(entry) && wills.size === 0) this.#wills.delete(key);
    }
  }

  clientIds(key: string): string[] {
    const wills = this.#wills.get(key) ?? new Set();
    return wills.size > HOLDERS_MAX ? [] : [...wills].map(({ clientId }) => clientId);
  }
}
