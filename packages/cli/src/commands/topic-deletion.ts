/** The actions of `relevo topic` that delete topics and undo that. */
import { shellOption } from '@relevo/base/shell-words';
import { RelevoError, type TopicPoints } from '@relevo/client';
import type { CommandContext } from '../context.ts';
import { usageError } from '../exit-codes.ts';
import { formatTable } from '../cli-output.ts';
import { precheckAndRunCommandSteps } from '../steps.ts';
import { relevoCommandLineText } from '../suggested-command.ts';
import { formatCountWithNoun } from '../units.ts';

const HINT_TIMEOUT_MS = 3000;
const POINTS_TIMEOUT_MS = 30_000;
const POINTS_NAMED_MAX = 5;

export async function deleteTopics(
  context: CommandContext,
  named: readonly string[],
  {
    purge = false,
    eraseBackups = false,
  }: { readonly purge?: boolean; readonly eraseBackups?: boolean },
): Promise<void> {
  if (eraseBackups && !purge) throw usageError('--erase-backups needs --purge');
  const { admin } = await context.connect();
  const topics = [...new Set(named)];
  // An interrupted command may have purged the topic, and left it in the restore points.
  const unlessPurged = async (topic: string, error: unknown): Promise<void> => {
    if (!eraseBackups || !isUnknownTopic(error)) throw error;
    const { points, isRepeat } = await admin.backups.topicPoints(topic);
    if (points.length === 0 && !isRepeat) throw error;
  };
  const remove = async (topic: string): Promise<void> => {
    await admin.deleteTopic(topic, { purge }).catch((error: unknown) => unlessPurged(topic, error));
    const backups = purge ? await afterPurge(context, topic, eraseBackups) : undefined;
    context.out.result(
      { topic, deleted: true, backups },
      (shown) => `deleted topic ${topic}${backupsText(context, topic, shown.backups)}`,
    );
  };
  await precheckAndRunCommandSteps(
    topics.map((topic) => ({
      target: `topic ${topic}`,
      check: () => admin.describeTopic(topic).catch((error: unknown) => unlessPurged(topic, error)),
      run: () => remove(topic),
    })),
  );
  // List the deleted topics, for a hint on undoing the deletion. On an error, just omit the hint.
  const kept = await admin
    .listDeletedTopics({ timeoutMs: HINT_TIMEOUT_MS })
    .catch((error: unknown) => {
      if (error instanceof RelevoError) return [];
      throw error;
    });
  for (const topic of topics) {
    const last = kept.findLast((each) => each.topic === topic);
    if (last === undefined) continue;
    // The undo names the id, because several deleted topics can have the same name.
    const words = purge ? 'topic purge' : `topic restore ${shellOption('id', last.topicId)}`;
    const command = relevoCommandLineText(context, words, topic);
    context.out.note(
      purge
        ? `an earlier topic of this name is still kept; erase it with: ${command}`
        : `undo until ${timeText(last.expiresMs)} with: ${command}`,
    );
  }
}

export async function printSoftDeletedTopics(context: CommandContext): Promise<void> {
  const { admin } = await context.connect();
  const topics = await admin.listDeletedTopics();
  const rows = topics.map((each) => [
    each.topic,
    each.topicId,
    each.partitions,
    timeText(each.deletedMs),
    timeText(each.expiresMs),
  ]);
  context.out.result(topics, () =>
    rows.length === 0
      ? 'no deleted topics are kept'
      : formatTable(
          ['topic', 'id', 'partitions', 'deleted', 'kept until'],
          rows,
          context.out.style,
        ),
  );
}

export async function undeleteTopic(
  context: CommandContext,
  topic: string,
  { as, id }: { readonly as?: string; readonly id?: string },
): Promise<void> {
  const { admin } = await context.connect();
  const restored = await admin.restoreTopic(topic, { as, topicId: id });
  context.out.result(
    { ...restored, restored: true },
    () =>
      `restored topic ${topic}${as === undefined ? '' : ` as ${as}`}: ${formatCountWithNoun(restored.partitions, 'partition')}`,
  );
}

export async function purgeSoftDeletedTopic(
  context: CommandContext,
  topic: string,
  { id, eraseBackups = false }: { readonly id?: string; readonly eraseBackups?: boolean },
): Promise<void> {
  if (eraseBackups && id !== undefined)
    throw usageError(
      '--erase-backups erases all purged topics of this name, so it cannot have --id',
    );
  const { admin } = await context.connect();
  const unknown = await admin.purgeTopic(topic, { topicId: id }).catch((error: unknown) => {
    // The brokers may have purged the topic earlier. Go on, because backups may still contain it.
    if (isUnknownTopic(error) && id === undefined) return error;
    throw error;
  });
  const backups = await afterPurge(context, topic, eraseBackups);
  if (unknown && backups === undefined) throw unknown;
  const done = unknown
    ? `deleted topic ${topic} was purged before`
    : `purged deleted topic ${topic}`;
  context.out.result(
    { topic, purged: true, backups },
    (shown) => done + backupsText(context, topic, shown.backups),
  );
}

const isUnknownTopic = (error: unknown): error is RelevoError =>
  error instanceof RelevoError && error.code === 'UNKNOWN_TOPIC_OR_PARTITION';

interface Backups extends TopicPoints {
  readonly erased: boolean;
}

/** Lists the backups that still contain a permanently deleted topic. If `erased` is set, erases it from them. */
async function afterPurge(
  context: CommandContext,
  topic: string,
  erased: boolean,
): Promise<Backups | undefined> {
  const { connect, out } = context;
  const { backups } = (await connect()).admin;
  try {
    const found = erased
      ? await backups.eraseTopic(topic)
      : await backups.topicPoints(topic, { timeoutMs: POINTS_TIMEOUT_MS });
    const isKnown = found.points.length + found.warnings.length > 0 || (erased && found.isRepeat);
    return isKnown ? { ...found, erased } : undefined;
  } catch (error) {
    if (!(error instanceof RelevoError)) throw error;
    if (erased) {
      const message = `${error.message}; only this step is left: ${eraseCommand(context, topic)}`;
      throw new RelevoError(error.code, message, { cause: error });
    }
    if (error.code !== 'UNSUPPORTED_VERSION')
      out.note(`warning: restore points may still hold ${topic}: ${error.message}`);
    return undefined;
  }
}

function backupsText(context: CommandContext, topic: string, backups: Backups | undefined): string {
  if (backups === undefined) return '';
  const ids = backups.points.map(({ id }) => id);
  const named = ids.length > POINTS_NAMED_MAX ? `${ids[0]} to ${ids.at(-1)}` : ids.join(', ');
  const points = `${formatCountWithNoun(ids.length, 'restore point')}${named && `: ${named}`}`;
  const lines = backups.erased
    ? [backups.isRepeat ? 'no restore point has it any more' : `erased it from ${points}`]
    : [`it is still in ${points}`, `erase it there with: ${eraseCommand(context, topic)}`];
  return ['', ...lines, ...backups.warnings.map((warning) => `warning: ${warning}`)].join('\n');
}

const eraseCommand = (context: CommandContext, topic: string): string =>
  relevoCommandLineText(context, 'topic purge --erase-backups', topic);

const timeText = (ms: number): string => `${new Date(ms).toISOString().slice(0, 19)}Z`;
