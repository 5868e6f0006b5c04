/** Says in words what a change of settings means for how long or how much is kept, and how many records it makes due. */
import { RelevoError, type Admin, type DescribedTopic } from '@relevo/client';
import {
  concernsRetention,
  retentionLimit,
  retentionText,
  retentionReductionText,
} from '@relevo/domain/retention-settings';
import type { CommandContext } from './context.ts';
import { describeEachGroupOrQueue } from './group/overview.ts';
import type { CliOutput } from './cli-output.ts';
import type { CliKeyValueSettings } from './setting-options.ts';
import { formatCountWithNoun } from './units.ts';

/** The time limit for each count. A partition without a leader must not hold up the change. */
const COUNT_MS = 5000;

interface Setting {
  readonly name: string;
  readonly value: string;
}

interface SettingsChange<Result> {
  readonly set: CliKeyValueSettings;
  readonly unset: readonly string[];
  /** Returns the values in effect, or none if the change creates their owner. */
  readonly read: () => Promise<readonly Setting[]>;
  /** Returns the topics that get the settings, if their records can be counted. */
  readonly topics?: ((signal: AbortSignal) => Promise<readonly string[]>) | undefined;
  readonly apply: () => Promise<Result>;
}

/** Applies a change of settings, and then warns of each setting that keeps less than before. */
export async function applyWithRetentionWarnings<Result>(
  context: CommandContext,
  change: SettingsChange<Result>,
): Promise<Result> {
  const { set, unset, read, topics, apply } = change;
  if (![...Object.keys(set), ...unset].some(concernsRetention)) return apply();
  const { admin } = await context.connect();
  const before = await read();
  const warningsFor = async (values: CliKeyValueSettings): Promise<string[]> => {
    const shortened = before.flatMap(({ name, value }) => {
      const text = retentionReductionText({ name, before: value, after: values[name] ?? value });
      return text === undefined ? [] : { name, text };
    });
    const texts = shortened.map(({ text }) => text);
    const expires = shortened.some(({ name }) => /^(log\.)?(retention\.|cleanup\.)/.test(name));
    return expires && topics ? [...texts, ...(await dueText(admin, topics, values))] : texts;
  };
  // Count before the change, because the brokers may delete the records right after it.
  const warnings = await warningsFor(set);
  const result = await apply();
  if (unset.some(concernsRetention)) {
    const defaults = (await read()).filter(({ name }) => unset.includes(name));
    warnings.push(...(await warningsFor(valuesOf(defaults))));
  }
  for (const warning of warnings) context.out.note(`warning: ${warning}`);
  if (before.length === 0) printParsedRetention(context.out, set);
  return result;
}

/** Prints on stderr how the first settings of a topic or queue were understood. Prints nothing with --json. */
export function printParsedRetention(out: CliOutput, settings: CliKeyValueSettings): void {
  for (const [name, value] of out.json ? [] : Object.entries(settings)) {
    const text = retentionText(name, value);
    if (text !== undefined) out.note(text);
  }
}

const valuesOf = (settings: readonly Setting[]): CliKeyValueSettings =>
  Object.fromEntries(settings.map(({ name, value }) => [name, value]));

async function dueText(
  admin: Admin,
  topics: (signal: AbortSignal) => Promise<readonly string[]>,
  values: CliKeyValueSettings,
): Promise<string[]> {
  const signal = AbortSignal.timeout(COUNT_MS);
  try {
    const counts = await describeEachGroupOrQueue(await topics(signal), async (name) =>
      dueRecords(admin, await admin.describeTopic(name, { signal }), values, signal),
    );
    const due = counts.reduce((sum, count) => sum + count, 0);
    return [
      `${formatCountWithNoun(due, 'record is', 'records are')} due for deletion by age or size`,
    ];
  } catch (error) {
    if (!(error instanceof RelevoError)) throw error;
    const reason = signal.aborted ? `it took over ${COUNT_MS} ms` : error.message;
    return [`the records that are due for deletion were not counted: ${reason}`];
  }
}

/** Counts the records that are past a topic's limits with the new `values`. For a size it assumes records of equal size. */
async function dueRecords(
  admin: Admin,
  { topic, config }: DescribedTopic,
  values: CliKeyValueSettings,
  signal: AbortSignal,
): Promise<number> {
  const next = valuesOf(
    config.map(({ name, value, isDefault }) => ({
      name,
      value: values[name] ?? (isDefault ? values[`log.${name}`] : undefined) ?? value,
    })),
  );
  if (!/delete/i.test(next['cleanup.policy'] ?? '')) return 0;
  const limit = (name: string): number => retentionLimit(name, next[name] ?? '') ?? Infinity;
  const [ageMs, bytes] = [limit('retention.ms'), limit('retention.bytes')];
  const offsetsAt = async (at: 'earliest' | 'latest' | number): Promise<number[]> =>
    (await admin.listOffsets({ topic, at, signal })).map(({ offset }) => offset);
  const starts = await offsetsAt('earliest');
  const firstKept = await offsetsAt(Math.max(0, Math.floor(Date.now() - ageMs)));
  const ends = await offsetsAt('latest');
  const dirs = bytes === Infinity ? [] : await admin.describeLogDirs({ topics: [topic], signal });
  const sizes = new Map(
    dirs.flatMap(({ logs }) => logs.map((log) => [log.partition, log.sizeBytes])),
  );
  return ends.reduce((sum, end, partition) => {
    const [start = 0, kept = -1, size = 0] = [
      starts[partition],
      firstKept[partition],
      sizes.get(partition),
    ];
    const byAge = ageMs === Infinity ? 0 : (kept < 0 ? end : kept) - start;
    const bySize = size > bytes ? Math.floor((end - start) * (1 - bytes / size)) : 0;
    return sum + Math.max(byAge, bySize);
  }, 0);
}
