/** Hints to callers that connected with another name than the broker advertises. */
import { ANONYMOUS_PRINCIPAL, SILENT_LOGGER } from '@relevo/base/ports';
import type { Logger } from '@relevo/base/ports';
import { UnadvertisedHostHints } from '#compiled/grpc/unadvertised-names';
import { expect, test, vi } from 'vitest';

const INSIDE = { listener: 'inside', address: 'broker-1:9093' };
const OUTSIDE = { listener: 'outside', address: 'localhost:19091' };

function hintsOf(
  advertised: readonly { readonly listener: string; readonly address: string }[],
  reached: readonly (readonly [listener: string, authority: string])[],
): readonly string[] {
  const hints: string[] = [];
  const logger: Logger = {
    ...SILENT_LOGGER,
    info: (_, fields) => hints.push(String(fields?.['hint'])),
  };
  const names = new UnadvertisedHostHints(logger, advertised);
  for (const [listener, authority] of reached)
    names.reached({ address: '', authority, listener, principal: ANONYMOUS_PRINCIPAL });
  return hints;
}

test('each unadvertised name is logged once', () => {
  const hints = hintsOf(
    [INSIDE, OUTSIDE],
    [
      ['inside', 'broker-1:9093'],
      ['inside', ''],
      ['outside', 'host:19091'],
      ['outside', 'host:19091'],
    ],
  );
  expect(hints).toHaveLength(1);
});

test('with several listeners the hint contains the whole setting', () => {
  const [hint] = hintsOf([INSIDE, OUTSIDE], [['outside', 'host:19091']]);
  expect(hint).toContain(
    'set advertised.grpc to inside://broker-1:9093, outside://host:19091. But if the brokers use the ' +
      'listener outside among themselves (inter.broker.listener.name), add another listener',
  );
  expect(hint).toContain('inside://broker-1:9093, outside://localhost:19091, NAME://host:19091');
});

test("the brokers' only listener keeps its address", () => {
  const [hint] = hintsOf([{ listener: 'default', address: 'broker-1:9093' }], [['default', 'a:1']]);
  expect(hint).toContain(
    'set advertised.grpc to a:1 if the other brokers can reach this one there; otherwise add another listener',
  );
  expect(hint).toContain('set advertised.grpc to default://broker-1:9093, NAME://a:1');
});

test.each(['localhost:9093', '127.0.0.1:9093', '[::1]:9093'])(
  '%s is never suggested in place of an address that works for others',
  (name) => {
    const [hint] = hintsOf([INSIDE, OUTSIDE], [['inside', name]]);
    expect(hint).toMatch(
      /^clients that connect to \S+ are redirected to broker-1:9093\. If they cannot reach broker-1:9093: add /,
    );
    expect(hint).not.toContain(`inside://${name}`);
    expect(hint).toContain('inside://broker-1:9093, outside://localhost:19091, NAME://');
  },
);

const POD = 'orders-0.orders-brokers.shop.svc.cluster.local:9093';

test.each([
  [POD, 'orders:9093', 0],
  [POD, 'orders.shop:9093', 0],
  [POD, 'orders.shop.svc.cluster.local.:9093', 0],
  [POD, 'localhost:9093', 1],
  [POD, '10.0.0.7:9093', 1],
  [POD, 'orders.shop.example:9093', 1],
  ['broker-1:9093', 'orders:9093', 1],
])('a node at %s that is called as %s logs %i lines', (address, authority, lines) => {
  const info = vi.fn();
  const names = new UnadvertisedHostHints({ ...SILENT_LOGGER, info }, [
    { listener: 'inside', address },
  ]);
  names.reached({ authority, listener: 'inside' });
  expect(info).toHaveBeenCalledTimes(lines);
});
