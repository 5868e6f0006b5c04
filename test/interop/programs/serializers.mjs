/**
 * Confluent's serializers and KafkaJS's registry client, both over KafkaJS. Arguments: the folder where they are installed,
 * and `Site` of registry/exchange.ts, as JSON.
 */
import { readFileSync } from 'node:fs';
import { Agent } from 'node:https';
import { createRequire } from 'node:module';
import { serve } from './lines.mjs';

const load = createRequire(`${process.argv[2]}/`);
const { address, url, generated, login } = JSON.parse(process.argv[3]);
const { Kafka, Partitioners } = load('kafkajs');
const { SchemaRegistry } = load('@kafkajs/confluent-schema-registry');
const confluent = load('@confluentinc/schemaregistry');
const buf = load('@bufbuild/protobuf');
const { FileDescriptorSetSchema } = load('@bufbuild/protobuf/wkt');

const CLASSES = { AVRO: 'Avro', JSON: 'Json', PROTOBUF: 'Protobuf' };
const descriptors = buf.createFileRegistry(
  buf.fromBinary(FileDescriptorSetSchema, readFileSync(`${generated}/all.pb`)),
);
const ssl = login && { ca: readFileSync(login.caFile) };
const agent = ssl && new Agent(ssl);
const kafka = new Kafka({
  brokers: [address],
  connectionTimeout: 10_000,
  ssl,
  sasl: login && { mechanism: 'plain', ...login },
  logCreator: () => (entry) => entry.label !== 'INFO' && console.error(JSON.stringify(entry)),
});
const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner });
await producer.connect();

const kafkajsClient = () => new SchemaRegistry({ host: url, auth: login, agent });
const confluentClient = () =>
  new confluent.SchemaRegistryClient({
    baseURLs: [url],
    createAxiosDefaults: { httpsAgent: agent },
    basicAuthCredentials: login && {
      credentialsSource: 'USER_INFO',
      userInfo: `${login.username}:${login.password}`,
    },
  });

const LIBRARIES = {
  Confluent: {
    async encode({ topic, subject, schema, message, value, finds, inHeader, strategy }, headers) {
      const client = confluentClient();
      const isProtobuf = schema.schemaType === 'PROTOBUF';
      const conf = {
        subjectNameStrategyType: strategy,
        schemaIdSerializer: inHeader ? confluent.HeaderSchemaIdSerializer : undefined,
        useLatestVersion: finds === 'latest',
      };
      if (isProtobuf || finds === 'infer')
        Object.assign(conf, {
          autoRegisterSchemas: finds === 'register' || finds === 'infer',
          ...(isProtobuf && { registry: descriptors }),
        });
      else if (finds !== 'latest') {
        // These serializers take no schema, and so know no record name.
        conf.useSchemaId = await client[finds === 'register' ? 'register' : 'getId'](
          subject,
          schema,
        );
        if (strategy)
          Object.assign(conf, {
            subjectNameStrategyType: undefined,
            subjectNameStrategy: () => subject,
          });
      }
      const Serializer = confluent[`${CLASSES[schema.schemaType]}Serializer`];
      const typed = isProtobuf ? buf.create(descriptors.getMessage(message), value) : value;
      return new Serializer(client, confluent.SerdeType.VALUE, conf).serialize(
        topic,
        typed,
        headers,
      );
    },
    decoder({ topic, schema, strategy }) {
      const Deserializer = confluent[`${CLASSES[schema.schemaType]}Deserializer`];
      const reader = new Deserializer(confluentClient(), confluent.SerdeType.VALUE, {
        subjectNameStrategyType: strategy,
        validate: true,
      });
      return ({ value, headers }) => reader.deserialize(topic, value, headers);
    },
  },
  KafkaJS: {
    async encode({ subject, schema, value, finds }) {
      const client = kafkajsClient();
      // Its lookup leaves out the references.
      const id =
        finds === 'register'
          ? (await client.register({ ...schema, type: schema.schemaType }, { subject })).id
          : await client.getLatestSchemaId(subject);
      return client.encode(id, value);
    },
    decoder() {
      const client = kafkajsClient();
      return ({ value }) => client.decode(value);
    },
  },
};

await serve({
  async serialize(request) {
    const headers = {};
    const value = await LIBRARIES[request.library].encode(request, headers);
    await producer.send({ topic: request.topic, messages: [{ value, headers }] });
  },
  async deserialize(request) {
    const { library, topic, count } = request;
    const consumer = kafka.consumer({ groupId: `${library}-${topic}`, maxWaitTimeInMs: 10 });
    const messages = [];
    await consumer.subscribe({ topic, fromBeginning: true });
    await new Promise((done, fail) => {
      const eachMessage = async ({ message }) => messages.push(message) === count && done();
      consumer.run({ autoCommit: false, eachMessage }).catch(fail);
    });
    await consumer.disconnect();
    return Promise.all(messages.slice(0, count).map(LIBRARIES[library].decoder(request)));
  },
  async manageSubject({ subject }) {
    const client = confluentClient();
    const id = await client.register(subject, {
      schema: '"int"',
      metadata: { properties: { team: 'a' } },
    });
    client.clearCaches();
    await client.updateCompatibility(subject, 'FULL');
    await client.updateConfig(subject, await client.getConfig(subject));
    const verdict = await client.testSubjectCompatibility(subject, { schema: '"long"' });
    return {
      isListed: (await client.getAllSubjects()).includes(subject),
      versions: await client.getAllVersions(subject),
      level: await client.getCompatibility(subject),
      text: (await client.getBySubjectAndId(subject, id)).schema,
      withMetadata: (await client.getLatestWithMetadata(subject, { team: 'a' })).version,
      takesLong: verdict,
      deleted: [await client.deleteSubject(subject), await client.deleteSubject(subject, true)],
    };
  },
});
