/** One connection of an MQTT device. It keeps itself alive, and checks the broker's flow control. */
import { Buffer } from 'node:buffer';
import type { Socket, SocketEvents } from '@relevo/base/ports';
import { generate, parser } from 'mqtt-packet';
import type { IConnectPacket, Packet } from 'mqtt-packet';
import { sleepAsActor } from '../workload-context.ts';
import type { SimulatedClientActor } from '../workload-context.ts';

const KEEP_ALIVE_SECONDS = 1;
const PING_MS = 700;

export class SimulatedMqttClientConnection {
  isOpen = true;
  readonly #actor: SimulatedClientActor;
  readonly #connect: IConnectPacket;
  readonly #handle: (packet: Packet) => void;
  /** The mean time that the device needs for a packet. */
  readonly #workMs: number;
  /** The packet ids of deliveries that have arrived, and are not finished. */
  readonly #inFlight = new Set<number | undefined>();
  #work = Promise.resolve();
  #socket: Socket | undefined;
  #silentPings = 0;

  constructor(
    actor: SimulatedClientActor,
    address: string,
    connect: IConnectPacket,
    handle: (packet: Packet) => void,
  ) {
    const { stage, ports, prng, name } = actor;
    this.#actor = actor;
    this.#connect = { ...connect, keepalive: KEEP_ALIVE_SECONDS };
    this.#handle = handle;
    this.#workMs = prng.pick([0, 0, 3, 40]);
    stage.world.note('mqtt', name, `dials ${address}`);
    ports.sockets
      .connect(address, PING_MS, (socket) => this.#opened(socket))
      .then(
        () => this.#keepAlive(),
        () => this.close('silently'),
      );
  }

  send(packet: Packet): void {
    if (!this.isOpen) return;
    if (packet.cmd === 'puback' || packet.cmd === 'pubcomp')
      this.#inFlight.delete(packet.messageId);
    this.#note('sends', packet);
    this.#socket?.send([generate(packet, { protocolVersion: this.#connect.protocolVersion })]);
  }

  /** Ends the connection with a DISCONNECT, with a reset, or by just going silent. Unhandled packets are dropped. */
  close(how: 'politely' | 'abruptly' | 'silently'): void {
    if (!this.isOpen) return;
    if (how === 'politely') {
      this.send({ cmd: 'disconnect' });
      this.#socket?.end();
    } else if (how === 'abruptly') this.#socket?.destroy();
    this.isOpen = false;
    this.#actor.stage.world.note('mqtt', this.#actor.name, `leaves ${how}`);
  }

  #opened(socket: Socket): SocketEvents {
    this.#socket = socket;
    const packets = parser({ protocolVersion: this.#connect.protocolVersion });
    packets.on('packet', (packet) => this.#arrived(packet));
    return {
      onBytes: (bytes) => {
        if (this.isOpen) packets.parse(Buffer.from(bytes));
      },
      onEnd: () => this.close('abruptly'),
    };
  }

  async #keepAlive(): Promise<void> {
    const { prng } = this.#actor;
    const silentPingsMax = prng.pick([1, 1, 4]);
    this.send(this.#connect);
    while (this.isOpen) {
      await sleepAsActor(this.#actor, PING_MS);
      if (this.#silentPings++ < silentPingsMax) this.send({ cmd: 'pingreq' });
      else this.close(prng.pick(['abruptly', 'silently']));
    }
  }

  #arrived(packet: Packet): void {
    const { name, prng, stage } = this.#actor;
    this.#silentPings = 0;
    if (packet.cmd === 'publish' && packet.qos > 0) {
      const { receiveMaximum = Infinity } = this.#connect.properties ?? {};
      if (this.#inFlight.has(packet.messageId))
        throw new Error(`D8: ${name} gets packet id ${packet.messageId}, which is in use`);
      if (this.#inFlight.add(packet.messageId).size > receiveMaximum)
        throw new Error(`D8: ${name} gets more than its Receive Maximum of ${receiveMaximum}`);
    }
    this.#work = this.#work.then(async () => {
      if (this.isOpen && this.#workMs > 0 && stage.phase !== 'ending')
        await sleepAsActor(this.#actor, prng.exponential(this.#workMs));
      if (!this.isOpen) return;
      this.#note('gets', packet);
      this.#handle(packet);
    });
  }

  #note(verb: string, packet: Packet): void {
    const { cmd, messageId = '' } = packet;
    if (cmd === 'pingreq' || cmd === 'pingresp') return;
    const details =
      cmd === 'publish'
        ? `${packet.topic} "${String(packet.payload)}" QoS ${packet.qos}${packet.retain ? ' retained' : ''}`
        : JSON.stringify(packet, ['reasonCode', 'returnCode', 'properties', 'reasonString']);
    this.#actor.stage.world.note(
      'mqtt',
      this.#actor.name,
      `${verb} ${cmd} ${messageId} ${details}`,
    );
  }
}
