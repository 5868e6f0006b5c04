/** PostgreSQL with logical replication: the one in $POSTGRES_BIN, else Debian's, else one from conda-forge. */
import { execFile, execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { chownSync, existsSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { Client } from 'pg';
import { installed } from '../../interop/install.ts';
import { atExit } from '../at-exit.ts';
import { freePorts } from '../ports.ts';
import { until } from '../wait.ts';

const DEBIAN = '/usr/lib/postgresql';
/** PostgreSQL refuses to run as root. */
const OWNER = process.getuid?.() === 0 ? { uid: 65534, gid: 65534 } : undefined;

/** The folder of its programs. Undefined, after a warning: it cannot be installed. */
export function postgresPrograms(): string | undefined {
  const debian = (existsSync(DEBIAN) ? readdirSync(DEBIAN) : []).filter(
    (version) => Number(version) >= 14,
  );
  const found =
    process.env['POSTGRES_BIN'] ??
    debian
      .map((version) => join(DEBIAN, version, 'bin'))
      .findLast((bin) => existsSync(join(bin, 'initdb')));
  if (found !== undefined) return found;
  const result = installed('postgresql', {
    needs: 'micromamba',
    version: '18',
    install: (folder) =>
      void execFileSync(
        'micromamba',
        ['create', '-qy', '-p', join(folder, 'env'), '-c', 'conda-forge', 'postgresql=18'],
        { timeout: 300_000 },
      ),
    command: (folder) => [join(folder, 'env/bin/postgres')],
  });
  if ('command' in result) return dirname(result.command[0]);
  process.stderr.write(`SKIPPED: PostgreSQL is not installed, and ${result.missing}\n`);
  return undefined;
}

/** `settings` are those of postgresql.conf. `files` go to the data directory. */
export async function startPostgres(
  settings: Record<string, string | number> = {},
  files: Record<string, string> = {},
) {
  const bin = postgresPrograms();
  if (bin === undefined) throw new Error('install PostgreSQL 14 or later, or set POSTGRES_BIN');
  const [port = 0] = await freePorts(1);
  // Root's own temporary folder may be closed to other users.
  const data = mkdtempSync(join(OWNER ? '/tmp' : tmpdir(), 'relevo-postgres-'));
  const own = (path: string) => OWNER && chownSync(path, OWNER.uid, OWNER.gid);
  const options = { ...OWNER, cwd: data };
  let child: ReturnType<typeof spawn> | undefined;
  let log = '';
  const isRunning = () => child?.exitCode === null && child.signalCode === null;
  const remove = () => {
    if (isRunning())
      spawnSync(join(bin, 'pg_ctl'), ['stop', '-m', 'immediate', '-D', data], options);
    rmSync(data, { recursive: true, force: true, maxRetries: 10 });
  };
  const cancel = atExit(remove);
  own(data);
  await promisify(execFile)(
    join(bin, 'initdb'),
    ['-A', 'trust', '-U', 'postgres', '-E', 'UTF8', '--no-locale', '--no-sync', data],
    options,
  );
  for (const [name, content] of Object.entries(files)) {
    writeFileSync(join(data, name), content, { mode: 0o600 });
    own(join(data, name));
  }
  const flags = Object.entries({
    port,
    listen_addresses: '127.0.0.1',
    unix_socket_directories: '',
    wal_level: 'logical',
    max_replication_slots: 50,
    max_wal_senders: 30,
    // Only processes are killed, so the page cache survives.
    shared_buffers: '32MB',
    fsync: 'off',
    ...settings,
  }).map(([name, value]) => `--${name}=${value}`);

  const server = {
    port,
    url: `postgres://postgres@127.0.0.1:${port}/postgres`,
    /** The caller ends it. */
    async connect(): Promise<Client> {
      const client = new Client({ connectionString: server.url, connectionTimeoutMillis: 30_000 });
      await client.on('error', () => undefined).connect();
      return client;
    },
    /** On a new connection. Returns the rows of the last statement. */
    async query(text: string, values: unknown[] = []) {
      const client = await server.connect();
      const results = await client.query(text, values).finally(() => void client.end());
      return [results].flat().at(-1)?.rows ?? [];
    },
    /** Kills all its processes with SIGKILL, and starts it again. */
    async crash(): Promise<void> {
      if (child?.kill('SIGSTOP')) {
        const backends = spawnSync('pgrep', ['-P', String(child.pid)], { encoding: 'utf8' }).stdout;
        for (const pid of backends.match(/\d+/g) ?? []) process.kill(Number(pid), 'SIGKILL');
        child.kill('SIGKILL');
        await once(child, 'exit');
      }
      await start();
    },
    stop: (): void => (cancel(), remove()),
  };
  const answer = () => {
    // It gives up while a killed process still has the shared memory.
    if (!isRunning()) {
      child = spawn(join(bin, 'postgres'), ['-D', data, ...flags], {
        ...options,
        stdio: ['ignore', 'ignore', 'pipe'],
      });
      child.stderr?.on('data', (text) => (log = (log + text).slice(-2000)));
    }
    return server.query('SELECT');
  };
  const start = () => until('PostgreSQL to start', answer, { everyMs: 100, state: () => log });
  await start();
  return server;
}
