/**
 * `npm run tour`
 *
 * Runs every command of the README's tour in a temporary directory, and then its examples of the SDK, so that they stay correct.
 * Uses the ports of `npm start`. The commands with grpcurl need it on the PATH, or Go to install it, and those with kcat need
 * kcat; otherwise they are skipped.
 */
import { spawn, spawnSync, type ChildProcess } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { ROOT } from '../../lib/paths.ts';
import { atExit } from '../../lib/at-exit.ts';
import { until } from '../../lib/wait.ts';

const GO_TOOLS = join(ROOT, 'node_modules', '.cache', 'go');
const SECTION = /^## A tour in ten minutes\n([\s\S]*?)^## /m;
const BLOCK = /^```sh\n([\s\S]*?)^```/gm;
const SDK_SECTION = /^## The SDK\n([\s\S]*?)^## /m;
const SDK_BLOCK = /^```ts\n([\s\S]*?)^```/gm;
/** How long a command runs that only ends with Ctrl-C. */
const ENDLESS_S = 5;
/** Runs such a command. `timeout` exits with 124 after its signal. */
const INTERRUPTED = `interrupted() { timeout -s INT ${ENDLESS_S} "$@" </dev/null || (($? == 124)); }`;
/** Stands for the id that the reader gets from InitProducerId. */
const PRODUCER_ID = '2099302421';
/** Runs the processor of the examples until it has written an output. */
const UNTIL_INVOICE = `const running = processor.run();
for await (const _ of relevo.consumer({ topics: ['invoices'], from: 'earliest' })) break;
await processor.close();
await running;`;
const EXAMPLE_MAX_MS = 60_000;

const home = mkdtempSync(join(tmpdir(), 'relevo-tour-'));
symlinkSync(join(ROOT, 'node_modules'), join(home, 'node_modules'));
const env = { ...process.env, PATH: [GO_TOOLS, process.env['PATH']].join(delimiter) };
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
  process.kill(-pid, 'SIGINT');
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
  return (
    block
      .replaceAll(/^npx relevo (?=.*--(?:follow|watch))/gm, 'interrupted npx relevo ')
      .replaceAll(/^(npx relevo broker .*)$/gm, '$1 >/dev/null 2>&1 &')
      // It refuses a log without damage.
      .replaceAll(/^(npx relevo log accept-loss .*?)(?= *#)/gm, '! $1')
      .replaceAll(/\bpkill -9 -f data\//g, `pkill -9 -f ${home}/data/`)
  );
}

/** Installs grpcurl if possible. */
function hasGrpcurl(): boolean {
  if (spawnSync('grpcurl', ['-version'], { env }).status === 0) return true;
  const tool = 'github.com/fullstorydev/grpcurl/cmd/grpcurl@v1.9.4';
  const installed = spawnSync('go', ['install', tool], { env: { ...env, GOBIN: GO_TOOLS } });
  return installed.status === 0;
}

/** An example without imports continues the one before it. Returns how many programs failed. */
function runSdkExamples(readme: string): number {
  const blocks = [...(SDK_SECTION.exec(readme)?.[1] ?? '').matchAll(SDK_BLOCK)];
  const text = blocks.map(([, code = '']) => (code.startsWith('import') ? `\f${code}` : code));
  const programs = text.join('').split('\f').slice(1);
  const failed = programs.filter((program) => {
    const file = join(home, 'example.mjs');
    const code = program
      // Their names in this workspace.
      .replaceAll("from 'relevo/", "from '@relevo/")
      .replace('await processor.run();', UNTIL_INVOICE);
    writeFileSync(file, `${code}\nawait relevo.close();`);
    const args = ['--import', 'tsx', '--conditions=@relevo/source', file];
    const options = { cwd: home, encoding: 'utf8', timeout: EXAMPLE_MAX_MS } as const;
    const { status, stdout, stderr } = spawnSync(process.execPath, args, options);
    console.log(`${program}\n${stdout}${stderr}${status === 0 ? '' : 'FAILED'}`);
    return status !== 0;
  });
  return programs.length === 0 ? 1 : failed.length;
}

async function main(): Promise<number> {
  const readme = readFileSync(join(ROOT, 'README.md'), 'utf8');
  const blocks = [...(SECTION.exec(readme)?.[1] ?? '').matchAll(BLOCK)].map(
    ([, text = '']) => text,
  );
  let producerId = '';
  let failed = blocks.length === 0 ? 1 : 0;
  const withGrpcurl = hasGrpcurl();
  for (const block of blocks) {
    if (block.includes('grpcurl') && !withGrpcurl) {
      console.log(`SKIPPED: needs grpcurl, or Go to install it:\n${block}`);
      continue;
    }
    if (block.includes('kcat') && spawnSync('kcat', ['-V'], { env }).status !== 0) {
      console.log(`SKIPPED: needs kcat:\n${block}`);
      continue;
    }
    await (block.includes('relevo log ') ? stop() : start());
    const script = typed(block);
    // The id is only known after the first of its commands.
    const parts = script.includes(PRODUCER_ID) ? script.split(/^(?=grpcurl)/m) : [script];
    for (const part of parts) {
      const command = part.replaceAll(
        `"producer_id":${PRODUCER_ID}`,
        `"producer_id":${producerId}`,
      );
      const { status, stdout, stderr } = spawnSync('bash', ['-s'], {
        ...{
          cwd: home,
          env,
          encoding: 'utf8',
          input: `set -e -o pipefail\n${INTERRUPTED}\n${command}`,
        },
      });
      console.log(`${command.trim()}\n${stdout}${stderr}`);
      producerId = /"producerId": "(\d+)"/.exec(stdout)?.[1] ?? producerId;
      if (status === 0) continue;
      console.log(`FAILED with exit code ${status}`);
      failed++;
    }
    if (block.includes('relevo broker ')) await untilHealthy();
  }
  await start();
  failed += runSdkExamples(readme);
  await stop();
  console.log(
    `${blocks.length} blocks of the README's tour and its examples of the SDK, ${failed} failed`,
  );
  return failed === 0 ? 0 : 1;
}

process.exit(await main());
