/** The client's side of an MQTT session (MQTT 5, sections 4.1 to 4.6). It reuses packet ids as early as possible. */
import type { IConnackPacket, IConnectPacket, IPublishPacket, Packet, QoS } from 'mqtt-packet';
import { sleepAsActor } from '../workload-context.ts';
import type { SimulatedClientActor } from '../workload-context.ts';
import { splitMqttPayloadOrigin, withMqttPayloadOrigin } from './mqtt-history.ts';
import type {
  SimulatedMqttMessage,
  MqttWorkloadContext,
  MqttPayloadOrigin,
  SimulatedMqttSession,
  SimulatedMqttSubscription,
  SimulatedMqttWill,
} from './mqtt-history.ts';
import { SimulatedMqttClientConnection } from './simulated-mqtt-client-connection.ts';

/** The session expiry, which is longer than any run, including its clock jumps. */
const DAY_SECONDS = 86_400;
const REFUSAL = 0x80;
const LOOK_MS = 25;

interface Request {
  readonly packet: Packet;
  readonly onAnswer?: () => void;
}

export class MqttDevice {
  readonly actor: SimulatedClientActor<MqttWorkloadContext>;
  readonly #isPersistent: boolean;
  readonly #version: 4 | 5;
  /** The unanswered requests by packet id, in the order in which they are sent again after a reconnect. */
  readonly #requests = new Map<number, Request>();
  /** The packet ids of deliveries with QoS 2 that wait for PUBREL. */
  readonly #unreleased = new Set<number>();
  #session: SimulatedMqttSession | undefined;
  /** The latest connection that a broker has accepted. */
  #link: SimulatedMqttClientConnection | undefined;
  #will: SimulatedMqttWill | undefined;
  #origin: MqttPayloadOrigin;

  constructor(actor: SimulatedClientActor<MqttWorkloadContext>, isPersistent: boolean) {
    this.actor = actor;
    this.#origin = { device: actor.name, connection: 0 };
    this.#isPersistent = isPersistent;
    this.#version = actor.prng.pick([4, 5, 5]);
  }

  get isConnected(): boolean {
    return this.#link?.isOpen === true;
  }

  get unanswered(): number {
    return this.#requests.size;
  }

