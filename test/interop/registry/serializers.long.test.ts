/** Stock serializers and the SDK read each other's records, in topics that refuse invalid ones. */
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { Relevo, defineTopic } from '@relevo/client';
import type { TypedSchema } from '@relevo/client';
import { avro } from '@relevo/client/avro';
import { jsonSchema } from '@relevo/client/json-schema';
import { protobuf } from '@relevo/client/protobuf';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { ONE_BROKER } from '../../cluster/security/callers.ts';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { API } from '../../lib/http.ts';
import { secureFiles } from '../../lib/secure-files.ts';
import { installed } from '../install.ts';
import { Program } from '../program.ts';
import { NODE_SERIALIZERS, PYTHON_SERIALIZERS } from './clients.ts';
import type { Exchange, Site } from './exchange.ts';

const PARTIES = ['Python', 'Confluent', 'SDK', 'KafkaJS'] as const;
/** KafkaJS's client knows neither headers nor message indexes. */
const MODERN = PARTIES.slice(0, 3);
type Party = (typeof PARTIES)[number];
type Format = TypedSchema<Record<string, unknown>, unknown>;

const USER = { username: 'billing', password: 'a password' };
const STRATEGIES = { RECORD: 'RecordNameStrategy', TOPIC_RECORD: 'TopicRecordNameStrategy' };
const MONEY = 'shop/money.proto';
const textOf = (path: string) => readFileSync(join(import.meta.dirname, path), 'utf8');
const proto = (path: string, message: string) =>
  protobuf(
    {
      text: textOf(path),
      references: [
        { name: MONEY, subject: MONEY, definition: { text: textOf(MONEY), references: [] } },
      ],
    },
    message,
  ) as Format;
const record = (name: string, fields: object) =>
  JSON.stringify({
    type: 'record',
    name,
    namespace: 'store',
    fields: Object.entries(fields).map(([field, type]) => ({ name: field, type })),
  });
const closed = (title: string, properties: object) => ({
  $id: `${title}.json`,
  title,
  type: 'object',
  properties,
  required: Object.keys(properties),
  additionalProperties: false,
});
const FORMATS: Record<'Avro' | 'JSON' | 'Protobuf', Format> = {
  Avro: avro<Record<string, unknown>>(record('Order', { id: 'string', price: 'store.Money' }), {
    references: [avro(record('Money', { cents: 'int' }))],
  }),
  JSON: jsonSchema(closed('Order', { id: { type: 'string' }, price: { $ref: 'Money.json' } }), {
    references: [
      { name: 'Money.json', schema: jsonSchema(closed('Money', { cents: { type: 'integer' } })) },
    ],
  }),
  Protobuf: proto('shop/order.proto', 'shop.Order'),
};
const orderOf = (party: Party) => ({ id: `${party} ü€`, price: { cents: -5 } });

const files = await secureFiles();
const descriptors = files.write('all.pb', '');
const generated = dirname(descriptors);
const found = [
  installed('python-serializers', PYTHON_SERIALIZERS),
  installed('node-serializers', NODE_SERIALIZERS),
];
const commands = found.flatMap((one) => ('command' in one ? [one.command] : []));
for (const one of found)
  if ('missing' in one) test.skip(`serializers are missing: ${one.missing}`, () => undefined);

