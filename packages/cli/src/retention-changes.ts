/** Guards changes of settings that keep less. One that makes stored data due for deletion needs --execute. */
import { RelevoError, type Admin, type DescribedTopic } from '@relevo/client';
import {
  concernsRetention,
  retentionLimit,
  retentionText,
  retentionReductionText,
} from '@relevo/domain/retention-settings';
import type { CommandContext } from './context.ts';
import { CommandError } from './exit-codes.ts';
import { describeEachGroupOrQueue } from './group/overview.ts';
import type { CliOutput } from './cli-output.ts';
import type { CliKeyValueSettings } from './setting-options.ts';
import { formatCountWithNoun } from './units.ts';

/** The time limit for counting, which cannot succeed while a partition has no leader. */
const COUNT_MS = 5000;
const POLICY = 'cleanup.policy';

interface Setting {
  readonly name: string;
  readonly value: string;
  /** The values that apply if this one is removed, if they are known. Brokers can differ. */
  readonly inherited?: readonly string[];
}

/** A setting that keeps less after a change. */
interface Reduction {
  readonly name: string;
  readonly before: string;
  readonly after: string;
  readonly text: string;
}

interface SettingsChange<Result> {
  readonly set: CliKeyValueSettings;
  readonly unset: readonly string[];
  /** Returns the values in effect, or none if the change creates their owner. */
  readonly read: () => Promise<readonly Setting[]>;
  /** Whose settings change, if not a queue's. Without a `broker`, they are the cluster's. */
  readonly owner?: { readonly topic: string } | { readonly broker: number | undefined };
  readonly execute?: boolean;
  readonly dryRun?: boolean;
  readonly apply: () => Promise<Result>;
}

type Owner = NonNullable<SettingsChange<unknown>['owner']>;

/**
 * Applies a change of settings, and says which of them keep less than before. If stored data becomes
 * due, or cannot be counted, it changes nothing without `execute`, and throws.
 */
