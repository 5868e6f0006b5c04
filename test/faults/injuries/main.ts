/**
 * `npm run suite -- injuries [--count N] [--restarts N] [--seed S] [--rate R] [--json FILE] [--keep]`
 *
 * Runs three broker processes under a recorded load and damages random files, one after the other:
 * `--count` times while the broker runs (`running.ts`), then `--restarts` times between a kill or
 * stop and the next start. Each time the cluster must become healthy again. No damaged batch may be
 * served, and no acknowledged record may be lost. Prints the times to heal.
 */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { Relevo } from '@relevo/client';
import { FetchService, consumeRequest } from '@relevo/rpc/gen/client/fetch';
import { createIoPorts } from '@relevo/runtime/ports';
import { Prng } from '@relevo/simulation/prng';
import Table from 'cli-table3';
import { CLI } from '../../lib/paths.ts';
import { writeJson } from '../../lib/command.ts';
import { TestCluster, nowMs, type BrokerProcess } from '../../lib/cluster.ts';
import { QuietTopic } from '../../lib/quiet-topic.ts';
import { hasTails } from '../../lib/tails.ts';
import { until } from '../../lib/wait.ts';
import { Workload, untilHandedBack } from '../../lib/workload.ts';
import { injureAny, remember, type Injury } from './injury.ts';
import { QUIET_TOPIC, healingTable, injureRunning, type Healing } from './running.ts';

const TOPIC = 'injured';
const PARTITIONS = 4;
/** On Linux, every third injury of a running broker hits the closed files of a quiet replica. */
const QUIET_EVERY = process.platform === 'linux' ? 3 : Infinity;
/** Brokers scrub their logs at this interval, so damage is found in the round that caused it. */
const SCRUB_INTERVAL_MS = 500;
/** A scrub pass that ends this long after the damage also began after it. */
const PASS_MS = 3_000;
/**
 * Time limit for recovery without help. It is long because a replica that is damaged repeatedly is
 * copied again only after increasing delays.
 */
const WHOLE_MS = 240_000;

const { values } = parseArgs({
  options: {
    count: { type: 'string', default: '200' },
    restarts: { type: 'string', default: '0' },
    seed: { type: 'string', default: '1' },
    rate: { type: 'string', default: '300' },
    json: { type: 'string' },
    keep: { type: 'boolean', default: false },
  },
});

type Moment = 'killed' | 'stopped';

interface Row {
  readonly broker: number;
  readonly moment: Moment;
  readonly injury: Injury;
  /**
   * `went on`: the broker recovered by itself. `wiped`: it stopped, and its data had to be wiped.
   */
  readonly outcome: 'went on' | 'wiped';
  readonly wholeMs: number;
  /** What the broker logged about the damage. Undefined: nothing. */
  readonly line: string | undefined;
}

