/**
 * `npm run check`: all checks of the source code that do not run it. A failed step does not stop
 * the others. `npm run check -- lint format` runs only the named steps.
 */
import { execFile } from 'node:child_process';
import { existsSync, readFileSync, readdirSync } from 'node:fs';
import { dirname, join, relative, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';

const ROOT = resolve(dirname(fileURLToPath(import.meta.url)), '..');
/** Packages with a generator. */
const GENERATED = ['rpc', 'kafka-protocol'];
const NODE_TS = ['--import', 'tsx', '--conditions=@relevo/source'];

const STEPS = {
  /** Types of the source. Tests are linted, but need no types. */
  types: () => tool('tsc', '-b'),
  /** Bugs, floating promises, and imports or globals that a layer may not use (.oxlintrc.json). */
  lint: () => tool('oxlint', '--type-aware', '--report-unused-disable-directives'),
  format: () => tool('oxfmt', '--check'),
  /** Unused files, exports and dependencies (knip.json). */
  dead: () => tool('knip', '--no-progress', '--no-config-hints'),
  /** The generated code must be up to date. */
  generated: () => generated(),
};

async function main(asked) {
  const unknown = asked.filter((name) => !(name in STEPS));
  if (unknown.length > 0) {
    process.stderr.write(
      `unknown check: ${unknown.join(', ')}; use one of: ${Object.keys(STEPS).join(', ')}\n`,
    );
    process.exit(2);
  }
  const names = Object.keys(STEPS).filter((name) => asked.length === 0 || asked.includes(name));
  const failed = await runInTurn(names);
  if (failed.length > 0) {
    process.stdout.write(`check failed: ${failed.join(', ')}\n`);
    process.exit(1);
  }
}

/** Returns the names of the steps that failed. */
async function runInTurn(names) {
  const failed = [];
  for (const name of names) {
    const started = performance.now();
    const { ok, output } = await STEPS[name]();
    const seconds = ((performance.now() - started) / 1000).toFixed(1);
    if (output.trim() !== '') process.stdout.write(`${output.trimEnd()}\n`);
    process.stdout.write(
      `${ok ? 'ok    ' : 'FAILED'} ${name.padEnd(10)} ${seconds.padStart(6)} s\n`,
    );
    if (!ok) failed.push(name);
  }
  return failed;
}

/** Runs a program from node_modules/.bin. */
function tool(name, ...args) {
  // On Windows these are batch files, which only a shell can run.
  return run([join('node_modules', '.bin', name), ...args].join(' '), [], { shell: true });
}

function run(program, args, options = {}) {
  return new Promise((done) => {
    execFile(
      program,
      args,
      { ...options, cwd: ROOT, maxBuffer: 64 * 1024 * 1024 },
      (error, stdout, stderr) =>
        done({ ok: error === null, output: stdout + (error?.message ?? stderr) }),
    );
  });
}

/** Runs the generators in place. Lists the files that changed and leaves them to be committed. */
async function generated() {
  const changed = [];
  for (const name of GENERATED) {
    const folder = join(ROOT, 'packages', name, 'src', 'gen');
    const before = contents(folder);
    const { ok, output } = await run(
      process.execPath,
      NODE_TS.concat(join(ROOT, 'packages', name, 'generate.ts')),
    );
    if (!ok) return { ok, output };
    const after = contents(folder);
    if (after.size === 0) return { ok: false, output: `the generator wrote nothing to ${folder}` };
    const names = new Set([...before.keys(), ...after.keys()]);
    changed.push(...[...names].filter((path) => before.get(path) !== after.get(path)));
  }
  if (changed.length === 0) return { ok: true, output: '' };
  const list = changed.join('\n  ');
  return {
    ok: false,
    output: `these generated files were out of date; commit the new versions:\n  ${list}`,
  };
}

/** All files in `folder`: relative path → text. */
function contents(folder) {
  if (!existsSync(folder)) return new Map();
  const files = readdirSync(folder, { recursive: true, withFileTypes: true }).filter((entry) =>
    entry.isFile(),
  );
  return new Map(
    files.map((entry) => {
      const path = join(entry.parentPath, entry.name);
      return [relative(ROOT, path), readFileSync(path, 'utf8')];
    }),
  );
}

await main(process.argv.slice(2));
