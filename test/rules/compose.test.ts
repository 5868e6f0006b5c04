/** What can be checked of the compose files without a container engine. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { resolveConfig } from '@relevo/node/config/node-config';
import { expect, test } from 'vitest';
import { parse } from 'yaml';
import { ROOT } from '../lib/paths.ts';

/** Variables have their defaults. */
const servicesOf = (file: string) =>
  parse(readFileSync(join(ROOT, file), 'utf8').replaceAll(/\$\{\w+:-(.*?)\}(.*)/g, "'$1$2'"), {
    merge: true,
  }).services;

test('MQTT is off, and the second file gives each broker valid settings and a port on 127.0.0.1', () => {
  const [base, added] = ['docker-compose.yml', 'deploy/compose-mqtt.yml'].map(servicesOf);
  const brokers = Object.keys(base).filter((name) => base[name].environment?.RELEVO_NODE_ID);
  expect(Object.keys(added)).toEqual(brokers);
  for (const name of brokers) {
    const listenersWith = (more = {}) => {
      const variables = Object.entries({
        RELEVO_LOG_DIR: '/data',
        RELEVO_LISTENER_HTTP: '0.0.0.0:9094',
        ...base[name].environment,
        ...more,
      });
      const environment = Object.fromEntries(variables.map(([key, value]) => [key, String(value)]));
      return resolveConfig({ environment })['listener.mqtt'];
    };
    expect(listenersWith()).toEqual([]);
    expect(listenersWith(added[name].environment)).toMatchObject([{ address: '0.0.0.0:1883' }]);
    expect(added[name].ports).toEqual([expect.stringMatching(/^127\.0\.0\.1:\d+:1883$/)]);
  }
  expect(new Set(brokers.flatMap((name) => added[name].ports)).size).toBe(brokers.length);
});