export async function changeRetention<Result>(
  context: CommandContext,
  change: SettingsChange<Result>,
): Promise<Result> {
  const { set, unset, read, owner, execute = false, dryRun = false, apply } = change;
  if (![...Object.keys(set), ...unset].some(concernsRetention)) return apply();
  const { admin } = await context.connect();
  const before = await read();
  const reductions = before.flatMap((setting) => {
    const given = set[setting.name];
    if (given !== undefined) return reductionsOf(setting, [given]);
    return unset.includes(setting.name) ? reductionsOf(setting, setting.inherited ?? []) : [];
  });
  const counts = owner !== undefined && reductions.length > 0 && (dryRun || !execute);
  const due = counts ? await dueTexts(admin, owner, reductions, set) : [];
  const texts = [...reductions.map(({ text }) => text), ...due];
  if (due.length > 0 && !dryRun)
    throw new CommandError(
      `${texts.join('; ')}; nothing was changed: add --execute to change it anyway`,
    );
  const result = await apply();
  // A queue's defaults show only once they are in effect.
  const unknown = before.filter(({ name, inherited }) => !inherited && unset.includes(name));
  for (const { name, value } of unknown.length > 0 ? await read() : [])
    for (const setting of unknown.filter((one) => one.name === name))
      texts.push(...reductionsOf(setting, [value]).map(({ text }) => text));
  for (const text of texts) context.out.note(`warning: ${text}`);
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

const reductionsOf = ({ name, value: before }: Setting, values: readonly string[]): Reduction[] =>
  [...new Set(values)].flatMap((after) => {
    const text = retentionReductionText({ name, before, after });
    return text === undefined ? [] : { name, before, after, text };
  });

/** Says what the reductions make due for deletion. The list is empty if they are harmless for now. */
async function dueTexts(
  admin: Admin,
  owner: Owner,
  reductions: readonly Reduction[],
  set: CliKeyValueSettings,
): Promise<string[]> {
  const signal = AbortSignal.timeout(COUNT_MS);
  const countOlder = async (name: string, timesMs: () => Promise<number[]>): Promise<number> => {
    const ageMs = lowest(reductions, name);
    return ageMs === Infinity
      ? 0
      : (await timesMs()).filter((ms) => ms <= Date.now() - ageMs).length;
  };
  try {
    const records =
      'topic' in owner
        ? await dueInTopic(
            admin,
            await admin.describeTopic(owner.topic, { signal }),
            reductions,
            signal,
            set,
          )
        : await dueOnBrokers(admin, owner.broker, reductions, signal);
    const topics = await countOlder('deleted.topic.retention.ms', async () =>
      (await admin.listDeletedTopics({ signal })).map(({ deletedMs }) => deletedMs),
    );
    const points = await countOlder('backup.retention.ms', async () => {
      if (!(await admin.backups.status({ signal })).store) return [];
      return (await admin.backups.list({ signal })).points.map(({ timeMs }) => timeMs);
    });
    const counts = [
      [records, 'record'],
      [topics, 'deleted topic'],
      [points, 'restore point'],
    ] as const;
    return counts
      .filter(([count]) => count > 0)
      .map(([count, noun]) => `up to ${formatCountWithNoun(count, noun)} would be deleted`);
  } catch (error) {
    if (!(error instanceof RelevoError)) throw error;
    const reason = signal.aborted ? `it took over ${COUNT_MS} ms` : error.message;
    return [`what would be deleted could not be counted: ${reason}`];
  }
}

/** The lowest new limit of a setting, or Infinity if the change does not lower it. */
const lowest = (reductions: readonly Reduction[], setting: string): number =>
  Math.min(
    ...reductions
      .filter(({ name }) => name === setting)
      .map(({ after }) => retentionLimit(setting, after) ?? Infinity),
  );

/** Counts the due records of the topics that inherit the settings of a broker, or of the cluster. */
async function dueOnBrokers(
  admin: Admin,
  broker: number | undefined,
  reductions: readonly Reduction[],
  signal: AbortSignal,
): Promise<number> {
  const defaults = reductions
    .filter(({ name }) => name.startsWith('log.retention.'))
    .map((reduction) => ({ ...reduction, name: reduction.name.slice('log.'.length) }));
  const names = defaults.length === 0 ? [] : await admin.listTopics({ signal });
  const counts = await describeEachGroupOrQueue(
    names.map(({ topic }) => topic),
    async (name) => {
      const topic = await admin.describeTopic(name, { signal });
      const partitions = topic.partitions.filter(
        ({ replicas }) => broker === undefined || replicas.includes(broker),
      );
      const inherited = defaults.filter((reduction) =>
        topic.config.some((setting) => setting.name === reduction.name && setting.isDefault),
      );
      return dueInTopic(admin, { ...topic, partitions }, inherited, signal);
    },
  );
  return counts.reduce((sum, count) => sum + count, 0);
}

/**
 * Counts the records of a topic that the reductions may make due. It goes by their timestamps, although
 * one that arrived late stays longer, and for a size it assumes records of equal size.
 */
async function dueInTopic(
  admin: Admin,
  { topic, config, partitions: described }: DescribedTopic,
  reductions: readonly Reduction[],
  signal: AbortSignal,
  set: CliKeyValueSettings = {},
): Promise<number> {
  const valueOf = (name: string): string =>
    set[name] ??
    reductions.find((one) => one.name === name)?.after ??
    config.find((one) => one.name === name)?.value ??
    '';
  const dropsAny = reductions.some(
    ({ name, before, after }) =>
      name === 'remote.storage.enable' ||
      (name === POLICY && /compact/i.test(after) && !/compact/i.test(before)),
  );
  // Records that are already past a limit become due when nothing protects them from it any more.
  const exposes = reductions.some(
    ({ name }) => name === POLICY || name.startsWith('group.protects.'),
  );
  const limit = (name: string): number => {
    if (!/delete/i.test(valueOf(POLICY))) return Infinity;
    const present = exposes ? retentionLimit(name, valueOf(name)) : undefined;
    return Math.min(lowest(reductions, name), present ?? Infinity);
  };
  const [ageMs, bytes] = [limit('retention.ms'), limit('retention.bytes')];
  if (described.length === 0 || (!dropsAny && Math.min(ageMs, bytes) === Infinity)) return 0;
  const partitions = described.map(({ partition }) => partition);
  const offsetsAt = async (at: 'earliest' | 'latest' | number): Promise<Map<number, number>> => {
    const found = await admin.listOffsets({ topic, partitions, at, signal });
    return new Map(found.map(({ partition, offset }) => [partition, offset]));
  };
  const starts = await offsetsAt('earliest');
  const firstKept =
    ageMs === Infinity ? starts : await offsetsAt(Math.max(0, Math.floor(Date.now() - ageMs)));
  const ends = await offsetsAt('latest');
  const dirs = bytes === Infinity ? [] : await admin.describeLogDirs({ topics: [topic], signal });
  const sizes = new Map(
    dirs.flatMap(({ logs }) => logs.map((log) => [log.partition, log.sizeBytes])),
  );
  // The disks do not show how much a tiered topic has in the object store.
  const isSizeUnknown = bytes < Infinity && valueOf('remote.storage.enable') === 'true';
  return [...ends].reduce((sum, [partition, end]) => {
    const [start = 0, kept = -1, size = 0] = [starts, firstKept, sizes].map((of) =>
      of.get(partition),
    );
    if (dropsAny || isSizeUnknown) return sum + end - start;
    const bySize = size > bytes ? Math.ceil((end - start) * (1 - bytes / size)) : 0;
    return sum + Math.max((kept < 0 ? end : kept) - start, bySize);
  }, 0);
}
