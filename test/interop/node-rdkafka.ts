/** The installation of node-rdkafka, which the examples' test and the benchmarks share. */
import { compile, fromNpm } from './install.ts';
import type { Installation } from './install.ts';

const download = fromNpm('', 'node-rdkafka@3.6.1', '--ignore-scripts');

/** The command is the folder that holds `node_modules`. */
export const NODE_RDKAFKA: Installation = {
  ...download,
  // The compiled add-on loads only in the major version of Node.js that built it.
  version: `${download.version} ABI ${process.versions.modules}`,
  install: (folder) => {
    download.install(folder);
    compile(folder, 'npm', 'rebuild', '--prefix', folder, 'node-rdkafka');
  },
  command: (folder) => [folder],
};
