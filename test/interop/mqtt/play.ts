/**
 * Plays a script, and notes what the clients see in each step. A step ends with markers: messages that follow its own
 * through each partition to each client. Markers can overtake wills and shared messages in Relevo, but not in Mosquitto.
 * So Relevo's step also waits for as many lines as are expected. A late surplus shows in the next step.
 */
import { partitionForKey } from '@relevo/record/murmur2';
import type { IPublishPacket } from 'mqtt-packet';
import { until } from '../../lib/wait.ts';
import { willOf, type Step } from './script.ts';
import { ScriptedClient } from './scripted-client.ts';

/** Two topics with two partitions each, and a name in each partition. */
export const LAYOUT = { 'num.partitions': 2, 'mqtt.topics': 'b/#=second,$marker/b/#=second' };
const MARKERS = ['a', 'b'].flatMap((topic) => {
  const names = Array.from({ length: 20 }, (_, at) => `$marker/${topic}/${at}`);
  return [...new Map(names.map((name) => [partitionForKey(Buffer.from(name), 2), name])).values()];
});

/** Always connected, and subscribed to all names. */
const WITNESS = 'witness';
const EXPECTED_MS_MAX = 20_000;

interface Options {
  /** Makes client ids unique. */
  readonly name: string;
  readonly ports: readonly number[];
  /** The play stops after the first step that differs. */
  readonly expected?: readonly (readonly string[])[];
  /** The copies of a message for overlapping subscriptions count as one. */
  readonly mergesCopies?: boolean;
}

export async function play(script: readonly Step[], options: Options): Promise<string[][]> {
  const player = new Player(options);
  const seen: string[][] = [];
  try {
    await player.begin();
    for (const [at, step] of script.entries()) {
      const expected = options.expected?.[at];
      seen.push(await player.step(step, expected?.length).catch((error) => [String(error)]));
      if (expected !== undefined && String(expected) !== String(seen[at])) break;
    }
  } finally {
    await player.end();
  }
  return seen;
}

class Player {
  readonly #options: Options;
  readonly #online = new Map<string, ScriptedClient>();
  readonly #names = new Set<string>();
  readonly #marked = new Set<string>();
  #deliveries: { who: string; packet: IPublishPacket }[] = [];
  #round = 0;

  constructor(options: Options) {
    this.#options = options;
  }

  async begin(): Promise<void> {
    await this.#act({ who: WITNESS, does: 'connect', broker: 2, hello: { protocolVersion: 5 } });
    for (const topic of ['#', '$x/#'])
      await this.#act({ who: WITNESS, does: 'subscribe', subscription: { topic, qos: 2 } });
  }

  async step(step: Step, expectedLines = 0): Promise<string[]> {
    const answers = await this.#act(step);
    const hasAll = () => answers.length + this.#deliveries.length >= expectedLines;
    // The comparison shows what is missing.
    await until('deliveries', hasAll, { everyMs: 1, deadlineMs: EXPECTED_MS_MAX }).catch(
      () => false,
    );
    await this.#mark(this.#client(step.does === 'publish' ? step.who : WITNESS));
    // The order only holds per name.
    const byName = this.#deliveries
      .splice(0)
      .toSorted((a, b) => `${a.who} ${a.packet.topic}`.localeCompare(`${b.who} ${b.packet.topic}`));
    return [...answers, ...byName.map(({ who, packet }) => `${who}: ${textOf(packet)}`)];
  }

