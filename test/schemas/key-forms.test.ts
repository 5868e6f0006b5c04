/** Equal keys have equal bytes, whoever has registered their schema, and wherever the topic has been copied. */
import { defineTopic } from '@relevo/client';
import { expect, test } from 'vitest';
import { z } from 'zod';
import { chooseKeySchemaSerialization } from '../../packages/cli/src/schema/key-metadata.ts';
import { staged } from '../../packages/simulation/test/stages/archive-stage.ts';
import type { Stage } from '../../packages/simulation/test/stages/archive-stage.ts';
import { mirrored } from '../../packages/simulation/test/stages/mirrors-stage.ts';
import '../../packages/simulation/test/stages/schemas-stage.ts';

const KEY = { tenant: 'a', id: 1 };
const REORDERED = { id: 1, tenant: 'a' };
/** A client asks the registry again for each new definition. */
const defined = () =>
  defineTopic('t', { key: z.object({ tenant: z.string(), id: z.int() }), value: z.int() });

async function send({ relevo }: Stage, key: typeof KEY) {
  const producer = relevo.producer();
  await producer.send({ topic: defined(), key, value: 1 });
  await producer.close();
}

async function expectEqualKeys({ relevo }: Stage) {
  const keys: string[] = [];
  for await (const { key } of relevo.consumer({ topics: ['t'], from: 'earliest' }))
    if (keys.push(String(key)) === 2) break;
  expect(keys[1]).toBe(keys[0]);
}

test('keys stay canonical on a promoted mirror', () =>
  mirrored(async (stage) => {
    await stage.source.create('t', {});
    await send(stage.source, KEY);
    const registry = { url: `http://${stage.source.cluster.addressOf(0)}` };
    await stage.mirrors.create('old', { ...stage.definition(), registry });
    await stage.mirrors.promote('old', { execute: true, quietMs: 1 });
    expect((await stage.target.admin.schemas.get({ subject: 't-key' })).version).toBe(1);
    await send(stage.target, REORDERED);
    await expectEqualKeys(stage.target);
  }));

test('keys stay canonical in a restored cluster', () =>
  staged({}, async (stage) => {
    const { cluster, backups } = stage;
    await stage.create('t', {});
    await send(stage, KEY);
    const point = await backups.create();
    for (const id of cluster.ids) await cluster.process(id).kill({ unsynced: 'lose' });
    for (const id of cluster.ids) cluster.process(id).disk.wipe();
    await cluster.start();
    await stage.world.sleep(4000);
    await backups.restoreCluster(point.id);
    expect((await stage.admin.schemas.get({ subject: 't-key' })).version).toBe(1);
    await send(stage, REORDERED);
    await expectEqualKeys(stage);
  }));

test('the command line asks for canonical keys unless that could move some', () =>
  staged({}, async (stage) => {
    const text = defined().key.schema?.definition.text ?? '';
    const schema = { subject: 't-key', type: 'JSON', text, references: [] } as const;
    const metadataFor = (use = {}) =>
      chooseKeySchemaSerialization(
        stage.admin,
        { ...schema, uses: [{ topic: 't', part: 'key', ...use }] },
        { text, imports: [] },
      );
    await stage.create('used', {});
    await stage.write('used', 0, 1);
    for (const use of [{ topic: 'used' }, { part: 'value' }, { keyForm: 'as-sent' }])
      expect(await metadataFor(use)).toBe('');
    await stage.admin.schemas.register({ ...schema, metadata: await metadataFor() });
    await stage.create('t', {});
    for (const key of [KEY, REORDERED]) await send(stage, key);
    await expectEqualKeys(stage);
    const next = JSON.stringify({ ...JSON.parse(text), required: ['id'] });
    await stage.admin.schemas.register({ ...schema, text: next });
    expect(await stage.admin.schemas.get({ subject: 't-key' })).toMatchObject({
      version: 2,
      metadata: expect.stringContaining('canonical'),
    });
  }));
