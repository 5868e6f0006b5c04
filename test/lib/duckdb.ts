/** DuckDB as an oracle: SQL over rows or files. It is large, so it is installed when it is first used. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fromNpm, installed } from '../interop/install.ts';

const PACKAGE = '@duckdb/node-api';
const VERSION = '2.0.0-r.1';

/** As JSON: integers of 64 bits and more are text. */
export type Row = Readonly<Record<string, unknown>>;

interface Connection {
  runAndReadAll(sql: string): Promise<{ getRowObjectsJson(): Row[] }>;
  closeSync(): void;
}

export class DuckDb {
  readonly #connection: Connection;

  private constructor(connection: Connection) {
    this.#connection = connection;
  }

  /** An empty database in memory. */
  static async open(): Promise<DuckDb> {
    const found = installed('duckdb', {
      ...fromNpm('', `${PACKAGE}@${VERSION}`),
      command: (folder) => [folder],
    });
    if ('missing' in found) throw new Error(`DuckDB is missing: ${found.missing}`);
    const { DuckDBInstance } = createRequire(join(found.command[0], 'index.js'))(PACKAGE);
    // JSON and Parquet are built in.
    const options = { autoinstall_known_extensions: 'false' };
    return new DuckDb(await (await DuckDBInstance.create(':memory:', options)).connect());
  }

  async query(sql: string): Promise<Row[]> {
    return (await this.#connection.runAndReadAll(sql)).getRowObjectsJson();
  }

  /** Adds rows to a table. A missing field is NULL, and a field without a column is left out. */
  async insert(table: string, rows: readonly object[]): Promise<void> {
    const folder = mkdtempSync(join(tmpdir(), 'relevo-duckdb-'));
    try {
      const file = join(folder, 'rows.json');
      writeFileSync(file, rows.map((row) => `${JSON.stringify(row)}\n`).join(''));
      await this.query(`COPY ${table} FROM '${file.replaceAll("'", "''")}' (FORMAT json)`);
    } finally {
      rmSync(folder, { recursive: true });
    }
  }

  /** How `rows` differ from the result of a query. Order does not count, but repetitions do. */
  async compare(sql: string, rows: readonly object[]): Promise<{ missing: Row[]; extra: Row[] }> {
    await this.query(`CREATE OR REPLACE TEMP TABLE compared AS FROM (${sql}) LIMIT 0`);
    await this.insert('compared', rows);
    return {
      missing: await this.query(`FROM (${sql}) EXCEPT ALL FROM compared`),
      extra: await this.query(`FROM compared EXCEPT ALL FROM (${sql})`),
    };
  }

  close(): void {
    this.#connection.closeSync();
  }
}
