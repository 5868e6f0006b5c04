/**
 * A pipeline's targets are what it reads and writes: tables, collections, topics, URLs and folders.
 * Its positions are valid only for the targets that they were taken for. This file names the
 * targets, `binding.ts` stores them, `review.ts` compares them, and `guard.ts` holds a worker to them.
 */
import { createHash } from 'node:crypto';
import { isObject } from '../values.ts';

export interface PipelineResource {
  readonly role: 'reads' | 'writes';
  /** A `setting` belongs to a custom connector, so we cannot tell whether it names a target. */
  readonly kind: 'table' | 'collection' | 'topic' | 'outbox prefix' | 'URL' | 'path' | 'setting';
  /** The name is stored and shown, so it must not contain a secret. */
  readonly name: string;
}

/** What a sink finds in its database. */
export interface SinkDatabaseIdentity {
  /** Tells this database from any other, also from a restored dump. Undefined until the sink has opened it. */
  readonly id: string | undefined;
  /** For each table or collection, an id that changes if it is dropped and created again. Empty if it is missing. */
  readonly tableIds: Readonly<Record<string, string>>;
  /** The ids of the topics from which a pipeline of this name has written to the database. */
  readonly topicIds: readonly string[];
}

/** The extra members of the connectors that come with Relevo. */
export interface ConnectorWithResources {
  readonly targets: readonly PipelineResource[];
  /** Only for a sink that stores its offsets in a database. */
  readonly database?: {
    /** Where the sink connects, as its driver reads that, without a password. One database may have many addresses. */
    address(): string;
    /** Looks at the database without changing it. `topics` are the sink's input. */
    inspect(topics: readonly string[], signal: AbortSignal): Promise<SinkDatabaseIdentity>;
  };
  /** Only for a source that keeps a replication slot: names the one that `positions` belong to. Throws if it cannot go on there. */
  slotOf?(
    positions: ReadonlyMap<string, unknown>,
    signal: AbortSignal,
  ): Promise<string | undefined>;
  /** Only for a source that keeps a replication slot. It is called in place of `reset`. */
  planReset?(
    positions: ReadonlyMap<string, unknown>,
    options: { readonly dropUnrecorded: boolean },
  ): Promise<PipelineResetPlan>;
}

export interface PipelineResetPlan {
  readonly deletes: readonly string[];
  readonly execute: () => Promise<void>;
}

export const pipelineResourcesOf = (
  role: PipelineResource['role'],
  kind: PipelineResource['kind'],
  names: readonly string[],
): PipelineResource[] => names.map((name) => ({ role, kind, name }));

/** Whether another name surely means other data. Another URL or path may lead to the same place. */
export const isResourceIdentifiedByName = ({ kind }: PipelineResource): boolean =>
  kind === 'table' || kind === 'collection' || kind === 'topic' || kind === 'outbox prefix';

/** Names a custom connector's settings, without their values. `mask` hides the passwords, so a new password is no change. */
export const settingDigestsOf = (
  settings: Readonly<Record<string, unknown>>,
  mask: (text: string) => string,
): string[] =>
  Object.entries(settings).map(([name, value]) => `${name} #${shortDigest(mask(textOf(value)))}`);

/** A program may pass functions and live objects as settings. They do not count. */
function textOf(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(textOf).join()}]`;
  if (isObject(value)) return textOf(Object.entries(value));
  return ['string', 'number', 'boolean'].includes(typeof value) ? String(value) : '';
}

/** Names a URL without its login. Its path and query may hold a token, so only their digest is kept. */
export function redactedUrlWithPathDigest(url: string): string {
  const { origin, pathname, search } = new URL(url);
  return `${origin}/… #${shortDigest(pathname + search)}`;
}

/** By default, a digest is long enough to show an edit, and too short to confirm a guessed secret. */
export const shortDigest = (text: string, length = 4): string =>
  createHash('sha256').update(text).digest('hex').slice(0, length);
