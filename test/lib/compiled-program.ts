/** Fault runs start their programs hundreds of times, and with tsx each start takes four times the CPU time. */
import { mkdirSync, renameSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { buildSync } from 'esbuild';
import { ROOT } from './paths.ts';

const compiled = new Set<string>();

/** The path of a script that plain Node.js runs on the built packages. In it, `import.meta` names the script. */
export function compiledProgram(file: string): string {
  const script = join(ROOT, 'node_modules/.cache/relevo/programs', `${relative(ROOT, file)}.mjs`);
  if (compiled.has(script)) return script;
  const { outputFiles } = buildSync({
    entryPoints: [file],
    bundle: true,
    packages: 'external',
    platform: 'node',
    format: 'esm',
    write: false,
  });
  mkdirSync(dirname(script), { recursive: true });
  // Another run may be reading the file.
  writeFileSync(`${script}.${process.pid}`, outputFiles[0].text);
  renameSync(`${script}.${process.pid}`, script);
  compiled.add(script);
  return script;
}
