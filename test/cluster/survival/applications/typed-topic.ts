import type { Application } from '../application.ts';
import type { Site } from '../site.ts';

const INPUTS_MAX = 100;

/**
 * Each batch of inputs registers a new version of an Avro schema, which ends with the flags of those inputs. The
 * batches have equal payloads, so only the right schema tells a record's input.
 */
export function typedTopic(): Application {
  let runs = 0;
  let got: string[] = [];
  return {
    setUp: (site) => site.admin.createTopic({ topic: topicOf(site, []), partitions: 1 }),
    write(site, ids) {
      return site.write(topicOf(site, ids), ids, (id) => ({ value: { [flagOf(id)]: true } }));
    },
    async run(site, stopped) {
      got = [];
      const topics = [topicOf(site, [])];
      const consumer = site.relevo.consumer({ group: `audit-${runs++}`, topics, from: 'earliest' });
      void stopped.then(() => consumer.close());
      for await (const { value } of consumer)
        got.push(...Object.keys(value).filter((flag) => value[flag]));
    },
    output: async (site) => ({
      got,
      untyped: await site.write('flags', [0]).catch(({ code }) => code),
    }),
    expected: ({ kept }) => ({ got: kept.map(flagOf), untyped: 'INVALID_RECORD' }),
  };
}

const flagOf = (id: number) => `is${id}`;

function topicOf({ libraries }: Site, ids: number[]) {
  // Every version has all flags, because one that replaced them would be refused as a rename.
  const others = [...Array(INPUTS_MAX).keys()].filter((id) => !ids.includes(id));
  const fields = [...others, ...ids].map(
    (id) => ({ name: flagOf(id), type: 'boolean', default: false }) as const,
  );
  const value = libraries.avro.avro({ type: 'record', name: 'Flags', fields });
  return libraries.client.defineTopic('flags', { value });
}
