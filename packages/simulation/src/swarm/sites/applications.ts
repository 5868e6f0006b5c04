/** The client applications of a run with two mirrored clusters. They use the active cluster, and restart on errors. */
import { Buffer } from 'node:buffer';
import { RelevoError } from '@relevo/client';
import type { Relevo } from '@relevo/client';
import { assertInSimulation } from '../../cluster/run.ts';
import { connectSdk, sleepAsActor } from '../../workloads/workload-context.ts';
import type { SimulatedClientActor, WorkloadContext } from '../../workloads/workload-context.ts';
import type { SiteApplicationName } from '../swarm-plan.ts';
import {
  INVOICES_TOPIC,
  ORDERS_TOPIC,
  PAYMENTS_TOPIC,
  SITE_COMPACTED_TOPIC,
} from './site-failover-data-model.ts';
import type {
  SiteConsumerKind,
  SiteFailoverDataModel,
  SiteApplicationWrite,
} from './site-failover-data-model.ts';

const RESTART_MS = 300;
const TRANSACTION_TIMEOUT_MS = 3_000;

export interface SiteWorkloadContext extends WorkloadContext {
  readonly model: SiteFailoverDataModel;
  readonly applications: readonly SiteApplicationName[];
  /** The number of producer loops that still run. They stop in the phase `ending`. */
  writers: number;
}

export interface SiteApplication extends SimulatedClientActor<SiteWorkloadContext> {
  readonly client: Relevo;
  schema?: SiteApplicationWrite['schema'];
}

class DeliberateAbort extends Error {}

export async function runSiteApplications(
  actor: SimulatedClientActor<SiteWorkloadContext>,
): Promise<void> {
  const { stage } = actor;
  const has = (name: SiteApplicationName): boolean => stage.applications.includes(name);
  const writers = [writePlainly, ...(has('transactions') || has('table') ? [transact] : [])];
  stage.writers = writers.length;
  const app: SiteApplication = { ...actor, client: await connectSdk(actor) };
  await Promise.all([
    ...writers.map((write) =>
      restartSiteApplicationOnError(app, write).then(() => stage.writers--),
    ),
    has('pipeline') && restartSiteApplicationOnError(app, runReadProcessWriteApp),
    has('group') && restartSiteApplicationOnError(app, runGroup),
    has('queue') && restartSiteApplicationOnError(app, runQueue),
  ]);
}

export async function restartSiteApplicationOnError(
  app: SiteApplication,
  main: (app: SiteApplication) => Promise<void>,
): Promise<void> {
  for (;;) {
    try {
      return await main(app);
    } catch (error) {
      countSiteApplicationError(app, error);
      await sleepAsActor(app, RESTART_MS);
    }
  }
}

export function countSiteApplicationError(
  { stage: { world }, name }: SiteApplication,
  error: unknown,
): void {
  if (!(error instanceof RelevoError)) throw error;
  world.count(`sites: an application gets ${error.code}`);
  world.note('refused', name, error.message);
}

function acknowledge(
  { stage, ports, name }: SiteApplication,
  what: SiteConsumerKind | 'write',
  id: string,
): void {
  stage.model.acknowledged[what].recent.set(id, ports.clock.wallMs());
  stage.world.tally.acknowledged++;
  stage.world.note('ack', name, `${what} ${id}`);
}

/** Makes the next record to send, and tells the checker about it. Sometimes it first registers a new schema. */
async function nextWrite(
  app: SiteApplication,
  topics: readonly string[],
): Promise<SiteApplicationWrite & { key: string; value: Buffer }> {
  const { client, prng } = app;
  const { model, applications } = app.stage;
  if (
    applications.includes('schemas') &&
    (app.schema === undefined || prng.chance(1 / (model.writes.size + 5)))
  ) {
    const field = `field${prng.uint32()}`;
    const fields = [{ name: field, type: 'boolean', default: false }];
    const text = JSON.stringify({ type: 'record', name: 'Order', fields });
    const { id } = await client.admin.schemas.register({
      subject: `${ORDERS_TOPIC}-value`,
      type: 'AVRO',
      text,
    });
    app.schema = { id, field };
  }
  const key = `w${model.writes.size}`;
  // In the compacted topic, use some keys only once, so that no later write can hide their loss.
  const entry =
    applications.includes('table') && topics.includes(PAYMENTS_TOPIC)
      ? {
          key: prng.chance(0.25) ? key : `k${prng.integer(0, 3)}`,
          value: prng.chance(0.2) ? null : key,
        }
      : undefined;
  const write = { topics, entry, schema: app.schema };
  model.writes.set(key, write);
  // The value is a magic byte, the id of the schema, and a boolean.
  const value = Buffer.alloc(6);
  value.writeInt32BE(write.schema?.id ?? 0, 1);
  return { ...write, key, value };
}

