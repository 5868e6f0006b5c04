import type { IConnectPacket, IPublishPacket, Packet } from 'mqtt-packet';
import { MqttConnection } from '../../lib/mqtt-connection.ts';
import { until } from '../../lib/wait.ts';
import type { Message } from './script.ts';

/** One connection of a script. It acknowledges deliveries, and keeps the other packets until they are asked for. */
export class ScriptedClient {
  isMute = false;
  readonly connection: MqttConnection;
  /** Deliveries with QoS 2 that wait for PUBREL. */
  readonly unreleased = new Set<number>();
  readonly #clientId: string;
  readonly #answers: Packet[] = [];
  readonly #aliases = new Map<number, string>();
  #packetId = 0;

  constructor(
    port: number,
    hello: Omit<IConnectPacket, 'cmd'>,
    take: (packet: IPublishPacket) => void,
  ) {
    this.#clientId = hello.clientId;
    this.connection = new MqttConnection(port, hello, (packet) => {
      const { cmd, messageId = 0 } = packet;
      if (cmd === 'publish') {
        take(packet);
        if (this.isMute || packet.qos === 0) return;
        if (packet.qos === 2) this.unreleased.add(messageId);
        this.connection.send({ cmd: packet.qos === 2 ? 'pubrec' : 'puback', messageId });
      } else if (cmd === 'pubrel') {
        this.unreleased.delete(messageId);
        this.connection.send({ cmd: 'pubcomp', messageId });
      } else this.#answers.push(packet);
    });
  }

  /** Sends the request, if there is one, and waits for a packet of this kind. */
  async answer<Kind extends Packet['cmd']>(kind: Kind, request?: Packet) {
    const messageId = request?.messageId ?? ++this.#packetId;
    if (request !== undefined) this.connection.send({ ...request, messageId });
    const find = () =>
      this.#answers.findIndex(
        (each) => each.cmd === kind && (each.messageId ?? messageId) === messageId,
      );
    await this.until(kind, () => find() >= 0);
    return this.#answers.splice(find(), 1)[0] as Extract<Packet, { cmd: Kind }>;
  }

  async publish(message: Message, alias?: number): Promise<void> {
    const packet: IPublishPacket = { cmd: 'publish', dup: false, ...message };
    if (alias !== undefined) {
      packet.properties = { ...message.properties, topicAlias: alias };
      if (this.#aliases.get(alias) === message.topic) packet.topic = '';
      this.#aliases.set(alias, message.topic);
    }
    if (message.qos === 0) return this.connection.send(packet);
    const {
      cmd,
      messageId = 0,
      reasonCode = 0,
    } = await this.answer(message.qos === 1 ? 'puback' : 'pubrec', packet);
    if (reasonCode >= 0x80) throw new Error(`${message.topic} was refused with ${reasonCode}`);
    if (cmd === 'pubrec') await this.answer('pubcomp', { cmd: 'pubrel', messageId });
  }

  closed(): Promise<void> {
    return this.until('the end', () => this.connection.socket.destroyed);
  }

  async until(what: string, holds: () => boolean): Promise<void> {
    const wanted = `${what} at ${this.#clientId}`;
    await until(wanted, () => holds() || this.connection.socket.destroyed, { everyMs: 1 });
    if (!holds()) throw new Error(`closed before ${wanted}: ${JSON.stringify(this.#answers)}`);
  }
}
