import { connect } from 'mqtt';
import { mqttPorts } from '../../../lib/mqtt-ports.ts';
import type { Application } from '../application.ts';
import { sorted } from '../model.ts';
import type { Site } from '../site.ts';

const DEVICE = { clientId: 'display', clean: false, resubscribe: false };

/** A device that subscribes only once, with QoS 2. A visitor without a session gets the retained messages. */
export function mqttSession(): Application {
  const got: number[] = [];
  const retained = new Set<number>();
  return {
    async setUp(site) {
      await site.create(['mqtt']);
      const device = clientAt(site, DEVICE);
      await device.subscribeAsync('doors/#', { qos: 2 });
      await device.endAsync();
    },
    async write(site, ids) {
      const sensor = clientAt(site, { clientId: 'sensor', clean: false });
      for (const id of ids)
        await sensor.publishAsync(`doors/${id}`, `${id}`, { qos: 2, retain: true });
      await sensor.endAsync();
    },
    async run(site, stopped) {
      retained.clear();
      const device = clientAt(site, DEVICE).on('message', (_, id) => got.push(Number(id)));
      const visitor = clientAt(site, { resubscribe: false });
      visitor.on('connect', () => visitor.subscribe('doors/#'));
      visitor.on('message', (_, id) => retained.add(Number(id)));
      await stopped;
      await Promise.all([device.endAsync(), visitor.endAsync()]);
    },
    output: () => ({ got: sorted(got), retained: sorted([...retained]) }),
    expected: ({ delivered, kept }) => ({ got: delivered, retained: kept }),
  };
}

function clientAt({ cluster }: Site, options: object) {
  const servers = mqttPorts(cluster).map((port) => ({ host: '127.0.0.1', port }));
  // After an error, the client tries the next broker.
  return connect({ servers, protocol: 'mqtt', reconnectPeriod: 200, ...options }).on(
    'error',
    () => undefined,
  );
}
