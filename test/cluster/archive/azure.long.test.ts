/** Azure Blob Storage on Azurite: the contract of stores, the logins, and a cluster's life. */
import { execFile } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { AzureStore } from '@relevo/runtime/stores/azure-store';
import { afterAll, afterEach, beforeAll, expect, test, vi } from 'vitest';
import { keysIn, objectStoreContract } from '../../../packages/base/test/object-store-contract.ts';
import { CLI } from '../../lib/paths.ts';
import { startAzurite } from '../../lib/servers/azurite.ts';
import { storeDirectory } from '../../lib/store-directory.ts';
import { until } from '../../lib/wait.ts';
import { operate } from '../backup/operator.ts';

const ONE = Uint8Array.of(1);
const directory = mkdtempSync(join(tmpdir(), 'relevo-azure-'));
let azurite: Awaited<ReturnType<typeof startAzurite>>;
beforeAll(async () => void (azurite = await startAzurite(directory)), 600_000);
afterEach(() => void vi.unstubAllEnvs());
afterAll(async () => {
  await azurite?.kill();
  rmSync(directory, { recursive: true });
});

const storeAt = (path: string, variables: NodeJS.ProcessEnv = azurite.environment) =>
  new AzureStore(`azure://${path}`, {
    account: azurite.account,
    endpoint: azurite.endpoint,
    credentials: 'environment',
    variables,
  });

const sasFor = async (permissions, lifeMs = 3_600_000) =>
  new URL(
    await azurite.client.generateSasUrl({ permissions, expiresOn: new Date(Date.now() + lifeMs) }),
  ).search;

const isRefused = (call: Promise<unknown>, advice: string) =>
  expect(call).rejects.toMatchObject({ code: 'REFUSED', message: expect.stringContaining(advice) });

/** Runs a drill, which starts a broker. Its stderr has the files of Azure's libraries that it has loaded. */
function drill(store: string) {
  const hook = join(directory, 'loaded.cjs');
  writeFileSync(
    hook,
    `process.on('exit', () => console.error(Object.keys(require.cache).filter((file) => /@azure|azure-library/.test(file))));`,
  );
  return promisify(execFile)(process.execPath, [
    '-r',
    hook,
    CLI,
    'backup',
    'drill',
    '--set',
    `archive.store=${store}`,
  ]);
}

objectStoreContract((body) => body(storeAt(`archive/My_logs.v1/${randomUUID()}`)));

test('a missing container is not taken for a missing object', async () => {
  const store = storeAt('other');
  const calls = [store.get('a'), store.put('a', [ONE]), store.delete('a'), keysIn(store, 'a/')];
  await Promise.all(calls.map((call) => isRefused(call, 'create the container')));
});

test('a key or a SAS logs in, and the variable with a wrong one is named', async () => {
  const put = (variable: string, value: string) =>
    storeAt('archive', { [variable]: value }).put('login', [ONE]);
  await put('AZURE_STORAGE_KEY', azurite.key);
  await put('AZURE_STORAGE_SAS_TOKEN', await sasFor('rwdl'));
  await isRefused(put('AZURE_STORAGE_KEY', btoa('wrong')), 'AZURE_STORAGE_KEY');
  for (const sas of [await sasFor('rl'), await sasFor('rwdl', -60_000)])
    await isRefused(put('AZURE_STORAGE_SAS_TOKEN', sas), 'AZURE_STORAGE_SAS_TOKEN');
});

test('directories are not listed, and an archived object is neither missing nor damaged', async () => {
  const store = storeAt('archive');
  await azurite.client.uploadBlockBlob('t/a', '', 0, { metadata: { hdi_isfolder: 'true' } });
  await store.put('t/a/b', [ONE]);
  await azurite.client.getBlobClient('t/a/b').setAccessTier('Archive');
  expect(await keysIn(store, 't/')).toEqual(['t/a/b']);
  await isRefused(store.get('t/a/b'), 'rehydrate');
});

test('a cluster tiers a topic, is drilled with read access, and is restored', async () => {
  const [store, variable] = ['azure://archive/cluster', 'AZURE_STORAGE_CONNECTION_STRING'] as const;
  vi.stubEnv(variable, azurite.environment[variable]);
  const settings = {
    'archive.range.bytes': 1024,
    'log.segment.bytes': 65_536,
    'log.retention.check.interval.ms': 200,
  };
  const old = await operate(store, { settings });
  await old.ok('topic create clicks -p 1 -c remote.storage.enable=true -c local.retention.ms=1');
  const values = Array.from({ length: 4 }, (_, at) => String(at).repeat(50_000));
  for (const stdin of values) await old.ok('produce clicks', { stdin });
  await until(
    'records that are only in the store',
    async () =>
      (await old.json('backup status')).topics.some(
        ({ topic, localBytes, remoteBytes }) => topic === 'clicks' && localBytes < remoteBytes,
      ),
    { everyMs: 200 },
  );
  const read = async ({ ok }: typeof old) =>
    (await ok('consume clicks --from earliest --max 4')).match(/\d{50000}/g);
  expect(await read(old)).toEqual(values);
  await old.ok('backup create');
  await old.ok('backup verify');
  await old.cluster.broker(1).kill();

  vi.stubEnv(
    variable,
    `BlobEndpoint=${azurite.endpoint};SharedAccessSignature=${await sasFor('rl')}`,
  );
  const { stdout, stderr } = await drill(store);
  expect(stdout).toMatch(/clicks +1 +4 /);
  expect(stderr).toContain('azure-library.cjs');

  vi.stubEnv(variable, azurite.environment[variable]);
  const restored = await operate(store, { settings: { 'cluster.id': 'restored' } });
  await restored.ok('backup restore latest --execute');
  expect(await read(restored)).toEqual(values);
});

test("a broker with another store loads nothing of Azure's libraries", async () => {
  const store = storeDirectory();
  const { ok } = await operate(store);
  await ok('topic create orders -p 1');
  await ok('backup create');
  expect((await drill(store)).stderr).toMatch(/^\[\]$/m);
  const hasLibrary = (bundle: string) =>
    readFileSync(join(CLI, '../../dist', bundle), 'latin1').includes('azsdk-js');
  expect(['relevo.cjs', 'relevo-connect.cjs', 'azure-library.cjs'].filter(hasLibrary)).toEqual([
    'azure-library.cjs',
  ]);
});
