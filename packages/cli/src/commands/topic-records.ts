/** `relevo topic delete-records`. Each leader deletes by itself, so all partitions are checked first. */
import { RelevoError, type Admin } from '@relevo/client';
import type { CommandContext } from '../context.ts';
import { refuseTimeAsOffset } from '../position.ts';
import { withErrorMessage } from '../steps.ts';

/** Timeout for looking up offsets, which cannot succeed while a partition has no leader. */
const OFFSETS_TIMEOUT_MS = 10_000;

interface DeleteRecordsOptions {
  readonly before: 'latest' | number;
  readonly partition: readonly number[];
}

export async function runDeleteRecordsCommand(
  context: CommandContext,
  topic: string,
  { before, partition }: DeleteRecordsOptions,
): Promise<void> {
  const { admin } = await context.connect();
  const chosen = { topic, ...(partition.length > 0 && { partitions: partition }) };
  const query = { ...chosen, timeoutMs: OFFSETS_TIMEOUT_MS };
  const starts = await admin.listOffsets({ ...query, at: 'earliest' });
  if (before !== 'latest') await checkEnds(topic, before, await admin.listOffsets(query));
  const left = await admin.deleteRecords({ ...chosen, before }).catch(async (error: unknown) => {
    const changes = await changesSince(admin, topic, starts);
    throw withErrorMessage(error, (message) => [message, ...changes].join('; '));
  });
  context.out.result({ topic, partitions: left }, () =>
    left.map((each) => startText(topic, each.partition, each.earliest)).join('\n'),
  );
}

type Offsets = readonly { readonly partition: number; readonly offset: number }[];

const startText = (topic: string, partition: number, offset: number): string =>
  `${topic}-${partition} now starts at offset ${offset}`;

async function checkEnds(topic: string, before: number, ends: Offsets): Promise<void> {
  await refuseTimeAsOffset(
    before,
    () => ends.map(({ offset }) => offset),
    (time) =>
      `--before takes no time: "relevo consume ${topic} --from ${time} --json" shows the offsets`,
  );
  const short = ends.find(({ offset }) => offset < before);
  if (short === undefined) return;
  throw new RelevoError(
    'OFFSET_OUT_OF_RANGE',
    `${topic}-${short.partition} has committed records up to offset ${short.offset}, not ${before}, so nothing was deleted; ` +
      'choose partitions with --partition, or use --before latest',
  );
}

/** After a failed deletion, says which partitions have lost records all the same, or may have. */
async function changesSince(admin: Admin, topic: string, starts: Offsets): Promise<string[]> {
  const changes = starts.map(async ({ partition, offset: was }) => {
    const query = { topic, partitions: [partition], timeoutMs: OFFSETS_TIMEOUT_MS };
    try {
      const found = await admin.listOffsets({ ...query, at: 'earliest' });
      return found.flatMap(({ offset }) =>
        offset > was ? startText(topic, partition, offset) : [],
      );
    } catch (error) {
      if (!(error instanceof RelevoError)) throw error;
      return [`it is not known where ${topic}-${partition} starts`];
    }
  });
  return (await Promise.all(changes)).flat();
}