  /** Tries any broker until one accepts. */
  async connect({ hasWill }: { readonly hasWill: boolean }): Promise<void> {
    const { stage, prng } = this.actor;
    const before = this.#link;
    while (this.#link === before) {
      const connect: IConnectPacket = {
        cmd: 'connect',
        clientId: this.actor.name,
        protocolVersion: this.#version,
        clean: !this.#isPersistent,
        ...(hasWill && this.#drawWill()),
      };
      if (this.#version === 5)
        connect.properties = {
          sessionExpiryInterval: this.#isPersistent ? DAY_SECONDS : 0,
          receiveMaximum: prng.pick([1, 3, 20]),
        };
      const link: SimulatedMqttClientConnection = new SimulatedMqttClientConnection(
        this.actor,
        prng.pick(stage.brokers),
        connect,
        (packet) =>
          packet.cmd === 'connack' ? this.#onConnack(link, packet) : this.#handle(link, packet),
      );
      while (link.isOpen && this.#link !== link) await sleepAsActor(this.actor, LOOK_MS);
      if (this.#link !== link) await sleepAsActor(this.actor, prng.exponential(100));
    }
  }

  leave(how: Parameters<SimulatedMqttClientConnection['close']>[0]): void {
    if (this.isConnected && how === 'politely' && this.#will?.outcome === 'due')
      this.#will.outcome = 'possible';
    this.#link?.close(how);
  }

  publish(message: SimulatedMqttMessage): void {
    const { world, history } = this.actor.stage;
    const sent = { ...message, sentMs: world.nowMs, acknowledgedMs: Infinity };
    history.sent.push(sent);
    const packet: Packet = { ...message, cmd: 'publish', topic: message.name, dup: false };
    if (message.qos === 0) this.#send(packet);
    else this.#request(packet, () => (sent.acknowledgedMs = world.nowMs));
  }

  /** Subscribes to a filter. Repeating an existing subscription must not interrupt its messages. */
  subscribe(filter: string, qos: QoS): void {
    const { world } = this.actor.stage;
    const known = this.#subscriptionOf(filter);
    const its = known ?? {
      filter,
      qos,
      askedMs: world.nowMs,
      grantedMs: Infinity,
      endedMs: Infinity,
    };
    if (known === undefined) this.#session?.subscriptions.push(its);
    this.#request({ cmd: 'subscribe', subscriptions: [{ topic: filter, qos }] }, () => {
      its.grantedMs = Math.min(its.grantedMs, world.nowMs);
    });
  }

  unsubscribe(filter: string): void {
    const its = this.#subscriptionOf(filter);
    if (its === undefined) return;
    this.#request({ cmd: 'unsubscribe', unsubscriptions: [filter] }, () => {
      its.endedMs = this.actor.stage.world.nowMs;
    });
  }

  #subscriptionOf(filter: string): SimulatedMqttSubscription | undefined {
    return this.#session?.subscriptions.find(
      (each) => each.filter === filter && each.endedMs === Infinity,
    );
  }

  #drawWill(): Pick<IConnectPacket, 'will'> {
    const { name, prng, stage } = this.actor;
    const { wills } = stage.history;
    const isDelayed = this.#version === 5 && this.#isPersistent && prng.chance(0.3);
    const payload = `will-${wills.length}-of-${name}`;
    this.#will = { payload, outcome: isDelayed ? 'forbidden' : 'possible' };
    wills.push(this.#will);
    const properties = { willDelayInterval: isDelayed ? DAY_SECONDS : 0 };
    return { will: { topic: 'wills', payload, qos: 1, properties } };
  }

  #request(request: Packet, onAnswer: () => void): void {
    let messageId = 1;
    while (this.#requests.has(messageId)) messageId++;
    const packet = { ...request, messageId };
    this.#requests.set(messageId, { packet, onAnswer });
    this.#send(packet);
  }

  #send(packet: Packet): void {
    this.#link?.send(
      packet.cmd === 'publish'
        ? { ...packet, payload: withMqttPayloadOrigin(String(packet.payload), this.#origin) }
        : packet,
    );
  }

  #onConnack(
    link: SimulatedMqttClientConnection,
    { reasonCode, returnCode, sessionPresent }: IConnackPacket,
  ): void {
    const { name, stage } = this.actor;
    if ((reasonCode ?? returnCode) !== 0) return link.close('abruptly');
    const resumes = this.#isPersistent && this.#session !== undefined;
    if (sessionPresent ? !this.#isPersistent : resumes)
      throw new Error(`D9: Session Present is ${sessionPresent} for ${name}`);
    if (resumes) stage.world.count('checked: resumed MQTT sessions');
    else {
      if (this.#session !== undefined) this.#session.isOver = true;
      this.#session = { device: name, subscriptions: [], received: [], isOver: false };
      stage.history.sessions.push(this.#session);
      this.#requests.clear();
      this.#unreleased.clear();
    }
    if (this.#will?.outcome === 'possible') this.#will.outcome = 'due';
    this.#link = link;
    this.#origin = { device: name, connection: this.#origin.connection + 1 };
    if (this.#will !== undefined) this.#will.origin = this.#origin;
    for (const { packet } of this.#requests.values())
      this.#send(packet.cmd === 'publish' ? { ...packet, dup: true } : packet);
  }

  #handle(link: SimulatedMqttClientConnection, packet: Packet): void {
    const { cmd, messageId = 0 } = packet;
    if (cmd === 'publish') this.#receive(link, packet);
    else if (cmd === 'disconnect') link.close('abruptly');
    else if (cmd === 'pubrel') {
      this.#unreleased.delete(messageId);
      link.send({ cmd: 'pubcomp', messageId });
    } else if (cmd !== 'pingresp') {
      const request = this.#requests.get(messageId);
      if (request === undefined || !grants(packet, request.packet))
        throw new Error(
          `mqtt-answer: ${this.actor.name} gets ${JSON.stringify(packet)} for ${JSON.stringify(request)}`,
        );
      this.#requests.delete(messageId);
      request.onAnswer?.();
      if (cmd !== 'pubrec') return;
      const release: Packet = { cmd: 'pubrel', messageId };
      this.#requests.set(messageId, { packet: release });
      link.send(release);
    }
  }

  #receive(
    link: SimulatedMqttClientConnection,
    { topic, payload, qos, retain, messageId = 0 }: IPublishPacket,
  ): void {
    if (qos < 2 || !this.#unreleased.has(messageId))
      this.#session?.received.push({
        name: topic,
        payload: splitMqttPayloadOrigin(String(payload)).payload,
        qos,
        retain,
      });
    if (qos === 2) this.#unreleased.add(messageId);
    if (qos > 0) link.send({ cmd: qos === 1 ? 'puback' : 'pubrec', messageId });
  }
}

function grants(answer: Packet, request: Packet): boolean {
  if (request.cmd === 'subscribe')
    return answer.cmd === 'suback' && answer.granted[0] === request.subscriptions[0]?.qos;
  if (request.cmd !== 'publish')
    return answer.cmd === (request.cmd === 'pubrel' ? 'pubcomp' : 'unsuback');
  const wanted = request.qos === 1 ? 'puback' : 'pubrec';
  return answer.cmd === wanted && (answer.reasonCode ?? 0) < REFUSAL;
}
