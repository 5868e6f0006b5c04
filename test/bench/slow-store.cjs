/** Loaded into a broker. Delays all requests to a directory named `store` while a file named `slow` lies beside it. */
const { existsSync } = require('node:fs');
const files = require('node:fs/promises');
const { setTimeout } = require('node:timers/promises');

const DELAY_MS = 50;
const { open } = files;

files.open = async (path, ...rest) => {
  const [home, key] = String(path).split('/store/');
  if (key !== undefined && existsSync(`${home}/slow`)) await setTimeout(DELAY_MS);
  return open(path, ...rest);
};
require('node:module').syncBuiltinESMExports();
