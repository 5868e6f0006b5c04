/**
 * The temporary broker on which `backup drill` tests a restore. It runs in this process, so it
 * cannot outlive the command. A private data directory and a random password keep other users of
 * the machine away from the restored data.
 */
import { randomUUID } from 'node:crypto';
import { once, setMaxListeners } from 'node:events';
import { lstatSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { createServer, type AddressInfo } from 'node:net';
import { hostname, tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { defined } from '@relevo/base/assert';
import { errorMessageOf } from '@relevo/base/errors';
import { Relevo, type Admin } from '@relevo/client';
import { readArchiveSettings } from '@relevo/node/config/archive-settings';
import type { NodeConfig } from '@relevo/node/config/node-config';
import type { NodeDeps } from '@relevo/node/node-deps';
import { compressionCodecs } from '@relevo/runtime/compression';
import { createIoPorts } from '@relevo/runtime/ports';
import { DirectoryStore } from '@relevo/runtime/stores/directory-store';
import { openArchiveObjectStore, readSecrets } from '@relevo/server/machine-setup';
import { createNode } from '@relevo/server/node';
import type { BrokerParts, Node } from '@relevo/server/node-types';
import type { ProcessHost } from '../context.ts';
import { CommandError, EXIT_CODES } from '../exit-codes.ts';
import { isAlive } from '../local-cluster/layout.ts';
import { createOwnerOnlyFileIfAbsent } from '../local-cluster/secret-file.ts';
import type { CliKeyValueSettings } from '../setting-options.ts';
import { copyOnWriteObjectStore } from './overlay-store.ts';

/** The config file, environment and flags from which the object store's settings (`archive.*`) are read. */
export interface ObjectStoreSettingSources {
  readonly file: string | undefined;
  readonly environment: ProcessHost['env'];
  readonly flags: CliKeyValueSettings;
}

export interface ScratchBroker extends Pick<BrokerParts, 'partitions'> {
  readonly node: Node;
  readonly admin: Admin;
  /** Aborted by Ctrl-C, or when the temporary broker or the object store fails. */
  readonly signal: AbortSignal;
}

const START_MS = 60_000;
const POLL_MS = 20;
const YEAR_MS = String(365 * 86_400_000);
/**
 * Settings that keep the temporary broker from doing background work, deleting records or
 * throttling the test restore. They are set cluster-wide, so that the settings in the backup do not
 * replace them.
 */
const IDLE = {
  'backup.interval.ms': '0',
  'backup.restore.pause.ms': YEAR_MS,
  'archive.gc.interval.ms': YEAR_MS,
  'archive.range.ms': YEAR_MS,
  'archive.scrub.interval.ms': '0',
  'erasure.deadline.ms': '-1',
  'remote.log.manager.fetch.max.bytes.per.second': String(Number.MAX_SAFE_INTEGER),
} satisfies Partial<Record<keyof NodeConfig, string>>;

/** Runs `use` with an empty temporary broker that has read-only access to the backups in the object store. */
export async function withScratchBroker<Result>(
  sources: ObjectStoreSettingSources,
  stop: AbortSignal,
  use: (broker: ScratchBroker) => Promise<Result>,
): Promise<Result> {
  const end = new AbortController();
  const signal = AbortSignal.any([stop, end.signal]);
  // Avoid Node's listener leak warning: each running object store call listens to this signal.
  setMaxListeners(Infinity, signal);
  const directory = newDirectory();
  const remove = (): void => rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
  // Also remove the directory on exit, because a crash or a second Ctrl-C skips the `finally`
  // below.
  process.once('exit', remove);
  let node: Node | undefined;
  let relevo: Relevo | undefined;
  try {
    const address = await freeAddress();
    const password = randomUUID();
    const [config, deps] = setUp(sources, { directory, address, signal }, ({ message }) =>
      end.abort(
        new CommandError(`the point could not be checked: ${message}`, EXIT_CODES.unavailable),
      ),
    );
    let parts: BrokerParts | undefined;
    node = createNode(
      config,
      { ...deps, adminPassword: password },
      {
        // Allow only this temporary broker's admin, and ignore the ACLs restored from the backup.
        authorizer: {
          allows: ({ principal }) => principal.kind === 'user' && principal.isAdmin === true,
        },
        components: (given) => {
          parts = given;
          return [];
        },
      },
    );
    const failed = (error: unknown): void =>
      end.abort(
        new CommandError(
          `the drill's broker has failed: ${errorMessageOf(error)}`,
          EXIT_CODES.unavailable,
        ),
      );
    node.onFatal(failed);
    await node.start().catch(failed);
    for (const endMs = performance.now() + START_MS; node.unready() !== undefined;) {
      if (performance.now() > endMs) failed(node.unready());
      await sleep(POLL_MS, undefined, { signal });
    }
    relevo = await Relevo.connect({
      brokers: [address],
      sasl: { mechanism: 'scram-sha-256', username: 'admin', password },
      logLevel: 'silent',
      signal,
    });
    const { admin } = relevo;
    await admin.alterBrokerSettings({ set: IDLE, signal });
    return await use({ node, admin, signal, partitions: defined(parts, 'a broker').partitions });
  } catch (error) {
    signal.throwIfAborted();
    throw error;
  } finally {
    end.abort();
    // A failed shutdown does not matter to data that is removed next.
    await Promise.allSettled([relevo?.close(), node?.stop()]);
    remove();
    process.off('exit', remove);
  }
}

/** Creates the drill's directory, and removes those of drills that were killed, which hold restored records. */
function newDirectory(): string {
  const prefix = `relevo-drill-${hostname()}-`;
  for (const name of readdirSync(tmpdir()).filter((one) => one.startsWith(prefix))) {
    const path = resolve(tmpdir(), name);
    const [, pid] = /^(\d+)-\w{6}$/.exec(name.slice(prefix.length)) ?? [];
    const isOwn = lstatSync(path, { throwIfNoEntry: false })?.uid === (process.getuid?.() ?? 0);
    if (isOwn && pid && !isAlive(Number(pid))) rmSync(path, { recursive: true, force: true });
  }
  return mkdtempSync(resolve(tmpdir(), `${prefix}${process.pid}-`));
}

function setUp(
  { file, environment, flags }: ObjectStoreSettingSources,
  { directory, address, signal }: { directory: string; address: string; signal: AbortSignal },
  onOutage: (error: Error) => void,
): [NodeConfig, NodeDeps] {
  const own = {
    'cluster.id': 'drill',
    'node.id': '1',
    'log.dir': join(directory, 'data'),
    'cluster.secret.file': join(directory, 'secret'),
    'listener.grpc': `SASL_PLAINTEXT://${address}`,
    'sasl.enabled.mechanisms': 'SCRAM-SHA-256',
    'super.users': 'User:admin',
    'controller.quorum.voters': `1@${address}`,
    'default.replication.factor': '1',
    'broker.session.timeout.ms': '60000',
    'controlled.shutdown.timeout.ms': '0',
  };
  createOwnerOnlyFileIfAbsent(own['cluster.secret.file']);
  try {
    const config = readArchiveSettings(file, { environment, flags: { ...flags, ...own } });
    const real = openArchiveObjectStore(config, signal);
    if (real === undefined)
      throw new Error(
        "archive.store is not set: use --config with a broker's file, or --set archive.store=STORE",
      );
    const scratch = new DirectoryStore(join(directory, 'store'), { signal });
    const refuse = (): Promise<never> => Promise.reject(new Error('a drill has no network'));
    return [
      config,
      {
        ...createIoPorts({ logger: { level: 'silent' } }),
        ...readSecrets(config, () => undefined),
        objectStore: copyOnWriteObjectStore({ real, scratch }, onOutage),
        // Refuse raw sockets. Otherwise mirrors restored from the backup would connect to their
        // source clusters.
        sockets: { connect: refuse, listen: refuse },
        codecs: compressionCodecs,
      },
    ];
  } catch (error) {
    throw new CommandError(errorMessageOf(error), EXIT_CODES.configuration, { cause: error });
  }
}

async function freeAddress(): Promise<string> {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { address, port } = server.address() as AddressInfo;
  await once(server.close(), 'close');
  return `${address}:${port}`;
}
