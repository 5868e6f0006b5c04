/**
 * Like `java/SteadyLoad.java`, for Relevo: sends records at a steady rate between the lines `start` and `stop`. It has a
 * process of its own, because a pause of the load would look like a pause of the consumers.
 */
import { createInterface } from 'node:readline';
import { Relevo } from '@relevo/client';
import { GroupLoad } from '../faults/chaos/group-load.ts';

const [, , bootstrap = '', topic = '', rate = ''] = process.argv;
const relevo = await Relevo.connect({ bootstrap, logLevel: 'error' });
let load: GroupLoad | undefined;
for await (const line of createInterface({ input: process.stdin })) {
  await load?.stop();
  load =
    line === 'start' ? new GroupLoad(relevo, { topic, ratePerSecond: Number(rate) }) : undefined;
}
await load?.stop();
await relevo.close();
