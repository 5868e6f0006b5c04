/** Damages a file of a running broker, and watches the file until it is intact again. */
import { existsSync, readFileSync, statSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import type { Relevo } from '@relevo/client';
import { createIoPorts } from '@relevo/runtime/ports';
import { readRaftFsyncCheckpoint } from '@relevo/quorum/durable-mark';
import type { Prng } from '@relevo/simulation/prng';
import Table from 'cli-table3';
import { nowMs, type TestCluster } from '../../lib/cluster.ts';
import { until } from '../../lib/wait.ts';
import { untilHandedBack } from '../../lib/workload.ts';
import { KINDS, filledFilesIn, injure, type Injury } from './injury.ts';

/** This topic has no load, and gets injuries of its own. */
export const QUIET_TOPIC = 'quiet';
const HEALED_MS = 60_000;
/** Records to read from the start of a damaged segment: more than it has. */
const READ_RECORDS = 1_500;
const SEGMENT = /^[^/]+-\d+\/\d{20}\.log$/;

const PLACES = {
  'closed segment': SEGMENT,
  'active segment': SEGMENT,
  index: /^[^/]+-\d+\/\d{20}\.(time)?index$/,
  checkpoint:
    /^([^/]+-offset-checkpoint|[^/]+-\d+\/(leader-epoch-checkpoint|partition\.metadata))$/,
  'quorum log': /^quorum\/\d{20}\.log$/,
  'quorum snapshot': /^quorum\/.*\.checkpoint$/,
  'quorum state': /^quorum\/(quorum-state|durable-mark)$/,
} as const;

type Place = keyof typeof PLACES;

const ALL_PLACES = Object.keys(PLACES) as Place[];
const ports = createIoPorts({ logger: { level: 'silent' } });

export interface Healing extends Injury {
  readonly broker: number;
  readonly place: Place | 'quiet segment';
  /** From the injury on, so it includes the time until a scrub or a reader finds it. */
  readonly healedMs: number;
  /** The whole log was copied again. */
  readonly isCopied: boolean;
}

interface Stage {
  readonly cluster: TestCluster;
  readonly relevo: Relevo;
  readonly topic: string;
}

/** Rejects if the damage stays, or if a reader gets a wrong record. */
export async function injureRunning(prng: Prng, stage: Stage): Promise<Healing> {
  const { cluster, relevo, topic } = stage;
  const broker = prng.pick(cluster.brokers);
  const data = join(cluster.directory, `broker-${broker.id}`);
  // The quorum's log is empty after a repair. This adds an entry.
  await relevo.admin.alterTopicConfig({ topic, set: { 'retention.ms': prng.integer(1e9, 2e9) } });
  const { place, file } = pickFile(prng, data);
  const path = join(data, file);
  const logged = broker.logText().length;
  const hasSaid = (text: string): boolean => broker.logText().includes(text, logged);
  const before = { content: readFileSync(path), inode: statSync(path).ino };
  const kind = prng.pick(KINDS);
  const at = injure(prng, path, kind, before.content);
  const injuredMs = nowMs();
  const isCopied = (): boolean => hasSaid('a partition directory was set aside');
  const isHealed = (): boolean => {
    if (place === 'quorum log') return !existsSync(path) && hasSaid('"file":"the log"');
    if (file.endsWith('durable-mark'))
      return readRaftFsyncCheckpoint(ports, dirname(path)) !== undefined;
    if (isCopied()) return true;
    if (readFileSync(path).subarray(0, before.content.length).equals(before.content)) return true;
    // The broker may have written newer content.
    const mayChange = place === 'checkpoint' || place === 'quorum state';
    return mayChange && (kind === 'removed' || statSync(path).ino !== before.inode);
  };
  const heal = async (): Promise<number> => {
    const what = `broker ${broker.id} to heal ${file} (${kind} at ${at})`;
    await until(what, isHealed, { deadlineMs: HEALED_MS, everyMs: 20 });
    await untilHandedBack(relevo, HEALED_MS);
    return nowMs() - injuredMs;
  };
  const [healedMs] = await Promise.all([heal(), readRecordsOf(file, stage)]);
  return { broker: broker.id, place, file, kind, at, healedMs, isCopied: isCopied() };
}

function pickFile(prng: Prng, data: string): { readonly place: Place; readonly file: string } {
  const files = filledFilesIn(data).filter((file) => !file.startsWith(`${QUIET_TOPIC}-`));
  const isClosed = (file: string): boolean => {
    const segment = file.replace(/\.\w+$/, '.log');
    return files.some(
      (other) => SEGMENT.test(other) && dirname(other) === dirname(file) && other > segment,
    );
  };
  const filesAt = (place: Place): string[] => {
    const found = files.filter((file) => PLACES[place].test(file));
    if (place === 'active segment') return found.filter((file) => !isClosed(file));
    return place === 'closed segment' || place === 'index' ? found.filter(isClosed) : found;
  };
  const weighted: Place[] = [...ALL_PLACES, 'closed segment', 'active segment'];
  const place = prng.pick(weighted.filter((each) => filesAt(each).length > 0));
  return { place, file: prng.pick(filesAt(place)) };
}

/** Reads the records of a damaged segment or index. Each value has its partition and offset. */
async function readRecordsOf(file: string, { relevo, topic }: Stage): Promise<void> {
  if (!SEGMENT.test(file) && !PLACES.index.test(file)) return;
  const partition = Number(dirname(file).slice(topic.length + 1));
  // Not from the first record, so that the broker needs the index.
  let next = Number.parseInt(basename(file), 10) + 1;
  const ends = await relevo.admin.listOffsets({ topic, at: 'latest' });
  const latest = ends.find((each) => each.partition === partition)?.offset ?? 0;
  const end = Math.min(latest, next + READ_RECORDS);
  if (next >= end) return;
  const partitions = [{ topic, partition, from: { offset: next } }];
  for await (const { offset, value } of relevo.consumer({ partitions })) {
    if (offset !== next || String(value).replace(/x+$/, '') !== `${partition}:${next}:`) {
      throw new Error(`read "${String(value)}" at offset ${offset} of ${file}, expected ${next}`);
    }
    if (++next === end) return;
  }
}

export function healingTable(healings: readonly Healing[]): string {
  const table = new Table({ head: ['', ...KINDS], style: { head: [], border: [], compact: true } });
  for (const place of [...ALL_PLACES, 'quiet segment']) {
    const cells = KINDS.map((kind) => {
      const times = healings
        .filter((each) => each.place === place && each.kind === kind)
        .map(({ healedMs }) => Math.round(healedMs))
        .sort((a, b) => a - b);
      return times.length === 0
        ? '-'
        : `${times[times.length >> 1]} / ${times.at(-1)} (${times.length})`;
    });
    table.push([place, ...cells]);
  }
  const copies = healings.filter(({ isCopied }) => isCopied).length;
  return `time to heal in ms: median / longest (injuries)\n${table.toString()}\nwhole logs copied again: ${copies}`;
}
