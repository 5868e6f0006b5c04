/**
 * `npm run suite -- tour`
 *
 * Runs every block of the README and then of the tour, in order and on one cluster, and checks what their text promises.
 * Uses the ports of `npm start`. The commands with grpcurl need it on the PATH, or Go to install it, and those with kcat need
 * kcat; otherwise they are skipped.
 */
import assert from 'node:assert/strict';
import { execFileSync, spawn, spawnSync, type ChildProcess } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join } from 'node:path';
import { Relevo } from '@relevo/client';
import { fromGoProxy, installed } from '../../interop/install.ts';
import { ROOT } from '../../lib/paths.ts';
import { atExit } from '../../lib/at-exit.ts';
import { until } from '../../lib/wait.ts';

const PAGES = ['README.md', 'docs/start/tour.md'];
const BLOCK = /^```(sh|ts)\n([\s\S]*?)^```/gm;
/** How long a command runs that only ends with Ctrl-C. */
const ENDLESS_S = 5;
/** Runs such a command. `timeout` exits with 124 after its signal. */
const INTERRUPTED = `interrupted() { timeout -s INT ${ENDLESS_S} "$@" </dev/null || (($? == 124)); }`;
/** Runs such a command until it has printed something. SIGALRM makes `timeout` send its signal now. */
const ANSWERED = `answered() {
  : >printed
  timeout -s INT 120 "$@" </dev/null >printed &
  while [[ ! -s printed ]] && kill -0 $!; do sleep 0.2; done
  kill -ALRM $!
  wait $! || (($? == 124))
  cat printed
}`;
/** Runs the processor of the examples until it has written an output. */
const UNTIL_INVOICE = `const running = $1;
for await (const _ of relevo.consumer({ topics: ['invoices'], from: 'earliest' })) break;
await processor.close();
await running;
await relevo.close();`;
const BLOCK_MAX_MS = 300_000;

const home = mkdtempSync(join(tmpdir(), 'relevo-tour-'));
symlinkSync(join(ROOT, 'node_modules'), join(home, 'node_modules'));
const env = { ...process.env };
let running: ChildProcess | undefined;

/** Brokers that the reader starts in a terminal of their own are ended by their path. */
const endBrokers = (signal: string): void => {
  spawnSync('pkill', [`-${signal}`, '-f', home]);
};
atExit(() => {
  endBrokers('KILL');
  rmSync(home, { recursive: true, force: true, maxRetries: 10 });
});

async function start(): Promise<void> {
  if (running !== undefined) return;
  const child = spawn('npx', ['relevo', 'start'], { cwd: home, env, detached: true });
  let output = '';
  for (const stream of [child.stdout, child.stderr]) {
    stream.on('data', (chunk: Buffer) => (output += chunk.toString()));
  }
  const state = (): string => output;
  running = child;
  await until('relevo start', () => output.includes('brokers ready'), { state });
}

async function stop(): Promise<void> {
  const { pid } = running ?? {};
  if (pid === undefined) return;
  // Like Ctrl-C. Processes in the background of a script ignore SIGINT.
  process.kill(-Number(pid), 'SIGINT');
  endBrokers('TERM');
  const isGone = (): boolean => spawnSync('pgrep', ['-f', home]).status !== 0;
  await until('the end of all brokers', isGone);
  const hasEnded = (): boolean => running?.exitCode !== null || running.signalCode !== null;
  await until('the end of relevo start', hasEnded);
  running = undefined;
}

/** The broker that the reader has restarted leads its partitions again. */
async function untilHealthy(): Promise<void> {
  const check = ['relevo', 'cluster', 'status', '--check'];
  const state = (): string => spawnSync('npx', check, { cwd: home, env }).stdout.toString();
  const isHealthy = (): boolean => spawnSync('npx', check, { cwd: home, env }).status === 0;
  await until('a healthy cluster', isHealthy, { everyMs: 500, state });
}

