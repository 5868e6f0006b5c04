/**
 * Reads the schema of Kafka's messages. A file of `schema/` is a list of messages, one a line. Its
 * terms are those of Kafka's own definitions: `versions` "3+", "0-2", "1" or "none"; `type`
 * "int32", "[]string", "[]TopicPartition".
 */
import { readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';

const FOLDER = join(import.meta.dirname, 'schema');

export interface SchemaField {
  readonly name: string;
  readonly type: string;
  readonly versions: string;
  readonly nullableVersions?: string;
  readonly taggedVersions?: string;
  readonly tag?: number;
  readonly default?: string;
  readonly fields?: readonly SchemaField[];
  /** A field with an encoding of its own. */
  readonly flexibleVersions?: string;
}

interface SchemaStruct {
  readonly name: string;
  readonly versions: string;
  readonly fields: readonly SchemaField[];
}

export interface SchemaMessage {
  readonly name: string;
  readonly type: 'request' | 'response' | 'coordinator-key' | 'coordinator-value' | 'data';
  readonly apiKey?: number;
  readonly validVersions: string;
  readonly flexibleVersions: string;
  readonly fields: readonly SchemaField[];
  readonly commonStructs?: readonly SchemaStruct[];
}

export const readSchema = (): readonly SchemaMessage[] =>
  readdirSync(FOLDER)
    .toSorted()
    .flatMap((file) => JSON.parse(readFileSync(join(FOLDER, file), 'utf8')) as SchemaMessage[]);

/** Both included. */
export type Versions = readonly [min: number, max: number];

export function parseVersions(text: string): Versions | undefined {
  if (text === 'none') return undefined;
  const match = /^(\d+)(?:(\+)|-(\d+))?$/.exec(text);
  if (match === null) throw new Error(`"${text}" is not a range of versions`);
  const min = Number(match[1]);
  if (match[2] !== undefined) return [min, Infinity];
  return [min, match[3] === undefined ? min : Number(match[3])];
}

/** The versions of `text` that are in `all`; undefined if there are none. */
export function versionsWithin(text: string | undefined, all: Versions): Versions | undefined {
  const versions = parseVersions(text ?? 'none');
  if (versions === undefined) return undefined;
  const min = Math.max(versions[0], all[0]);
  const max = Math.min(versions[1], all[1]);
  return min > max ? undefined : [min, max];
}
