import { Relevo, type Receipt } from '@relevo/client';
import { expect } from 'vitest';
import type { Application } from '../application.ts';
import type { Site } from '../site.ts';

const textOf = (id: unknown, { partition, offset, timestamp }: Omit<Receipt, 'syncedOn'>) =>
  `${String(id)} at ${partition}@${offset} of ${timestamp}`;

export const recordIds = () => repeatingProducer('payments', 'id');
export const jobNames = () => repeatingProducer('reminders', 'jobId');

/** A producer that sends all its inputs again with each new one, and relies on their ids or names. */
function repeatingProducer(topic: string, field: 'id' | 'jobId'): Application {
  const inputs: number[] = [];
  /** The records that each cluster has acknowledged as new. */
  const firsts = new Map<Site['cluster'], string[]>();
  let hasForgotten = false;

  async function sendAll(site: Site, relevo: Relevo) {
    const before = await recordsOf(site, topic);
    const receipts = await relevo
      .producer()
      .send(
        inputs.map((id) => ({ topic, [field]: id, key: `${id}`, value: JSON.stringify({ id }) })),
      );
    const after = await recordsOf(site, topic);
    const own = firsts.get(site.cluster) ?? [];
    firsts.set(site.cluster, own);
    for (const [id, receipt] of receipts.entries()) {
      expect(after, 'the record of a receipt').toContain(textOf(id, receipt));
      if (field === 'jobId') {
        const { partition, offset } = await relevo.admin.queues.job('any', { topic, jobId: id });
        expect(receipt, 'the job of a name').toMatchObject({ partition, offset });
      }
      if (receipt.isRepeat) continue;
      const copies = before.filter((text) => text.startsWith(`${id} `));
      expect(
        copies.filter((text) => own.includes(text)),
        'forgotten by its own site',
      ).toEqual([]);
      hasForgotten ||= copies.length > 0;
      own.push(textOf(id, receipt));
    }
    expect(after).toHaveLength(before.length + receipts.filter((one) => !one.isRepeat).length);
  }

  return {
    setUp: (site) => site.create([topic]),
    async write(site, ids) {
      inputs.push(...ids);
      // The site's own client may be of a release without ids.
      const relevo = await Relevo.connect({
        bootstrap: site.cluster.bootstrap,
        logLevel: 'silent',
      });
      try {
        await sendAll(site, relevo);
        await sendAll(site, relevo);
      } finally {
        await relevo.close();
      }
    },
    run: (_site, stopped) => stopped,
    output: async (site) => [...new Set(await site.ids(topic))],
    expected: ({ written }) => written,
    hasForgotten: () => hasForgotten,
  };
}

async function recordsOf({ admin, relevo }: Site, topic: string): Promise<string[]> {
  const ends = await admin.listOffsets({ topic });
  const partitions = ends.map(({ partition, offset }) => ({ topic, partition, until: offset }));
  const texts = [];
  for await (const record of relevo.consumer({ partitions, from: 'earliest' }))
    texts.push(textOf(record.key, record));
  return texts;
}