  /** Leaves no will and no retained message for the next script. */
  async end(): Promise<void> {
    for (const topic of [...this.#names])
      await this.#client(WITNESS).publish({ topic, payload: '', qos: 1, retain: true });
    for (const who of this.#online.keys()) await this.#act({ who, does: 'disconnect' });
  }

  async #act(step: Step): Promise<string[]> {
    if (step.does === 'connect') return this.#connect(step);
    const client = this.#client(step.who);
    switch (step.does) {
      case 'subscribe': {
        const { subscription, identifier } = step;
        const { granted } = await client.answer('suback', {
          cmd: 'subscribe',
          subscriptions: [subscription],
          ...(identifier !== undefined && { properties: { subscriptionIdentifier: identifier } }),
        });
        return [`granted ${JSON.stringify(granted)}`];
      }
      case 'unsubscribe': {
        const unsubscriptions = [step.filter];
        const { granted } = await client.answer('unsuback', {
          cmd: 'unsubscribe',
          unsubscriptions,
        });
        return [`unsubscribed ${JSON.stringify(granted ?? [])}`];
      }
      case 'publish':
        await client.publish(step.message, step.alias);
        return [];
      case 'mute':
        client.isMute = true;
        return [];
      case 'disconnect':
        client.connection.send({
          cmd: 'disconnect',
          reasonCode: step.reasonCode ?? 0,
          ...(step.expiry !== undefined && { properties: { sessionExpiryInterval: step.expiry } }),
        });
        break;
      case 'drop':
        break;
    }
    this.#online.delete(step.who);
    client.connection.socket.end();
    await client.closed();
    return [];
  }

  async #connect({ who, broker, hello }: Step & { does: 'connect' }): Promise<string[]> {
    const { name, ports } = this.#options;
    const previous = this.#online.get(who);
    // The server has then read its acknowledgements.
    await previous?.answer('pingresp', { cmd: 'pingreq' });
    const client: ScriptedClient = new ScriptedClient(
      ports[broker % ports.length],
      { ...hello, clientId: `${name}-${who}` },
      (packet) => this.#online.get(who) === client && this.#take(who, packet),
    );
    this.#online.set(who, client);
    const { sessionPresent } = await client.answer('connack');
    await previous?.closed();
    if (sessionPresent) return ['resumed'];
    await this.#act({ who, does: 'subscribe', subscription: { topic: '$marker/#', qos: 1 } });
    return ['new session'];
  }

  #take(who: string, packet: IPublishPacket): void {
    const { topic, payload } = packet;
    if (MARKERS.includes(topic)) return void this.#marked.add(`${who} ${topic} ${String(payload)}`);
    this.#names.add(topic);
    // See differences.ts.
    if (String(payload).startsWith(willOf(who))) return;
    const copy = this.#deliveries.find(
      (each) =>
        each.who === who &&
        each.packet.topic === topic &&
        String(each.packet.payload) === String(payload),
    )?.packet;
    if (copy === undefined || this.#options.mergesCopies !== true)
      return void this.#deliveries.push({ who: who.split(':')[0], packet });
    if (packet.qos > copy.qos) copy.qos = packet.qos;
    copy.retain ||= packet.retain;
    const subscriptionIdentifier = [copy, packet].flatMap(identifiersOf);
    copy.properties = { ...copy.properties, subscriptionIdentifier };
  }

  async #mark(sender: ScriptedClient): Promise<void> {
    const payload = String(++this.#round);
    await Promise.all(
      MARKERS.map((topic) => sender.publish({ topic, payload, qos: 1, retain: false })),
    );
    for (const [who, client] of this.#online) {
      const has = (topic: string) => this.#marked.has(`${who} ${topic} ${payload}`);
      await client.until('markers', () => MARKERS.every(has) && client.unreleased.size === 0);
    }
  }

  #client(who: string): ScriptedClient {
    const client = this.#online.get(who);
    if (client === undefined) throw new Error(`${who} is not connected`);
    return client;
  }
}

const identifiersOf = ({ properties }: IPublishPacket): number[] =>
  [properties?.subscriptionIdentifier ?? []].flat().toSorted((a, b) => a - b);

function textOf(packet: IPublishPacket): string {
  const { topic, payload, qos, retain, dup, properties = {} } = packet;
  const { messageExpiryInterval: seconds } = properties;
  const details = Object.entries({
    ...properties,
    correlationData: properties.correlationData?.toString('hex'),
    messageExpiryInterval: seconds && `${Math.ceil(seconds / 3600)} h`,
    subscriptionIdentifier: identifiersOf(packet).join() || undefined,
  }).flatMap(([name, value]) => (value === undefined ? [] : `${name}=${JSON.stringify(value)}`));
  const flags = [`qos${qos}`, ...(retain ? ['retain'] : []), ...(dup ? ['dup'] : [])];
  return [`${topic}=${String(payload)}`, ...flags, ...details.toSorted()].join(' ');
}
