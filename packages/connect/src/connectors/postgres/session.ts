/** One connection to PostgreSQL. It is closed if the server does not answer in time. */
import type { Buffer } from 'node:buffer';
import { onAbort } from '@relevo/client/internal';
import type { Client, Connection } from 'pg';
import { z } from 'zod';
import type { ConnectorContext } from '../../connector.ts';
import { driver } from '../../drivers.ts';
import { FatalError } from '../../errors.ts';
import { durationSetting } from '../../pipeline/settings.ts';

export const POSTGRES_CONNECTION_SETTINGS: { url: z.ZodType<string>; timeout: z.ZodType<number> } =
  {
    url: z
      .string()
      .regex(/^postgres(ql)?:\/\/./, 'use postgres://USER:PASSWORD@HOST:PORT/DATABASE'),
    timeout: durationSetting
      .refine((ms) => ms >= 2_000 && ms <= 86_400_000, 'use 2s to 24h')
      .default(60_000),
  };

export interface PostgresSessionOptions {
  readonly url: string;
  readonly timeout: number;
  /** Opens a replication connection, which accepts logical replication commands but no query parameters. */
  readonly replication?: 'database';
}

/** Fixes the output formats, so that the text of a value does not depend on the server's settings. */
const FORMATS = `SET DateStyle = ISO; SET TimeZone = UTC; SET IntervalStyle = postgres;
  SET extra_float_digits = 3; SET bytea_output = hex`;
/**
 * The SQLSTATEs for which retrying cannot help: a failed login, missing rights or missing objects.
 * "Already exists" is excluded, because two workers may have tried to create the same object.
 */
const NEEDS_USER = /^(0A|28|3D|3F|42(?!710|P07))/;
/** The socket is paused when this many streamed bytes are unread. */
const STREAM_BYTES_MAX = 128 * 1024;

export const quoteIdentifier = (name: string): string => `"${name.replaceAll('"', '""')}"`;
/** Quotes a string as an SQL literal, for statements that take no parameters. */
export const quoteLiteral = (text: string): string => `E'${text.replace(/['\\]/g, '$&$&')}'`;

export const SQLSTATE = {
  insufficientPrivilege: '42501',
  undefinedFunction: '42883',
  undefinedColumn: '42703',
  invalidColumnReference: '42P10',
  objectInUse: '55006',
  lockNotAvailable: '55P03',
} as const;

/** The SQLSTATE of an error from the server. Empty for others. */
export function sqlStateOf(error: unknown): string {
  if (!(error instanceof Error)) return '';
  return 'severity' in error && 'code' in error ? String(error.code) : sqlStateOf(error.cause);
}

export class PostgresSession {
  isClosed = false;
  readonly #client: Client;
  readonly #timeoutMs: number;
  #connected: Promise<unknown> | undefined;

  /** Does not connect yet. The first query opens the connection. */
  constructor({ url, timeout, replication }: PostgresSessionOptions, context: ConnectorContext) {
    const config = { connectionString: url, fallback_application_name: 'relevo', replication };
    this.#client = new (driver('pg', context).Client)(config);
    // The error needs no reporting here, because running queries reject with it too.
    this.#client.on('error', () => this.close());
    this.#timeoutMs = timeout;
  }

  /** Where the driver connects. The user and the options count, because a pooler or a search path may go by them. */
  get address(): string {
    const client: Client & { connectionParameters?: { options?: string } } = this.#client;
    const { host, port, database, user, connectionParameters } = client;
    return JSON.stringify([host, port, database, user, connectionParameters?.options]);
  }

  async query<Row extends object>(text: string, ...values: unknown[]): Promise<Row[]> {
    if (this.isClosed) throw new Error('the connection to PostgreSQL was lost');
    const client = this.#client;
    const settings = `${FORMATS}; SET statement_timeout = ${this.#timeoutMs}; SET jit = off`;
    await (this.#connected ??= this.#awaitWithTimeout(
      client.connect().then(() => client.query(settings)),
    ));
    return (await this.#awaitWithTimeout(client.query<Row>(text, values))).rows;
  }

  async one<Row extends object>(text: string, ...values: unknown[]): Promise<Row> {
    const [row] = await this.query<Row>(text, ...values);
    if (row === undefined) throw new Error(`PostgreSQL has no row for: ${text}`);
    return row;
  }

  /** Runs a COPY or replication command, and yields its messages. The buffer passed to `decode` is reused. */
  async *stream<Item>(command: string, decode: (bytes: Buffer) => Item): AsyncIterable<Item[]> {
    await this.query('SET statement_timeout = 0');
    const { connection } = this.#client;
    const items: Item[] = [];
    let [bytes, hasEnded, wake] = [0, false, (): void => undefined];
    const onData = ({ chunk }: { chunk: Buffer }): void => {
      try {
        if (!this.isClosed && items.push(decode(chunk)) === 1) wake();
      } catch (cause) {
        this.close(new Error('PostgreSQL has sent a message that is not valid', { cause }));
      }
      if ((bytes += chunk.length) > STREAM_BYTES_MAX) connection.stream.pause();
    };
    const onEnd = (): void => {
      hasEnded = true;
      connection.off('copyData', onData).stream.resume();
      wake();
    };
    connection.on('copyData', onData);
    const result = this.#client.query(command);
    result.then(onEnd, onEnd);
    for (;;) {
      if (items.length === 0 && !hasEnded)
        await this.#awaitWithTimeout(new Promise<void>((resolve) => (wake = resolve)));
      if (items.length === 0) break;
      bytes = 0;
      connection.stream.resume();
      yield items.splice(0);
    }
    await this.#awaitWithTimeout(result);
  }

  send(bytes: Buffer): void {
    // The cast is needed because pg's type declarations omit `sendCopyFromChunk`.
    (
      this.#client.connection as Connection & { sendCopyFromChunk(bytes: Buffer): void }
    ).sendCopyFromChunk(bytes);
  }

  /** Runs `work`, and closes the session afterwards or when `signal` is aborted. */
  async use<Result>(
    signal: AbortSignal | undefined,
    work: (session: PostgresSession) => Promise<Result>,
  ): Promise<Result> {
    const stopListening = onAbort(signal, () => this.close());
    try {
      signal?.throwIfAborted();
      return await work(this);
    } finally {
      stopListening();
      this.close();
    }
  }

  /** Destroys the connection. Running calls fail, and an open transaction is rolled back. */
  close(error?: Error): void {
    this.isClosed = true;
    this.#client.connection.stream.destroy(error);
  }

  async #awaitWithTimeout<Result>(call: Promise<Result>): Promise<Result> {
    const giveUp = (): void =>
      this.close(
        new Error(`PostgreSQL has not answered in ${this.#timeoutMs} ms (the setting "timeout")`),
      );
    const timer = setTimeout(giveUp, this.#timeoutMs);
    try {
      return await call;
    } catch (cause) {
      if (!(cause instanceof Error) || !NEEDS_USER.test(sqlStateOf(cause))) throw cause;
      throw new FatalError(`PostgreSQL says: ${cause.message}`, { cause });
    } finally {
      clearTimeout(timer);
    }
  }
}

/** Terminates this user's other connections with this name, so that a frozen worker loses its slot and locks. */
export async function terminateOtherSessions(
  session: PostgresSession,
  applicationName: string,
): Promise<void> {
  await session.query(
    `SELECT pg_terminate_backend(pid, 1000) FROM pg_stat_activity
     WHERE application_name = $1 AND usename = session_user AND datname = current_database() AND pid <> pg_backend_pid()`,
    applicationName,
  );
}
