/**
 * Polls the brokers' /readyz from a separate process. In the process that causes the stress, its
 * own delays would be measured too.
 *
 *   ask-ready.ts ADDRESS…   runs until its parent sends a message or exits, then reports the
 * results
 */
import { errorMessageOf } from '@relevo/base/errors';
import { pause } from '../../lib/wait.ts';

/**
 * How often each broker is polled, and how long this runs at most without a message from the
 * parent.
 */
const ASK_EVERY_MS = 50;
const RUNS_AT_MOST_MS = 30 * 60_000;

export interface Readiness {
  readonly answersMs: number[];
  readonly refusals: { readonly wallMs: number; readonly text: string }[];
}

const seen: Readiness = { answersMs: [], refusals: [] };
const endMs = performance.now() + RUNS_AT_MOST_MS;
let isRunning = true;

async function ask(address: string): Promise<void> {
  const refused = (why: string) =>
    seen.refusals.push({ wallMs: Date.now(), text: `${address}: ${why}` });
  while (isRunning && performance.now() < endMs) {
    const askedMs = performance.now();
    try {
      const response = await fetch(`http://${address}/readyz`);
      const text = await response.text();
      if (response.status !== 200) refused(text);
    } catch (error) {
      refused(errorMessageOf(error));
    }
    seen.answersMs.push(performance.now() - askedMs);
    await pause(ASK_EVERY_MS);
  }
}

process.once('message', () => (isRunning = false));
process.once('disconnect', () => process.exit());
const addresses = process.argv.slice(2);
// The first request loads the HTTP client, and its time says nothing about the broker.
await Promise.all(
  addresses.map(async (address) => (await fetch(`http://${address}/readyz`)).text()),
);
process.send?.('started');
await Promise.all(addresses.map(ask));
process.send?.(seen, () => process.disconnect());
