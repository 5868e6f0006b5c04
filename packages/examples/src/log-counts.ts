/**
 * Counts the lines of logs per minute and level. Run as many instances as you like: they share the partitions of the topic.
 *
 *     npx tsx log-counts.ts
 *
 * When a minute is over, its counts go to the topic `log-counts`, with the minute and the partition as key. Only then the
 * offset is committed. So after a crash, the next instance counts the minute from its first line again, and writes the same
 * result for the same key: every line counts exactly once.
 */
import { Relevo, RelevoError, serializers } from '@relevo/client';

interface Minute {
  /** The minute, such as `2015-07-29 19:04`. */
  readonly minute: string;
  /** Number of lines by level. */
  readonly levels: Record<string, number>;
}

const TIME = /^(\d{4}-\d\d-\d\d)[ T](\d\d:\d\d)/;
/** The placeholder minute for log lines that come before the first line with a timestamp. */
const NO_TIME = '0000-00-00 00:00';
const LEVEL = /\b(debug|info|notice|warn|error|fatal)/i;

const { RELEVO_BOOTSTRAP = 'localhost:9093' } = process.env;
const relevo = await Relevo.connect({ brokers: RELEVO_BOOTSTRAP.split(',') });
const counts = relevo.producer({
  serializers: { key: serializers.string, value: serializers.json<Minute>() },
});

/** By partition: the minute that is being counted. */
const current = new Map<number, Minute>();
const logs = relevo.consumer({
  group: 'log-counts',
  topics: ['logs'],
  from: 'earliest',
  serializers: { value: serializers.string },
  autoCommit: false,
  // Forget partial counts: reading resumes at the committed offset, a minute's first line.
  onAssigned: ({ partitions }) => partitions.forEach(({ partition }) => current.delete(partition)),
});
process.once('SIGTERM', () => void relevo.close({ timeoutMs: 20_000 }));

for await (const { topic, partition, offset, value } of logs) {
  const line = value ?? '';
  const last = current.get(partition);
  const [, date, time] = TIME.exec(line) ?? [];
  // A line without a time belongs to the line before it.
  const minute = date === undefined ? (last?.minute ?? NO_TIME) : `${date} ${time}`;
  // A line that comes late counts for the current minute.
  const isNew = last === undefined || minute > last.minute;
  const { levels } = isNew ? { levels: {} as Record<string, number> } : last;
  if (isNew) current.set(partition, { minute, levels });
  const level = LEVEL.exec(line)?.[1]?.toLowerCase() ?? 'other';
  levels[level] = (levels[level] ?? 0) + 1;
  // Send and commit last, because the partition can be lost and reassigned during an await.
  if (isNew && last !== undefined) {
    await counts.send({ topic: 'log-counts', key: `${last.minute} ${partition}`, value: last });
    await logs.commit([{ topic, partition, offset }]).catch(ignoreFenced);
  }
}

/** The partition was taken away. Its next owner counts the minute again, and this instance joins again by itself. */
function ignoreFenced(error: unknown): void {
  const codes = ['FENCED_MEMBER_EPOCH', 'UNKNOWN_MEMBER_ID', 'GROUP_ID_NOT_FOUND'];
  if (!(error instanceof RelevoError && codes.includes(error.code))) throw error;
}
