/**
 * Installs the clients into the tests' cache, from the registries of their languages. They are no dependencies
 * of the workspace, because some are large or need a compiler.
 */
import { spawnSync } from 'node:child_process';
import { readFileSync, readdirSync } from 'node:fs';
import { basename, join, resolve } from 'node:path';
import { cachedFolder } from '../lib/cached-folder.ts';
import { environmentForDownloads } from '../lib/extra-authorities.ts';
import { ROOT } from '../lib/paths.ts';

const PROGRAMS = join(import.meta.dirname, 'programs');
const INSTALL_MS_MAX = 300_000;
/** Beside other jobs, a compiler takes longer than a download may. */
const COMPILE_MS_MAX = 15 * 60_000;

/** The command that runs a program of `programs/`, without the addresses of the brokers. */
export type Command = readonly [program: string, ...args: string[]];

/** How a client gets onto this machine. */
export interface Installation {
  /** The program that installs it. */
  readonly needs: string;
  /** Changes when the client must be installed again. */
  readonly version: string;
  readonly install: (folder: string) => void;
  readonly command: (folder: string) => Command;
}

export type Installed = { readonly command: Command } | { readonly missing: string };

/** A client is only missing if the program that installs it is, or outside of CI without a registry. */
export function installed(name: string, { needs, version, ...how }: Installation): Installed {
  let hasInstaller = true;
  try {
    const folder = cachedFolder(name, version, (empty) => {
      hasInstaller = spawnSync('which', [needs]).status === 0;
      if (!hasInstaller) throw new Error(`it needs ${needs}`);
      how.install(empty);
    });
    return { command: how.command(folder) };
  } catch (error) {
    if (!(error instanceof Error)) throw error;
    if (!hasInstaller) return { missing: error.message };
    if (process.env['CI'] === 'true') throw error;
    return { missing: `it cannot be installed: ${error.message}` };
  }
}

/** For a test that cannot do without it. */
export function required(name: string, installation: Installation): Command {
  const found = installed(name, installation);
  if ('missing' in found) throw new Error(`${name} is missing: ${found.missing}`);
  return found.command;
}

function run(folder: string, ...command: Command): void {
  runWithin(INSTALL_MS_MAX, folder, ...command);
}

export function compile(folder: string, ...command: Command): void {
  runWithin(COMPILE_MS_MAX, folder, ...command);
}

function runWithin(limitMs: number, folder: string, ...[program, ...args]: Command): void {
  const options = {
    cwd: folder,
    env: environmentForDownloads(),
    encoding: 'utf8',
    timeout: limitMs,
  } as const;
  const { status, stderr, stdout, error } = spawnSync(program, args, options);
  if (status === 0) return;
  const why = error?.message ?? (stderr || stdout);
  throw new Error(`${[program, ...args].join(' ')} failed: ${why}`);
}

export const fromNpm = (program: string, ...packages: string[]): Installation => ({
  needs: 'npm',
  version: packages.join(' '),
  install: (folder) => {
    const options = ['--no-save', '--no-package-lock', '--no-audit', '--no-fund', '--omit=dev'];
    run(folder, 'npm', 'install', '--prefix', folder, ...options, ...packages);
  },
  command: (folder) => [process.execPath, join(PROGRAMS, program), folder],
});

/** `.python-version` says 3.14 as long as lz4, which kafka-python needs, has no build for 3.15. */
const PYTHON = `python${readFileSync(join(ROOT, '.python-version'), 'utf8').trim()}`;

export const fromPypi = (program: string, ...packages: string[]): Installation => ({
  needs: PYTHON,
  // An environment belongs to the version of Python that made it.
  version: [PYTHON, ...packages].join(' '),
  install: (folder) => {
    // A copy of pip takes longer to install than most clients. One pip can fill all environments.
    run(folder, PYTHON, '-m', 'venv', '--without-pip', 'python');
    const python = join(folder, 'python', 'bin', 'python');
    const shared = ['-m', 'pip', '--python', python];
    const canShare = spawnSync(PYTHON, [...shared, '--version']).status === 0;
    if (!canShare) run(folder, PYTHON, '-m', 'venv', 'python');
    const pip: Command = canShare ? [PYTHON, ...shared] : [python, '-m', 'pip'];
    // Without a compiler: only what is built already.
    run(folder, ...pip, 'install', '--quiet', '--no-compile', '--only-binary=:all:', ...packages);
  },
  command: (folder) => [join(folder, 'python', 'bin', 'python'), resolve(PROGRAMS, program)],
});

/** `binary`: a program that one of the packages brings. */
export const programFromPypi = (binary: string, ...packages: string[]): Installation => ({
  ...fromPypi('', ...packages),
  command: (folder) => [join(folder, 'python', 'bin', binary)],
});

