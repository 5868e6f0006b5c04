/** For `node --require`: SIGUSR2 makes V8 collect all garbage, and return the free memory to the system. */
const { Session } = require('node:inspector');

process.on('SIGUSR2', () => {
  const session = new Session();
  session.connect();
  session.post('HeapProfiler.collectGarbage', () => setImmediate(() => session.disconnect()));
});
