/**
 * Which files a job depends on, and what is in them now. Uncommitted and new files count, ignored ones do not.
 *
 * A job covers the paths of its row, its test files, and all that these name in a string: modules, packages of
 * the workspace, programs, pages and folders. A string that only looks like a path makes a job run too often,
 * which does no harm. Of a folder, READMEs and the test files of other jobs do not count.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, lstatSync, readFileSync, readlinkSync } from 'node:fs';
import { dirname, join, posix, relative } from 'node:path';
import { CAUSES_FILE } from './causes.ts';
import { runsFile } from './job.ts';
import type { Job, TestFile } from './job.ts';
import { LOCK_FILE, importedPackages, updatedPackages } from './locked-packages.ts';

const OUTPUT_BYTES_MAX = 64 * 2 ** 20;
const CODE = /\.[cm]?[jt]sx?$/;
const QUOTED_NAME = /(?<=['"`])[\p{L}\p{N}_@#./ -]+(?=['"`])/gu;

interface Content {
  /** Changes whenever the file may have changed, so that it must be read again. */
  readonly stamp: string;
  readonly mtimeMs: number;
  readonly hash: string;
  /** What its strings may name, as paths from the root. Most do not exist. */
  readonly names: readonly string[];
  /** The npm packages that it imports. */
  readonly packages: readonly string[];
}

/** Asks vitest, so that the answer is what it would run. */
export function listTestFiles(root: string): TestFile[] {
  const command = ['node_modules/vitest/vitest.mjs', 'list', '--filesOnly', '--json'];
  const listed: { file: string; projectName: string }[] = JSON.parse(
    execFileSync(process.execPath, command, { cwd: root, encoding: 'utf8' }),
  );
  return listed.map(({ file, projectName }) => ({
    path: relative(root, file).replaceAll('\\', '/'),
    project: projectName,
  }));
}

export class Sources {
  readonly #root: string;
  readonly #testFiles: readonly TestFile[];
  readonly #testPaths: ReadonlySet<string>;
  readonly #contents = new Map<string, Content>();

  constructor(root: string, testFiles: readonly TestFile[]) {
    this.#root = root;
    this.#testFiles = testFiles;
    this.#testPaths = new Set(testFiles.map(({ path }) => path));
  }

  /** The paths of all files, in order. */
  files(): string[] {
    const listed = this.#git('ls-files', '--cached', '--others', '--exclude-standard');
    return [...new Set(listed)].toSorted();
  }

