/**
 * What jobs need beyond npm. Tests install their servers and clients themselves, with the programs
 * that are checked here (`test/interop/install.ts`). Each need but the image is provided once in a run.
 */
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from '../lib/paths.ts';
import { PREVIOUS_COMMIT } from '../upgrade/earlier-version.ts';
import type { Provided, Try } from './run-job.ts';

type Provider = (attempt: Try) => Promise<Provided>;

/** test/README.md describes these variables. */
const ENGINE_STARTER = process.env['ENGINE_STARTER'];
const BASE_IMAGE =
  process.env['BASE_IMAGE'] ??
  (ENGINE_STARTER === undefined ? 'node:26-trixie-slim' : 'node-base:local');
/** Debian's packages for the nodes of a Kubernetes cluster. */
const NODE_PACKAGES = readFileSync(join(ROOT, 'test/kubernetes/cluster/debian-packages'), 'utf8')
  .trim()
  .replaceAll('\n', ' ');

const PROVIDERS: Readonly<Record<string, Provider>> = {
  java: check('Java 25 and Maven', 'command -v javac && command -v mvn'),
  python: check('the Python of .python-version', '"python$(cat .python-version)" --version'),
  cc: check('a C compiler', 'command -v cc'),
  go: check('Go', 'command -v go'),
  micromamba: check('micromamba', 'command -v micromamba'),
  apt: check("Debian's apt-get", 'command -v apt-get'),
  history: check(
    'the whole history of git',
    'test "$(git rev-parse --is-shallow-repository)" = false',
  ),
  fuse: check(
    '/dev/fuse and mount namespaces',
    'test -w /dev/fuse && { unshare --mount true || unshare --mount --map-root-user true; }',
  ),
  chromium: debianPackage('chromium', 'command -v chromium'),
  kcat: debianPackage('kcat', 'command -v kcat'),
  postgresql: debianPackage(
    'postgresql',
    'test -n "$POSTGRES_BIN" || command -v micromamba || ls /usr/lib/postgresql/*/bin/initdb',
  ),
  namespaces: check(
    'root, cgroup v1, and network, mount and PID namespaces',
    'test -w /sys/fs/cgroup/memory && unshare --net --mount --pid --cgroup --fork true',
  ),
  containerd: debianPackage(NODE_PACKAGES, `dpkg --status ${NODE_PACKAGES} >/dev/null`),
  engine,
  image: image('RELEVO_IMAGE', 'HEAD'),
  'previous-image': image('PREVIOUS_IMAGE', PREVIOUS_COMMIT),
};

export const NEEDS: readonly string[] = Object.keys(PROVIDERS);

const provided = new Map<string, Promise<Provided>>();

export function provide(need: string, attempt: Try): Promise<Provided> {
  const provider = PROVIDERS[need];
  if (provider === undefined) throw new Error(`unknown need ${need}; use: ${NEEDS.join(', ')}`);
  const result = provided.get(need) ?? provider(attempt);
  // The working tree may change between two jobs, and each must test the source that it is recorded for.
  if (need !== 'image') provided.set(need, result);
  return result;
}

function check(missing: string, command: string): Provider {
  return async (attempt) => ((await attempt(command)) ? { env: {} } : { missing });
}

function debianPackage(name: string, isThere: string): Provider {
  return async (attempt) => {
    if (await attempt(isThere)) return { env: {} };
    if (!(await attempt('((EUID == 0)) && command -v apt-get')))
      return { missing: `${name}, or root and apt-get to install it` };
    const install = `apt-get update && apt-get install -y --no-install-recommends ${name}`;
    await must(attempt, withApt(`env DEBIAN_FRONTEND=noninteractive sh -c '${install}'`));
    return { env: {} };
  };
}

/** apt-get fails while another one runs. */
const withApt = (command: string): string => `flock --close /tmp/relevo-apt.lock ${command}`;

async function engine(attempt: Try): Promise<Provided> {
  const env = { BASE_IMAGE, TESTCONTAINERS_RYUK_DISABLED: 'true' };
  const isRunning = await attempt('docker version');
  if (ENGINE_STARTER === undefined)
    return isRunning ? { env } : { missing: 'a container engine, or $ENGINE_STARTER' };
  if (!isRunning) process.once('exit', () => spawnSync(ENGINE_STARTER, ['stop']));
  // An engine that was killed leaves its pid files. If the new one gets one of those ids, it takes
  // itself for its containerd and gives up. The second start has other ids.
  const start = withApt(`'${ENGINE_STARTER}'`);
  await must(attempt, `${start} || ${start}`);
  return { env };
}

/** Builds the image of a commit, or of the working tree for HEAD. `variable` gets its name. */
function image(variable: string, commit: string): Provider {
  return async (attempt) => {
    // Another run may be active on this machine.
    const name = `relevo:ci-${process.pid}-${commit.slice(0, 8)}`.toLowerCase();
    // The layers stay, so that the next build of the same files takes seconds.
    process.prependOnceListener('exit', () =>
      spawnSync('docker', ['image', 'rm', '--force', '--no-prune', name]),
    );
    // The label makes the images of two commits differ.
    const build =
      `docker build --network host --build-arg BASE_IMAGE=${BASE_IMAGE} -f deploy/Dockerfile -t ${name} ` +
      `--label org.opencontainers.image.revision=$(git rev-parse ${commit})`;
    await must(attempt, commit === 'HEAD' ? `${build} .` : `git archive ${commit} | ${build} -`);
    return { env: { [variable]: name } };
  };
}

async function must(attempt: Try, command: string): Promise<void> {
  if (!(await attempt(command))) throw new Error(`this has failed: ${command}`);
}