/** What the reader types, with an end to commands that run until Ctrl-C. */
function typed(block: string): string {
  return block
    .replaceAll(/^npx relevo (?=.*--share)/gm, 'answered npx relevo ')
    .replaceAll(/^npx relevo (?=.*--(?:follow|watch))/gm, 'interrupted npx relevo ')
    .replaceAll(/^(npx relevo broker .*)$/gm, '$1 >/dev/null 2>&1 &')
    .replaceAll(/\bpkill -9 -f data\//g, `pkill -9 -f ${home}/data/`);
}

/** Installs grpcurl if possible. */
function hasGrpcurl(): boolean {
  if (spawnSync('grpcurl', ['-version'], { env }).status === 0) return true;
  const tool = fromGoProxy('github.com/fullstorydev/grpcurl/cmd/grpcurl', 'v1.9.4');
  const found = installed('grpcurl', tool);
  if ('missing' in found) return false;
  env['PATH'] = [dirname(found.command[0]), env['PATH']].join(delimiter);
  return true;
}

function run(program: string, args: string[], input = ''): string {
  const output = execFileSync(program, args, {
    cwd: home,
    env,
    input,
    encoding: 'utf8',
    timeout: BLOCK_MAX_MS,
  });
  console.log(output);
  return output;
}

const shell = (block: string): string =>
  run('bash', ['-s'], `set -e -o pipefail\n${INTERRUPTED}\n${ANSWERED}\n${typed(block)}`);

function runProgram(block: string): string {
  // `npm run suite -- packages` covers the installation. Here the packages have their names in the workspace.
  const code = block
    .replaceAll("from 'relevo/", "from '@relevo/")
    .replace(/await (processor\.run\([^]*\));/, UNTIL_INVOICE);
  writeFileSync(join(home, 'first.mts'), code);
  // A service runs until Ctrl-C.
  if (code.includes('SIGINT')) return shell('answered npx tsx first.mts');
  return run('npx', ['tsx', 'first.mts']);
}

async function withAdmin(ask) {
  const relevo = await Relevo.connect({ bootstrap: 'localhost:9093', logLevel: 'silent' });
  return ask(relevo.admin).finally(() => relevo.close());
}

async function killBroker(block: string): Promise<void> {
  const leaders = async () =>
    (await withAdmin((admin) => admin.describeTopic('orders'))).partitions.map(
      ({ leader }) => leader,
    );
  assert.ok((await leaders()).includes(2), 'broker 2 leads nothing, so its death shows nothing');
  shell(block);
  await until('new leaders', async () => (await leaders()).every((id) => id === 1 || id === 3));
}

/** The consumers run while the reader types the next block. */
async function shareWork(consume: string, produce: string): Promise<void> {
  const outputs = ['', ''];
  const terminals = outputs.map((_, at) => {
    const child = spawn('bash', ['-c', consume], { cwd: home, env, detached: true });
    child.stdout.on('data', (chunk) => (outputs[at] += chunk));
    return child;
  });
  try {
    await until('two members', async () => {
      const { members, state } = await withAdmin((admin) => admin.describeGroup('billing'));
      return members.length === 2 && state === 'Stable';
    });
    shell(produce);
    await until(
      'records in both terminals',
      () => outputs.every((text) => text.includes('order-')),
      { state: () => outputs },
    );
  } finally {
    for (const { pid } of terminals) process.kill(-Number(pid), 'SIGINT');
  }
}

function missingFor(block: string): string | undefined {
  if (block.includes('grpcurl') && !hasGrpcurl()) return 'grpcurl, or Go to install it';
  return block.includes('kcat') && spawnSync('kcat', ['-V'], { env }).status !== 0
    ? 'kcat'
    : undefined;
}

const blocks = PAGES.flatMap((page) => [...readFileSync(join(ROOT, page), 'utf8').matchAll(BLOCK)]);
let printed = '';
for (let at = 0; at < blocks.length; at++) {
  const [, language, block] = blocks[at];
  console.log(block);
  if (block.includes('relevo log ')) await stop();
  const missing = missingFor(block);
  if (missing !== undefined) console.log(`SKIPPED: needs ${missing}`);
  else if (language === 'ts') printed = runProgram(block);
  else if (block.startsWith('npm start')) await start();
  else if (block.includes('tsx first.mts')) assert.match(printed, /paid/);
  else if (block.startsWith('curl')) assert.match(shell(block), /"offset"/);
  else if (block.startsWith('pkill')) await killBroker(block);
  else if (block.includes('--group billing')) await shareWork(block, blocks[++at][2]);
  else if (block.includes('--share')) assert.match(shell(block), /^welcome$/m);
  else shell(block);
  if (block.includes('relevo broker ')) await untilHealthy();
}
await stop();
assert.ok(blocks.length > 0);
console.log(`all ${blocks.length} blocks of the README and the tour work`);
process.exit(0);
