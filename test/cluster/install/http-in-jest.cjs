/** The console and the HTTP API in the bundle of `startCluster`, and the client's own copy of OpenTelemetry's API. */
const { trace } = require('@opentelemetry/api');
const { BasicTracerProvider } = require('@opentelemetry/sdk-trace-base');
const { Relevo } = require('@relevo/client');
const { startCluster } = require('@relevo/testing');

test("a search over HTTP finds a record with a context of the application's provider", async () => {
  const cluster = await startCluster({ brokers: 1 });
  const relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, tracing: true });
  try {
    trace.setGlobalTracerProvider(new BasicTracerProvider());
    await relevo.admin.createTopic({ topic: 'orders' });
    await relevo.producer().send({ topic: 'orders', value: 'paid' });
    const found = await fetch(`${cluster.httpUrl}/v1/topics/orders/search`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ cel: 'text == "paid"' }),
    });
    expect(await found.text()).toContain('traceparent');
    expect(await (await fetch(cluster.httpUrl)).text()).toContain('/assets/');
  } finally {
    await relevo.close();
    await cluster.stop();
  }
}, 30_000);
