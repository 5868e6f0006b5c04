/**
 * `npm run bench -- peers [--quick] [--rounds N] [--clusters N] [--warm-ups N] [--only ROW,…] [--json FILE]
 * [--strict] [--required] [--before COMMIT|DIR] [--systems sdk,java,os,kafka,fsync]
 * [--headline] [--tls] [--warm-tools] [--commits-per-s 500] [--gib 20]`
 *
 * Compares Relevo with Apache Kafka, with another commit and with bare Node.js programs in the same
 * run. The systems of a row run at the same time, but only one has work, and the order changes from
 * round to round. test/README.md lists the rows and explains the options. --quick leaves out
 * node-rdkafka, which compiles for minutes, and starts one broker of Kafka only if --systems names it.
 *
 * Kafka needs Java and Maven. If it cannot be installed, the rows
 * that need it are skipped; with --required or CI=true this is a failure. A missed bar is only a
 * failure with --strict.
 */
import { chosen, refuse } from '../lib/command.ts';
import { compared, type Comparison } from './comparison.ts';
import { assertRoom } from './disk.ts';
import { installKafka } from './kafka.ts';
import { workspaceOf } from './other-commit.ts';
import { BEFORE_ROWS, TRANSACTION_ROWS } from './peers/before-rows.ts';
import { JAVA_ROWS } from './peers/java-rows.ts';
import { KAFKA_ROWS } from './peers/kafka-rows.ts';
import { LIBRDKAFKA_ROWS } from './peers/librdkafka-rows.ts';
import { LIMIT_ROWS, ONE_BROKER_ROWS } from './peers/limit-rows.ts';
import { NODE_ROWS } from './peers/node-rows.ts';
import { options, rounds, storedGib, warmUps } from './peers/options.ts';
import { createTls } from './peers/tls.ts';
import { Stage, type Plan } from './peers/stage.ts';
import { FEW_PARTITIONS, STEADY_ROWS } from './peers/steady-rows.ts';
import { STORED_ROWS } from './peers/stored-rows.ts';
import { SUSTAINED_ROWS } from './peers/sustained-rows.ts';

const HEADLINE_ROWS = { ...JAVA_ROWS, ...NODE_ROWS, ...LIBRDKAFKA_ROWS };
/** The rows of a plan share their clusters. */
const PLANS = [
  HEADLINE_ROWS,
  KAFKA_ROWS,
  ONE_BROKER_ROWS,
  LIMIT_ROWS,
  STEADY_ROWS,
  SUSTAINED_ROWS,
  ...(options.before === undefined ? [] : [TRANSACTION_ROWS, BEFORE_ROWS]),
  // It needs much time and disk space, so it must be asked for.
  ...(options.only === undefined ? [] : [STORED_ROWS]),
];
const NEED_KAFKA = [HEADLINE_ROWS, KAFKA_ROWS, ONE_BROKER_ROWS, SUSTAINED_ROWS, TRANSACTION_ROWS];
const USE_BEFORE = [HEADLINE_ROWS, STEADY_ROWS, SUSTAINED_ROWS, TRANSACTION_ROWS, BEFORE_ROWS];

const known = Object.fromEntries(PLANS.flatMap((plan) => Object.entries(plan)));
const asked = new Set(chosen('row', options.only, known).map(([name]) => name));
const isAsked = (plan: Plan): boolean => Object.keys(plan).some((name) => asked.has(name));

export function run(): Promise<boolean> {
  if (options.tls && [...asked].some((name) => !(name in JAVA_ROWS)))
    refuse(`--tls works only with these rows: ${Object.keys(JAVA_ROWS).join(', ')}`);
  if (isAsked(STEADY_ROWS)) asked.add(FEW_PARTITIONS);
  if (isAsked(STORED_ROWS)) assertRoom(1.3 * storedGib + 1);
  return compared(options, async (comparison) => {
    const needsKafka = NEED_KAFKA.some(isAsked);
    const tls = options.tls ? await createTls() : undefined;
    const kafka = needsKafka ? installKafka(tls?.kafka, { isQuick: options.quick }) : undefined;
    const beforeRoot = USE_BEFORE.some(isAsked) ? await workspaceOf(options.before) : undefined;
    const plans = PLANS.filter((plan) => kafka !== undefined || !NEED_KAFKA.includes(plan));
    // Starting clusters is most of the work of a quick run, so there all rows share them.
    for (const plan of options.quick ? [Object.assign({}, ...plans)] : plans) {
      const stage = new Stage(kafka, beforeRoot, tls);
      try {
        await measure(plan, stage, comparison);
      } finally {
        await stage.end();
      }
    }
    const isSkipped = needsKafka && kafka === undefined;
    return !isSkipped || !(options.required || process.env['CI'] === 'true');
  });
}

/** One row after the other: during the other rows, the records to read would leave the page cache. */
async function measure(plan: Plan, stage: Stage, comparison: Comparison): Promise<void> {
  for (const [name, prepare] of Object.entries(plan)) {
    if (!asked.has(name)) continue;
    const startMs = performance.now();
    const row = await prepare(stage);
    const bars = row.bars.filter(
      ({ system = 'Relevo', against, ratio }) =>
        system in row.runs && (against in row.runs || ratio === undefined),
    );
    await comparison.measure([{ ...row, name, bars }], { rounds, warmUps });
    await row.end?.();
    console.log(`${name} took ${Math.round((performance.now() - startMs) / 1000)} s`);
  }
}
