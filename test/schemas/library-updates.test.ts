/** Producers whose definitions are registered in other words, against a real broker in the simulator. */
import { defineTopic } from '@relevo/client';
import { loadSchemaParsers } from '@relevo/services/schemas/parsed-schemas';
import { expect, test } from 'vitest';
import { z } from 'zod';
import { RECORDED, ZODS } from '../lib/definitions/zod-versions.ts';
import { queueScenario } from '../../packages/client/test/queue/queue-world.ts';
import { failure } from '../../packages/client/test/support.ts';

await loadSchemaParsers();

const key = { field: 'a@example.com' };
const value = { field: '2026-01-02T03:04:05Z' };
const config = { 'key.schema.validation': 'refuse', 'value.schema.validation': 'refuse' };

for (const [name, settings, register] of [
  ['the strictest level', { compatibility: 'FULL_TRANSITIVE' }, true],
  ['a read-only subject', { mode: 'READONLY' }, true],
  ['no registration', { compatibility: 'BACKWARD' }, false],
] as const) {
  test(
    `updates of zod and descriptions stop no producer, and keys keep their bytes: ${name}`,
    queueScenario(async ({ client }) => {
      const { schemas } = client.admin;
      await client.admin.createTopic({ topic: 'visits', partitions: 1, config });
      const { id } = await schemas.register({
        subject: 'visits-key',
        type: 'JSON',
        text: RECORDED.email['4.2'],
      });
      await schemas.register({
        subject: 'visits-value',
        type: 'JSON',
        text: RECORDED.datetime['4.2'],
      });
      await schemas.alter({ subject: 'visits-value', ...settings });
      for (const [version, zod] of ZODS) {
        const topic = defineTopic('visits', {
          key: zod.object({ field: zod.email().describe(version) }),
          value: zod.object({ field: zod.iso.datetime() }),
          register,
        });
        await client.producer().send({ topic, key, value });
      }
      const partitions = [{ topic: 'visits', partition: 0, until: ZODS.length }];
      const keys = [];
      for await (const record of client.consumer({ partitions, from: 'earliest' }))
        keys.push([record.key.readInt32BE(1), record.key.toString('utf8', 5)]);
      expect(keys).toEqual(ZODS.map(() => [id, JSON.stringify(key)]));
      const topic = defineTopic('visits', { key: z.object({ field: z.string() }), value: z.any() });
      expect((await failure(client.producer().send({ topic, key, value }))).code).toBe(
        'INCOMPATIBLE_SCHEMA',
      );
    }, 1),
  );
}

test(
  'the latest version gets new patterns, but an earlier definition does not become the latest again',
  queueScenario(async ({ client }) => {
    const subject = 'hosts-value';
    await client.admin.createTopic({ topic: 'hosts', partitions: 1, config });
    await client.admin.schemas.register({ subject, type: 'JSON', text: RECORDED.ipv6['4.2'] });
    const host = z.object({ field: z.ipv6() });
    for (const each of [
      host,
      host.extend({ note: z.string().optional() }),
      host.describe('A host'),
    ]) {
      const topic = defineTopic('hosts', { value: each });
      await client.producer().send({ topic, value: { field: '::ffff:1.2.3.4' } });
    }
    expect(await client.admin.schemas.get({ subject })).toMatchObject({
      version: 3,
      text: expect.stringContaining('note'),
    });
  }, 1),
);

test(
  "a description of a key's field stops no producer",
  queueScenario(async ({ client }) => {
    await client.admin.createTopic({ topic: 'visits', partitions: 1, config });
    for (const field of [z.string(), z.string().describe('The visitor')]) {
      const topic = defineTopic('visits', { key: z.object({ field }), value: z.any() });
      await client.producer().send({ topic, key, value });
    }
    expect(await client.admin.schemas.get({ subject: 'visits-key' })).toMatchObject({ version: 1 });
  }, 1),
);
