/** Edits of a typed topic's definition, against a real broker in the simulator. */
import { toStandardJsonSchema } from '@valibot/to-json-schema';
import { type as arkType } from 'arktype';
import * as v from 'valibot';
import { defineTopic } from '@relevo/client';
import type { Relevo, Topic } from '@relevo/client';
import { jsonSchema } from '@relevo/client/json-schema';
import { loadSchemaParsers } from '@relevo/services/schemas/parsed-schemas';
import { describe, expect, test } from 'vitest';
import { z } from 'zod';
import { FORMATS, topicWith } from './edited-definitions.ts';
import type { Field, Format } from './edited-definitions.ts';
import { queueScenario } from '../queue/queue-world.ts';

await loadSchemaParsers();

const id: Field = { name: 'id', number: 1, type: 'int' };
const discount: Field = { name: 'discount', number: 2, type: 'int', default: 0 };
const rebate: Field = { ...discount, name: 'rebate', number: 3 };
const currency: Field = { name: 'currency', number: 4, type: 'string', default: 'EUR' };

function editsOf(client: Relevo, format: Format) {
  const subject = `${format}-value`;
  const producer = client.producer();
  const write = (topic: Topic) => producer.send({ topic, value: { id: 1 } });
  const send = (...fields: Field[]) => write(topicWith(format, [id, ...fields]));
  return {
    write,
    send,
    refuses: (why: RegExp, ...fields: Field[]) =>
      expect(send(...fields)).rejects.toMatchObject({
        code: 'INCOMPATIBLE_SCHEMA',
        message: expect.stringMatching(why),
      }),
    /** Registers as Confluent's serializers and `relevo schema register` do. */
    register: (...fields: Field[]) => {
      const { schemaType: type, definition } = topicWith(format, [id, ...fields]).value.schema;
      return client.admin.schemas.register({ subject, type, text: definition.text });
    },
    versionCount: async () =>
      (await client.admin.schemas.list({ prefix: subject }))[0].versions.length,
    add: (text: string) => client.admin.schemas.register({ subject, type: 'JSON', text }),
    setLevel: (compatibility: string) => client.admin.schemas.alter({ subject, compatibility }),
  };
}

const scenario = (format: Format, run: (edits: ReturnType<typeof editsOf>) => Promise<void>) =>
  queueScenario(async ({ client }) => {
    await client.admin.createTopic({ topic: format, partitions: 1 });
    await run(editsOf(client, format));
  }, 1);

describe.each(FORMATS)('%s', (format) => {
  test(
    'a renamed field is refused until it is registered on purpose, and later edits pass',
    scenario(format, async ({ send, refuses, register }) => {
      await send(discount);
      await refuses(/rebate.*discount.*relevo schema register/, rebate);
      await register(rebate);
      await send(rebate);
      await send(currency, rebate);
      await send(discount);
    }),
  );

  test(
    'a changed default is refused until it is registered on purpose',
    scenario(format, async ({ send, refuses, register }) => {
      const dollars = { ...currency, default: 'USD' };
      await send();
      await send(currency);
      await refuses(/currency: .*default.* changes.*relevo schema register/, dollars);
      expect(await register(dollars)).toMatchObject({ version: 3 });
      await send(dollars);
      await send(dollars, discount);
    }),
  );

  test(
    'a field cannot come back with another type, at any level that reads old records',
    scenario(format, async ({ send, refuses, setLevel }) => {
      const text: Field = { ...discount, type: 'string', default: '' };
      await send(discount);
      await send();
      for (const level of ['', 'BACKWARD', 'FULL']) {
        await setLevel(level);
        await refuses(/cannot read version 1: .*discount/, text);
      }
      await setLevel('NONE');
      await send(text);
    }),
  );

  test(
    'a break that the subject has already does not stop the next edit',
    scenario(format, async ({ send, register }) => {
      const text: Field = { ...discount, type: 'string', default: '' };
      for (const fields of [[discount], [], [text]]) await register(...fields);
      await send(text);
      await send(text, currency);
    }),
  );

  test(
    'an edit that old readers cannot follow needs a level that puts readers first',
    scenario(format, async ({ send, refuses, setLevel }) => {
      const wider: Field = { ...discount, type: 'long' };
      await send(discount);
      await refuses(/readers of version 1: .*discount/, wider);
      await setLevel('BACKWARD');
      await send(wider);
    }),
  );
});

test(
  "a removed Protobuf field's number is not given to another field",
  scenario('protobuf', async ({ send, refuses }) => {
    await send(discount);
    await send({ ...discount, name: 'rebate' });
    await send();
    await refuses(/number 2 belonged to/, { ...discount, name: 'items' });
  }),
);

test(
  'a new field cannot have a default that each reader of old records would compute',
  scenario('json', async ({ send, write }) => {
    await send();
    let count = 0;
    const value = z.object({ id: z.int32(), at: z.int().default(() => count++) });
    await expect(write(defineTopic('json', { value }))).rejects.toThrow(/at: .*computed/);
  }),
);

test(
  'a default that every record holds may differ from host to host',
  scenario('json', async ({ send, versionCount }) => {
    for (const host of ['a', 'b', 'c']) await send({ ...currency, name: 'host', default: host });
    expect(await versionCount()).toBe(1);
  }),
);

test(
  'a version that was registered without its defaults stays in use, and is guarded from then on',
  scenario('json', async ({ send, refuses, add }) => {
    await send();
    const { text } = topicWith('json', [id, currency]).value.schema.definition;
    await add(text.replace(/relevo:default=\S+ /, ''));
    await send(currency);
    await refuses(/currency: the default changes/, { ...currency, default: 'USD' });
  }),
);

test.for([
  (currency: string) =>
    toStandardJsonSchema(v.object({ id: v.number(), currency: v.optional(v.string(), currency) })),
  (currency: string) => arkType({ id: 'number', currency: ['string', '=', currency] }),
])('a changed default of Valibot or ArkType is refused: %#', (valueWith) => {
  const [euros, dollars] = ['EUR', 'USD'].map((each) =>
    defineTopic('json', { value: valueWith(each) }),
  );
  return scenario('json', async ({ write, setLevel }) => {
    await setLevel('BACKWARD');
    await write(defineTopic('json', { value: z.object({ id: z.int32() }) }));
    await write(euros);
    await expect(write(dollars)).rejects.toThrow(
      'currency: the default changes from "EUR" to "USD"',
    );
  })();
});

test(
  'a closed JSON Schema document can get a property, because its old readers drop that',
  scenario('json', async ({ write, versionCount }) => {
    for (const properties of [{ id: {} }, { id: {}, note: { type: 'string' } }]) {
      const value = jsonSchema({ type: 'object', properties, additionalProperties: false });
      await write(defineTopic('json', { value }));
    }
    expect(await versionCount()).toBe(2);
  }),
);