const prng = new Prng(values.seed);
const { transport } = createIoPorts({ logger: { level: 'silent' } });
const memory = mkdtempSync(join(tmpdir(), 'relevo-older-'));
const healings: Healing[] = [];
const rows: Row[] = [];
const problems: string[] = [];
let killsWithTails = 0;
const cluster = await TestCluster.start({
  settings: {
    'replica.quiet.ms': 1000,
    'log.segment.bytes': 128 * 1024,
    'log.scrub.interval.ms': SCRUB_INTERVAL_MS,
    'log.scrub.io.max.bytes.per.second': 64 * 1024 * 1024,
  },
});
const relevo = await Relevo.connect({ brokers: cluster.bootstrap });
await relevo.admin.createTopic({ topic: TOPIC, partitions: PARTITIONS, replicationFactor: 3 });
const quiet = new QuietTopic(relevo, cluster.brokers, QUIET_TOPIC);
await quiet.create(3);
const ratePerSecond = Number(values.rate);
const workload = new Workload(relevo, { topic: TOPIC, partitions: PARTITIONS, ratePerSecond });
workload.start();
await until('the first acknowledgements', () => workload.acks.length > 2 * ratePerSecond, {
  deadlineMs: 60_000,
});
try {
  for (let round = 1; round <= Number(values.count); round++) {
    const random = prng.split(`running/${round}`);
    const healing: Healing =
      round % QUIET_EVERY === 0
        ? { ...(await quiet.injure(random)), place: 'quiet segment' }
        : await injureRunning(random, { cluster, relevo, topic: TOPIC });
    healings.push(healing);
    const { broker, file, kind, at, healedMs, isCopied } = healing;
    console.log(
      `${String(round).padStart(3)}  broker ${broker}: ${file} ${kind} at ${at}` +
        ` -> ${isCopied ? 'copied again' : 'repaired'} after ${Math.round(healedMs)} ms`,
    );
  }
  for (const broker of cluster.brokers) {
    if ((await metricOf(broker, 'relevo_damage_reports_total')) > 0) {
      problems.push(`broker ${broker.id} has sent damaged batches`);
    }
  }
  for (let round = 1; round <= Number(values.restarts); round++) {
    const row = await injureOne(prng.split(`round/${round}`), round);
    rows.push(row);
    const { broker, moment, injury, outcome, wholeMs, line } = row;
    console.log(
      `${String(round).padStart(3)}  broker ${broker} ${moment}: ${injury.file} ${injury.kind} at ${injury.at}` +
        ` -> ${outcome}, healthy after ${(wholeMs / 1000).toFixed(1)} s; ${line ?? 'nothing logged'}`,
    );
    if (problems.length > 0) break;
  }
  await workload.stop();
  await quiet.verify();
  const verdict = await workload.verify(relevo);
  for (const name of [
    'failed',
    'lost',
    'duplicated',
    'reordered',
    'misplaced',
    'consumerAnomalies',
  ] as const) {
    if (verdict[name] > 0) problems.push(`${name}: ${verdict[name]} of ${verdict.acked} records`);
  }
  problems.push(...workload.consumerErrors);
  await relevo.close();
  for (const broker of cluster.brokers) await broker.stop();
  for (const broker of cluster.brokers) problems.push(...verifyFiles(broker));
  if (healings.length > 0) console.log(healingTable(healings));
  if (rows.length > 0) console.log(restartTable());
  const kills = rows.filter(({ moment }) => moment === 'killed').length;
  if (kills > 0) console.log(`${killsWithTails} of ${kills} kills left unwritten tails`);
  console.log(
    `${healings.length + rows.length} injuries, ${verdict.acked} records acknowledged, ${verdict.lost} lost`,
  );
} catch (error) {
  problems.push(error instanceof Error ? (error.stack ?? error.message) : String(error));
} finally {
  await cluster.destroy({ keep: problems.length > 0 || values.keep });
  rmSync(memory, { recursive: true, force: true });
}
for (const problem of problems) console.error(`PROBLEM ${problem}`);
if (problems.length > 0) console.error(`data and logs were kept in ${cluster.directory}`);
writeJson(values.json, { healings, rows, problems });
process.exit(problems.length > 0 ? 1 : 0);

async function injureOne(random: Prng, round: number): Promise<Row> {
  const broker = random.pick(cluster.brokers);
  const data = join(cluster.directory, `broker-${broker.id}`);
  const olderFrom = join(memory, String(broker.id));
  if (round % 3 === 1) remember(data, olderFrom);
  const moment = random.pick<Moment>(['killed', 'stopped']);
  const linesBefore = broker.logText().length;
  if (moment === 'killed') await broker.kill();
  if (moment === 'killed' && hasTails(data)) killsWithTails++;
  if (moment === 'stopped') await broker.stop();
  const injury = injureAny(random, data, olderFrom);
  const injuredMs = nowMs();
  broker.start();
  let outcome: Row['outcome'] = 'went on';
  const said = (): string => broker.logText().slice(linesBefore);
  for (;;) {
    const whole = await wholeAgain(broker, injuredMs);
    if (whole) break;
    if (broker.running) {
      problems.push(
        `round ${round}: broker ${broker.id} is running, but the cluster does not recover`,
      );
      break;
    }
    if (outcome === 'wiped') {
      problems.push(`round ${round}: broker ${broker.id} does not recover after a wipe`);
      break;
    }
    outcome = 'wiped';
    rmSync(data, { recursive: true, force: true });
    broker.start();
  }
  const line = complaint(said(), outcome);
  const wholeMs = nowMs() - injuredMs;
  return { broker: broker.id, moment, injury, outcome, wholeMs, line };
}

/** Waits for recovery. False: the broker stopped, or time is up. */
async function wholeAgain(broker: BrokerProcess, injuredMs: number): Promise<boolean> {
  try {
    await until(
      'the broker to return every record',
      async () => {
        if (!broker.running) return true;
        await allScrubbedSince(broker, injuredMs);
        await untilHandedBack(relevo, 5_000);
        await readAll(broker.address);
        return broker.running;
      },
      { deadlineMs: WHOLE_MS, everyMs: 200 },
    );
    return broker.running;
  } catch (error) {
    console.error(error instanceof Error ? error.message : error);
    return false;
  }
}