async function writePlainly(app: SiteApplication): Promise<void> {
  const producer = app.client.producer();
  while (app.stage.phase !== 'ending') {
    const { key, value } = await nextWrite(app, [ORDERS_TOPIC]);
    await producer.send({ topic: ORDERS_TOPIC, key, value });
    acknowledge(app, 'write', key);
    await sleepAsActor(app, app.prng.exponential(300));
  }
}

async function transact(app: SiteApplication): Promise<void> {
  const { client, stage, prng } = app;
  const producer = client.producer({
    transactionalId: 'shop',
    transactionTimeoutMs: TRANSACTION_TIMEOUT_MS,
  });
  while (stage.phase !== 'ending') {
    const { key, value, topics, entry } = await nextWrite(app, [ORDERS_TOPIC, PAYMENTS_TOPIC]);
    const records = [
      ...topics.map((topic) => ({ topic, key, value })),
      ...(entry ? [{ topic: SITE_COMPACTED_TOPIC, ...entry }] : []),
    ];
    try {
      await producer.transaction(
        async (tx) => {
          await Promise.all(records.map((record) => tx.send(record)));
          await sleepAsActor(app, prng.between(0, 600));
          if (prng.chance(0.15)) throw new DeliberateAbort();
        },
        { attempts: 1 },
      );
      acknowledge(app, 'write', key);
    } catch (error) {
      if (!(error instanceof RelevoError && error.outcomeUnknown)) stage.model.gone.add(key);
      if (!(error instanceof DeliberateAbort)) throw error;
    }
    await sleepAsActor(app, prng.exponential(20));
  }
}

export async function runReadProcessWriteApp({ client, stage }: SiteApplication): Promise<void> {
  const processor = client.processor({
    ...stage.world.drawRack(),
    group: 'pipeline',
    topics: [ORDERS_TOPIC],
    from: 'earliest',
    commitIntervalMs: 400,
    transactionTimeoutMs: TRANSACTION_TIMEOUT_MS,
  });
  try {
    await processor.run({
      handler: ({ key, value }, { send }) => send({ topic: INVOICES_TOPIC, key, value }),
    });
  } finally {
    await processor.close();
  }
}

function received(
  { stage: { model } }: SiteApplication,
  reader: SiteConsumerKind,
  id: string,
): void {
  assertInSimulation(
    !model.acknowledged[reader].kept.has(id),
    `repeated: the ${reader} gets ${id}, which it had finished before the handover's moment`,
  );
  assertInSimulation(
    !model.gone.has(id),
    `aborted-read: the ${reader} gets ${id}, which was aborted or left behind`,
  );
  model.seen[reader].add(id);
}

async function runGroup(app: SiteApplication): Promise<void> {
  const consumer = app.client.consumer({
    ...app.stage.world.drawRack(),
    group: 'group',
    topics: [ORDERS_TOPIC],
    from: 'earliest',
    isolation: 'read_committed',
    autoCommit: false,
  });
  for await (const { topic, partition, offset, leaderEpoch, key } of consumer) {
    received(app, 'group', String(key));
    if (app.prng.chance(0.5)) continue;
    await consumer.commit([{ topic, partition, leaderEpoch, offset: offset + 1 }]);
    acknowledge(app, 'group', String(key));
  }
}

/** Runs a queue worker. It delays or releases some jobs, so that jobs finish out of offset order. */
async function runQueue(app: SiteApplication): Promise<void> {
  const { client, prng, stage } = app;
  for await (const job of client.queue({
    group: 'queue',
    topics: [ORDERS_TOPIC],
    concurrency: 8,
  })) {
    const work = async (): Promise<void> => {
      if (stage.phase !== 'ending') await sleepAsActor(app, prng.pick([0, 0, 0, 600, 1_500]));
      if (job.attempt === 1 && prng.chance(0.15)) return job.release({ delayMs: 500 });
      received(app, 'queue', String(job.key));
      await job.accept();
      acknowledge(app, 'queue', String(job.key));
    };
    void work().catch((error: unknown) => countSiteApplicationError(app, error));
  }
}
