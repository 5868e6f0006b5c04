/**
 * `node --import tsx --conditions=@relevo/source test/interop/recordings/main.ts
 * [--python PROGRAM] [--kafkajs FOLDER] [SCENARIO…]`
 *
 * Records how real clients share work in classic groups of Apache Kafka, for the tests of
 * `packages/coordination`. Each scenario gives a file in `packages/kafka-server/test/recordings/`,
 * with one request and its response per line. Needed only for new scenarios or clients.
 *
 * Kafka needs Java and Maven. The Python program needs `confluent-kafka`; in
 * FOLDER, `kafkajs` must be installed.
 */
import { spawn, type ChildProcess } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { ROOT } from '../../lib/paths.ts';
import { KafkaCluster } from '../../bench/kafka.ts';
import { atExit } from '../../lib/at-exit.ts';
import { RecordingProxy, type Exchange } from './recording-proxy.ts';

const OUTPUT = join(ROOT, 'packages', 'kafka-server', 'test', 'recordings');
/** The port that Kafka tells its clients. */
const PROXY_PORT = 19_099;

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    python: { type: 'string', default: 'python3' },
    kafkajs: { type: 'string', default: ROOT },
  },
});

/** A member starts, stops or is killed. Then all that run must have settled. */
type Step = readonly [action: 'start' | 'stop' | 'kill', member: string, fenced?: string];

const COMES_AND_GOES: readonly Step[] = [
  ['start', 'a'],
  ['start', 'b'],
  ['start', 'c'],
  ['stop', 'b'],
  ['kill', 'c'],
  ['stop', 'a'],
];

/** `b` and `b2` have the same instance id. The leader returns too. */
const STATIC: readonly Step[] = [
  ['start', 'a'],
  ['start', 'b'],
  ['stop', 'b'],
  ['start', 'b'],
  ['stop', 'a'],
  ['start', 'a'],
  ['start', 'b2', 'b'],
  ['kill', 'a'],
  ['stop', 'b2'],
];

/** Nothing may change for this long. */
const SETTLED_MS = 2500;
const STEP_MS_MAX = 60_000;

type Client = 'java' | 'librdkafka' | 'kafkajs';
interface Scenario {
  readonly client: Client;
  readonly strategy: 'eager' | 'cooperative';
  readonly steps: readonly Step[];
}

const SCENARIOS: Readonly<Record<string, Scenario>> = {
  'java-eager': { client: 'java', strategy: 'eager', steps: COMES_AND_GOES },
  'java-cooperative': { client: 'java', strategy: 'cooperative', steps: COMES_AND_GOES },
  'java-static': { client: 'java', strategy: 'eager', steps: STATIC },
  'librdkafka-eager': { client: 'librdkafka', strategy: 'eager', steps: COMES_AND_GOES },
  'librdkafka-cooperative': {
    client: 'librdkafka',
    strategy: 'cooperative',
    steps: COMES_AND_GOES,
  },
  'librdkafka-static': { client: 'librdkafka', strategy: 'eager', steps: STATIC },
  kafkajs: { client: 'kafkajs', strategy: 'eager', steps: COMES_AND_GOES },
};

const kafka = new KafkaCluster([
  `advertised.listeners=PLAINTEXT://127.0.0.1:${PROXY_PORT}`,
  'group.initial.rebalance.delay.ms=1000',
]);
await kafka.start(1);
const proxy = new RecordingProxy(Number(kafka.bootstrap.split(':')[1]));
await proxy.listen(PROXY_PORT);
const bootstrap = `127.0.0.1:${PROXY_PORT}`;
await kafka.tool(
  'TopicCommand',
  ...['--bootstrap-server', bootstrap, '--create', '--topic', 'orders', '--partitions', '6'],
);
const classPath = await kafka.compile(join(import.meta.dirname, 'JavaMember.java'));

mkdirSync(OUTPUT, { recursive: true });
for (const [name, scenario] of Object.entries(SCENARIOS)) {
  if (positionals.length > 0 && !positionals.includes(name)) continue;
  proxy.cut();
  await play(name, scenario);
  const exchanges = proxy.cut();
  writeFileSync(join(OUTPUT, `${name}.jsonl`), exchanges.map(lineOf).join(''));
  process.stdout.write(`${name}: ${exchanges.length} requests\n`);
}
await kafka.stop();
proxy.close();

async function play(group: string, { client, strategy, steps }: Scenario): Promise<void> {
  const members = new Map<string, ChildProcess>();
  for (const [action, member, fenced] of steps) {
    const since = proxy.exchanges.length;
    process.stdout.write(`${group}: ${action} ${member}\n`);
    if (action === 'start') {
      const instance = steps === STATIC ? [`instance-${member.slice(0, 1)}`] : [];
      const [program, ...args] = commandOf(client);
      const options = [...args, bootstrap, group, member, strategy, ...instance];
      const child = spawn(program ?? '', options, { stdio: ['pipe', 'inherit', 'inherit'] });
      child.stdin.on('error', () => undefined);
      members.set(member, child);
      atExit(() => child.kill('SIGKILL'));
    } else {
      if (action === 'stop') members.get(member)?.stdin?.write('\n');
      else members.get(member)?.kill('SIGKILL');
      members.delete(member);
    }
    members.delete(fenced ?? '');
    await settled([...members.keys()], action === 'start' ? member : undefined, since);
  }
}

async function settled(
  members: readonly string[],
  started: string | undefined,
  since: number,
): Promise<void> {
  const endMs = performance.now() + STEP_MS_MAX;
  let sinceMs = performance.now();
  while (performance.now() - sinceMs < SETTLED_MS) {
    if (performance.now() > endMs) throw new Error(`${members.join()} did not settle`);
    if (!proxy.haveSettled(members, started, since)) sinceMs = performance.now();
    await new Promise((done) => setTimeout(done, 50));
  }
}

function commandOf(client: Client): readonly string[] {
  const file = (name: string): string => join(import.meta.dirname, name);
  switch (client) {
    case 'java':
      return ['java', '-Xmx128m', '-cp', classPath, 'JavaMember'];
    case 'librdkafka':
      return [values.python, file('librdkafka_member.py')];
    case 'kafkajs':
      return [process.execPath, file('kafkajs-member.mjs'), resolve(values.kafkajs)];
  }
}

/** Bytes as Base64. */
function lineOf(exchange: Exchange): string {
  const json = JSON.stringify(exchange, (_, value: unknown) =>
    isBuffer(value) ? Buffer.from(value.data).toString('base64') : value,
  );
  return `${json}\n`;
}

/** `JSON.stringify` calls `toJSON` of a buffer first. */
function isBuffer(value: unknown): value is { readonly data: readonly number[] } {
  return typeof value === 'object' && value !== null && 'type' in value && value.type === 'Buffer';
}
