import { execFile, spawnSync } from 'node:child_process';
import { promisify } from 'node:util';
import { ROOT } from '../../../lib/paths.ts';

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
