/** Scripts of what MQTT clients do, generated from a seed. */
import { createHash } from 'node:crypto';
import type { IConnectPacket, IPublishPacket, ISubscription } from 'mqtt-packet';

export type Message = Pick<IPublishPacket, 'topic' | 'qos' | 'retain' | 'properties'> & {
  readonly payload: string;
};

/** The clients `GROUP:MEMBER` share a subscription. What they receive counts for the group. */
export type Step = { readonly who: string } & (
  | { does: 'connect'; broker: number; hello: Omit<IConnectPacket, 'cmd' | 'clientId'> }
  | { does: 'subscribe'; subscription: ISubscription; identifier?: number }
  | { does: 'unsubscribe'; filter: string }
  | { does: 'publish'; message: Message; alias?: number }
  | { does: 'disconnect'; reasonCode?: number; expiry?: number }
  /** `mute`: it acknowledges nothing more. `drop`: it leaves without DISCONNECT. */
  | { does: 'mute' | 'drop' }
);

const NAMES = ['a', 'a/b', 'a/b', 'a/b/c', 'a/', 'a//c', '/a', 'b/b', 'b/ü ß', 'A', '$x/b'];
const FILTERS = [
  '#',
  '+',
  'a/#',
  'a/+',
  '+/b',
  '+/+',
  'a/+/c',
  '+/b/#',
  '/#',
  'b/#',
  '$x/#',
  'a/b',
];
const GROUPS = { g: 'a/#', h: '+/b' };
const QOS = [0, 1, 2] as const;
const STEPS = 60;

interface Actor {
  readonly who: string;
  readonly version: 4 | 5;
  readonly filters: string[];
  online?: { hasWill: boolean; isNarrow: boolean } | undefined;
}

/** How the payloads of its wills start. */
export const willOf = (who: string): string => `will-${who}-`;

export const scriptOf = (seed: number): Step[] => new Author(seed).write();

/** It leaves out the cases of differences.ts. */
class Author {
  readonly #seed: number;
  readonly #steps: Step[] = [];
  readonly #members = new Set<string>();
  readonly #emptied = new Set<string>();
  #draws = 0;

  constructor(seed: number) {
    this.#seed = seed;
  }

  write(): Step[] {
    const actors = ([4, 5, 5, this.#pick([4, 5] as const)] as const).map((version, at): Actor => ({
      who: `c${at}`,
      version,
      filters: [],
    }));
    while (this.#steps.length < STEPS) {
      const actor = this.#pick(actors);
      const { who, online, filters } = actor;
      const draw = this.#draw();
      if (online === undefined) {
        if (draw < 0.4) this.#connect(actor);
      } else if (draw < 0.2 || filters.length === 0) this.#subscribe(actor);
      else if (draw < 0.7) this.#publish(actor);
      else if (draw < 0.75)
        this.#steps.push({ who, does: 'unsubscribe', filter: this.#pick(filters) });
      else if (draw < 0.8) this.#connect(actor);
      else if (draw < 0.87) this.#changeGroup();
      else {
        if (draw < 0.94 && !online.isNarrow) {
          this.#steps.push({ who, does: 'mute' });
          for (const other of actors) if (other.online) this.#publish(other);
        }
        this.#leave(actor);
      }
    }
    for (const actor of actors) if (!actor.online) this.#connect(actor);
    return this.#steps;
  }

  #connect(actor: Actor): void {
    const { who, version, online } = actor;
    const clean = this.#draw() < 0.2 || online?.hasWill === true;
    const isPersistent = version === 4 ? !clean : this.#draw() < 0.8;
    const [hasWill, isNarrow] = [this.#draw() < 0.4, this.#draw() < 0.3];
    const properties = {
      sessionExpiryInterval: isPersistent ? 3600 : 0,
      receiveMaximum: isNarrow ? 2 : 1000,
    };
    const hello = {
      protocolVersion: version,
      clean,
      ...(version === 5 && { properties }),
      ...(hasWill && {
        will: { ...this.#message(actor), payload: `${willOf(who)}${this.#steps.length}` },
      }),
    };
    actor.online = { hasWill, isNarrow };
    this.#steps.push({ who, does: 'connect', broker: this.#pick([0, 1, 2]), hello });
  }

  #leave(actor: Actor): void {
    actor.online = undefined;
    const does = this.#pick(['drop', 'disconnect'] as const);
    const isDetailed = does === 'disconnect' && actor.version === 5;
    const details = isDetailed && this.#pick([{}, { reasonCode: 4 }, { expiry: 0 }]);
    this.#steps.push({ who: actor.who, does, ...details });
  }

  #subscribe({ who, version, filters }: Actor): void {
    const topic = this.#pick(filters.length > 0 && this.#draw() < 0.25 ? filters : FILTERS);
    filters.push(topic);
    const options = {
      nl: this.#draw(`nl ${who} ${topic}`) < 0.3,
      rap: this.#draw(`rap ${who} ${topic}`) < 0.4,
      rh: this.#pick([0, 0, 1, 2]),
    };
    const subscription = {
      topic,
      qos: this.#pick([...QOS, 1, 2] as const),
      ...(version === 5 && options),
    };
    const identified = version === 5 && this.#draw() < 0.5 && { identifier: this.#draws };
    this.#steps.push({ who, does: 'subscribe', subscription, ...identified });
  }

  #publish(actor: Actor): void {
    const message = this.#message(actor);
    // Once for each name, so that all messages differ.
    const isEmpty = this.#draw() < 0.15 && !this.#emptied.has(message.topic);
    if (isEmpty) this.#emptied.add(message.topic);
    this.#steps.push({
      who: actor.who,
      does: 'publish',
      message: isEmpty ? { ...message, payload: '', retain: true } : message,
      ...(actor.version === 5 && this.#draw() < 0.7 && { alias: 1 + (message.topic.length % 4) }),
    });
  }

  #changeGroup(): void {
    const [group, filter] = this.#pick(Object.entries(GROUPS));
    const broker = this.#pick([0, 1]);
    const [who, topic] = [`${group}:${broker}`, `$share/${group}${this.#seed}/${filter}`];
    if (this.#members.delete(who)) {
      this.#steps.push({ who, does: 'unsubscribe', filter: topic }, { who, does: 'disconnect' });
      return;
    }
    this.#members.add(who);
    this.#steps.push(
      { who, does: 'connect', broker, hello: { protocolVersion: group === 'g' ? 5 : 4 } },
      { who, does: 'subscribe', subscription: { topic, qos: 1 } },
    );
  }

  #message({ version }: Actor): Message {
    const properties = Object.entries({
      payloadFormatIndicator: true,
      messageExpiryInterval: 7200,
      contentType: this.#pick(['text/plain', 'ü']),
      responseTopic: this.#pick(NAMES),
      correlationData: Buffer.from([0, 255, this.#steps.length]),
      userProperties: this.#pick([{ z: ['2', '1'], a: '' }, { 'mqtt-qos': '0' }, { ü: 'ß' }]),
    }).filter(() => this.#draw() < 0.25);
    return {
      topic: this.#pick(NAMES),
      payload: `m${this.#steps.length}`,
      qos: this.#pick(QOS),
      retain: this.#draw() < 0.4,
      ...(version === 5 && { properties: Object.fromEntries(properties) }),
    };
  }

  #pick<Item>(items: readonly Item[]): Item {
    return items[Math.floor(this.#draw() * items.length)];
  }

  /** The same key gives the same number. */
  #draw(key = String(this.#draws++)): number {
    const hash = createHash('sha256').update(`${this.#seed} ${key}`);
    return hash.digest().readUInt32BE() / 2 ** 32;
  }
}
