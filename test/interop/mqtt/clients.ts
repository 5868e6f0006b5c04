/** MQTT.js, paho-mqtt and Mosquitto's command-line clients behind one interface. */
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { connect, connectAsync, type IClientOptions } from 'mqtt';
import { onTestFinished } from 'vitest';
import { LineProcess } from '../../lib/line-process.ts';
import { MOSQUITTO } from '../../lib/servers/mosquitto.ts';
import { DEADLINE_MS, until } from '../../lib/wait.ts';
import { fromPypi, installed, type Command, type Installed } from '../install.ts';
import type { Message } from './script.ts';

interface Target {
  readonly port: number;
  readonly version: 4 | 5;
  /** Mosquitto's clients always use TCP. */
  readonly webSocket?: boolean;
  /** With TLS. */
  readonly login?: Record<'username' | 'password' | 'caFile', string>;
  /** The client id of a persistent session. */
  readonly session?: string;
  /** The name of a will with the payload "gone". */
  readonly will?: string;
}

interface Subscriber {
  /** Name, payload, QoS, retain flag, content type and user properties of each message. */
  readonly lines: string[];
  /** Ends it without DISCONNECT. */
  readonly kill: () => Promise<void>;
}

export interface Client {
  /** With version 5, each message gets the `PROPERTIES`. */
  publish(target: Target, messages: readonly Message[]): Promise<unknown>;
  subscribe(target: Target, filter: string): Promise<Subscriber>;
}

export const PROPERTIES = 'text/plain unit:C unit:K';

const mqttJs: Client = {
  async publish(target, messages) {
    const client = await connectAsync(optionsOf(target));
    const properties = { contentType: 'text/plain', userProperties: { unit: ['C', 'K'] } };
    for (const { topic, payload, qos, retain } of messages)
      await client.publishAsync(topic, payload, { qos, retain, properties });
    await client.endAsync();
  },
  async subscribe(target, filter) {
    const lines: string[] = [];
    const client = connect(optionsOf(target));
    client.on('message', (topic, payload, { qos, retain, properties = {} }) => {
      const pairs = Object.entries(properties.userProperties ?? {}).flatMap(([name, values]) =>
        [values].flat().map((value) => `${name}:${value}`),
      );
      lines.push(
        [topic, payload, qos, Number(retain), properties.contentType, ...pairs].join(' ').trim(),
      );
    });
    const kill = () => client.endAsync(true);
    onTestFinished(kill);
    await client.subscribeAsync(filter, { qos: 2 });
    return { lines, kill };
  },
};

const optionsOf = ({ port, version, webSocket, login, session, will }: Target): IClientOptions => ({
  host: '127.0.0.1',
  port,
  protocolVersion: version,
  reconnectPeriod: 0,
  protocol: `${webSocket ? 'ws' : 'mqtt'}${login ? 's' : ''}`,
  ...(login && { ...login, ca: readFileSync(login.caFile) }),
  ...(session && { clientId: session, clean: false, properties: { sessionExpiryInterval: 3600 } }),
  ...(will && { will: { topic: will, payload: 'gone', qos: 1 } }),
});

const paho = (command: Command): Client => ({
  publish: (target, messages) => run([...command, JSON.stringify({ ...target, messages })]),
  subscribe: (target, filter) => listen([...command, JSON.stringify({ ...target, filter })]),
});

function mosquitto([server]: Command): Client {
  const tool = (name: string, { port, version, login, session, will }: Target): Command => [
    join(server, '../../bin', name),
    ...['-h', '127.0.0.1', '-p', String(port), '-V', version === 5 ? '5' : '311'],
    ...(login ? ['--cafile', login.caFile, '-u', login.username, '-P', login.password] : []),
    ...(session ? ['-c', '-i', session] : []),
    ...(will ? ['--will-topic', will, '--will-payload', 'gone', '--will-qos', '1'] : []),
  ];
  const properties = [
    'content-type text/plain',
    'user-property unit C',
    'user-property unit K',
  ].flatMap((each) => `-D publish ${each}`.split(' '));
  return {
    async publish(target, messages) {
      for (const { topic, payload, qos, retain } of messages) {
        const options = ['-t', topic, '-m', payload, '-q', String(qos), ...(retain ? ['-r'] : [])];
        await run([
          ...tool('mosquitto_pub', target),
          ...options,
          ...(target.version === 5 ? properties : []),
        ]);
      }
    },
    subscribe(target, filter) {
      const options = ['-d', '-q', '2', '-t', filter, '-F', 'got %t %p %q %r %C %P'];
      return listen(['stdbuf', '-oL', ...tool('mosquitto_sub', target), ...options]);
    },
  };
}

const run = ([program, ...args]: Command) =>
  promisify(execFile)(program, args, { timeout: DEADLINE_MS });

async function listen([program, ...args]: Command): Promise<Subscriber> {
  const lines: string[] = [];
  let isSubscribed = false;
  const child = new LineProcess(program, args, {
    onLine(line) {
      isSubscribed ||= line.startsWith('Subscribed');
      if (line.startsWith('got ')) lines.push(line.slice('got '.length).trim());
    },
  });
  const kill = () => (child.signal('SIGKILL'), child.ended());
  onTestFinished(kill);
  await until('SUBACK', () => isSubscribed);
  return { lines, kill };
}

const using = (found: Installed, create: (command: Command) => Client) =>
  'missing' in found ? found : create(found.command);

export const CLIENTS = {
  'MQTT.js': mqttJs,
  'paho-mqtt': using(installed('paho-mqtt', fromPypi('paho_client.py', 'paho-mqtt==2.2.0')), paho),
  Mosquitto: using(MOSQUITTO, mosquitto),
};
