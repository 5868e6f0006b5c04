/**
 * `client.mjs INTERFACE JSON`: does one load for each line of its input, and answers with the CPU time that it took.
 * Each file in `interfaces` has a function for each feature that it offers, which returns how many units it has seen.
 */
import { readFileSync } from 'node:fs';
import { serve } from '../../interop/programs/lines.mjs';
import { ordersOf } from './orders.mjs';

const { connect } = await import(`./interfaces/${process.argv[2]}.mjs`);
const features = await connect(JSON.parse(process.argv[3]));

/** With that of the commands that have ended. */
function cpuMs() {
  const { user, system } = process.cpuUsage();
  const fields = readFileSync('/proc/self/stat', 'utf8').split(') ')[1].split(' ');
  return (user + system) / 1000 + 10 * (Number(fields[13]) + Number(fields[14]));
}

let orders;
await serve({
  features: () => Object.keys(features),
  prepare({ count, size }) {
    orders = ordersOf(count, size);
  },
  async run({ feature, ...load }) {
    const startMs = cpuMs();
    const units = await features[feature]({ ...load, orders });
    if (units !== load.count) throw new Error(`${feature} saw ${units} of ${load.count}`);
    return cpuMs() - startMs;
  },
});
