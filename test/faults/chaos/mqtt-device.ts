/**
 * A device with a persistent session, which reconnects to any broker. It follows sections 4.3 to 4.6 of MQTT 5 and no
 * more, so what is repeated or reordered is the brokers' doing.
 */
import { randomInt } from 'node:crypto';
import type { IPublishPacket, IPubrelPacket, Packet } from 'mqtt-packet';
import { MqttConnection } from '../../lib/mqtt-connection.ts';

const IN_FLIGHT_MAX = 10;
/** Few, so that an id which a broker remembers for too long swallows a message. */
const PACKET_IDS = 32;
const TICK_MS = 500;
const CONNECT_TICKS = 20;

interface Options {
  readonly clientId: string;
  readonly protocolVersion: 4 | 5;
  readonly filter: string;
  /** It leaves a broker that is silent for so long. */
  readonly waitLimitMs: number;
}

export class MqttDevice {
  readonly received: { key: string; value: string }[] = [];
  readonly values = new Set<string>();
  readonly violations: string[] = [];
  readonly options: Options;
  acknowledged = 0;
  connections = 0;
  isSubscribed = false;
  readonly #ports: readonly number[];
  readonly #timer = setInterval(() => this.#tick(), TICK_MS);
  readonly #waiting: IPublishPacket[] = [];
  /** In the order of sending. */
  readonly #inFlight = new Map<number, IPublishPacket | IPubrelPacket>();
  readonly #unreleased = new Set<number>();
  #connection: MqttConnection;
  #isAccepted = false;
  #silentTicks = 0;
  #packetId = 0;

  constructor(ports: readonly number[], options: Options) {
    this.#ports = ports;
    this.options = options;
    this.#connection = this.#connect();
  }

  publish(message: Pick<IPublishPacket, 'topic' | 'payload' | 'qos' | 'retain'>): void {
    this.#waiting.push({ cmd: 'publish', dup: false, ...message });
    this.#sendWaiting();
  }

  /** Breaks the connection, and makes another one at once. */
  move(): void {
    this.#connection.socket.destroy();
    this.#connection = this.#connect();
  }

  stop(): void {
    clearInterval(this.#timer);
    this.#connection.socket.destroy();
  }

  #connect(): MqttConnection {
    this.#isAccepted = false;
    this.#silentTicks = 0;
    const { clientId, protocolVersion } = this.options;
    const properties = { sessionExpiryInterval: 3600 };
    const hello = { clientId, protocolVersion, clean: false, keepalive: 60, properties };
    return new MqttConnection(this.#ports[randomInt(this.#ports.length)], hello, (packet) => {
      this.#silentTicks = 0;
      this.#take(packet);
      this.#sendWaiting();
    });
  }

  #tick(): void {
    const limit = this.#isAccepted ? this.options.waitLimitMs / TICK_MS : CONNECT_TICKS;
    if (this.#connection.socket.destroyed || ++this.#silentTicks > limit) this.move();
    else if (this.#isAccepted && this.#silentTicks > 1) this.#connection.send({ cmd: 'pingreq' });
  }

  #sendWaiting(): void {
    while (this.#isAccepted && this.#inFlight.size < IN_FLIGHT_MAX) {
      const packet = this.#waiting.shift();
      if (packet === undefined) return;
      do this.#packetId = (this.#packetId % PACKET_IDS) + 1;
      while (this.#inFlight.has(this.#packetId));
      packet.messageId = this.#packetId;
      this.#inFlight.set(this.#packetId, { ...packet, dup: true });
      this.#connection.send(packet);
    }
  }

  #take(packet: Packet): void {
    const { cmd, messageId = 0 } = packet;
    if (cmd === 'connack') {
      if ((packet.reasonCode ?? packet.returnCode) === 0) this.#resume(packet.sessionPresent);
    } else if (cmd === 'suback') {
      this.isSubscribed = packet.granted[0] === 2;
    } else if (cmd === 'publish') {
      if (packet.qos < 2 || !this.#unreleased.has(messageId)) {
        this.received.push({ key: packet.topic, value: String(packet.payload) });
        this.values.add(String(packet.payload));
      }
      if (packet.qos === 2) this.#unreleased.add(messageId);
      this.#connection.send({ cmd: packet.qos === 2 ? 'pubrec' : 'puback', messageId });
    } else if (cmd === 'pubrel') {
      this.#unreleased.delete(messageId);
      this.#connection.send({ cmd: 'pubcomp', messageId });
    } else if (cmd === 'puback' || cmd === 'pubrec') {
      const oldest = [...this.#inFlight.values()].find((sent) => sent.cmd === 'publish');
      if (oldest?.messageId !== messageId) this.#note(`${cmd} ${messageId} is out of order`);
      if ((packet.reasonCode ?? 0) >= 0x80) this.#note(`${cmd} has the code ${packet.reasonCode}`);
      if (cmd === 'puback') return this.#finish(messageId);
      this.#inFlight.set(messageId, { cmd: 'pubrel', messageId });
      this.#connection.send({ cmd: 'pubrel', messageId });
    } else if (cmd === 'pubcomp') this.#finish(messageId);
  }

  #finish(packetId: number): void {
    if (this.#inFlight.delete(packetId)) this.acknowledged++;
    else this.#note(`${packetId} was acknowledged, but is not in flight`);
  }

  #resume(hasSession: boolean): void {
    this.#isAccepted = true;
    if (this.connections++ > 0 && !hasSession) this.#note('the session is gone');
    for (const packet of this.#inFlight.values()) this.#connection.send(packet);
    if (this.isSubscribed) return;
    const subscriptions = [{ topic: this.options.filter, qos: 2 as const }];
    this.#connection.send({ cmd: 'subscribe', messageId: PACKET_IDS + 1, subscriptions });
  }

  #note(violation: string): void {
    this.violations.push(`${this.options.clientId}: ${violation}`);
  }
}
