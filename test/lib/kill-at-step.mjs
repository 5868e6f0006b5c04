/**
 * Preloaded into a command by kill-at-each-step.ts. It writes each step of the command to file
 * descriptor 3, and sends `KILL_SIGNAL` to its own process at the step `KILL_AT_STEP`.
 */
import { subscribe } from 'node:diagnostics_channel';
import { writeSync } from 'node:fs';

const { KILL_AT_STEP, KILL_SIGNAL } = process.env;
const counts = new Map();

function reach(step) {
  writeSync(3, `${step}\n`);
  if (step === KILL_AT_STEP) process.kill(process.pid, KILL_SIGNAL);
}

subscribe('http2.client.stream.created', ({ stream, headers }) => {
  const method = headers[':path'].split('/').at(-1);
  counts.set(method, (counts.get(method) ?? 0) + 1);
  const call = `${method} ${counts.get(method)}`;
  reach(`before ${call}`);
  // These listeners come before the command's own. A refusal has its status in the first headers.
  for (const event of ['response', 'trailers'])
    stream.once(event, (answer) => 'grpc-status' in answer && reach(`after ${call}`));
});
