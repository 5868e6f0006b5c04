/** The values below `$SYS/broker/`, with Mosquitto's names. They are in no log, so they are sent with QoS 0. */
import { utf8Encode } from '@relevo/base/bytes';
import type { TimerHandle } from '@relevo/base/ports';
import { VERSION } from '@relevo/base/version';
import type {
  RetainedMessageScanPositions,
  RetainedMessageCalls,
} from '@relevo/coordination/mqtt/retained-shard';
import { mqttFiltersOverlap } from '@relevo/domain/mqtt-names';
import type { InternalTopicCoordinatorRouter } from '@relevo/node/coordinators/internal-topic-coordinator-router';
import type { StoredMqttMessage } from '@relevo/node/peers/calls/mqtt';
import type { MqttTopicMapping } from './topic-mapping.ts';
import { recordToMqttMessage, mqttMessageToRecord } from './messages.ts';
import type { SessionStoreDeps } from './session-store.ts';

const PREFIX = '$SYS/broker/';
const INTERVAL_MS = 10_000;
/** How long one measurement of the `$SYS` values is reused for further subscribers. */
const FRESH_MS = 1_000;

/** The traffic counters that are published under `$SYS`. `messages/…` counts MQTT packets of all kinds. */
export type MqttSysTrafficCounters = Record<
  `${'bytes' | 'messages' | 'publish/messages'}/${'received' | 'sent'}`,
  number
>;

export interface SysTopicsDeps extends SessionStoreDeps {
  readonly nodeId: number;
  readonly retained: InternalTopicCoordinatorRouter<
    RetainedMessageCalls,
    RetainedMessageScanPositions
  >;
  readonly mapping: MqttTopicMapping;
  readonly devices: () => readonly { readonly subscriptionCount: number }[];
}

export interface SysTopicWatcher {
  statusMeasured(messages: readonly StoredMqttMessage[]): void;
}

export const isSysFilter = ({ filter }: { readonly filter: string }): boolean =>
  filter.startsWith('$SYS/') && mqttFiltersOverlap(filter, `${PREFIX}#`);

export class SysTopics {
  readonly traffic: MqttSysTrafficCounters = {
    'bytes/received': 0,
    'bytes/sent': 0,
    'messages/received': 0,
    'messages/sent': 0,
    'publish/messages/received': 0,
    'publish/messages/sent': 0,
  };
  readonly #deps: SysTopicsDeps;
  readonly #startMs: number;
  readonly #watchers = new Set<SysTopicWatcher>();
  #latest: { readonly atMs: number; readonly messages: Promise<StoredMqttMessage[]> } | undefined;
  #timer: TimerHandle | undefined;

  constructor(deps: SysTopicsDeps) {
    this.#deps = deps;
    this.#startMs = deps.clock.monotonicMs();
  }

  current(): Promise<readonly StoredMqttMessage[]> {
    const atMs = this.#deps.clock.monotonicMs();
    if (this.#latest === undefined || atMs - this.#latest.atMs > FRESH_MS)
      this.#latest = { atMs, messages: this.#measure() };
    return this.#latest.messages;
  }

  watch(watcher: SysTopicWatcher): void {
    this.#watchers.add(watcher);
    this.#reportLater();
  }

  unwatch(watcher: SysTopicWatcher): void {
    this.#watchers.delete(watcher);
  }

  stop(): void {
    this.#watchers.clear();
    this.#timer?.cancel();
  }

  #reportLater(): void {
    this.#timer ??= this.#deps.timers.after(INTERVAL_MS, () => void this.#report());
  }

  async #report(): Promise<void> {
    const messages = await this.current();
    this.#timer = undefined;
    for (const watcher of this.#watchers) {
      watcher.statusMeasured(messages);
    }
    if (this.#watchers.size > 0) this.#reportLater();
  }

  async #measure(): Promise<StoredMqttMessage[]> {
    const { clock, coordinators, retained, mapping, nodeId: broker } = this.#deps;
    const [offline, kept] = await Promise.all([
      this.#sum(() => coordinators.callEach('countOffline', { broker }, FRESH_MS)),
      this.#sum(() => retained.callEach('count', null, FRESH_MS)),
    ]);
    const devices = this.#deps.devices();
    const values = {
      version: `relevo version ${VERSION}`,
      uptime: `${Math.floor((clock.monotonicMs() - this.#startMs) / 1000)} seconds`,
      'clients/connected': devices.length,
      'clients/active': devices.length,
      'clients/disconnected': offline,
      'clients/total': offline === undefined ? undefined : devices.length + offline,
      'subscriptions/count': devices.reduce((sum, device) => sum + device.subscriptionCount, 0),
      'retained messages/count': kept,
      ...this.traffic,
    };
    return Object.entries(values).flatMap(([key, value]) => {
      if (value === undefined) return [];
      const name = PREFIX + key;
      const record = mqttMessageToRecord(
        { name, payload: utf8Encode(String(value)), qos: 0, retain: true },
        new Uint8Array(),
      );
      return recordToMqttMessage(record, name, {
        topic: mapping.topicOf(name),
        partition: '',
        offset: 0,
        timestampMs: clock.wallMs(),
      });
    });
  }

  /**
   * Adds up a count that each coordinator reports, such as its offline sessions. Returns undefined
   * if one of them cannot answer.
   */
  async #sum(ask: () => Promise<number>[]): Promise<number | undefined> {
    const counts = await Promise.all(ask()).catch(() => undefined);
    return counts?.reduce((sum, count) => sum + count, 0);
  }
}
