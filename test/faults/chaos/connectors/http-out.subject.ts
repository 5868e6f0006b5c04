/** A receiver that drops the keys it knows must get each record once, and in order. */
import { startReceiver } from '../../../lib/servers/http.ts';
import { differences, topicFeeder } from './keyed-changes.ts';
import type { StartSubject } from './subject.ts';

export const start: StartSubject = async (setting) => {
  const { url, crash, kill, requests } = await startReceiver(setting.directory);
  const feeder = topicFeeder(setting);
  return {
    connector: { sink: { kind: 'http', url } },
    feed: (from, to) => feeder.feed(from, to),
    crash,
    async problems() {
      const [bodies, offsets, state] = [new Map(), new Map(), new Map()];
      const problems = [];
      for (const { headers, body } of requests()) {
        const {
          'idempotency-key': id,
          'relevo-partition': partition,
          'relevo-offset': offset,
        } = headers;
        if ((bodies.get(id) ?? body) !== body) problems.push(`${id} has two bodies`);
        if (bodies.has(id)) continue;
        bodies.set(id, body);
        if (Number(offset) <= offsets.get(partition)) problems.push(`${id} is out of order`);
        offsets.set(partition, Number(offset));
        state.set(
          decodeURIComponent(headers['relevo-key']),
          body ? BigInt(body.replace(/\D/g, '')) : null,
        );
      }
      if (bodies.size !== setting.records)
        problems.push(`${bodies.size} keys for ${setting.records} records`);
      return problems.concat(differences(setting.records, state));
    },
    close: () => feeder.close().then(kill),
  };
};
