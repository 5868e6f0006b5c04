/** Prepares what needs the machine's network, starts a Kubernetes cluster unless one runs, and runs `run.ts` in it. */
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { atExit } from '../lib/at-exit.ts';
import { currentImage, previousImage } from './lib/images.ts';
import { kubernetesFolder, librdkafkaWriter, minio } from './lib/tools.ts';
import { readOptions } from './options.ts';

const CLUSTER = join(import.meta.dirname, 'cluster/cluster.sh');
const cluster = (...args: string[]): unknown => execFileSync(CLUSTER, args, { stdio: 'inherit' });

const { scenarios, keepsCluster } = readOptions();
if (spawnSync('docker', ['version']).status !== 0)
  throw new Error('no container engine is running to build the image: start one and try again');
librdkafkaWriter();
if (scenarios.includes('restore')) minio();
const images = {
  ...(scenarios.includes('upgrade') && { PREVIOUS_IMAGE: previousImage() }),
  RELEVO_IMAGE: currentImage(),
};
console.log(`the image is built after ${process.uptime().toFixed()} s`);

if (spawnSync(CLUSTER, ['is-running']).status !== 0) {
  if (!keepsCluster) atExit(() => cluster('down'));
  cluster('up', kubernetesFolder());
}
for (const image of Object.values(images)) cluster('load', image);
console.log(`Kubernetes is ready after ${process.uptime().toFixed()} s`);

const program = [process.execPath, '--import', 'tsx', join(import.meta.dirname, 'run.ts')];
const child = spawn(CLUSTER, ['exec', ...program, ...process.argv.slice(2)], {
  stdio: 'inherit',
  env: { ...process.env, ...images },
});
await once(child, 'exit');
process.exitCode = child.exitCode ?? 1;
