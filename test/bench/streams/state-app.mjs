/** Sums the amounts of each key, and answers the lines of ../streams-state.ts. Arguments: brokers, topic, state directory. */
import { createInterface } from 'node:readline';
import { crc32 } from 'node:zlib';
import { Relevo } from '@relevo/client';
import { streams } from '@relevo/streams';

const [, , bootstrap, topic, stateDir] = process.argv;

const app = streams({ id: topic, stateDir });
const sums = app
  .stream(topic)
  .groupByKey()
  .reduce('sums', (sum, amount) => sum + amount);
void app.run(await Relevo.connect({ bootstrap, logLevel: 'warn' }));
await app.ready();

async function digest() {
  const found = { keys: 0, checksum: 0 };
  for await (const [key, sum] of app.store(sums).entries()) {
    found.keys++;
    found.checksum = (found.checksum + crc32(`${key}=${Number(sum)}`)) % 2 ** 48;
  }
  return found;
}

for await (const line of createInterface({ input: process.stdin })) {
  const answer =
    line === 'digest' ? await digest() : { ...app.metrics(), ...process.memoryUsage() };
  console.log(JSON.stringify(answer));
}
