/** Loaded into a broker. Each SIGUSR2 switches a delay on or off for all requests to a directory named `store`. */
const files = require('node:fs/promises');
const { setTimeout } = require('node:timers/promises');

const DELAY_MS = 50;
const { open } = files;
let isSlow = false;

process.on('SIGUSR2', () => (isSlow = !isSlow));
files.open = async (path, ...rest) => {
  if (isSlow && String(path).includes('/store/')) await setTimeout(DELAY_MS);
  return open(path, ...rest);
};
require('node:module').syncBuiltinESMExports();
