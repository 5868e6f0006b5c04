/** The cases of docs/mqtt-differences.md, with what each server does in the last step. */
import type { QoS } from 'mqtt-packet';
import type { Step } from './script.ts';

const who = 'c';
const connect = (hello: object = {}): Step => ({
  ...{ who, does: 'connect', broker: 0 },
  hello: { protocolVersion: 5, clean: false, properties: { sessionExpiryInterval: 60 }, ...hello },
});
const subscribe = (topic: string, qos: QoS): Step => ({
  who,
  does: 'subscribe',
  subscription: { topic, qos },
});
const message = { topic: 'a', payload: 'm', qos: 2, retain: false } as const;
const publish: Step = { who: 'witness', does: 'publish', message };
const WITNESSED = 'witness: a=m qos2';

export const DIFFERENCES: Record<
  string,
  { script: Step[]; mosquitto: string[]; relevo: string[] }
> = {
  'overlapping subscriptions': {
    script: [connect(), subscribe('a', 1), subscribe('#', 2), publish],
    mosquitto: ['c: a=m qos1', 'c: a=m qos2', WITNESSED],
    relevo: ['c: a=m qos2', WITNESSED],
  },
  'a shared subscription with QoS 2': {
    script: [connect({ properties: {} }), subscribe('$share/two/z', 2)],
    mosquitto: ['granted [2]'],
    relevo: ['granted [1]'],
  },
  'the will at a takeover': {
    script: [connect({ will: message }), connect()],
    mosquitto: ['resumed'],
    relevo: ['resumed', WITNESSED],
  },
};
