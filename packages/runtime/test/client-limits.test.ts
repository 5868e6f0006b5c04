import { ConnectionLimiter } from '@relevo/runtime/client-limits';
import { describe, expect, test } from 'vitest';

const LIMITS = { connections: 3, calls: 4, callsPerConnection: 2 };

function limiter(...peers: string[]): { limiter: ConnectionLimiter; closed: string[] } {
  const made = new ConnectionLimiter(LIMITS);
  const closed: string[] = [];
  for (const peer of peers) made.connected(peer, { close: () => closed.push(peer) });
  return { limiter: made, closed };
}

describe('limits for clients', () => {
  test('calls per connection, and in total', () => {
    const { limiter: calls } = limiter('a', 'b', 'c');
    const outcomes = ['a', 'a', 'a', 'b', 'b', 'c'].map(
      (peer) => calls.open(peer, 'client')?.message,
    );
    expect(outcomes.map((message) => message?.split(',')[0])).toEqual([
      undefined,
      undefined,
      'this connection has 2 open calls',
      undefined,
      undefined,
      'clients have 4 open calls on this broker',
    ]);
    expect(calls.calls).toBe(4);
    calls.release('a', 'client');
    expect(calls.open('c', 'client')).toBeUndefined();
    expect(calls.open('c', 'client')).toMatchObject({
      status: 'RESOURCE_EXHAUSTED',
      code: 'THROTTLED',
    });
  });

  test("the cluster's own calls are never rejected and do not count", () => {
    const { limiter: calls } = limiter('a', 'b');
    for (let i = 0; i < 10; i++) expect(calls.open('a', 'cluster')).toBeUndefined();
    expect(calls.open('a', 'client')).toBeUndefined();
    expect(calls.open('a', 'client')).toBeUndefined();
    expect(calls.open('a', 'client')).toBeDefined();
    expect(calls.open('a', 'cluster')).toBeUndefined();
    expect(calls.calls).toBe(2);
  });

  test('with too many connections, the one that has been idle for longest is closed', () => {
    const { limiter: calls, closed } = limiter('a', 'b', 'c', 'd', 'e', 'f', 'g');
    for (const peer of ['a', 'b', 'c']) calls.open(peer, 'client');
    calls.release('c', 'client');
    calls.release('b', 'client');
    expect(calls.open('d', 'client')).toBeUndefined();
    expect(closed).toEqual(['c']);
    expect(calls.open('e', 'client')).toBeUndefined();
    expect(closed).toEqual(['c', 'b']);
    expect(calls.open('f', 'client')?.message).toContain('clients have 3 connections open here');
    calls.disconnected('a');
    expect(calls.open('f', 'client')).toBeUndefined();
    expect(closed).toEqual(['c', 'b']);
  });

  test("clients' connections leave room for those of the cluster", () => {
    const { limiter: calls, closed } = limiter('a', 'b', 'c', 'd');
    for (const peer of ['a', 'b', 'c']) calls.open(peer, 'client');
    expect(calls.open('d', 'cluster')).toBeUndefined();
    expect(closed).toEqual([]);
  });

  test('of the connections without any call, the oldest is closed above 1,000', () => {
    const silent = Array.from({ length: 1001 }, (_, index) => `silent-${index}`);
    const { limiter: calls, closed } = limiter(...silent);
    expect(closed).toEqual(['silent-0']);
    expect(calls.connections).toBe(1000);
  });

  test.each(['were refused', 'are still authenticating'])(
    'a node gets in although 1,000 callers of cluster services %s',
    (how) => {
      const outsiders = Array.from({ length: 1000 }, (_, index) => `outsider-${index}`);
      const { limiter: calls, closed } = limiter();
      const connect = (peer: string): void =>
        calls.connected(peer, { close: () => closed.push(peer) });
      connect('a node since yesterday');
      calls.open('a node since yesterday', 'cluster');
      calls.markClusterNode('a node since yesterday');
      for (const peer of outsiders) {
        connect(peer);
        calls.open(peer, 'cluster');
        if (how === 'were refused') calls.release(peer, 'cluster');
      }
      connect('a node that starts');
      expect(closed).toEqual(['outsider-0']);
    },
  );

  test('a port that is used again before its last connection has ended counts once', () => {
    const made = new ConnectionLimiter(LIMITS);
    const [first, second] = [{ close: () => undefined }, { close: () => undefined }];
    for (let i = 0; i < 10; i++) {
      made.connected('a', first);
      expect(made.noteActivity('a')).toBe(true);
      made.connected('a', second);
      made.disconnected('a', first);
      expect(made.connections).toBe(1);
      expect(made.noteActivity('a')).toBe(true);
      made.disconnected('a', second);
    }
    expect(made.connections).toBe(0);
  });

  test('a call that outlives its connection is still released', () => {
    const { limiter: calls } = limiter('a');
    calls.open('a', 'client');
    calls.disconnected('a');
    calls.release('a', 'client');
    expect(calls.calls).toBe(0);
  });
});
