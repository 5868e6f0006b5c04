/** MQTT 3.1.1 with as little work per message as possible: the load shares the CPU with the servers. */
import { connect, type Socket } from 'node:net';
import { generate, type Packet } from 'mqtt-packet';
import { DEADLINE_MS, until } from '../../lib/wait.ts';

/** A payload ends with the number of its message. */
const PAYLOAD_BYTES = 100;
const [PUBLISH, PUBACK] = [3, 4];
const NOTHING = Buffer.alloc(0);
/** All clients read into it. */
const INPUT = Buffer.alloc(65_536);

export class LightClient {
  onMessage?: (number: number) => void;
  onAcknowledged?: (number: number, sentMs: number) => void;
  readonly #socket: Socket;
  readonly #template: Buffer;
  readonly #inFlight = new Map<number, [number: number, sentMs: number]>();
  #onAnswer?: (code: number | string) => void;
  #output: Buffer[] = [];
  #rest = NOTHING;
  #packetId = 0;
  #qos = 1;

  /** It publishes to `devices/CLIENT-ID`. With `onQueued`, its session is persistent. */
  static open(
    port: number,
    clientId: string,
    onQueued?: (number: number) => void,
  ): Promise<LightClient> {
    return until(`a connection of ${clientId}`, async () => {
      const client = new LightClient(port, `devices/${clientId}`);
      if (onQueued !== undefined) client.onMessage = onQueued;
      await client.#ask(
        { cmd: 'connect', clientId, clean: onQueued === undefined, keepalive: 0 },
        0,
      );
      return client;
    });
  }

  private constructor(port: number, topic: string) {
    const flags = { qos: 1, dup: false, retain: false, messageId: 1 } as const;
    const payload = Buffer.alloc(PAYLOAD_BYTES);
    this.#template = generate({ cmd: 'publish', topic, payload, ...flags });
    const onread = { buffer: INPUT, callback: (size: number) => (this.#read(size), true) };
    this.#socket = connect({ host: '127.0.0.1', port, noDelay: true, onread })
      .on('error', ({ message }) => this.#onAnswer?.(message))
      .on('close', () => this.#onAnswer?.('the connection was closed'));
  }

  get isClosed(): boolean {
    return this.#socket.destroyed;
  }

  subscribe(topic: string, qos: 0 | 1): Promise<void> {
    this.#qos = qos;
    return this.#ask({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic, qos }] }, qos);
  }

  publish(number: number): void {
    const packet = Buffer.from(this.#template);
    this.#packetId = (this.#packetId % 0xffff) + 1;
    packet.writeUInt16BE(this.#packetId, packet.length - PAYLOAD_BYTES - 2);
    packet.writeUInt32BE(number, packet.length - 4);
    this.#inFlight.set(this.#packetId, [number, performance.now()]);
    this.#send(packet);
  }

  close(): void {
    this.#socket.end(generate({ cmd: 'disconnect' }));
  }

  async #ask(packet: Packet, expected: number): Promise<void> {
    this.#send(generate(packet));
    const timer = setTimeout(() => this.#onAnswer?.('no answer'), DEADLINE_MS);
    const code = await new Promise<number | string>((resolve) => (this.#onAnswer = resolve));
    clearTimeout(timer);
    if (code === expected) return;
    this.#socket.destroy();
    throw new Error(`${packet.cmd} has failed: ${code}`);
  }

  #send(packet: Buffer): void {
    if (this.#output.push(packet) > 1) return;
    process.nextTick(() => {
      this.#socket.write(this.#output.length === 1 ? packet : Buffer.concat(this.#output));
      this.#output = [];
    });
  }

  #read(size: number): void {
    const fresh = INPUT.subarray(0, size);
    const bytes = this.#rest.length === 0 ? fresh : Buffer.concat([this.#rest, fresh]);
    let at = 0;
    // All packets of these loads have two bytes of header, because they are small.
    for (let end; (end = at + 2 + (bytes[at + 1] ?? 0)) <= bytes.length; at = end) {
      const type = bytes[at] >> 4;
      if (type === PUBLISH) {
        if ((bytes[at] & 6) !== 2 * this.#qos) throw new Error('a delivery has the wrong QoS');
        const id = end - PAYLOAD_BYTES - 2;
        if (this.#qos > 0) this.#send(Buffer.from([PUBACK << 4, 2, bytes[id], bytes[id + 1]]));
        this.onMessage?.(bytes.readUInt32BE(end - 4));
      } else if (type === PUBACK) {
        const id = bytes.readUInt16BE(at + 2);
        const sent = this.#inFlight.get(id);
        if (sent === undefined) throw new Error(`PUBACK for ${id}, which is not in flight`);
        this.#inFlight.delete(id);
        this.onAcknowledged?.(...sent);
      } else this.#onAnswer?.(bytes[end - 1]);
    }
    this.#rest = at === bytes.length ? NOTHING : Buffer.from(bytes.subarray(at));
  }
}
