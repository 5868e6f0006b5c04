/**
 * `meta.properties`: which cluster and broker a data directory belongs to, in Kafka's format. It is
 * written on first use and when the layout changes. The directory id shows whether a disk was wiped
 * (invariant K5: a node with a wiped disk is a new voter). `version` is the version of the layout,
 * see `data-layout.ts`: an older program refuses a directory with a newer layout instead of
 * starting an empty one in it.
 */
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { brokerId, uuid } from '@relevo/base/ids';
import type { BrokerId, Uuid } from '@relevo/base/ids';
import type { Disk } from '@relevo/base/ports';
import { readFile, replaceFileDurablyBlocking } from '../files/checkpoint-file.ts';
import { META_PROPERTIES_FILE as FILE } from '../files/file-names.ts';
import { LogError } from '../files/log-error.ts';

export interface MetaProperties {
  readonly clusterId: string;
  readonly nodeId: BrokerId;
  readonly directoryId: Uuid;
}

/** The format version of a data directory whose segments may lack records that are synced in the shared journal. */
export const JOURNAL_LAYOUT_VERSION = 3;
export const NEW_DATA_DIRECTORY_LAYOUT_VERSION = 2;
const OLDEST_LAYOUT_VERSION = 1;

export interface StoredMetaProperties extends MetaProperties {
  readonly layout: number;
  /** Whether an earlier release has written the file; see `doubtful-failures.ts`. */
  readonly hasDoubtfulFailures: boolean;
}

/**
 * Reads the file `meta.properties`. Undefined if there is none. Throws a LogError (`foreign`) if it
 * is invalid.
 */
export function readMetaProperties(disk: Disk, root: string): StoredMetaProperties | undefined {
  const path = `${root}/${FILE}`;
  const bytes = readFile(disk, path);
  if (bytes === undefined) return undefined;
  const fields = new Map<string, string>();
  for (const line of utf8Decode(bytes).split('\n')) {
    const [, name, value] = /^\s*([^#=\s][^=]*?)\s*=\s*(.*?)\s*$/.exec(line) ?? [];
    if (name !== undefined && value !== undefined) fields.set(name, value);
  }
  try {
    const version = layoutVersion(fields.get('version'), path);
    const clusterId = fields.get('cluster.id');
    if (clusterId === undefined || clusterId === '') throw new RangeError('cluster.id is missing');
    return {
      clusterId,
      nodeId: brokerId(Number(fields.get('node.id'))),
      directoryId: uuid(fields.get('directory.id') ?? ''),
      layout: version,
      hasDoubtfulFailures: !fields.has('failures.version'),
    };
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
    const message = `${path} is damaged: ${error.message}. Restore it, or use another data directory`;
    throw new LogError('foreign', message, { cause: error });
  }
}

function layoutVersion(text: string | undefined, path: string): number {
  if (text === undefined || !/^\d{1,9}$/.test(text) || Number(text) < OLDEST_LAYOUT_VERSION) {
    throw new RangeError(`version is ${text ?? 'missing'}`);
  }
  const version = Number(text);
  if (version <= JOURNAL_LAYOUT_VERSION) return version;
  const message =
    `${path}: the data directory has layout ${version}, but this version of relevo only supports layouts ` +
    `up to ${JOURNAL_LAYOUT_VERSION}. Use the version of relevo that used it last, or a newer one`;
  throw new LogError('foreign', message);
}

/** Writes `meta.properties`. Durable on return. */
export function writeMetaProperties(
  disk: Disk,
  root: string,
  properties: MetaProperties,
  layout: number = NEW_DATA_DIRECTORY_LAYOUT_VERSION,
): void {
  const lines = [
    `version=${layout}`,
    `cluster.id=${properties.clusterId}`,
    `node.id=${properties.nodeId}`,
    `directory.id=${properties.directoryId}`,
    'failures.version=2',
  ];
  replaceFileDurablyBlocking(disk, `${root}/${FILE}`, utf8Encode(`${lines.join('\n')}\n`));
}

/** Throws a LogError (`foreign`) if the directory belongs to another cluster or broker. */
export function checkDataDirectoryOwner(
  root: string,
  found: MetaProperties,
  expected: { readonly clusterId?: string | undefined; readonly nodeId: BrokerId },
): void {
  if (expected.clusterId !== undefined && found.clusterId !== expected.clusterId) {
    throw new LogError(
      'foreign',
      `${root} belongs to cluster ${found.clusterId}, but this is cluster ${expected.clusterId}: use ` +
        'another data directory, or move this one away',
    );
  }
  if (found.nodeId !== expected.nodeId) {
    throw new LogError(
      'foreign',
      `${root} belongs to broker ${found.nodeId}, but this is broker ${expected.nodeId}: correct the ` +
        'broker id or the data directory',
    );
  }
}
