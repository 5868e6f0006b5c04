/**
 * `npm run bench -- mqtt [--only ROW,…] [--systems relevo,mosquitto,nats] [--rounds 3] [--seconds 4] [--quick]
 * [--profile DIR] [--json FILE]`
 *
 * Compares MQTT with Mosquitto and NATS. Each row has new servers. `--quick`
 * leaves out NATS, which takes minutes to build. `--profile` keeps CPU profiles of Relevo's brokers.
 * Needs micromamba and Go for the other systems. Fails if Relevo loses a message.
 *
 * Three Relevo brokers sync before each PUBACK, three NATS servers replicate without a sync, and one Mosquitto saves every
 * second. Clients speak MQTT 3.1.1, and publish 100 B with QoS 1.
 *
 *   publish, pipelined       1,000 publishers with 1 or 10 in flight; an offline session makes the server keep the messages
 *   deliver, deliver-qos0    1,000 subscribers of one name, with clean sessions
 *   kill                     acknowledged messages that SIGKILL of all servers loses; the page cache survives it
 *   idle                     the memory of 10,000 connections
 */
import { resolve } from 'node:path';
import { parseArgs } from 'node:util';
import Table from 'cli-table3';
import { chosen, countOf, useOwnTmpdir, writeJson } from '../../lib/command.ts';
import { median, rounded, type Figures } from '../../lib/figures.ts';
import { deliver, idle, kill, publish, type Load } from './loads.ts';
import { startNats, startPersistentMosquitto, startRelevo } from './servers.ts';

const { values } = parseArgs({
  options: {
    only: { type: 'string' },
    systems: { type: 'string' },
    rounds: { type: 'string' },
    seconds: { type: 'string' },
    quick: { type: 'boolean', default: false },
    profile: { type: 'string' },
    json: { type: 'string' },
  },
});
const clients = values.quick ? 10 : 1000;
const rounds = countOf('rounds', values.rounds ?? (values.quick ? '1' : '3'), 100);
const roundMs =
  values.quick && values.seconds === undefined
    ? 200
    : 1000 * countOf('seconds', values.seconds ?? '4', 30);
/** The rows that `--quick` leaves out differ from these only in a number. */
const only = values.only ?? (values.quick ? 'publish,deliver,kill,idle' : undefined);
const warmUps = values.quick ? 0 : 1;
const systems = chosen(
  'system',
  values.systems ?? (values.quick ? 'relevo,mosquitto' : undefined),
  {
    relevo: (row: string) => startRelevo(values.profile && resolve(values.profile, row)),
    mosquitto: startPersistentMosquitto,
    nats: startNats,
  },
);
const rows = chosen<{ load: Load; turns: number; isAlone: boolean }>('row', only, {
  publish: { load: publish(1), turns: rounds + warmUps, isAlone: false },
  pipelined: { load: publish(10), turns: rounds + warmUps, isAlone: false },
  // NATS has a Raft group for each subscriber. They would take CPU time from the other systems.
  deliver: { load: deliver(1), turns: rounds + warmUps, isAlone: true },
  'deliver-qos0': { load: deliver(0), turns: rounds + warmUps, isAlone: true },
  kill: { load: kill(values.quick ? 1000 : 10_000), turns: 1, isAlone: true },
  idle: { load: idle, turns: 1, isAlone: true },
});

/** By row and figure, then by system: the value of each round. */
const results: Record<string, Record<string, number[]>> = {};

export async function run(): Promise<boolean> {
  useOwnTmpdir('mqtt');
  let isComplete = true;
  for (const row of rows) {
    for (const group of row[1].isAlone ? systems.map((system) => [system]) : [systems]) {
      await measureInTurns(row, group).catch((error: unknown) => {
        console.error(`${row[0]} has failed:`, error);
        isComplete = false;
      });
    }
  }
  const names = systems.map(([name]) => name);
  const table = new Table({ head: ['medians', ...names, 'relevo / nats'] });
  for (const [figure, seen] of Object.entries(results)) {
    const of = (name: string) => median(seen[name] ?? []);
    const cells = [...names.map(of), of('relevo') / of('nats')];
    table.push([figure, ...cells.map((cell) => (Number.isFinite(cell) ? rounded(cell) : ''))]);
  }
  console.log(table.toString());
  writeJson(values.json, results);
  return isComplete && (results['kill lost']?.['relevo']?.[0] ?? 0) === 0;
}

/** The first of several turns is a warm-up, unless the run is quick. */
async function measureInTurns([row, { load, turns }]: (typeof rows)[0], group: typeof systems) {
  const started = [];
  const runs: [string, (ms: number) => Promise<Figures>][] = [];
  try {
    for (const [system, start] of group) {
      const servers = await start(row);
      started.push(servers);
      runs.push([system, await load(servers, clients)]);
    }
    for (let turn = 0; turn < turns; turn++) {
      const isWarmUp = turn < warmUps && turns > 1;
      for (const [system, measure] of turn % 2 === 0 ? runs : runs.toReversed()) {
        const figures = Object.entries(await measure(roundMs));
        const text = figures.map(([name, value]) => `${name} ${rounded(value)}`).join(', ');
        console.log(`${row}, ${system}${isWarmUp ? ', warm-up' : ''}: ${text}`);
        for (const [name, value] of isWarmUp ? [] : figures)
          ((results[`${row} ${name}`] ??= {})[system] ??= []).push(value);
      }
    }
  } finally {
    await Promise.all(started.map((servers) => servers.stop()));
  }
}
