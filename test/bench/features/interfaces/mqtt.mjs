/** With QoS 1. The topic `mqtt` takes all names. */
import { connect as connectNow, connectAsync } from 'mqtt';
import { inCalls } from '../orders.mjs';

export async function connect({ mqtt }) {
  const client = await connectAsync(`mqtt://${mqtt}`);
  const publish = (topic, { key, text }) =>
    client.publishAsync(`${topic}/${key}`, text, { qos: 1 });
  /** A subscription starts at the end, so the session is made before the records are written. */
  const session = (group) => ({ clientId: group, clean: false });
  return {
    write: ({ topic, orders, perCall }) =>
      inCalls(orders, perCall, (some) => Promise.all(some.map((order) => publish(topic, order)))),
    async subscribe({ topic, group, count }) {
      const device = await connectAsync(`mqtt://${mqtt}`, session(group));
      await device.subscribeAsync(`${topic}/#`, { qos: 1 });
      await device.endAsync();
      return count;
    },
    async read({ group, count }) {
      const device = connectNow(`mqtt://${mqtt}`, session(group));
      let seen = 0;
      await new Promise((resolve) => device.on('message', () => ++seen === count && resolve()));
      await device.endAsync();
      return seen;
    },
  };
}
