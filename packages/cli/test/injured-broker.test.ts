/** `log verify` and `doctor` say what a real broker finds. `injured-broker.long.test.ts` tries all files. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { relevo } from './host.ts';
import { freePorts } from './started-cluster.ts';
import { QUORUM_FILE, RECORDS_FILE, StoredBroker, runBroker } from './injured-broker.ts';

describe.each(['stopped', 'killed'] as const)('the data of a %s broker', (end) => {
  let stored: StoredBroker;
  beforeAll(async () => {
    stored = await StoredBroker.make(end);
  });
  afterAll(() => stored.remove());

  test('is ok for log verify, which changes nothing', async () => {
    stored.injure('', 'intact');
    const before = stored.contents();
    expect(await stored.verify()).toMatchObject({ exitCode: 0 });
    expect(stored.contents()).toEqual(before);
    expect(await stored.firstErrorOfStart()).toBeUndefined();
  });

  test.each([
    [QUORUM_FILE, 'truncated', /was durable/],
    [QUORUM_FILE, 'zeroed', /was durable/],
    [QUORUM_FILE, 'missing', /was durable/],
    ['quorum', 'missing', /the files of the voter are gone/],
    ['quorum/quorum-state', 'missing', /the files of the voter are gone/],
    ['meta.properties', 'zeroed', /meta.properties is damaged/],
    [RECORDS_FILE, 'its last epoch flipped', /epoch.* 16\b/],
  ] as const)(
    'with %s %s is damaged, for log verify and for a start',
    async (file, injury, says) => {
      stored.injure(file, injury);
      expect(await stored.verify()).toMatchObject({
        exitCode: 1,
        stdout: expect.stringMatching(says) as string,
      });
      expect(await stored.firstErrorOfStart()).toBeDefined();
    },
  );

  // After a kill, recovery finds the damage at the start.
  if (end === 'killed') return;
  test('fails the doctor if records of its only replica are damaged, and no consumer has noticed', async () => {
    stored.injure(RECORDS_FILE, 'flipped');
    const broker = await stored.start();
    onTestFinished(() => broker.stop());
    const diagnosis = await vi.waitUntil(async () => {
      const outcome = await relevo(['doctor', '--broker', broker.address]);
      return outcome.exitCode === 1 && outcome.stdout;
    }, 60_000);
    expect(diagnosis).toMatch(/FAIL +partitions +broker 1: records cannot be read.* orders-0: /);
  });
});

test('the start and the doctor say that listeners named after TLS or SASL are not secure', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'relevo-insecure-'));
  const grpc = await freePorts(2);
  const ports = [-1, 1, 9, 10, 11].map((step) => grpc + step);
  const names = ['SASL_SSL', 'ssl', 'SASL_PLAINTEXT', 'PLAINTEXT', 'insecure'];
  const kafka = names.map((name, at) => `${name}://127.0.0.1:${ports[at]}`);
  const own = `TLS://127.0.0.1:${grpc}`;
  const broker = await runBroker(directory, grpc, {
    'listener.grpc': own,
    'listener.kafka': kafka.join(),
  });
  onTestFinished(() => broker.stop().finally(() => rmSync(directory, { recursive: true })));
  const said = [
    `listener.grpc ${own}`,
    ...kafka.slice(0, 3).map((one) => `listener.kafka ${one}`),
  ].map((listener) => `${listener} is NOT secure: it is plaintext, without TLS or authentication`);
  expect(broker.warnings.filter((line) => line.includes('secure'))).toEqual(said);
  const { exitCode, stdout } = await relevo(['doctor', '--broker', broker.address]);
  expect(exitCode).toBe(0);
  expect(stdout.match(/(?<=^warn +listeners +node 1: ).*/gm)).toEqual(said);
});
