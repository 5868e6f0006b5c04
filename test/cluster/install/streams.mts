/** The test driver needs no broker, and the library's errors and types are those of the client. */
import { deepStrictEqual, rejects } from 'node:assert';
import { RelevoError, serializers } from '@relevo/client';
import { streams, testDriver } from '@relevo/streams';

async function main(): Promise<void> {
  const app = streams({ id: 'words' });
  const words = app.stream('words', { value: serializers.string });
  // @ts-expect-error A text has no page.
  words.map((word) => word.page);
  words
    .groupBy((word) => word.toLowerCase())
    .count('counts')
    .to('counts');
  const driver = testDriver(app, { partitions: 1 });
  await driver.send('words', [{ value: 'a' }, { value: 'A' }]);
  deepStrictEqual(driver.read('counts').at(-1)?.value, 2);
  await rejects(app.ready(), RelevoError);
  console.log('counted');
}

void main();
