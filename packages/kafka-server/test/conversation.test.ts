/** What a connection of the Kafka protocol promises to its client, and to the rest of the broker. */
import { KAFKA_MESSAGE_ITEMS_MAX } from '@relevo/kafka-protocol/client-limits';
import { ApiVersionsResponseCodec } from '@relevo/kafka-protocol/gen/api-versions-response';
import { describe, expect, test } from 'vitest';
import { historySeeds } from '../../../test/lib/history-seeds.ts';
import {
  API_VERSIONS,
  DoorWorld,
  HEARTBEAT,
  LIST_OFFSETS,
  PRODUCE,
  REQUEST_BYTES_MAX,
  framed,
  relabelled,
} from './door-world.ts';
import type { DoorClient } from './door-world.ts';

const MIB = 1024 * 1024;
const UNSUPPORTED_VERSION = 35;

const on = (what: string, run: (door: DoorWorld, client: DoorClient) => Promise<void>): void =>
  test(what, () => DoorWorld.run(async (door) => run(door, await door.connect())));

describe('order', () => {
  on('responses come in the order of the requests', async (door, client) => {
    client.send(client.produce('a'), client.produce('b'), client.produce('c'));
    await door.started('c');
    for (const name of ['c', 'b']) (await door.started(name)).answer();
    await door.settle();
    expect(client.correlationIds).toEqual([]);
    (await door.started('a')).answer();
    await door.until('all are answered', () => client.responses.length === 3);
    expect(client.correlationIds).toEqual([1, 2, 3]);
  });

  on('requests run one after the other, but producing goes on', async (door, client) => {
    client.send(client.produce('a'), client.produce('b'), client.heartbeat('c'));
    client.send(client.produce('d'), client.produce('e'));
    await door.settle();
    expect(door.names).toEqual(['a', 'b']);
    (await door.started('b')).answer();
    await door.settle();
    expect(door.names).toEqual(['a', 'b']);
    (await door.started('a')).answer();
    await door.settle();
    expect(door.names).toEqual(['a', 'b', 'c']);
    (await door.started('c')).answer();
    await door.settle();
    expect(door.names).toEqual(['a', 'b', 'c', 'd', 'e']);
  });

  on('a request without a response does not hold up others', async (door, client) => {
    client.send(client.produce('a', { acks: 0 }), client.produce('b', { acks: 0 }));
    client.send(client.heartbeat('c'));
    (await door.started('a')).finish();
    (await door.started('b')).finish();
    (await door.started('c')).answer();
    await door.until('the last is answered', () => client.responses.length > 0);
    expect(client.correlationIds).toEqual([3]);
  });

  on('thousands of small requests in one piece are all answered', async (door, client) => {
    const count = 1_000;
    client.send(...Array.from({ length: count }, (_, at) => client.heartbeat(`${at}`)));
    for (let at = 0; at < count; at++) (await door.started(`${at}`)).answer();
    await door.until('all are answered', () => client.responses.length === count);
    expect(client.correlationIds).toEqual(Array.from({ length: count }, (_, at) => at + 1));
  });
});

describe('versions', () => {
  on('ApiVersions of an unknown version is answered in version 0', async (door, client) => {
    client.send(client.heartbeat('first'), relabelled(client.apiVersions(), API_VERSIONS, 99));
    client.send(client.apiVersions());
    (await door.started('first')).answer();
    await door.until('all are answered', () => client.responses.length === 3);
    expect(client.correlationIds).toEqual([1, 2, 3]);
    const [, refusal, next] = client.responses.map(({ body }) => body);
    const old = ApiVersionsResponseCodec.decode(refusal ?? new Uint8Array(0), 0);
    expect(old.errorCode).toBe(UNSUPPORTED_VERSION);
    const known = ApiVersionsResponseCodec.decode(next ?? new Uint8Array(0), 3);
    expect(known.errorCode).toBe(0);
    expect(known.apiKeys).toEqual(old.apiKeys);
    expect(known.apiKeys.map(({ apiKey }) => apiKey)).toEqual([
      PRODUCE,
      LIST_OFFSETS,
      HEARTBEAT,
      API_VERSIONS,
    ]);
  });
});

