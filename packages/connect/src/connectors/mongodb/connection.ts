/** Connects to one MongoDB database, and makes errors fatal if retrying cannot help, such as missing permissions. */
import { errorMessageOf } from '@relevo/base/errors';
import type { ClientSession, Db, MongoClient, MongoClientOptions } from 'mongodb';
import { z } from 'zod';
import type { driver } from '../../drivers.ts';
import { FatalError } from '../../errors.ts';
import { durationSetting } from '../../pipeline/settings.ts';
import { CONNECTOR_TLS_SETTINGS_SCHEMA } from '../tls.ts';
import type { ConnectorTlsSettings } from '../tls.ts';

export type MongoDriver = ReturnType<typeof driver<'mongodb'>>;

interface Settings {
  readonly url: string;
  readonly database: string;
  readonly timeout: number;
  readonly tls?: ConnectorTlsSettings | undefined;
}

export const MONGO_CONNECTION_SETTINGS: {
  url: z.ZodString;
  database: z.ZodString;
  timeout: z.ZodDefault<z.ZodType<number>>;
  tls: z.ZodOptional<z.ZodType<ConnectorTlsSettings>>;
} = {
  url: z.string().regex(/^mongodb(\+srv)?:\/\//, 'use mongodb://USER:PASSWORD@HOST:PORT'),
  database: z
    .string()
    .regex(/^[^/\\. "$]{1,63}$/, 'use up to 63 characters, without spaces and /\\."$'),
  timeout: durationSetting.refine((ms) => ms >= 1_000, 'use at least 1s').default(30_000),
  tls: CONNECTOR_TLS_SETTINGS_SCHEMA.optional(),
};

export const mongoCollectionNameSetting: z.ZodType<string> = z
  .string()
  .regex(/^(?!system\.)[^$]+$/, 'use the name of a collection, without "$" and "system."');

/** Options that make an aggregation return raw BSON. Older drivers also need `documentsReturnedIn` for that. */
export const RAW_BSON_AGGREGATE_OPTIONS: object = { raw: true, documentsReturnedIn: 'firstBatch' };

const UNAUTHORIZED = 13;
const AUTHENTICATION_FAILED = 18;

/** The server's error code, or 0. */
export const mongoErrorCode = (error: unknown): number =>
  error instanceof Error && 'code' in error && typeof error.code === 'number' ? error.code : 0;

export class MongoConnection {
  readonly mongodb: MongoDriver;
  readonly client: MongoClient;
  readonly db: Db;
  isSharded = false;
  readonly #settings: Settings;
  readonly #role: string;

  /** `role` is the MongoDB role that the user needs on the database, for error messages. */
  constructor(mongodb: MongoDriver, settings: Settings, role: 'read' | 'readWrite') {
    this.mongodb = mongodb;
    this.#role = role;
    this.#settings = settings;
    this.client = this.createClient();
    this.db = this.client.db(settings.database);
  }

  createClient(options: MongoClientOptions = {}): MongoClient {
    const { url, timeout, tls } = this.#settings;
    try {
      return new this.mongodb.MongoClient(url, {
        readPreference: 'primary',
        writeConcern: { w: 'majority' },
        connectTimeoutMS: timeout,
        serverSelectionTimeoutMS: timeout,
        socketTimeoutMS: timeout,
        ...(tls && { tls: true, ...tls }),
        ...options,
      });
    } catch (error) {
      throw new FatalError(`url: ${errorMessageOf(error)}`);
    }
  }

  /** Connects, and returns a description of the deployment. Rejects for a standalone server. */
  async connect(): Promise<string> {
    await this.client.connect();
    const { setName, msg } = await this.db.command({ hello: 1 });
    if (typeof setName === 'string') return `connected to the replica set "${setName}"`;
    this.isSharded = msg === 'isdbgrid';
    if (this.isSharded) return 'connected to a sharded cluster';
    throw new FatalError(
      'MongoDB must be a replica set, and one member is enough: start mongod with --replSet rs, and run rs.initiate()',
    );
  }

  /**
   * Rejects unless the server takes writes. With `directConnection`, the driver would stay with a
   * former primary after its address has moved, so the next `connect` starts with new connections.
   */
  async requirePrimary(): Promise<void> {
    if ((await this.db.command({ hello: 1 }))['isWritablePrimary'] === true) return;
    await this.client.close();
    throw new Error('this MongoDB server is not the primary');
  }

  /** Starts a session whose reads, with the read concern `majority`, see all earlier writes. */
  async startCausalSession(): Promise<ClientSession> {
    const session = this.client.startSession({ causalConsistency: true });
    await this.db.command({ ping: 1 }, { session });
    return session;
  }

  readonly explain = (error: unknown): never => {
    if (mongoErrorCode(error) === AUTHENTICATION_FAILED)
      throw new FatalError(
        'MongoDB refuses the login; check the user, the password and authSource in "url"',
      );
    if (mongoErrorCode(error) !== UNAUTHORIZED) throw error;
    // The server's message is left out, because it quotes the whole command.
    const grant = `db.grantRolesToUser("USER", [{ role: "${this.#role}", db: "${this.db.databaseName}" }])`;
    throw new FatalError(`"url" has no user with the rights that are needed; run: ${grant}`);
  };
}
