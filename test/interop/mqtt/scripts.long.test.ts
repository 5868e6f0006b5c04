import { afterAll, beforeAll } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { mqttPorts, WITH_MQTT } from '../../lib/mqtt-ports.ts';
import { compareWithMosquitto } from './comparison.ts';
import { LAYOUT } from './play.ts';

let cluster: TestCluster;
beforeAll(async () => {
  cluster = await TestCluster.start({ ...WITH_MQTT, settings: { ...LONG_TIMEOUTS, ...LAYOUT } });
});
afterAll(() => cluster?.destroy());

compareWithMosquitto(() => mqttPorts(cluster), '3-8');
