/** What a user of Node.js can choose from: the SDK on Relevo, and Kafka's clients on Kafka, both as shipped. */
import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { fromNpm, installed, type Installation } from '../../interop/install.ts';
import { NODE_RDKAFKA } from '../../interop/node-rdkafka.ts';
import type { Figures } from '../../lib/figures.ts';
import type { LineProcess } from '../../lib/line-process.ts';
import { ROOT } from '../../lib/paths.ts';
import { shown } from '../comparison.ts';
import { createTopic, deleteTopic, replicasOn } from '../kafka-admin.ts';
import { PARTITIONS } from '../systems.ts';
import { warmKafka, warmVersions } from './java-rows.ts';
import { options, sized, systems } from './options.ts';
import { eachOf, shared, type Plan, type PreparedRow, type Stage } from './stage.ts';

const PROGRAM = join(import.meta.dirname, 'node-clients.mjs');
const inFolder = (name: string): Installation => ({
  ...fromNpm('', name),
  command: (folder) => [folder],
});
const INSTALLATIONS = {
  kafkajs: inFolder('kafkajs@2.2.4'),
  '@platformatic/kafka': inFolder('@platformatic/kafka@2.20.0'),
  ...(!options.quick && { 'node-rdkafka': NODE_RDKAFKA }),
};
const ARRAYS = { action: 'send', callers: 4, perCall: 500 };
const SEND_MS = 2000;
const READ_RECORDS = 200_000;
const FIRST_READ = { action: 'read', records: sized(300_000) };
/** About 200 MB. */
const KEPT_OBJECTS = 2_000_000;
const TIMEOUT_MS = 180_000;

export const NODE_ROWS: Plan = {
  'node-arrays': (stage) => row(stage, { ...ARRAYS, ms: sized(SEND_MS) }),
  'node-200-callers': (stage) =>
    row(stage, { action: 'send', callers: 200, perCall: 1, ms: sized(SEND_MS) }),
  'node-consume': (stage) => row(stage, { action: 'read', records: sized(READ_RECORDS) }),
  'node-consume-first': (stage) => row(stage, FIRST_READ, freshClients),
  'node-consume-large-heap': (stage) =>
    row(stage, { ...FIRST_READ, keptObjects: sized(KEPT_OBJECTS) }, freshClients),
};

type Program = readonly [folder: string, name: string, brokers: string];
type Client = (request: object) => Promise<Figures>;

async function row(
  stage: Stage,
  load: Readonly<Record<string, unknown>>,
  clientsOf = lastingClients,
): Promise<PreparedRow> {
  const all = await clientsOf(stage);
  const topic = randomUUID();
  const clusters = [
    ...new Set([...Object.values(await warmVersions(stage)), await theirBrokers(stage)]),
  ];
  for (const { kafka } of clusters)
    await createTopic(kafka, {
      name: topic,
      numPartitions: PARTITIONS,
      replicationFactor: replicasOn(kafka),
      configs: [],
    });
  const isReadOnly = load.action === 'read';
  for (const writer of isReadOnly ? [all.Relevo, all.before, all.kafkajs] : [])
    await writer?.({ ...ARRAYS, topic, records: load.records });
  return {
    isReadOnly,
    keepsTopics: true,
    runs: eachOf(all, (client) => client({ ...load, topic })),
    bars: [...Object.keys(INSTALLATIONS), 'before'].map((name) => shown('recordsPerS', name)),
    end: () => Promise.all(clusters.map(({ kafka }) => deleteTopic(kafka, topic))),
  };
}

/** Relevo can stand in for Kafka to show that the other clients work. */
const theirBrokers = async (stage: Stage) =>
  options.quick && !systems.has('Kafka') ? (await warmVersions(stage)).Relevo : warmKafka(stage);

const programs = shared(async (stage) => {
  const { Relevo: own, before } = await warmVersions(stage);
  const { kafka } = await theirBrokers(stage);
  const all: Record<string, Program> = {
    Relevo: [ROOT, '@relevo/client', String(own.cluster.bootstrap)],
  };
  if (stage.beforeRoot !== undefined)
    all.before = [stage.beforeRoot, '@relevo/client', String(before.cluster.bootstrap)];
  for (const [name, installation] of Object.entries(INSTALLATIONS)) {
    const found = installed(`bench/${name}`, installation);
    if ('missing' in found) console.log(`SKIPPED: ${name}, because ${found.missing}`);
    else all[name] = [found.command[0], name, kafka];
  }
  return all;
});

const lastingClients = shared((stage) =>
  eachProgram(stage, (program) => {
    const started = stage.startNode(PROGRAM, ...program);
    return (request) => ask(started, program, request);
  }),
);

/** Each request gets a new process, in which nothing is compiled yet. */
const freshClients = (stage: Stage) =>
  eachProgram(stage, (program) => (request) => {
    const started = stage.startNode(PROGRAM, ...program);
    return ask(started, program, request).finally(() => started.signal('SIGKILL'));
  });

async function eachProgram(stage: Stage, clientOf: (program: Program) => Client) {
  const all = Object.entries(await programs(stage));
  return Object.fromEntries(all.map(([name, program]) => [name, clientOf(program)]));
}

async function ask(started: LineProcess, [, name]: Program, request: object): Promise<Figures> {
  const timer = setTimeout(() => started.signal('SIGKILL'), TIMEOUT_MS);
  const { answer, error } = JSON.parse(await started.ask(JSON.stringify(request)));
  clearTimeout(timer);
  if (error !== undefined) throw new Error(`${name} failed: ${error}`);
  return answer;
}
