/** `program.ts ORDER`: the process of a load. It answers each line of its input (prepare, start or report) with its progress. */
import { createInterface } from 'node:readline';
import { greedy } from './greedy.ts';
import { Tally, type Order } from './load.ts';
import { logins } from './logins.ts';
import { members } from './members.ts';
import { metadata } from './metadata.ts';
import { producers } from './producers.ts';

const LOADS = { greedy, logins, members, metadata, producers };

const order = JSON.parse(process.argv[2]) as Order;
const tally = new Tally();
let start: (() => Promise<unknown>) | undefined;
for await (const step of createInterface(process.stdin)) {
  if (step === 'prepare') start = await LOADS[order.load](order, tally);
  if (step === 'start') tally.work = 0;
  console.log(JSON.stringify(tally.progress));
  if (step === 'start') void start?.();
}
process.exit();
