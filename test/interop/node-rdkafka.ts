/** The installation of node-rdkafka, which the examples' test and the benchmarks share. */
import { fromNpm, runWithin } from './install.ts';
import type { Installation } from './install.ts';

/** It compiles all of librdkafka. Beside other jobs, that takes longer than a download may. */
const COMPILE_MS_MAX = 15 * 60_000;

const download = fromNpm('', 'node-rdkafka@3.6.1', '--ignore-scripts');

/** The command is the folder that holds `node_modules`. */
export const NODE_RDKAFKA: Installation = {
  ...download,
  install: (folder) => {
    download.install(folder);
    runWithin(COMPILE_MS_MAX, folder, 'npm', 'rebuild', '--prefix', folder, 'node-rdkafka');
  },
  command: (folder) => [folder],
};
