/**
 * `prettier --check`, with a cache that all clones share. Prettier needs minutes for the repository, and its own cache
 * is of no use in a fresh clone, because it has absolute paths.
 */
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { check, getFileInfo, resolveConfig, version } from 'prettier';
import { ROOT, TEST_CACHE } from '../lib/paths.ts';
import { Sources } from './sources.ts';

/** Has an empty file for each text that has passed, named by a hash of all that decides the verdict. */
const PASSED = join(TEST_CACHE, 'formatted');

mkdirSync(PASSED, { recursive: true });
for (const path of new Sources(ROOT, []).files()) {
  const problem = await problemOf(path).catch(String);
  if (problem === undefined) continue;
  console.log(`${path}: ${problem}`);
  process.exitCode = 1;
}

async function problemOf(path: string): Promise<string | undefined> {
  const filepath = join(ROOT, path);
  if (!existsSync(filepath)) return undefined;
  const ignorePath = join(ROOT, '.prettierignore');
  const { ignored, inferredParser } = await getFileInfo(filepath, { ignorePath });
  if (ignored || inferredParser === null) return undefined;
  const options = await resolveConfig(filepath, { editorconfig: true });
  const text = readFileSync(filepath, 'utf8');
  const hash = createHash('sha256').update(JSON.stringify([version, options, path, text]));
  const mark = join(PASSED, hash.digest('hex'));
  if (existsSync(mark)) return undefined;
  if (!(await check(text, { ...options, filepath }))) return 'not formatted; run npm run format';
  writeFileSync(mark, '');
  return undefined;
}
