/** Follows files by polling, which works on every file system. */
import { setTimeout as sleep } from 'node:timers/promises';
import type {
  ConnectorContext,
  ConnectorFactory,
  Source,
  SourceBatch,
  SourceRecord,
} from '../../connector.ts';
import { FatalError } from '../../errors.ts';
import { parseConnectorSettings } from '../../pipeline/settings.ts';
import { pipelineResourcesOf } from '../../targets/targets.ts';
import type { ConnectorWithResources } from '../../targets/targets.ts';
import { TailedFileSet } from './tailed-file-set.ts';
import { FILE_SOURCE_SETTINGS } from './settings.ts';
import type { FileSourceSettings } from './settings.ts';
import type { TailedFileCheckpoint } from './position.ts';

const POLL_MS = 200;
/** The pause between two scans grows by this multiple of a scan's duration, which limits the CPU load. */
const PAUSE_FACTOR = 5;
const PAUSE_MS_MAX = 3_000;

export const TEMPLATE = `# Sends the lines of files to a topic. Run it on each machine that has such files.
name: logs
topic: logs
source:
  kind: files
  # Globs, from the folder of this file. A file is still followed after it is renamed.
  paths:
    - logs/*.log
  format: lines # or jsonl, or csv
  # entryStart: '^\\d{4}-' # other lines, such as a stack trace, belong to the entry before
  # follow: false # read what is there, and end
  # host: web-1 # default: the name of this machine
`;

export const create: ConnectorFactory<Source<TailedFileCheckpoint> & ConnectorWithResources> = (
  given,
  context,
) => {
  const settings = parseConnectorSettings(FILE_SOURCE_SETTINGS, given);
  return {
    host: settings.host,
    targets: pipelineResourcesOf('reads', 'path', settings.paths),
    pollIntervalMs: PAUSE_MS_MAX,
    read: (positions, signal) => read(settings, context, positions, signal),
    async check() {
      const files = new TailedFileSet({ ...settings, follow: false }, context, []);
      try {
        await files.scan();
      } finally {
        await files.close();
      }
      if (files.size > 0)
        return [`readable files: ${files.size}, with ${files.report().lag?.amount} bytes`];
      if (settings.follow) return [{ warning: noMatch(settings, context) }];
      throw new FatalError(noMatch(settings, context));
    },
    async sample(count, signal) {
      const files = new TailedFileSet({ ...settings, follow: false }, context, []);
      const records: SourceRecord[] = [];
      try {
        await files.scan();
        for (let hasRead = true; hasRead && records.length < count && !signal.aborted;) {
          hasRead = false;
          for await (const batch of files.read()) {
            hasRead = true;
            if (records.push(...batch.records.slice(0, count)) >= count || signal.aborted) break;
          }
        }
        return records.slice(0, count);
      } finally {
        await files.close();
      }
    },
  };
};

async function* read(
  settings: FileSourceSettings,
  context: ConnectorContext,
  positions: ReadonlyMap<string, TailedFileCheckpoint>,
  signal: AbortSignal,
): AsyncIterable<SourceBatch<TailedFileCheckpoint>> {
  const files = new TailedFileSet(settings, context, positions.values());
  try {
    for (let isFirst = positions.size === 0; !signal.aborted; isFirst = false) {
      const startedMs = performance.now();
      await files.scan();
      if (isFirst && files.size === 0) {
        if (!settings.follow) throw new FatalError(noMatch(settings, context));
        context.logger.warn(noMatch(settings, context), {});
      }
      const pauseMs = Math.min(
        PAUSE_MS_MAX,
        POLL_MS + PAUSE_FACTOR * (performance.now() - startedMs),
      );
      const nextScanMs = settings.follow ? performance.now() + pauseMs : Infinity;
      let hasRead: boolean;
      do {
        hasRead = false;
        for await (const batch of files.read()) {
          hasRead = true;
          yield batch;
        }
      } while (hasRead && performance.now() < nextScanMs);
      if (files.needsScan && !signal.aborted) continue;
      yield files.report();
      if (!settings.follow) return;
      await sleep(Math.max(0, nextScanMs - performance.now()), undefined, { signal }).catch(
        () => undefined,
      );
    }
  } finally {
    await files.close();
  }
}

const noMatch = ({ paths }: FileSourceSettings, { directory }: ConnectorContext): string =>
  `no file matches ${paths.join(', ')} (from ${directory}); for the files in a folder, write FOLDER/*`;
