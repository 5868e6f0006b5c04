import type { ClusterOptions, TestCluster } from './cluster.ts';

/** For `TestCluster`: each broker gets a port for MQTT. */
export const WITH_MQTT: ClusterOptions = {
  listeners: ['mqtt'],
  settingsOf: (id, at) => ({ 'listener.mqtt': at(id, 'mqtt') }),
};

export const mqttPorts = (cluster: TestCluster): number[] =>
  cluster.brokers.map(({ id }) => Number(cluster.addressOf(id, 'mqtt').split(':')[1]));
