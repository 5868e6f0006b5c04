/**
 * Frees the buffers that sockets allocate for each read. They add almost nothing to the heap, so they
 * do not bring on a collection of the young generation. V8 would instead collect the whole heap after
 * each 64 MB (nodejs/node#61967).
 */
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { memoryLimitBytes } from './memory-limit.ts';
import { afterEachReceived } from './received-bytes.ts';

const SCAVENGE_EVERY_BYTES = 12_000_000;
/** With less memory, buffers that wait longer for a full collection could get the process killed. */
const ROOMY_BYTES_MIN = 512 * 2 ** 20;

type Collect = (options: { readonly type: 'minor' }) => void;

/** V8 gives its collector only to new contexts. */
function collector(): Collect {
  setFlagsFromString('--expose-gc');
  return runInNewContext('gc') as Collect;
}

/** Sets flags of V8, so call it only in a process that is Relevo's own. */
export function collectBuffersEarly(): void {
  // Buffers that outlive two scavenges then count like the rest of the heap, and not towards the 64 MB.
  if (memoryLimitBytes() >= ROOMY_BYTES_MIN)
    setFlagsFromString('--external-memory-accounted-in-global-limit');
  let collect: Collect | undefined;
  const scavenge = (): void => (collect ??= collector())({ type: 'minor' });
  afterEachReceived(SCAVENGE_EVERY_BYTES, () => setImmediate(scavenge));
}
