/**
 * Three zones on one machine. Each broker advertises proxies, which delay the bytes between zones, count them, and drop
 * them while a zone is cut off. A proxy knows a gRPC caller by its source address, and a Kafka client by its client id.
 */
import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import { defined } from '@relevo/base/assert';
import type { ClusterOptions } from '../../lib/cluster.ts';
import { freePorts } from '../../lib/ports.ts';

const ONE_WAY_MS = 30;
const BROKERS = [1, 2, 3, 4, 5, 6];
const PROTOCOLS = ['grpc', 'kafka'] as const;
const HOST = '127.0.0.1';
/** The length of the client id is at this position of a Kafka request. */
const CLIENT_ID_AT = 12;

type Protocol = (typeof PROTOCOLS)[number];

export interface Caller {
  /** It is both the source address and the client id. */
  readonly address: string;
  zone: string;
  /** These count all bytes that brokers have sent to it, not only records. */
  nearBytes: number;
  farBytes: number;
}

export const zoneOf = (broker: number): string => 'abc'.charAt((broker - 1) % 3);

/** Node.js needs this argument to run as the caller. */
export const runAs = ({ address }: Caller): string =>
  `--import=${new URL(`programs/source-address.mjs?${address}`, import.meta.url).href}`;

export class ZoneNetwork {
  readonly #callers = new Map<string, Caller>();
  /** The first caller has the default source address. */
  readonly thisProcess: Caller = this.addCaller('a');
  readonly #ports: readonly number[];
  /** These have lost bytes, so they must break when the cut ends. */
  readonly #severed = new Set<Socket>();
  #cutZone: string | undefined;

  readonly cluster: ClusterOptions = {
    brokers: BROKERS.length,
    nodeArguments: (id) => [runAs(this.addCaller(zoneOf(id)))],
    listeners: ['kafka'],
    settingsOf: (id, at) => {
      this.#targets.set(this.#proxy(id, 'grpc'), at(id));
      this.#targets.set(this.#proxy(id, 'kafka'), at(id, 'kafka'));
      return {
        'broker.rack': zoneOf(id),
        'cluster.round.trip.ms': 2 * ONE_WAY_MS,
        'min.insync.racks': 2,
        'replica.selector.class': 'rack-aware',
        'offsets.topic.num.partitions': 3,
        'listener.kafka': at(id, 'kafka'),
        'advertised.grpc': this.#proxy(id, 'grpc'),
        'advertised.kafka': this.#proxy(id, 'kafka'),
        'controller.quorum.voters': [1, 2, 3]
          .map((voter) => `${voter}@${this.#proxy(voter, 'grpc')}`)
          .join(),
      };
    },
  };
  readonly #targets = new Map<string, string>();

  private constructor(ports: readonly number[]) {
    this.#ports = ports;
  }

  /** The proxies listen until this process ends. */
  static async start(): Promise<ZoneNetwork> {
    const network = new ZoneNetwork(await freePorts(BROKERS.length * PROTOCOLS.length));
    for (const id of BROKERS) for (const protocol of PROTOCOLS) await network.#listen(id, protocol);
    return network;
  }

  addCaller(zone: string): Caller {
    const address = `127.0.0.${this.#callers.size + 1}`;
    const caller = { address, zone, nearBytes: 0, farBytes: 0 };
    this.#callers.set(address, caller);
    return caller;
  }

  bootstrap(protocol: Protocol): string {
    return BROKERS.map((id) => this.#proxy(id, protocol)).join();
  }

  /** Connections across the zone's border fall silent, and do not break. */
  cut(zone: string): void {
    this.#cutZone = zone;
  }

  reconnect(): void {
    this.#cutZone = undefined;
    for (const socket of this.#severed) socket.destroy();
    this.#severed.clear();
  }

  #proxy(id: number, protocol: Protocol): string {
    return `${HOST}:${this.#ports[(id - 1) * PROTOCOLS.length + PROTOCOLS.indexOf(protocol)]}`;
  }

  async #listen(id: number, protocol: Protocol): Promise<void> {
    const proxy = this.#proxy(id, protocol);
    const server = createServer({ noDelay: true }, (client) => {
      const { remoteAddress = '' } = client;
      client.on('error', () => client.destroy());
      client.once('data', (first) => {
        const name = protocol === 'kafka' ? clientIdIn(first) : remoteAddress;
        // The system has no address for a connection that was reset before it was accepted.
        if (name === '') return void client.destroy();
        const caller = defined(this.#callers.get(name), `the caller ${name}`);
        const port = portOf(defined(this.#targets.get(proxy), 'the address of the broker'));
        const broker = connect({ host: HOST, port, noDelay: true });
        broker.on('error', () => broker.destroy());
        const zones = [caller.zone, zoneOf(id)] as const;
        const counter = zones[0] === zones[1] ? 'nearBytes' : 'farBytes';
        broker.on('data', ({ length }) => (caller[counter] += length));
        this.#forward(broker, client, zones);
        this.#forward(client, broker, zones);
        client.unshift(first);
      });
    });
    await once(server.listen(portOf(proxy), HOST), 'listening');
  }

  #forward(from: Socket, to: Socket, zones: readonly [string, string]): void {
    const pass = (deliver: () => void): void => {
      if (zones[0] === zones[1]) return deliver();
      // Timers with the same delay run in the order of their creation.
      setTimeout(() => {
        if (zones.some((zone) => zone === this.#cutZone)) this.#severed.add(from).add(to);
        else deliver();
      }, ONE_WAY_MS);
    };
    from.on('data', (bytes) => pass(() => to.write(bytes)));
    from.on('close', () => pass(() => to.end()));
  }
}

const portOf = (address: string): number => Number(address.split(':')[1]);

const clientIdIn = (request: Buffer): string =>
  request.subarray(CLIENT_ID_AT + 2).toString('utf8', 0, request.readInt16BE(CLIENT_ID_AT));