/** Unpacks the packages instead of installing them, so that the system stays as it is. The command is `path` in them. */
export const unpackedDebian = (path: string, ...packages: string[]): Installation => ({
  needs: 'apt-get',
  version: packages.join(' '),
  install: (folder) => {
    try {
      run(folder, 'apt-get', 'download', ...packages);
    } catch {
      run(folder, 'apt-get', 'update');
      run(folder, 'apt-get', 'download', ...packages);
    }
    const files = readdirSync(folder).filter((name) => name.endsWith('.deb'));
    for (const file of files) run(folder, 'dpkg-deb', '-x', file, folder);
  },
  command: (folder) => [join(folder, path)],
});

export const fromDebian = (
  program: string,
  binary: string,
  ...packages: string[]
): Installation => ({
  ...unpackedDebian(binary, ...packages),
  command: (folder) => {
    const libraries = readdirSync(join(folder, 'usr', 'lib')).map((name) =>
      join(folder, 'usr', 'lib', name),
    );
    const path = `LD_LIBRARY_PATH=${libraries.join(':')}`;
    return ['env', path, process.execPath, join(PROGRAMS, program), join(folder, binary)];
  },
});

/** `names`: packages, with spaces between them. `binary`: its path in the environment. */
export const fromConda = (names: string, binary: string): Installation => ({
  needs: 'micromamba',
  version: names,
  install: (folder) =>
    run(
      folder,
      'micromamba',
      'create',
      '-qy',
      '-p',
      join(folder, 'env'),
      '-c',
      'conda-forge',
      ...names.split(' '),
    ),
  command: (folder) => [join(folder, 'env', binary)],
});

/** For `javac`, which then refuses to work in an older JDK. */
export const JAVA_RELEASE: readonly string[] = ['--release', '25'];

/** For programs that live for seconds: a quick start counts more than speed. */
export const QUICK_JAVA: Command = [
  'java',
  '-Xmx128m',
  '-XX:TieredStopAtLevel=1',
  '-XX:+UseSerialGC',
  // Kafka's codecs load native libraries.
  '--enable-native-access=ALL-UNNAMED',
];

/** `program`: its path from `programs/`, without `.java`. */
export const fromMaven = (program: string): Installation => ({
  needs: 'mvn',
  version:
    JAVA_RELEASE.join(' ') +
    readFileSync(join(PROGRAMS, 'pom.xml'), 'utf8') +
    readFileSync(resolve(PROGRAMS, `${program}.java`), 'utf8'),
  install: (folder) => {
    copyLibraries('pom.xml', folder);
    const source = resolve(PROGRAMS, `${program}.java`);
    run(folder, 'javac', ...JAVA_RELEASE, '-cp', 'lib/*', '-d', 'classes', source);
  },
  command: (folder) => {
    const classPath = `${join(folder, 'classes')}:${join(folder, 'lib', '*')}`;
    return [...QUICK_JAVA, '-cp', classPath, basename(program)];
  },
});

/** Only the libraries of a POM in `programs/`. The command takes the name of a class. `options` are Maven's. */
export const librariesOf = (pom: string, ...options: string[]): Installation => ({
  needs: 'mvn',
  version: readFileSync(join(PROGRAMS, pom), 'utf8') + options.join(' '),
  install: (folder) => copyLibraries(pom, folder, ...options),
  command: (folder) => [...QUICK_JAVA, '-Xmx768m', '-cp', join(folder, 'lib', '*')],
});

function copyLibraries(pom: string, folder: string, ...options: string[]): void {
  const goal = [...options, '-f', join(PROGRAMS, pom), 'dependency:copy-dependencies'];
  run(folder, 'mvn', '-q', '-B', ...goal, `-DoutputDirectory=${join(folder, 'lib')}`);
}

const GO = join(PROGRAMS, 'go');
/** Compiling takes much longer than the programs run: no optimizations, and nothing for debuggers. */
const QUICK_GO = ['-gcflags=all=-N -l -dwarf=false', '-ldflags=-s -w'];

/** `program`: its folder in `programs/go/`. `modfile` has the versions. Go's cache keeps what programs share. */
export const fromGo = (program: string, modfile = 'go.mod'): Installation => ({
  needs: 'go',
  version: [program, 'lines']
    .flatMap((folder) => readdirSync(join(GO, folder)).map((file) => join(folder, file)))
    .concat(modfile)
    .map((file) => readFileSync(join(GO, file), 'utf8'))
    .join(''),
  install: (folder) => {
    const options = [...QUICK_GO, `-modfile=${modfile}`, '-o', join(folder, program)];
    compile(GO, 'env', 'CGO_ENABLED=0', 'go', 'build', ...options, `./${program}`);
  },
  command: (folder) => [join(folder, program)],
});

/** A published program. */
export const fromGoProxy = (path: string, version: string, flags = QUICK_GO): Installation => ({
  needs: 'go',
  version,
  install: (folder) =>
    compile(
      folder,
      'env',
      'CGO_ENABLED=0',
      `GOBIN=${folder}`,
      'go',
      'install',
      ...flags,
      `${path}@${version}`,
    ),
  command: (folder) => [join(folder, basename(path.replace(/\/v\d+$/, '')))],
});
