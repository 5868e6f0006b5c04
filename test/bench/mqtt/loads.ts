/** What is measured. Clients are spread evenly over the servers of a system. */
import { percentile, type Figures } from '../../lib/figures.ts';
import { DEADLINE_MS, pause, until } from '../../lib/wait.ts';
import { cpuS, rssMib, untilQuiet } from '../peers/cost.ts';
import { LightClient } from './light-client.ts';
import type { Servers } from './servers.ts';

const CONNECTING_MAX = 50;
/** How far the publisher is ahead of the slowest subscriber. */
const AHEAD_MAX = 20;

/** Connects the clients, and returns a function that measures one round. */
export type Load = (servers: Servers, clients: number) => Promise<(ms: number) => Promise<Figures>>;

/** `window`: the unacknowledged messages of each publisher. */
export const publish =
  (window: number): Load =>
  async (servers, count) => {
    const publishers = await openAll(servers.ports, count);
    return async (ms) => {
      await subscribeOffline(servers);
      const waitsMs: number[] = [];
      const figures = await rates(servers, async () => {
        const endMs = performance.now() + ms;
        let sent = 0;
        for (const publisher of publishers) {
          publisher.onAcknowledged = (_, sentMs) => {
            const nowMs = performance.now();
            waitsMs.push(nowMs - sentMs);
            if (nowMs < endMs) publisher.publish(sent++);
          };
          for (let at = 0; at < window; at++) publisher.publish(sent++);
        }
        await untilDone(publishers, () => sent - waitsMs.length);
        return sent;
      });
      (await LightClient.open(servers.ports[0], 'archive')).close();
      await untilQuiet(servers.pids());
      return { ...figures, p99Ms: percentile(waitsMs, 0.99) };
    };
  };

/** The publisher has QoS 1, and does not pause between rounds. `qos` is that of the subscribers. */
export const deliver =
  (qos: 0 | 1): Load =>
  async (servers, count) => {
    const subscribers = await openAll(servers.ports, count, qos);
    const publisher = await LightClient.open(servers.ports[0], 'news');
    const receivers = new Map<number, Set<LightClient>>();
    let [sent, delivered] = [0, 0];
    const send = () => {
      receivers.set(sent, new Set());
      publisher.publish(sent++);
    };
    for (const subscriber of subscribers) {
      subscriber.onMessage = (number) => {
        const served = receivers.get(number);
        if (served === undefined || served.has(subscriber)) return;
        delivered++;
        if (served.add(subscriber).size < count) return;
        receivers.delete(number);
        send();
      };
    }
    await untilQuiet(servers.pids());
    send();
    await until('a message at each subscriber', () => sent > 1);
    while (receivers.size < AHEAD_MAX) send();
    return (ms) =>
      rates(servers, async () => {
        const before = delivered;
        await pause(ms);
        await untilDone([publisher, ...subscribers], () => 0);
        return delivered - before;
      });
  };

/**
 * All servers are killed under load. Then an offline subscriber comes for its messages. What has not come after `silenceMs`
 * without a message is lost. Durable servers get longer, so that a busy machine does not look like a loss.
 */
export const kill =
  (silenceMs: number): Load =>
  async (servers, count) => {
    await subscribeOffline(servers);
    const publishers = await openAll(servers.ports, count);
    return async (ms) => {
      const missing = new Set<number>();
      let sent = 0;
      for (const publisher of publishers) {
        publisher.onAcknowledged = (number) => (missing.add(number), publisher.publish(sent++));
        publisher.publish(sent++);
      }
      await until('the first PUBACK', () => missing.size > 0);
      await pause(ms);
      await servers.kill();
      await until('closed connections', () => publishers.every(({ isClosed }) => isClosed));
      const acknowledged = missing.size;
      await servers.restart();
      let heardMs = 0;
      await LightClient.open(servers.ports[0], 'archive', (number) => {
        if (missing.delete(number)) heardMs = performance.now();
      });
      heardMs = performance.now();
      const waitMs = servers.isDurable ? DEADLINE_MS : silenceMs;
      while (missing.size > 0 && performance.now() - heardMs < waitMs) await pause(50);
      return { acknowledged, lost: missing.size };
    };
  };

/** Ten times as many clients, all on one server. The memory is that of all servers. */
export const idle: Load = async (servers, count) => {
  await subscribeOffline(servers);
  return async (ms) => {
    await untilQuiet(servers.pids());
    const [startMib, startMs] = [rssMib(servers.pids()), performance.now()];
    const clients = await openAll(servers.ports.slice(0, 1), 10 * count);
    const connectsPerS = (clients.length * 1000) / (performance.now() - startMs);
    await pause(ms);
    await untilDone(clients, () => 0);
    const addedMb = ((rssMib(servers.pids()) - startMib) * 2 ** 20) / 1e6;
    for (const client of clients) client.close();
    return { addedMb, connectsPerS };
  };
};

/** Mosquitto and NATS only store a message if a session waits for it. */
async function subscribeOffline({ ports }: Servers): Promise<void> {
  const client = await LightClient.open(ports[0], 'archive', () => undefined);
  await client.subscribe('devices/+', 1);
  client.close();
  await until('the subscriber to leave', () => client.isClosed);
}

/** With `qos`, they subscribe. */
async function openAll(ports: readonly number[], count: number, qos?: 0 | 1) {
  const clients: LightClient[] = [];
  const open = async (first: number) => {
    for (let at = first; at < count; at += CONNECTING_MAX) {
      const client = await until(`client ${at}`, async () => {
        const opened = await LightClient.open(ports[at % ports.length], `d${at}`);
        if (qos !== undefined) await opened.subscribe('devices/news', qos);
        return opened;
      });
      clients.push(client);
    }
  };
  await Promise.all(Array.from({ length: CONNECTING_MAX }, (_, first) => open(first)));
  return clients;
}

async function untilDone(clients: readonly LightClient[], left: () => number): Promise<void> {
  const isBroken = () => clients.some(({ isClosed }) => isClosed);
  await until('the last messages', () => left() === 0 || isBroken(), { state: left });
  if (isBroken()) throw new Error('the server has closed a connection');
}

/** `work` returns the number of its messages. CPU times are per message. */
async function rates(servers: Servers, work: () => Promise<number>): Promise<Figures> {
  const [startMs, serversS, loadS] = [performance.now(), cpuS(servers.pids()), cpuS([process.pid])];
  const count = await work();
  return {
    perS: (count * 1000) / (performance.now() - startMs),
    cpuUs: ((cpuS(servers.pids()) - serversS) * 1e6) / count,
    loadCpuUs: ((cpuS([process.pid]) - loadS) * 1e6) / count,
  };
}