async function metricOf(broker: BrokerProcess, name: string): Promise<number> {
  const text = await (await fetch(`http://${broker.httpAddress}/metrics`)).text();
  return Number(new RegExp(`^${name}(?:{.*})? (.+)$`, 'm').exec(text)?.[1]);
}

/** Rejects while the broker has a log that it has not scrubbed completely since then. */
async function allScrubbedSince(broker: BrokerProcess, sinceMs: number): Promise<void> {
  const ageMs = 1000 * (await metricOf(broker, 'relevo_scrub_oldest_pass_age_seconds'));
  if (ageMs < nowMs() - sinceMs - PASS_MS) return;
  throw new Error(`broker ${broker.id} has a log whose last full scrub is ${ageMs} ms old`);
}

/**
 * Reads the topic with a plain call to one broker. Each record must be the next of its partition.
 */
async function readAll(address: string): Promise<void> {
  const channel = transport.dial(address);
  const next = new Map<number, number>();
  try {
    await new Promise<void>((resolve, reject) => {
      channel.subscribe(
        FetchService.consume,
        consumeRequest({ topic: TOPIC, from: { case: 'earliest', value: true }, stopAtEnd: true }),
        {
          onMessage: ({ records }) => {
            for (const { partition, offset, value } of records) {
              const [from, sequence, filler] = Buffer.from(value ?? [])
                .toString()
                .split(':');
              const expected = next.get(partition) ?? 0;
              if (
                from !== `${partition}` ||
                Number(sequence) !== expected ||
                !/^x+$/.test(filler ?? '')
              ) {
                problems.push(
                  `${address} served ${from}:${sequence} in partition ${partition} at offset ${offset}, expected ${expected}`,
                );
              }
              next.set(partition, Number(sequence) + 1);
            }
          },
          onEnd: (error) => (error === undefined ? resolve() : reject(error)),
        },
      );
    });
  } finally {
    channel.close();
  }
}

/**
 * The line that tells an operator about the damage: the last one of a broker that stopped,
 * otherwise the first warning.
 */
function complaint(text: string, outcome: Row['outcome']): string | undefined {
  const lines = text.split('\n').filter((line) => line !== '');
  const plain = lines.filter((line) => !line.startsWith('{')).at(-1);
  if (outcome === 'wiped' && plain !== undefined) return plain;
  for (const line of lines) {
    if (!line.startsWith('{')) continue;
    const { level, event, error, reason, why } = JSON.parse(line) as Record<string, string>;
    if (level !== 'warn' && level !== 'error') continue;
    if (!/damage|corrupt|rebuil|offline|incarnation|missing|lost|identity|set aside/i.test(line))
      continue;
    return `${event}: ${error ?? reason ?? why ?? ''}`;
  }
  return undefined;
}

function verifyFiles(broker: BrokerProcess): string[] {
  const data = join(cluster.directory, `broker-${broker.id}`);
  try {
    execFileSync(process.execPath, [CLI, 'log', 'verify', data], { encoding: 'utf8' });
    return [];
  } catch (error) {
    const { stdout = '', stderr = '' } = error as { stdout?: string; stderr?: string };
    return [`broker ${broker.id}: log verify reports ${`${stdout}${stderr}`.trim().slice(0, 600)}`];
  }
}

function restartTable(): string {
  const table = new Table({
    head: ['injury', 'moment', 'times', 'reported', 'wiped', 'longest recovery, s'],
  });
  const groups = new Map<string, Row[]>();
  for (const row of rows) {
    const key = `${row.injury.kind}|${row.moment}`;
    groups.set(key, [...(groups.get(key) ?? []), row]);
  }
  for (const [key, group] of [...groups].toSorted(([a], [b]) => a.localeCompare(b))) {
    const [kind, moment] = key.split('|');
    table.push([
      kind,
      moment,
      group.length,
      group.filter(({ line }) => line !== undefined).length,
      group.filter(({ outcome }) => outcome === 'wiped').length,
      (Math.max(...group.map(({ wholeMs }) => wholeMs)) / 1000).toFixed(1),
    ]);
  }
  return table.toString();
}
