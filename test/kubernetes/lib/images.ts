/** The images under test. They are named by their content, so that a running cluster never uses an outdated one. */
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { atExit } from '../../lib/at-exit.ts';
import { ROOT } from '../../lib/paths.ts';

const { BASE_IMAGE, RELEVO_IMAGE, PREVIOUS_IMAGE } = process.env;
const docker = (...args: string[]): string =>
  execFileSync('docker', args, { encoding: 'utf8', stdio: 'pipe' }).trim();

/** Builds the last stage of the Dockerfile. The workspace's build replaces the first, which takes minutes. */
export function currentImage(): string {
  if (RELEVO_IMAGE !== undefined) return namedByContent(RELEVO_IMAGE);
  const context = mkdtempSync(join(tmpdir(), 'relevo-image-'));
  try {
    execFileSync(process.execPath, [join(ROOT, 'scripts/image.mjs'), join(context, 'image')]);
    mkdirSync(join(context, 'data'));
    const [head, ...stages] = readFileSync(join(ROOT, 'deploy/Dockerfile'), 'utf8').split(
      /^(?=FROM )/m,
    );
    writeFileSync(
      join(context, 'Dockerfile'),
      `${head}${stages.at(-1)?.replaceAll('--from=build ', '')}`,
    );
    const base = BASE_IMAGE === undefined ? [] : ['--build-arg', `BASE_IMAGE=${BASE_IMAGE}`];
    return namedByContent(docker('build', '--quiet', '--network', 'none', ...base, context));
  } finally {
    rmSync(context, { recursive: true });
  }
}

export function previousImage(): string {
  if (PREVIOUS_IMAGE !== undefined) return namedByContent(PREVIOUS_IMAGE);
  throw new Error(
    "the scenario upgrade needs an earlier release's image: set PREVIOUS_IMAGE, or run .ci/run kubernetes",
  );
}

function namedByContent(image: string): string {
  const name = `localhost/relevo:${docker('image', 'inspect', '--format', '{{.Id}}', image).slice(-12)}`;
  docker('tag', image, name);
  // The layers stay, so that the next build of the same files takes seconds.
  atExit(() => spawnSync('docker', ['image', 'rm', '--no-prune', name]));
  return name;
}
