/** Each broker has a small tmpfs, which becomes full. No broker may need a restart. */
import { execFileSync } from 'node:child_process';
import { appendFileSync, mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { RelevoError } from '@relevo/client';
import { until } from '../../lib/wait.ts';
import { BROKER_IDS } from './faulty-disks.ts';
import type { Stage } from './stage.ts';

const MIB = 2 ** 20;
const DISK_BYTES = 16 * MIB;
/** The SDK's advice for DISK_FULL, or the broker's if the followers are full too. */
const ADVICE = /free space|the disk is full on broker .*: delete topics/;

export const FULL_SETTINGS = { 'log.disk.reserve.bytes': 2 * MIB, 'log.segment.bytes': MIB };

export async function fullDisks(stage: Stage, directory: string): Promise<void> {
  for (const id of BROKER_IDS) {
    const disk = join(directory, String(id));
    mkdirSync(disk);
    execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${DISK_BYTES}`, 'relevo-disk', disk]);
  }
  await stage.start([3]);
  const { controllerId } = await stage.relevo.admin.describeCluster();
  await fillWithFile(stage, directory, [controllerId]);
  await fillWithFile(stage, directory, BROKER_IDS);
  await fillWithRecords(stage);
  await stage.verify();
}

/** Another program takes all the space, even the reserve. */
async function fillWithFile(
  stage: Stage,
  directory: string,
  ids: readonly number[],
): Promise<void> {
  const files = ids.map((id) => join(directory, String(id), 'filler'));
  for (const file of files) fill(file);
  for (const id of ids) {
    const url = `http://${stage.cluster.broker(id).httpAddress}/readyz`;
    await until(`broker ${id} to report its full disk`, async () =>
      (await (await fetch(url)).text()).includes('disk'),
    );
  }
  if (ids.length === 1) await stage.untilAcknowledged();
  for (const file of files) rmSync(file);
  await recover(stage, `a file filled ${ids.length} of the disks`);
}

/** A topic takes the space. Producers must learn why they fail, and deleting the topic must help. */
async function fillWithRecords(stage: Stage): Promise<void> {
  const { relevo } = stage;
  const record = { topic: 'ballast', value: 'x'.repeat(MIB / 2) };
  await relevo.admin.createTopic({ topic: record.topic });
  const producer = relevo.producer({ deliveryTimeoutMs: 2000 });
  await until('a send to fail with the advice to free space', () =>
    producer.send(record).then(
      () => false,
      (error: unknown) => {
        if (error instanceof RelevoError && ADVICE.test(error.message)) return true;
        throw error;
      },
    ),
  );
  await producer.close();
  await relevo.admin.deleteTopic(record.topic);
  await recover(stage, 'a topic filled all disks');
}

async function recover(stage: Stage, what: string): Promise<void> {
  const healthyMs = await stage.untilHealthy();
  await stage.untilAcknowledged();
  stage.count('fills');
  console.log(`  ${what}: healthy ${healthyMs} ms after it was deleted`);
}

function fill(file: string): void {
  try {
    appendFileSync(file, new Uint8Array(DISK_BYTES));
  } catch (error) {
    if (!(error instanceof Error && 'code' in error && error.code === 'ENOSPC')) throw error;
  }
}
