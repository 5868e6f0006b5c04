/** Runs kcat for each request. Arguments: the program, and the brokers. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join as pathOf } from 'node:path';
import { createInterface } from 'node:readline';
import { Inbox, LOGIN, bytesOf, serve } from './lines.mjs';

const [program, servers] = process.argv.slice(2);
const optionsOf = (settings) =>
  Object.entries(settings).flatMap(([name, value]) => ['-X', `${name}=${value}`]);

function start(...args) {
  const child = spawn(program, ['-b', servers, ...optionsOf(LOGIN), ...args], {
    stdio: ['pipe', 'pipe', 'pipe'],
  });
  child.stdin.on('error', () => undefined);
  return child;
}

/** Returns its output, with a character for each byte. */
async function kcat(...args) {
  const child = start(...args);
  child.stdin.end();
  child.stderr.pipe(process.stderr, { end: false });
  let printed = '';
  child.stdout.setEncoding('latin1').on('data', (text) => (printed += text));
  const [code] = await once(child, 'close');
  if (code !== 0) throw new Error(`kcat ${args.join(' ')} ended with ${code}: ${printed}`);
  return printed;
}

const recordOf = (line) => {
  const { partition, offset, ts: timestamp, key, payload: value, headers = [] } = JSON.parse(line);
  const pairs = headers.flatMap((name, at) => (at % 2 === 0 ? [[name, headers[at + 1]]] : []));
  return { partition, offset, timestamp, key, value, headers: pairs };
};

/** A key and a value in each line. */
async function produceLines(args, lines) {
  const child = start('-P', '-K', ':', ...args);
  child.stderr.pipe(process.stderr, { end: false });
  child.stdin.end(lines.map((line) => `${line}\n`).join(''), 'latin1');
  const [code] = await once(child, 'close');
  if (code !== 0) throw new Error(`kcat ended with ${code}`);
}

/** kcat has one key and one list of headers for all records that it writes. */
async function produceOne({ topic, settings }, { partition, key, value, headers = [] }) {
  if (value === null) {
    // With -Z, a line without a value gives null.
    await produceLines(['-t', topic, '-p', partition, ...settings, '-Z'], [`${key}:`]);
    return;
  }
  const folder = mkdtempSync(pathOf(tmpdir(), 'kcat-'));
  const file = pathOf(folder, 'value');
  writeFileSync(file, bytesOf(value));
  const more = headers.flatMap(([name, header]) => ['-H', `${name}=${header}`]);
  if (key !== null) more.push('-k', key);
  await kcat('-P', '-t', topic, '-p', partition, ...settings, ...more, file);
  rmSync(folder, { recursive: true });
}

async function produce({ topic, records, compression = 'none', idempotent = false }) {
  const settings = ['-z', compression, '-X', `enable.idempotence=${idempotent}`];
  if (!records.every(({ headers, key }) => headers === undefined && key !== null)) {
    for (const record of records) await produceOne({ topic, settings }, record);
    return null;
  }
  const partitions = new Map(records.map(({ partition }) => [partition, []]));
  for (const record of records) partitions.get(record.partition).push(record);
  await Promise.all(
    [...partitions].map(async ([partition, its]) => {
      const lines = its.map(({ key, value }) => `${key}:${value}`);
      await produceLines(['-t', topic, '-p', partition, ...settings], lines);
    }),
  );
  return null;
}

let member;
function join({ group, topic }) {
  const settings = {
    'session.timeout.ms': 6000,
    'heartbeat.interval.ms': 500,
    'auto.offset.reset': 'earliest',
    'partition.assignment.strategy': 'range',
  };
  // Without -E, kcat ends when it has lost its connection to each broker once.
  const child = start('-G', group, ...optionsOf(settings), '-E', '-J', '-u', topic);
  member = { child, inbox: new Inbox(), partitions: [] };
  createInterface({ input: child.stdout.setEncoding('latin1') }).on('line', (line) => {
    void member.inbox.put([recordOf(line)]);
  });
  createInterface({ input: child.stderr }).on('line', (line) => {
    console.error(line);
    const [, change, list = ''] = /rebalanced .*: (assigned|revoked): (.*)/.exec(line) ?? [];
    if (change === undefined) return;
    const partitions = [...list.matchAll(/\[(\d+)\]/g)].map(([, partition]) => Number(partition));
    member.partitions = change === 'assigned' ? partitions : [];
  });
}

async function leave() {
  member.child.kill('SIGTERM');
  await once(member.child, 'close');
}

void serve({
  produce,
  read: async ({ topic, partition, offset, count }) => {
    const printed = await kcat(
      ...['-C', '-t', topic, '-p', partition, '-o', offset, '-c', count, '-J', '-q'],
    );
    return printed.trim().split('\n').map(recordOf);
  },
  join,
  poll: async ({ ms }) => {
    const records = await member.inbox.take(ms);
    return { records, partitions: member.partitions };
  },
  leave,
  offsetAt: async ({ topic, partition, timestamp }) => {
    const printed = await kcat('-Q', '-t', `${topic}:${partition}:${timestamp}`);
    return Number(/offset (-?\d+)/.exec(printed)[1]);
  },
  describeTopic: async ({ topic }) => {
    const { topics } = JSON.parse(await kcat('-L', '-J', '-t', topic));
    return topics[0].partitions.map(({ partition, leader, replicas }) => ({
      partition,
      leader,
      replicas: replicas.map(({ id }) => id),
    }));
  },
  topics: async () => JSON.parse(await kcat('-L', '-J')).topics.map(({ topic }) => topic),
});
