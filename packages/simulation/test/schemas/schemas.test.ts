/** The broker's checks of payloads, and schemas in snapshots and restore points. */
import { ProduceService, initProducerIdRequest } from '@relevo/rpc/gen/client/produce';
import { encodeSchemaIdPrefix } from '@relevo/schema/framing';
import { SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';
import { staged } from '../stages/archive-stage.ts';
import { REFUSE, directCalls, encoded, recordOf } from '../stages/schemas-stage.ts';

const FLAG = {
  subject: 't-value',
  type: 'AVRO',
  text: recordOf({ name: 'flag', type: 'boolean' }),
} as const;

test('a refusal says why, and "count" writes all and names the producer', () =>
  staged({}, async (stage) => {
    const { admin, relevo, world } = stage;
    await stage.create('t', REFUSE);
    const { id, guid } = await admin.schemas.register(FLAG);
    const other = await admin.schemas.register({ ...FLAG, subject: 'R', text: recordOf() });
    const producer = relevo.producer({ compression: 'gzip' });
    const send = (value, headers = {}) => producer.send({ topic: 't', value, headers });
    const alter = (set) => admin.alterTopicConfig({ topic: 't', set }).then(() => world.sleep(200));
    const inHeader = { __value_schema_id: encodeSchemaIdPrefix(guid, []) };
    await Promise.all([send(encoded(id, 1)), send(null), send(Buffer.of(1), inHeader)]);
    const invalid = [
      [/value does not fit schema 1: flag/, encoded(id, 7)],
      [/flag/, Buffer.of(7), inHeader],
      [/no schema id in the header/, encoded(id, 1), { __value_schema_id: 'x' }],
      [/not registered/, encoded(99, 1)],
      [/no version of the subject "t-value"/, encoded(other.id)],
      [/no schema id: encode it/, '{"flag":true}'],
    ] as const;
    for (const [why, value, headers] of invalid)
      await expect(send(value, headers)).rejects.toThrow(why);
    expect(await stage.records('t')).toHaveLength(3);

    await alter({ 'value.schema.validation': 'count' });
    await Promise.all(invalid.map(([, value, headers]) => send(value, headers)));
    for (const broker of await directCalls(stage))
      await broker.send('t', [encoded(id, 1), encoded(id)]);
    expect(await stage.records('t')).toHaveLength(15);
    expect(await admin.schemas.violations('t')).toMatchObject({
      violations: [
        { records: 3, lastMessage: expect.stringContaining('flag') },
        { records: 12, protocol: 'grpc' },
      ],
      missingBrokers: [],
    });

    await alter({
      ...REFUSE,
      'confluent.value.subject.name.strategy': 'RecordNameStrategy',
      'confluent.key.schema.validation': true,
    });
    await send(encoded(other.id));
    await expect(send(encoded(id, 1))).rejects.toThrow('the subject "R"');
    await expect(producer.send({ topic: 't', key: 'k', value: null })).rejects.toThrow(
      'the key has no schema id',
    );
  }));

test('a plain call fails alone and whole, and its repeat succeeds after the rules have changed', () =>
  staged({}, async (stage) => {
    await stage.create('t', REFUSE);
    const { id } = await stage.admin.schemas.register(FLAG);
    const [, relay, another] = await directCalls(stage);
    const [good, bad] = [encoded(id, 1), encoded(id, 7)];
    expect(
      await Promise.allSettled(
        [[good], [good, bad], [good]].map((values) => relay.send('t', values)),
      ),
    ).toMatchObject([
      { status: 'fulfilled' },
      { reason: { code: 'INVALID_RECORD', message: expect.stringMatching(/record 1: .*flag/) } },
      { status: 'fulfilled' },
    ]);
    const identity = await relay.call(ProduceService.initProducerId, initProducerIdRequest());
    const numbers = { ...identity, partition: 0, sequence: 0 };
    await relay.send('t', [good], numbers);
    await another.remove('t-value', false);
    await stage.world.sleep(200);
    expect(await another.send('t', [good], numbers)).toMatchObject({ receipts: [{ offset: 2 }] });
    await expect(another.send('t', [good], { ...numbers, sequence: 1 })).rejects.toThrow(
      'is deleted',
    );
    expect(await stage.records('t')).toHaveLength(3);
  }));

test('a restored cluster has the schemas, and gives no later id of the old one away', () =>
  staged({}, async (stage) => {
    const { schemas } = stage.admin;
    await stage.create('t', REFUSE);
    const { id } = await schemas.register(FLAG);
    await schemas.alter({ subject: FLAG.subject, compatibility: 'NONE' });
    const before = await schemas.list();
    await stage.backups.create();
    const later = await schemas.register({ ...FLAG, text: '"int"' });
    const fresh = await stage.another('second', 1);
    await fresh.backups.restoreCluster('latest');
    expect(await fresh.admin.schemas.list()).toEqual(before);
    expect((await fresh.admin.schemas.register({ ...FLAG, text: '"string"' })).id).toBeGreaterThan(
      later.id,
    );
    await expect(fresh.producer.send({ topic: 't', value: encoded(id, 7) })).rejects.toThrow(
      'flag',
    );
    const used = await stage.another('third', 1);
    await used.admin.schemas.register(FLAG);
    await expect(used.backups.restoreCluster('latest')).rejects.toThrow('has schemas');
  }));

test('a broker without a vote gets a snapshot that has several pieces', () => {
  const world = new SimulationWorld({ seed: 1, limitMs: 300_000 });
  return world.run(async () => {
    const cluster = new SimulatedCluster(world, { brokers: 2, voters: [0], snapshotEntries: 2 });
    await cluster.start([0]);
    const [voter] = await directCalls({ world, cluster });
    for (const name of 'abcde')
      await voter.register(name, recordOf({ name, type: 'int', doc: name.repeat(600_000) }));
    await cluster.stop(0);
    await cluster.start();
    const [first, second] = cluster.ids.map((id) => cluster.parts(id).image());
    expect(second.registrySize).toBeGreaterThan(3e6);
    expect(second.registrySize).toBe(first.registrySize);
  });
});
