import { utf8Encode } from '@relevo/base/bytes';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { SimulationWorld } from '@relevo/simulation/world';
import { parseHttpBodyRecords } from '#compiled/door/record-bodies';
import { expect, test } from 'vitest';

test('a page with skipped offsets can be posted unchanged', async () => {
  const world = new SimulationWorld({ seed: 1 });
  await world.run(async () => {
    const { timers } = await new Promise<InjectableIoPorts>((resolve) =>
      world.process('door').boot(resolve),
    );
    const post = (body: object) =>
      parseHttpBodyRecords(utf8Encode(JSON.stringify(body)), 'json', { encode: false }, timers);
    const skipped = [{ partition: 0, from: 0, to: 5, reason: 'deleted' }];
    const page = { records: [{ offset: 5, value: 'a' }], cursor: 'c', atEnd: true, skipped };
    expect(await post(page)).toHaveLength(1);
    await expect(post({ ...page, key: 'k' })).rejects.toThrowError(/only a list "records"/);
  });
});
