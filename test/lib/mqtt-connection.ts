import { connect, type Socket } from 'node:net';
import { generate, parser, type IConnectPacket, type Packet } from 'mqtt-packet';

/** Packets over TCP. Unlike a client library, it answers and repeats nothing by itself. */
export class MqttConnection {
  readonly socket: Socket;
  readonly #options: { protocolVersion: number };

  constructor(port: number, hello: Omit<IConnectPacket, 'cmd'>, take: (packet: Packet) => void) {
    this.#options = { protocolVersion: hello.protocolVersion ?? 4 };
    const packets = parser({ ...this.#options }).on('packet', take);
    this.socket = connect({ host: '127.0.0.1', port, noDelay: true })
      .on('data', (bytes) => {
        this.socket.cork();
        packets.parse(bytes);
        this.socket.uncork();
      })
      // `close` follows.
      .on('error', () => undefined);
    this.send({ cmd: 'connect', ...hello });
  }

  send(packet: Packet): void {
    if (this.socket.writable) this.socket.write(generate(packet, this.#options));
  }
}
