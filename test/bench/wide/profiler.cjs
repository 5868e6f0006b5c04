/**
 * Loaded into a broker with --require. At each SIGUSR2, it writes the CPU profile since the last one beside the
 * broker's configuration file. Unlike --cpu-prof, this separates the steps, and works for brokers that are killed later.
 */
'use strict';
const { renameSync, writeFileSync } = require('node:fs');
const { Session } = require('node:inspector');

const file = `${process.argv.at(-1)}.cpuprofile`;
const session = new Session();
session.connect();
session.post('Profiler.enable');
session.post('Profiler.start');
process.on('SIGUSR2', () => {
  session.post('Profiler.stop', (error, result) => {
    if (error) throw error;
    writeFileSync(`${file}.draft`, JSON.stringify(result.profile));
    session.post('Profiler.start');
    renameSync(`${file}.draft`, file);
  });
});