describe.skipIf(commands.length < found.length).each([
  ['without security', false],
  ['with TLS and logins', true],
])('%s', (_, isSecure) => {
  let cluster: TestCluster;
  let root: Relevo;
  let relevo: Relevo;
  let programs: Program[] = [];
  let topics = 0;

  beforeAll(async () => {
    const outputs = [`--python_out=${generated}`, `-o${descriptors}`, '--include_imports'];
    const inputs = ['-I.', MONEY, 'shop/order.proto', 'shop/events.proto'];
    execFileSync(commands[0][0], ['-m', 'grpc_tools.protoc', ...outputs, ...inputs], {
      cwd: import.meta.dirname,
    });
    const settings = {
      ...API,
      ...ONE_BROKER,
      ...LONG_TIMEOUTS,
      'group.initial.rebalance.delay.ms': 0,
      ...(isSecure && files.settings),
    };
    cluster = await TestCluster.create({ brokers: 1, onePort: true, settings });
    cluster.broker(1).start();
    const [address] = cluster.bootstrap;
    const options = {
      bootstrap: address,
      waitForBrokers: true,
      logLevel: 'silent' as const,
      ...(isSecure && files.admin),
    };
    root = await Relevo.connect(options);
    if (isSecure) {
      const { security } = root.admin;
      const user = USER.username;
      await security.setPassword({ user, password: USER.password });
      await security.allow({ user, produce: '*', consume: '*', group: '*' });
      // KafkaJS's client sets the level of each subject that has none.
      await security.allow({
        user,
        rights: (['read', 'write', 'alterConfigs', 'delete'] as const).map((action) => ({
          action,
          type: 'subject',
          name: '*',
        })),
      });
    }
    relevo = await Relevo.connect({ ...options, ...(isSecure && { sasl: USER }) });
    const site: Site = {
      address,
      url: `${isSecure ? 'https' : 'http'}://${address}`,
      generated,
      ...(isSecure && { login: { ...USER, caFile: files.settings['ssl.ca.location'] } }),
    };
    programs = commands.map((command) => new Program(command, JSON.stringify(site)));
  });

  afterAll(async () => {
    await Promise.all([
      ...programs.map((program) => program.kill()),
      relevo?.close(),
      root?.close(),
    ]);
    await cluster?.destroy();
  });

  const programOf = (party: Party) => programs[party === 'Python' ? 0 : 1];

  async function prepare(
    format: Format,
    options: Partial<Exchange>,
    config = {},
  ): Promise<Exchange> {
    const { schemaType: type, definition, recordName: message = '' } = format;
    const { strategy, finds = 'register' } = options;
    const topic = `orders-${++topics}`;
    const subject = strategy === 'RECORD' ? message : `${topic}-${strategy ? message : 'value'}`;
    const naming = strategy && {
      'confluent.value.subject.name.strategy': `io.confluent.kafka.serializers.subject.${STRATEGIES[strategy]}`,
    };
    await root.admin.createTopic({
      topic,
      partitions: 1,
      config: { 'value.schema.validation': 'refuse', ...naming, ...config },
    });
    const references = [];
    for (const {
      definition: { text },
      ...to
    } of definition.references) {
      const { version } = await root.admin.schemas.register({
        topic,
        subject: to.subject,
        type,
        text,
      });
      references.push({ ...to, version });
    }
    if (finds === 'lookUp' || finds === 'latest')
      await root.admin.schemas.register({ subject, type, text: definition.text, references });
    return {
      ...options,
      topic,
      subject,
      message,
      finds,
      schema: { schemaType: type, schema: definition.text, references },
    };
  }

  const typed = (value: Format, { topic, subject, finds, inHeader }: Exchange) =>
    defineTopic(topic, {
      value,
      valueSubject: subject,
      register: finds === 'register',
      schemaIdIn: inHeader ? 'header' : 'payload',
    });

  const write = (library: Party, format: Format, exchange: Exchange) =>
    library === 'SDK'
      ? relevo.producer().send({ topic: typed(format, exchange), value: orderOf(library) })
      : programOf(library).ask('serialize', { ...exchange, library, value: orderOf(library) });

  async function read(library: Party, format: Format, exchange: Exchange, count: number) {
    if (library !== 'SDK')
      return programOf(library).ask('deserialize', { ...exchange, library, count });
    const values = [];
    for await (const { value } of relevo.consumer({
      topics: [typed(format, exchange)],
      from: 'earliest',
    }))
      if (values.push(value) === count) break;
    return values;
  }

  async function crosswise(
    format: Format,
    options: Partial<Exchange>,
    parties: readonly Party[] = PARTIES,
  ) {
    const exchange = await prepare(format, options);
    for (const party of parties) await write(party, format, exchange);
    for (const party of parties) {
      // Confluent's deserializers need the message indexes, which KafkaJS leaves out.
      const isStrict = format.schemaType === 'PROTOBUF' && ['Python', 'Confluent'].includes(party);
      const writers = isStrict ? MODERN : parties;
      expect(await read(party, format, exchange, writers.length), party).toMatchObject(
        writers.map(orderOf),
      );
    }
    expect(await root.admin.schemas.get({ subject: exchange.subject })).toMatchObject({
      version: 1,
    });
  }

  describe.each(Object.entries(FORMATS))('%s', (__, format) => {
    test('all register the same version', () => crosswise(format, {}));
    test('without registration', () => crosswise(format, { finds: 'lookUp' }));
    test('with the latest version', () => crosswise(format, { finds: 'latest' }));
    test('with ids in headers', () => crosswise(format, { inHeader: true }, MODERN));
    test('with RecordNameStrategy', () => crosswise(format, { strategy: 'RECORD' }));
    test('with TopicRecordNameStrategy', () => crosswise(format, { strategy: 'TOPIC_RECORD' }));
  });

  test('descriptors with maps and well-known types find their text, and a nested message is read', async () => {
    const format = proto('shop/events.proto', 'shop.Closed.Refund');
    const exchange = await prepare(format, { finds: 'lookUp' });
    const writers = ['Python', 'SDK', 'Confluent'] as const;
    for (const party of writers) await write(party, format, exchange);
    expect(await read('SDK', format, exchange, 3)).toMatchObject(writers.map(orderOf));
    // Python counts the map's entry, and Confluent's JavaScript does not.
    expect(await read('Python', format, exchange, 2)).toEqual(writers.slice(0, 2).map(orderOf));
  });

  test('well-known types may be registered as references, as older serializers do', async () => {
    const format = proto('shop/events.proto', 'shop.Closed.Refund');
    const exchange = await prepare(format, { config: { 'skip.known.types': false } });
    await write('Python', format, exchange);
    expect((await root.admin.schemas.get({ subject: exchange.subject })).references).toHaveLength(
      3,
    );
    for (const party of ['Python', 'SDK'] as const)
      expect(await read(party, format, exchange, 1)).toMatchObject([orderOf('Python')]);
  });

  test.each(['Avro', 'JSON'] as const)(
    'a schema that JavaScript infers is valid %s',
    async (name) => {
      const exchange = await prepare(FORMATS[name], { finds: 'infer' });
      await write('Confluent', FORMATS[name], exchange);
      expect(await read('Python', FORMATS[name], exchange, 1)).toEqual([orderOf('Confluent')]);
    },
  );

  test.each(Object.entries(FORMATS))('%s with references in a context', async (name, format) => {
    const context = `.${name}`;
    const exchange = await prepare(
      format,
      { context },
      { 'confluent.schema.validation.context.name': context },
    );
    const writers = ['Python', 'SDK'] as const;
    for (const writer of writers) await write(writer, format, exchange);
    // Confluent's JavaScript client has no context in its URL, and relies on the registry's search.
    for (const reader of MODERN)
      expect(await read(reader, format, exchange, 2)).toMatchObject(writers.map(orderOf));
    expect(await root.admin.schemas.list({ prefix: `:*:${exchange.subject}` })).toMatchObject([
      { subject: `:${context}:${exchange.subject}` },
    ]);
  });

  test('schema.id.required keeps out Protobuf without message indexes', async () => {
    const exchange = await prepare(FORMATS.Protobuf, {}, { 'schema.id.required': 'true' });
    await write('Python', FORMATS.Protobuf, exchange);
    await expect(write('KafkaJS', FORMATS.Protobuf, exchange)).rejects.toThrow('INVALID_RECORD');
  });

  test.each(['Python', 'Confluent'] as const)('%s manages a subject', async (party) => {
    expect(await programOf(party).ask('manageSubject', { subject: party })).toEqual({
      isListed: true,
      versions: [1],
      level: 'FULL',
      text: '"int"',
      withMetadata: 1,
      takesLong: false,
      deleted: [[1], [1]],
    });
  });
});
