/**
 * Makes the invoice of each order on the event loop. It prints each call of its handler and the outcome of each accept.
 * Arguments: brokers, the port of the probes, the folder for the invoices.
 */
import { writeSync } from 'node:fs';
import { rename, writeFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { Relevo, serializers } from 'relevo/client';

const [, , brokers, port, folder] = process.argv;
const relevo = await Relevo.connect({ bootstrap: brokers.split(',') });
const say = (line) => writeSync(1, `${line}\n`);

function invoiceOf({ id, customer, renderMs }) {
  // This blocks like the layout of many pages, but leaves the CPU to the brokers.
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, renderMs);
  const text = `BT /F 12 Tf 72 770 Td (Invoice ${id} for ${customer}) Tj ET`;
  const objects = [
    '<</Type/Catalog/Pages 2 0 R>>',
    '<</Type/Pages/Kids[3 0 R]/Count 1/MediaBox[0 0 595 842]>>',
    '<</Type/Page/Parent 2 0 R/Resources<</Font<</F 4 0 R>>>>/Contents 5 0 R>>',
    '<</Type/Font/Subtype/Type1/BaseFont/Helvetica>>',
    `<</Length ${text.length}>>\nstream\n${text}\nendstream`,
  ];
  let body = '%PDF-1.4\n';
  let table = 'xref\n0 6\n0000000000 65535 f \n';
  for (const [index, object] of objects.entries()) {
    table += `${String(body.length).padStart(10, '0')} 00000 n \n`;
    body += `${index + 1} 0 obj\n${object}\nendobj\n`;
  }
  return `${body}${table}trailer\n<</Size 6/Root 1 0 R>>\nstartxref\n${body.length}\n%%EOF\n`;
}

const probes = createServer((request, response) => {
  const health = relevo.health();
  const isGood = request.url === '/livez' ? health.isLive : health.isReady;
  response.writeHead(isGood ? 200 : 503).end(JSON.stringify(health));
});
probes.listen(Number(port), '127.0.0.1').unref();

const queue = relevo.queue({
  group: 'invoices',
  topics: ['outbox.event.order'],
  value: serializers.json(),
  lockMs: 60_000,
});
process.once('SIGTERM', () => void relevo.close({ timeoutMs: 20_000 }));
await queue.run({
  retry: { attempts: 3, initialMs: 1000 },
  timeoutMs: 60_000,
  deadLetterTopic: 'invoices-failed',
  handler: async ({ value }, { signal }) => {
    say(`${value.id} started`);
    // A job can be worked on twice, so its file has a fixed name and appears whole.
    const file = join(folder, `${value.id}.pdf`);
    await writeFile(`${file}.part`, invoiceOf(value), { signal });
    await rename(`${file}.part`, file);
  },
  onAccepted: ({ value }, error) => {
    if (error === undefined) say(`${value.id} accepted`);
    else say(`${value.id} ${error.outcomeUnknown ? 'unknown' : 'refused'}`);
  },
});
