/**
 * Random edits of a typed topic's definition, in each format. Producers and readers of all accepted
 * definitions run together. The model knows which field is which through renames and removals,
 * which no schema says. Each reader gets what was written, newer readers agree on the fields that
 * a record lacks, and a refused edit writes nothing. RELEVO_HISTORIES sets the number of seeds.
 */
import type { Relevo, RelevoError, Topic } from '@relevo/client';
import { loadSchemaParsers } from '@relevo/services/schemas/parsed-schemas';
import { SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';
import { historySeeds } from '../../../../test/lib/history-seeds.ts';
import { FORMATS, topicWith } from './edited-definitions.ts';
import type { Field, Format } from './edited-definitions.ts';

await loadSchemaParsers();

const EDITS = 10;
const TYPES = ['int', 'long', 'string'] as const;
const DEFAULTS = { int: [0, 7], long: [0, 7], string: ['EUR', 'USD'] };

/** A field keeps its `identity` for as long as its author means the same thing by it. */
type Known = Field & { readonly identity: number };

/** Values are kept as text, by the identities of their fields. */
interface Written {
  readonly writer: Topic;
  readonly values: ReadonlyMap<number, string>;
  /** What the first newer reader has got for each field that the record lacks. */
  readonly filled: Map<number, string>;
}

interface Edit {
  readonly kind: string;
  readonly fields: readonly Known[];
  /** No reader can get it wrong, and it cannot be taken for a rename. So it must be accepted. */
  readonly isHarmless?: boolean;
}

const textOf = (topic: Topic): string => topic.value.schema.definition.text;

class History {
  readonly #client: Relevo;
  readonly #format: Format;
  readonly #below: (limit: number) => number;
  readonly #versions: { readonly fields: readonly Known[]; readonly topic: Topic }[] = [];
  readonly #records: Written[] = [];
  readonly #story: string[] = [];
  readonly #accepted = new Set<string>();
  #count = 0;

  constructor(client: Relevo, format: Format, below: (limit: number) => number) {
    [this.#client, this.#format, this.#below] = [client, format, below];
  }

  async run(): Promise<void> {
    await this.#client.admin.createTopic({
      topic: this.#format,
      partitions: 1,
      replicationFactor: 1,
    });
    const producer = this.#client.producer();
    const write = async ({ fields, topic }): Promise<void> => {
      const given = fields.filter((field) => field.default === undefined || this.#below(4) > 0);
      const value = Object.fromEntries(given.map((field) => [field.name, this.#valueOf(field)]));
      await producer.send({ topic, value });
      const sent = (field: Known) => String(value[field.name] ?? field.default);
      const values = new Map(fields.map((field) => [field.identity, sent(field)]));
      this.#records.push({ values, filled: new Map(), writer: topic });
    };
    const fields = [this.#newField(), this.#newField(), this.#newField()];
    for (let step = 0; step <= EDITS; step++) {
      const edit = step === 0 ? { kind: 'create', fields, isHarmless: true } : this.#edit();
      const version = { fields: edit.fields, topic: topicWith(this.#format, edit.fields) };
      const refusal = await write(version).catch((error: RelevoError) => error);
      this.#story.push(`${refusal ? 'refused' : 'accepted'} ${JSON.stringify(edit)}`);
      if (refusal === undefined) {
        this.#versions.push(version);
        this.#accepted.add(edit.kind);
      } else
        expect([refusal.code, edit.isHarmless === true], this.#told(refusal.message)).toEqual([
          'INCOMPATIBLE_SCHEMA',
          false,
        ]);
      await write(this.#pick(this.#versions));
    }
    const [end] = await this.#client.admin.listOffsets({ topic: this.#format });
    expect(end.offset, this.#told('the end of the topic')).toBe(this.#records.length);
    for (const version of this.#versions) await this.#read(version);
  }

  async #read({ fields, topic }): Promise<void> {
    const partitions = [{ topic, partition: 0, until: this.#records.length }];
    let count = 0;
    for await (const { offset, value } of this.#client.consumer({ partitions, from: 'earliest' })) {
      const { values: record, filled, writer } = this.#records[offset];
      const isNewer = this.#rankOf(topic) > this.#rankOf(writer);
      for (const { identity, name } of fields) {
        const read = String(value[name]);
        const right = record.get(identity) ?? (isNewer ? filled.getOrInsert(identity, read) : read);
        if (read !== right) expect(read, this.#told(`${name} at offset ${offset}`)).toBe(right);
      }
      count++;
    }
    expect(count).toBe(this.#records.length);
  }

  #edit(): Edit {
    const { fields } = this.#versions.at(-1);
    const all = this.#versions.flatMap((version) => version.fields);
    const removed = all.filter((old) => fields.every(({ identity }) => identity !== old.identity));
    const isOnlyShrinking = this.#accepted.isSubsetOf(new Set(['create', 'remove']));
    const isProtobuf = this.#format === 'protobuf';
    const field = this.#pick(fields);
    const others = fields.filter((each) => each !== field);
    const changed = (change: Partial<Field>) =>
      fields.map((each) => (each === field ? { ...field, ...change } : each));
    const gone = this.#pick(removed);
    const isFree = gone && fields.every(({ number }) => number !== gone.number);
    const fresh = this.#newField();
    const { name, number } = fresh;
    const edits: (Edit | false | undefined)[] = [
      {
        kind: 'add',
        fields: fields.toSpliced(this.#below(fields.length + 1), 0, fresh),
        isHarmless: fresh.default !== undefined && !this.#accepted.has('remove'),
      },
      others.length > 0 && {
        kind: 'remove',
        fields: others,
        isHarmless: field.default !== undefined && isOnlyShrinking,
      },
      others.length > 0 && { kind: 'remove', fields: others },
      {
        kind: 'rename',
        fields: changed({ name }),
        isHarmless: isProtobuf && !this.#accepted.has('remove'),
      },
      { kind: 'rename with care', fields: changed({ name, aliases: [field.name] }) },
      { kind: 'rename and renumber', fields: changed({ name, number }) },
      { kind: 'retype', fields: changed(this.#typed(field.default !== undefined)) },
      { kind: 'change a default', fields: changed({ default: this.#pick(DEFAULTS[field.type]) }) },
      isFree && { kind: 'bring back', fields: [...fields, gone] },
      isFree && { kind: 'bring back changed', fields: [...fields, { ...gone, ...this.#typed() }] },
      gone && { kind: 'bring back renamed', fields: [...fields, { ...gone, name, number }] },
      // A number of the first version, once removed, is missing from a later one. After a return to
      // an earlier version, the registry sees no removal, and the reuse is the same text as a rename.
      isFree &&
        gone.number <= 3 &&
        this.#isNewest() && {
          kind: 'reuse a number',
          fields: [...fields, { ...fresh, number: gone.number }],
        },
    ];
    return this.#pick(edits.filter(Boolean));
  }

  /** Orders definitions by their first use. A return to an earlier definition does not make it new. */
  #rankOf(topic: Topic): number {
    return this.#versions.findIndex((each) => textOf(each.topic) === textOf(topic));
  }

  /** Whether the current definition is also the registry's latest version. */
  #isNewest(): boolean {
    const texts = this.#versions.map(({ topic }) => textOf(topic));
    return [...new Set(texts)].at(-1) === texts.at(-1);
  }

  #newField(): Known {
    const number = ++this.#count;
    return { identity: number, name: `f${number}`, number, ...this.#typed(this.#below(5) > 0) };
  }

  #typed(hasDefault = true): Pick<Field, 'type' | 'default'> {
    const type = this.#pick(TYPES);
    return { type, default: hasDefault ? this.#pick(DEFAULTS[type]) : undefined };
  }

  #valueOf({ type }: Field): number | bigint | string {
    const small = 10 + this.#below(1000);
    if (type !== 'long') return type === 'int' ? small : `text ${small}`;
    return this.#format === 'json' ? 2 ** 40 + small : BigInt(2 ** 40 + small);
  }

  #pick<Item>(items: readonly Item[]): Item {
    return items[this.#below(items.length)];
  }

  #told(what: string): string {
    return [...this.#story, what].join('\n');
  }
}

test.each(historySeeds(4).flatMap((seed) => FORMATS.map((format) => [seed, format] as const)))(
  'history %i in %s',
  async (seed, format) => {
    const world = new SimulationWorld({ seed, limitMs: 600_000 });
    await world.run(async () => {
      const cluster = new SimulatedCluster(world, { brokers: 1 });
      await cluster.start();
      const client = await bootSimulatedClient(world, 'client', cluster.addresses);
      await new History(client, format, (limit) => Math.floor(world.prng.float() * limit)).run();
    });
  },
);
