/**
 * "Residents" are clients that stay with one of two mirrored clusters while it fails, becomes the
 * standby and takes over again. They replace a producer or consumer only after a fatal error.
 */
import { RelevoError } from '@relevo/client';
import { connectSdk, sleepAsActor } from '../../workloads/workload-context.ts';
import type { SimulatedClientActor } from '../../workloads/workload-context.ts';
import {
  countSiteApplicationError,
  runReadProcessWriteApp,
  restartSiteApplicationOnError,
} from './applications.ts';
import type { SiteApplication, SiteWorkloadContext } from './applications.ts';
import { SITE_LOCAL_CLIENTS_TOPIC } from './site-failover-data-model.ts';

/** A transaction may stay open for a whole run. */
const TRANSACTION_TIMEOUT_MS = 900_000;
const LOOK_MS = 100;

/** Runs the clients that never leave their cluster. `isActive` is false while that cluster is the standby. */
export async function runSiteLocalClients(
  actor: SimulatedClientActor<SiteWorkloadContext>,
  isActive: () => boolean,
): Promise<void> {
  const { stage } = actor;
  const app: SiteApplication = { ...actor, client: await connectSdk(actor) };
  const writers = [deposit(app), restartSiteApplicationOnError(app, () => transfer(app, isActive))];
  await Promise.all([
    Promise.all(writers).then(() => stage.writers--),
    restartSiteApplicationOnError(app, audit),
    stage.applications.includes('pipeline') &&
      restartSiteApplicationOnError(app, () =>
        until(app, isActive).then(() => runReadProcessWriteApp(app)),
      ),
  ]);
}

async function until(app: SiteApplication, holds: () => boolean): Promise<void> {
  while (!holds()) await sleepAsActor(app, LOOK_MS);
}

/** Sends one record for each name in `parts`, and tells the checker the outcome. Rejects if the producer is fenced. */
async function book(
  app: SiteApplication,
  parts: readonly string[],
  send: (records: { topic: string; key: string; value: string }[]) => Promise<unknown>,
): Promise<void> {
  const { world, model } = app.stage;
  const booking = model.ledger.add(parts);
  try {
    await send(
      booking.keys.map((key) => ({ topic: SITE_LOCAL_CLIENTS_TOPIC, key, value: app.name })),
    );
    booking.outcome = 'acknowledged';
    world.tally.acknowledged++;
    world.note('ack', app.name, booking.keys.join());
  } catch (error) {
    if (!(error instanceof RelevoError)) throw error;
    if (!error.outcomeUnknown) booking.outcome = 'refused';
    if (error.code === 'PRODUCER_FENCED') throw error;
    countSiteApplicationError(app, error);
  }
  await sleepAsActor(app, app.prng.between(0, 1_000));
}

async function deposit(app: SiteApplication): Promise<void> {
  const producer = app.client.producer();
  while (app.stage.phase !== 'ending')
    await book(app, ['deposit'], (records) =>
      Promise.all(records.map((record) => producer.send(record))),
    );
}

/** Runs slow transactions. Most stay open while their cluster is the standby, and continue once it is active. */
async function transfer(app: SiteApplication, isActive: () => boolean): Promise<void> {
  const { client, stage, prng } = app;
  const producer = client.producer({
    transactionalId: 'bank',
    transactionTimeoutMs: TRANSACTION_TIMEOUT_MS,
  });
  const hesitate = (): Promise<void> => {
    const [dueMs, isPatient] = [stage.world.nowMs + prng.pick([0, 500, 8_000]), prng.chance(0.8)];
    const isDue = (): boolean => stage.world.nowMs >= dueMs && (isActive() || !isPatient);
    return until(app, () => stage.phase === 'ending' || isDue());
  };
  while (stage.phase !== 'ending')
    await book(app, ['debit', 'credit'], (records) =>
      producer.transaction(
        async (tx) => {
          for (const record of records) await tx.send(record).then(hesitate);
        },
        { attempts: 1 },
      ),
    );
}

/** Reads LEDGER from the start and notes the keys, to detect records that a consumer skips without an error. */
async function audit({ client, stage, name }: SiteApplication): Promise<void> {
  const seen = new Set<string>();
  stage.model.ledger.seen.set(name, seen);
  const consumer = client.consumer({
    ...stage.world.drawRack(),
    topics: [SITE_LOCAL_CLIENTS_TOPIC],
    from: 'earliest',
    isolation: 'read_committed',
  });
  for await (const { key } of consumer) seen.add(String(key));
}
