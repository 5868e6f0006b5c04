/**
 * Requests for every API and version of the Kafka protocol that a broker announces: valid ones with extreme or
 * existing values, and the same ones damaged. They are made from the schema, so a new API needs nothing here.
 */
import { ZERO_UUID, uuidFromBytes } from '@relevo/base/ids';
import { requestFrame } from '@relevo/kafka-protocol/frames';
import type { MessageCodec } from '@relevo/kafka-protocol/wire';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import { crc32c } from '@relevo/runtime/crc32c';
import type { Prng } from '@relevo/simulation/prng';
import { versionsWithin } from '../../../packages/kafka-protocol/schema.ts';
import type { SchemaField, SchemaMessage } from '../../../packages/kafka-protocol/schema.ts';
import { MESSAGE_VERSIONS } from '../../../packages/kafka-protocol/test/examples.ts';

const PRODUCE = 0;
/** Metadata, CreateTopics, DeleteTopics, CreatePartitions: files are made and synced, so they are sent less often. */
const CREATING: ReadonlySet<number> = new Set([3, 19, 20, 37]);
const MADE_MAX = 5_000;
const NEW_CHANCE = 0.02;
const LARGE_BYTES = 100_000;
/** The answer comes when others have joined too. */
const WAITING: ReadonlySet<number> = new Set([11, 14]);
/** UnregisterBroker: would end the broker. */
const UNREGISTER_BROKER = 64;

export interface AnnouncedApi {
  readonly apiKey: number;
  readonly minVersion: number;
  readonly maxVersion: number;
}

export interface Made {
  readonly apiKey: number;
  readonly version: number;
  readonly frame: Uint8Array;
  /**
   * `none`: the client wants no answer. `late`: it depends on others when it comes. `perhaps`: a request with so many
   * entries may also end the connection.
   */
  readonly answer: 'soon' | 'late' | 'none' | 'perhaps';
  readonly response: MessageCodec<unknown>;
}

interface Target {
  readonly apiKey: number;
  readonly version: number;
  readonly schema: SchemaMessage;
  readonly request: MessageCodec<unknown>;
  readonly response: MessageCodec<unknown>;
}

export interface Known {
  readonly topic: string;
  /** It changes when the topic is deleted and created again. */
  topicId: string;
  /** Texts that brokers have answered with, such as member ids. */
  readonly heard: string[];
}

export class KafkaRequests {
  readonly #prng: Prng;
  readonly #known: Known;
  readonly #targets: readonly Target[];
  /** Most requests are sent again and again, because making one takes longer than answering it. */
  readonly #made: Made[] = [];
  #count = 0;

  constructor(prng: Prng, announced: readonly AnnouncedApi[], known: Known) {
    this.#prng = prng;
    this.#known = known;
    this.#targets = announced.flatMap(targetsOf);
  }

  get targets(): readonly string[] {
    return this.#targets.map(({ schema, version }) => `${schema.name} ${version}`);
  }

  /** A request that the broker must answer, if only with an error. */
  valid(): Made {
    const prng = this.#prng;
    if (this.#made.length === MADE_MAX && !prng.chance(NEW_CHANCE)) return prng.pick(this.#made);
    const made = this.#make();
    if (this.#made.length < MADE_MAX) this.#made.push(made);
    else this.#made[prng.integer(0, MADE_MAX - 1)] = made;
    return made;
  }

  #make(): Made {
    const drawn = this.#prng.pick(this.#targets);
    const isKept = !CREATING.has(drawn.apiKey) || this.#prng.chance(0.2);
    const target = isKept ? drawn : this.#prng.pick(this.#targets);
    const { apiKey, version, schema, request, response } = target;
    const message = this.#struct(target, schema.fields);
    const correlationId = ++this.#count % 2 ** 31;
    const clientId = this.#prng.pick(['fuzz', '', null]);
    const frame = requestFrame(request, message, { apiKey, version, correlationId, clientId });
    const wantsNone = apiKey === PRODUCE && message['acks'] === 0;
    const isLarge = frame.length > LARGE_BYTES;
    const answer = wantsNone ? 'none' : WAITING.has(apiKey) ? 'late' : isLarge ? 'perhaps' : 'soon';
    return { apiKey, version, frame, answer, response };
  }

  /** A valid request with something wrong in it. The broker may answer, or close the connection. */
  damaged(): Uint8Array {
    const prng = this.#prng;
    const frame = this.valid().frame.slice();
    const view = new DataView(frame.buffer);
    const at = prng.integer(4, frame.length - 1);
    const lie = prng.pick([-1, -2, 0, 1, 0x7fff_ffff, 0x10_0000, -(2 ** 31), frame.length]);
    switch (prng.integer(0, 7)) {
      case 0:
        frame[at] = prng.integer(0, 255);
        return frame;
      case 1:
        // A length or count in the classic encoding.
        view.setInt32(Math.min(at, frame.length - 4), lie);
        return frame;
      case 2:
        // The same in the flexible encoding: a varint with five bytes.
        frame.set(
          [0xff, 0xff, 0xff, 0xff, prng.pick([0x07, 0x0f, 0xff])].slice(0, frame.length - at),
          at,
        );
        return frame;
      case 3:
        return resized(frame.subarray(0, at));
      case 4:
        return resized(Buffer.concat([frame, prng.bytes(prng.pick([1, 7, 5_000]))]));
      case 5:
        // The size of the frame itself.
        view.setInt32(0, prng.chance(0.5) ? lie : frame.length - 4 + prng.integer(-3, 3));
        return frame;
      case 6:
        view.setInt16(prng.pick([4, 6]), prng.integer(-2, 100));
        return frame;
      default:
        return resized(Buffer.concat([new Uint8Array(4), prng.bytes(prng.pick([0, 3, 8, 100]))]));
    }
  }

  #struct(target: Target, fields: readonly SchemaField[]): Record<string, unknown> {
    const { version } = target;
    return Object.fromEntries(
      fields.map((field) => {
        const isThere = includes(field.versions, version);
        return [lowerFirst(field.name), isThere ? this.#field(target, field) : undefined];
      }),
    );
  }

  #field(target: Target, field: SchemaField): unknown {
    const prng = this.#prng;
    const { version } = target;
    const canBeNull = includes(field.nullableVersions, version);
    if (canBeNull && prng.chance(0.2)) return null;
    if (!field.type.startsWith('[]')) return this.#item(target, field);
    const count = prng.chance(0.001) ? 5_000 : prng.pick([0, 1, 1, 1, 2, 5]);
    return Array.from({ length: count }, () => this.#item(target, field));
  }

  #item(target: Target, field: SchemaField): unknown {
    const prng = this.#prng;
    const type = field.type.replace('[]', '');
    switch (type) {
      case 'bool':
        return prng.chance(0.5);
      case 'int8':
        return prng.pick([0, 0, 1, 2, -1, 127, -128]);
      case 'int16':
        return field.name === 'Acks' ? prng.pick([-1, -1, 1, 0, 7]) : this.#integer(15);
      case 'uint16':
        return prng.integer(0, 65_535);
      case 'int32':
        return this.#int32(target, field.name);
      case 'int64':
        return this.#integer(53);
      case 'string':
        return this.#text(field.name);
      case 'bytes':
        return prng.bytes(prng.pick([0, 1, 16, 1_000]));
      case 'records':
        return this.#records();
      case 'uuid':
        return prng.chance(0.7)
          ? this.#known.topicId
          : prng.pick([ZERO_UUID, uuidFromBytes(prng.bytes(16))]);
      default:
        return this.#struct(target, field.fields ?? commonStruct(target.schema, type));
    }
  }