describe('what cannot be read ends its connection, and no other', () => {
  const heartbeat = (client: DoorClient): Uint8Array => client.heartbeat('bad');
  const cases: Readonly<Record<string, readonly [RegExp, (client: DoorClient) => Uint8Array]>> = {
    'an API that nobody knows': [/API 999/, (client) => relabelled(heartbeat(client), 999, 0)],
    'a version that is too new': [
      /version 5 of API 12/,
      (client) => relabelled(heartbeat(client), HEARTBEAT, 5),
    ],
    'a negative version': [/version -1/, (client) => relabelled(heartbeat(client), HEARTBEAT, -1)],
    'a frame above the limit': [
      /at most 2097152/,
      () => framed(new Uint8Array(8), REQUEST_BYTES_MAX + 1),
    ],
    'a negative size': [/2147483648 bytes/, () => framed(new Uint8Array(8), -(2 ** 31))],
    'an empty frame': [/truncated/, () => framed(new Uint8Array(0))],
    'a header that is cut short': [/truncated/, (client) => framed(heartbeat(client).slice(4, 13))],
    'a message that is cut short': [
      /truncated/,
      (client) => framed(heartbeat(client).slice(4, -3)),
    ],
    'millions of list items': [
      /too many list items/,
      (client) => client.produceTo('bad', KAFKA_MESSAGE_ITEMS_MAX),
    ],
  };

  for (const [what, [reason, bytes]] of Object.entries(cases)) {
    on(what, async (door, client) => {
      const other = await door.connect();
      client.send(client.produce('before'), bytes(client), client.produce('after'));
      (await door.started('before')).answer();
      await door.until('the connection has ended', () => client.hasEnded && door.ended === 1);
      expect(door.names).not.toContain('after');
      expect(door.logged.join()).toMatch(reason);
      other.send(other.heartbeat('good'));
      (await door.started('good')).answer();
      await door.until('the other one is served', () => other.responses.length === 1);
    });
  }

  on('a handler that fails, also if it was called by an answer', async (door, client) => {
    client.send(client.heartbeat('first'), client.heartbeat('throws'));
    const first = await door.started('first');
    expect(() => first.answer()).not.toThrow();
    await door.until('the connection has ended', () => client.hasEnded);
    expect(door.logged.join()).toContain('the handler has a bug');
  });

  on('a response that cannot be encoded', async (door, client) => {
    client.send(client.heartbeat('bad', 2 ** 20), client.heartbeat('next'));
    let sent = 0;
    const bad = await door.started('bad');
    expect(() => bad.answer({ onSent: () => sent++ })).not.toThrow();
    await door.until('the connection has ended', () => client.hasEnded && sent === 1);
    expect(client.responses).toEqual([]);
  });
});

describe('the end of a connection', () => {
  /** The bytes arrive, and the socket ends although it is paused. */
  const lastWords = ({ connection }: DoorWorld, ...parts: Uint8Array[]): void => {
    for (const part of parts) connection.onBytes(part);
    connection.onEnd();
  };

  on('requests that have arrived before it still run, in their order', async (door, client) => {
    const large = client.produce('d', { bytes: MIB });
    const small = [client.produce('a'), client.heartbeat('b'), client.produce('c')];
    lastWords(door, ...small, large.subarray(0, 100), large.subarray(100), client.produce('e'));
    for (const name of ['a', 'b']) {
      expect([door.names.at(-1), door.ended]).toEqual([name, 0]);
      (await door.started(name)).answer();
    }
    expect([door.names, door.ended]).toEqual([['a', 'b', 'c', 'd', 'e'], 1]);
  });

  on('a request that waits for the client does not hold up later ones', async (door, client) => {
    const events: string[] = [];
    lastWords(door, client.heartbeat('waits'), client.produce('next'));
    const waits = await door.started('waits');
    waits.call.onGone(() => events.push('stopped'));
    waits.answer({ onSent: () => events.push('sent') });
    expect([events, door.names, door.ended]).toEqual([['stopped', 'sent'], ['waits', 'next'], 1]);
  });

  on('batches that are held back run when there is room again', async (door, client) => {
    door.connection.hold();
    lastWords(door, client.produce('a'), client.produce('b'));
    expect([door.names, door.ended]).toEqual([[], 0]);
    door.connection.release();
    expect([door.names, door.ended]).toEqual([['a', 'b'], 1]);
  });

  on('a request that ends in the middle is not served', async (door, client) => {
    client.send(client.produce('whole'), client.produce('half', { bytes: 1_000 }).slice(0, 500));
    await door.started('whole');
    client.socket.end();
    await door.until('the connection has ended', () => door.ended === 1);
    expect(door.names).toEqual(['whole']);
  });

  on(
    'running requests are stopped, and late answers let go of their memory',
    async (door, client) => {
      client.send(client.produce('a'), client.produce('b'), client.produce('c'));
      const events: string[] = [];
      for (const name of ['a', 'b', 'c']) {
        (await door.started(name)).call.onGone(() => events.push(`stop ${name}`));
      }
      (await door.started('b')).answer({ onSent: () => events.push('sent b') });
      client.socket.destroy();
      await door.until('the connection has ended', () => door.ended === 1);
      (await door.started('c')).answer({ onSent: () => events.push('sent c') });
      expect(events).toEqual(['stop a', 'sent b', 'stop c', 'sent c']);
      expect(door.ended).toBe(1);
    },
  );
});