  /**
   * The paths of the files that were added, changed or deleted since this branch left the history
   * of `commit`. A renamed file has both of its paths here. A file that imports an updated package
   * counts as changed.
   */
  changedSince(commit: string): string[] {
    const changed = this.#mergeBases(commit).flatMap((base) => {
      const paths = this.#differentFrom(base);
      return paths.includes(LOCK_FILE) ? [...paths, ...this.#importersOfUpdates(base)] : paths;
    });
    return [...new Set(changed)];
  }

  /** Those of the paths that the job is about: its own test files, and what its row names. */
  aboutWhich(job: Job, paths: readonly string[]): string[] {
    const ownTests = new Set(this.#testsOf(job));
    const isNamed = (path: string, prefix: string): boolean =>
      path.endsWith('/README.md') || this.#testPaths.has(path)
        ? path === prefix
        : path.startsWith(prefix);
    return paths.filter(
      (path) => ownTests.has(path) || job.about?.some((prefix) => isNamed(path, prefix)),
    );
  }

  /** The files that the job covers. */
  coveredBy(job: Job): Set<string> {
    // To record why one job has failed must not make the others due.
    const files = this.files().filter((path) => path !== CAUSES_FILE);
    if (job.covers.includes('.')) return new Set(files);
    const filesAt = this.#byPathAndFolder(files);
    const covered = new Set(this.#testsOf(job));
    const add = (name: string): void => filesAt.get(name)?.forEach((path) => covered.add(path));
    job.covers.forEach(add);
    // The loop also visits what it adds.
    for (const path of covered)
      for (const name of this.#content(path)?.names ?? [])
        if (!this.#testPaths.has(name)) add(name);
    return covered;
  }

  /** A hash of all that decides the job's result: its command, Node.js, and the files that it covers. */
  fingerprint(job: Job): string {
    const hash = createHash('sha256').update(
      JSON.stringify([job.command, job.needs, process.version]),
    );
    for (const path of [...this.coveredBy(job)].toSorted()) {
      const content = this.#content(path);
      if (content !== undefined) hash.update(`${path}\0${content.hash}\0`);
    }
    return hash.digest('hex').slice(0, 32);
  }

  /** Changes with each write to a file of the job, also if a later one undoes it. */
  stamp(job: Job): string {
    // Not the ctime: npx sets the mode of the command's file at each call.
    const contents = [...this.coveredBy(job)].map((path) => this.#content(path));
    return contents.map((content) => `${content?.mtimeMs} ${content?.hash}`).join();
  }

  /** The checked-out commit, with `-dirty` after it if files differ from it. */
  commit(): string {
    const isDirty = this.#differentFrom('HEAD').some((path) => path !== CAUSES_FILE);
    const [hash] = this.#git('log', '-1', '--format=%h', '--abbrev=9');
    return `${hash}${isDirty ? '-dirty' : ''}`;
  }

  /** When the commit was made, in ms since 1970. */
  timeOf(commit: string): number {
    return 1000 * Number(this.#git('log', '-1', '--format=%ct', this.#hashOf(commit), '--')[0]);
  }

  #hashOf(commit: string): string {
    const name = ['--verify', '--quiet', '--end-of-options', `${commit}^{commit}`];
    return this.#answer(['rev-parse', ...name], `this clone has no commit "${commit}"`);
  }

  /** There are several if two branches were merged into each other. */
  #mergeBases(commit: string): string[] {
    const args = ['merge-base', '--all', this.#hashOf(commit), 'HEAD'];
    return this.#answer(args, `this clone has no history that "${commit}" shares`).split('\n');
  }

  /** Asks git about the history. If it has no answer, throws with `problem`. */
  #answer(args: readonly string[], problem: string): string {
    const { status, stdout } = spawnSync('git', args, { cwd: this.#root, encoding: 'utf8' });
    if (status === 0) return stdout.trim();
    throw new Error(
      `${problem}: check the name, or run git fetch (git fetch --unshallow in a shallow clone)`,
    );
  }

  #differentFrom(base: string): string[] {
    return [
      ...this.#git('diff', '--name-only', '--no-renames', base, '--'),
      ...this.#git('ls-files', '--others', '--exclude-standard'),
    ];
  }

  #importersOfUpdates(base: string): string[] {
    const hadLock = this.#git('ls-tree', base, LOCK_FILE).length > 0;
    const before = hadLock ? this.#git('show', `${base}:${LOCK_FILE}`).join('') : '{}';
    const file = join(this.#root, LOCK_FILE);
    const updated = updatedPackages(before, existsSync(file) ? readFileSync(file, 'utf8') : '{}');
    if (updated.size === 0) return [];
    return this.files().filter((path) =>
      this.#content(path)?.packages.some((name) => updated.has(name)),
    );
  }

  #testsOf(job: Job): string[] {
    return this.#testFiles.filter((file) => runsFile(job, file)).map(({ path }) => path);
  }

  #byPathAndFolder(files: readonly string[]): Map<string, string[]> {
    const filesAt = new Map<string, string[]>();
    for (const path of files) {
      filesAt.set(path, [path]);
      if (path.endsWith('/README.md') || this.#testPaths.has(path)) continue;
      for (let folder = posix.dirname(path); folder !== '.'; folder = posix.dirname(folder)) {
        const inside = filesAt.get(folder) ?? [];
        inside.push(path);
        filesAt.set(folder, inside);
      }
    }
    return filesAt;
  }

  /** Undefined: it was deleted. */
  #content(path: string): Content | undefined {
    const file = join(this.#root, path);
    // lstat throws if a file has taken the place of the folder.
    if (!existsSync(`${dirname(file)}/`)) return undefined;
    const found = lstatSync(file, { throwIfNoEntry: false });
    if (found === undefined || found.isDirectory()) return undefined;
    const stamp = `${found.ino} ${found.ctimeMs} ${found.size}`;
    const known = this.#contents.get(path);
    if (known?.stamp === stamp) return known;
    const target = found.isSymbolicLink() ? readlinkSync(file) : undefined;
    const bytes = target ?? readFileSync(file);
    const isExecutable = (found.mode & 0o100) !== 0;
    const content = {
      stamp,
      mtimeMs: found.mtimeMs,
      hash: createHash('sha256').update(`${isExecutable}`).update(bytes).digest('hex'),
      names: [
        ...(target === undefined ? [] : [posix.join(posix.dirname(path), target)]),
        ...(CODE.test(path) ? namesIn(path, bytes.toString()) : []),
      ],
      packages: CODE.test(path) ? importedPackages(bytes.toString()) : [],
    };
    this.#contents.set(path, content);
    return content;
  }

  #git(command: string, ...args: string[]): string[] {
    const output = execFileSync('git', [command, '-z', ...args], {
      cwd: this.#root,
      encoding: 'utf8',
      maxBuffer: OUTPUT_BYTES_MAX,
      stdio: 'pipe',
    });
    return output.split('\0').filter((path) => path !== '');
  }
}

function namesIn(path: string, code: string): string[] {
  const folder = posix.dirname(path);
  const [, ownPackage, part] = /^packages\/([^/]+)\/([^/]+)/.exec(path) ?? [];
  return [...new Set(code.match(QUOTED_NAME))].flatMap((name) => {
    const imported = name.startsWith('#') ? ownPackage : /^@relevo\/([^/]+)/.exec(name)?.[1];
    if (imported !== undefined)
      return ['src', 'package.json', 'tsconfig.json'].map((each) => `packages/${imported}/${each}`);
    // The product reads no files of the repository, and single words are seldom meant as its folders.
    const isFromRoot = part !== 'src' && /[./]./.test(name);
    // `fileOfPage` looks for pages in docs/.
    return [posix.join(folder, name), ...(isFromRoot ? [name, `docs/${name}`] : [])]
      .map((each) => each.replace(/\/$/, ''))
      .filter((each) => !path.startsWith(`${each}/`));
  });
}