  #int32({ apiKey }: Target, name: string): number {
    const prng = this.#prng;
    // Brokers keep what they create, so the counts must be small enough for the machine, or impossible.
    if (/^(NumPartitions|Count)$/.test(name)) return prng.pick([-1, 0, 1, 3, 2e9]);
    if (name.endsWith('Ms')) return prng.pick([-1, 0, 1, 20, 50]);
    if (name === 'BrokerId' && apiKey === UNREGISTER_BROKER) return prng.integer(1_000, 2_000);
    return this.#integer(31);
  }

  /** Mostly small; sometimes as large as possible, or negative. */
  #integer(bits: number): number {
    const prng = this.#prng;
    if (prng.chance(0.7)) return prng.integer(0, 3);
    const edge = 2 ** prng.integer(0, bits) - 1;
    return prng.pick([edge, -edge, -1, -2]);
  }

  #text(name: string): string {
    const prng = this.#prng;
    const { topic, heard } = this.#known;
    const odd = ['', '.', '..', '__consumer_offsets', '\0', 'é'.repeat(300), 'range', 'consumer'];
    if (name.endsWith('MemberId') && heard.length > 0 && prng.chance(0.6)) return prng.pick(heard);
    if (/Topic|^Name$/.test(name) && prng.chance(0.6)) return topic;
    return prng.pick([...odd, topic, `word-${prng.integer(0, 9)}`]);
  }

  #records(): Uint8Array {
    const prng = this.#prng;
    const builder = new BatchBuilder();
    for (let left = prng.integer(1, 5); left > 0; left--) {
      builder.append(
        prng.pick(['key', null]),
        prng.pick(['value', null]),
        NO_HEADERS,
        1_700_000_000_000,
      );
    }
    const batch = builder.build({}, crc32c).slice();
    if (prng.chance(0.3)) batch[prng.integer(0, batch.length - 1)] = prng.integer(0, 255);
    if (prng.chance(0.1)) return batch.subarray(0, prng.integer(0, batch.length));
    return prng.chance(0.1) ? Buffer.concat([batch, batch]) : batch;
  }
}

function targetsOf({ apiKey, minVersion, maxVersion }: AnnouncedApi): readonly Target[] {
  const ofType = (type: 'request' | 'response') =>
    MESSAGE_VERSIONS.filter(({ schema }) => schema.apiKey === apiKey && schema.type === type);
  const responses = ofType('response');
  return ofType('request').flatMap(({ schema, version, codec: request }) => {
    const response = responses.find((each) => each.version === version)?.codec;
    if (response === undefined || version < minVersion || version > maxVersion) return [];
    return [{ apiKey, version, schema, request, response }];
  });
}

/** Whether a range of versions has this one. Remembered, because it is asked for each value. */
function includes(versions: string | undefined, version: number): boolean {
  const key = `${versions} ${version}`;
  let isIncluded = INCLUDED.get(key);
  if (isIncluded === undefined) {
    isIncluded = versionsWithin(versions, [version, version]) !== undefined;
    INCLUDED.set(key, isIncluded);
  }
  return isIncluded;
}
const INCLUDED = new Map<string, boolean>();

const commonStruct = (schema: SchemaMessage, type: string): readonly SchemaField[] =>
  schema.commonStructs?.find(({ name }) => name === type)?.fields ?? [];

const lowerFirst = (text: string): string => text.charAt(0).toLowerCase() + text.slice(1);

/** With the right size of the frame. */
function resized(frame: Uint8Array): Uint8Array {
  // Not `slice`: that of a Buffer is a view.
  const changed = new Uint8Array(frame);
  if (changed.length >= 4) new DataView(changed.buffer).setInt32(0, changed.length - 4);
  return changed;
}
