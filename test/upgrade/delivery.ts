/** The transactions and the queue of a recorded cluster. Nothing here expires, however old the recording is. */
import type { Relevo } from '@relevo/client';

export const DELIVERY_TOPICS: readonly string[] = ['jobs', 'ledger'];
const QUEUE = { group: 'workers', topics: ['jobs'], prefetch: 0 };
const TRANSACTIONAL_ID = 'bookkeeper';

interface Delivery {
  /** What read_committed returns. */
  readonly committed: readonly string[];
  /** The jobs that the queue hands out. */
  readonly jobs: readonly string[];
}

/** What `readDelivery` must return. */
export const DELIVERY: Delivery = {
  committed: ['first', 'third', 'new'],
  jobs: ['waiting', 'new'],
};

/** Leaves an aborted transaction between two committed ones, and an unfinished job between two finished ones. */
export async function recordDelivery(relevo: Relevo): Promise<void> {
  for (const topic of DELIVERY_TOPICS) await relevo.admin.createTopic({ topic, partitions: 1 });
  const producer = relevo.producer({ transactionalId: TRANSACTIONAL_ID });
  const abort = new Error('aborted on purpose');
  for (const value of ['first', 'aborted', 'third']) {
    await producer
      .transaction(async (tx) => {
        await tx.send({ topic: 'ledger', value });
        if (value === 'aborted') throw abort;
      })
      .catch((error: unknown) => {
        if (error !== abort) throw error;
      });
  }
  for (const value of ['accepted', 'waiting', 'rejected'])
    await producer.send({ topic: 'jobs', value });
  for await (const job of relevo.queue(QUEUE)) {
    const value = String(job.value);
    if (value === 'accepted') await job.accept();
    else if (value === 'waiting') await job.release({ delayMs: 10_000 });
    else {
      await job.reject('on purpose');
      break;
    }
  }
}

/** Writes the value "new" to both topics, and reads them up to there. */
export async function readDelivery(relevo: Relevo): Promise<Delivery> {
  const producer = relevo.producer({ transactionalId: TRANSACTIONAL_ID });
  await producer.transaction((tx) => {
    for (const topic of DELIVERY_TOPICS) void tx.send({ topic, value: 'new' });
  });
  const committed: string[] = [];
  for await (const { value } of relevo.consumer({ topics: ['ledger'], from: 'earliest' })) {
    committed.push(String(value));
    if (committed.at(-1) === 'new') break;
  }
  const jobs: string[] = [];
  // Leaders may still move after the start. Then an accept fails, and its job may come again.
  const unconfirmed = new Set<string>();
  for await (const job of relevo.queue(QUEUE)) {
    const value = String(job.value);
    if (!unconfirmed.delete(value)) jobs.push(value);
    await job.accept().catch(() => unconfirmed.add(value));
    if (value === 'new') break;
  }
  return { committed, jobs };
}
