import { execFile, spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { ROOT } from '../../../lib/paths.ts';
import { runInBash } from '../../../lib/printed.ts';

const hasPlugin = spawnSync('docker', ['compose', 'version']).status === 0;

/** Runs commands for docker-compose.yml, with containers, volumes and a network of their own. */
export const composeOf =
  (project: string) =>
  async (line: string): Promise<string> => {
    const [program = '', ...args] = `docker${hasPlugin ? ' ' : '-'}compose ${line}`.split(' ');
    const env = { ...process.env, COMPOSE_PROJECT_NAME: project, RELEVO_NETWORK: project };
    const running = promisify(execFile)(program, args, { cwd: ROOT, env });
    running.child.stdin?.end();
    return (await running).stdout;
  };

/** A build gets the base image and the network with which the tests' image was built, so it finds that one's layers. */
const DOCKER = `docker() {
  case $1 in
    compose) command docker${hasPlugin ? ' ' : '-'}compose "\${@:2}" ;;
    build) command docker build --network host --build-arg BASE_IMAGE "\${@:2}" ;;
    *) command docker "$@" ;;
  esac
}`;

/** Like `composeOf`, for the commands of a page. */
export const shellOf =
  (project: string) =>
  (commands: string, cwd = ROOT): Promise<string> =>
    runInBash(`${DOCKER}\n${commands}`, cwd, {
      COMPOSE_FILE: join(ROOT, 'docker-compose.yml'),
      COMPOSE_PROJECT_NAME: project,
      RELEVO_NETWORK: project,
    });
