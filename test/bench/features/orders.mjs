/** The records of every load: orders in JSON, of varying size. The same `at` gives the same order. */
import { createHash } from 'node:crypto';

const ITEMS = { small: 2, large: 600 };
const NOTES = ['leave at the door', 'für Zoë', 'gift', 'call "before" noon', ''];

function orderAt(at, size) {
  const id = createHash('sha1').update(String(at)).digest('hex').slice(0, 20);
  const items = Array.from({ length: 1 + ((at * 7919) % ITEMS[size]) }, (_, item) => ({
    sku: `${id.slice(item % 14, (item % 14) + 6)}-${item}`,
    cents: (at * 31 + item * 17) % 99_991,
  }));
  return { id, customer: `customer-${at % 997}`, note: NOTES[at % NOTES.length], items };
}

/** Small orders have about 150 B, and large ones up to 20 KB. */
export const ordersOf = (count, size) =>
  Array.from({ length: count }, (_, at) => {
    const order = orderAt(at, size);
    return { key: order.customer, order, text: JSON.stringify(order) };
  });

export const orderSchema = (z) =>
  z.strictObject({
    id: z.string(),
    customer: z.string(),
    note: z.string(),
    items: z.array(z.strictObject({ sku: z.string(), cents: z.int() })),
  });

/** Passes `perCall` items at a time, and awaits each call. Returns how many there were. */
export async function inCalls(items, perCall, call) {
  for (let at = 0; at < items.length; at += perCall) await call(items.slice(at, at + perCall));
  return items.length;
}

/** Calls `read` until it has returned `count` in all. */
export async function untilCounted(count, read) {
  const endMs = performance.now() + 120_000;
  let counted = 0;
  while (counted < count && performance.now() < endMs) counted += await read();
  return counted;
}

/** Reads `count` from an iterable, whose items count as `sizeOf` says. */
export async function counting(iterable, count, sizeOf = () => 1) {
  let counted = 0;
  for await (const item of iterable) if ((counted += sizeOf(item)) >= count) break;
  return counted;
}