describe('nothing is read', () => {
  on('while many bytes of a client wait for an answer', async (door, client) => {
    const count = 60;
    for (let at = 0; at < count; at++) client.send(client.produce(`${at}`, { bytes: MIB }));
    await door.settle();
    // 16 MiB, and what had arrived with the last one.
    expect(door.names.length).toBeGreaterThanOrEqual(16);
    expect(door.names.length).toBeLessThanOrEqual(18);
    for (let at = 0; at < count; at++) (await door.started(`${at}`)).answer();
    await door.until('all are answered', () => client.responses.length === count);
  });

  on(
    'of a producer, while all producers together have too much in flight',
    async (door, client) => {
      client.send(client.produce('a'));
      (await door.started('a')).answer();
      door.connection.hold();
      client.send(client.heartbeat('b'));
      await door.settle();
      expect(door.names).toEqual(['a']);
      door.connection.release();
      (await door.started('b')).answer();
      await door.until('both are answered', () => client.responses.length === 2);
    },
  );

  on('while a client does not read its responses', async (door, client) => {
    client.socket.pause();
    let answered = 0;
    const isBlocked = (): boolean => door.connection.blockedMs !== undefined;
    // The responses of ApiVersions are small, so it takes many to fill the buffers.
    const requests = Array.from({ length: 1_000 }, () => client.apiVersions());
    while (!isBlocked() && answered < 200_000) {
      client.send(...requests);
      answered += requests.length;
      await door.world.sleep(20);
    }
    expect(isBlocked()).toBe(true);
    client.send(client.heartbeat('late'));
    await door.settle();
    expect(door.names).toEqual([]);
    client.socket.resume();
    (await door.started('late')).answer();
    await door.until('all are answered', () => client.responses.length === answered + 1);
    expect(isBlocked()).toBe(false);
  });
});

test('every request is answered, whatever the sizes and however long the answers take', async () => {
  for (const seed of historySeeds(30, 0)) {
    await DoorWorld.run(async (door) => {
      const prng = door.world.prng.split('requests');
      const clients = await Promise.all(Array.from({ length: 4 }, () => door.connect()));
      const count = 20;
      for (const client of clients) {
        const frames = Array.from({ length: count }, (_, at) => {
          const bytes = prng.pick([0, 10, 5_000, 100_000, 1_500_000]);
          return prng.chance(0.5)
            ? client.produce(`p${at}`, { bytes })
            : client.heartbeat(`h${at}`);
        });
        client.send(...frames);
      }
      let answered = 0;
      const answer = async (): Promise<void> => {
        while (clients.some(({ responses }) => responses.length < count)) {
          const next = door.served[answered];
          if (next !== undefined) answered += 1;
          if (next !== undefined && prng.chance(0.5)) next.answer();
          else await door.world.sleep(prng.between(0, 3));
          if (next !== undefined && !next.isAnswered) next.answer();
        }
      };
      await door.world.within(`seed ${seed}: all are answered`, 60_000, answer());
      for (const client of clients) {
        expect(client.correlationIds).toEqual(Array.from({ length: count }, (_, at) => at + 1));
      }
    }, `sizes ${seed}`);
  }
});
