/**
 * `npm run simulate`: runs the cluster in a simulated world. `--help` lists the options.
 * The exit code is 1 if a seed fails, and 2 if the options are wrong.
 */
import { errorMessageOf } from '@relevo/base/errors';
import { compareNodes } from './compare.ts';
import { runMutations } from './mutations.ts';
import { USAGE, readOptions } from './options.ts';
import type { Options } from './options.ts';
import { runSeeds } from './seeds.ts';
import { WORKER_ARGUMENT, serveJobs } from './workers.ts';

async function main(args: string[]): Promise<number> {
  let options: Options;
  try {
    options = readOptions(args);
  } catch (error) {
    console.error(`${errorMessageOf(error)}\nnpm run simulate -- --help lists the options`);
    return 2;
  }
  if (options.mutations || options.repin) return (await runMutations(options)) ? 0 : 1;
  if (options.compare !== undefined) return (await compareNodes(options)) ? 0 : 1;
  return (await runSeeds(options)) ? 0 : 1;
}

const args = process.argv.slice(2);
if (args.includes(WORKER_ARGUMENT)) serveJobs();
else if (args.includes('--help')) console.log(USAGE);
else process.exitCode = await main(args);
