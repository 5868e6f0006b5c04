/** How a leader appends the run of another broker, against real nodes in the simulator. */
import { crc32c } from '@relevo/record/crc32c';
import { BatchBuilder } from '@relevo/record/batch-builder';
import { KeyedSendsService } from '@relevo/rpc/gen/cluster/keyed-sends';
import type { AppendRunResponse } from '@relevo/rpc/gen/cluster/keyed-sends';
import { expect, test } from 'vitest';
import { scenario, topic } from './receipt-world.ts';

function batchOf(options = {}): Uint8Array {
  const builder = new BatchBuilder();
  builder.append(null, 'v', [], 1);
  return builder.build(options, crc32c);
}

test.each([
  ['at once', { producerId: 2 ** 40, producerEpoch: 0, baseSequence: 0 }],
  ['some turns later', { compressed: { type: 'gzip', records: new Uint8Array(30) } }],
])('a batch that is refused %s ends its chain, and no other', (_, refused) =>
  scenario(async ({ admin, channel, write }) => {
    await write('first');
    const { topicId } = await admin.describeTopic(topic);
    const batches = [1, 1, 1, 2, 0].map((chain, at) => ({
      batch: batchOf(at === 1 ? refused : {}),
      chain,
    }));
    const { answers } = await new Promise<AppendRunResponse>((onMessage, onEnd) =>
      channel
        .open(KeyedSendsService.append, { onMessage, onEnd })
        .send({ id: 1, topicId, partition: 0, timeoutMs: 1000, batches }),
    );
    const offsets = answers.map(({ appended }) => appended?.baseOffset);
    expect(offsets).toEqual([1, undefined, undefined, 2, 3]);
    expect(answers.some(({ isInDoubt }) => isInDoubt)).toBe(false);
  })(),
);
